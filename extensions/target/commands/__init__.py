"""`serve`, and the target's parts of the other commands."""
