"""What is searched: the cluster, the small models, and their invariants, defects and findings."""
