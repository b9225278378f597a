"""The search of `reference/machine/`, and the replay of its runs in the cluster model."""
