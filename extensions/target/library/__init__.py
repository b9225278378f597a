"""`Cluster`, `connect` and the state machine for Hypothesis."""
