"""The machine in TLA+, and the comparison of our search with TLC."""
