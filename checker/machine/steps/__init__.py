"""The machine's actions and invariants as the steps, variables and labels of a search."""
