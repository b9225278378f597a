"""The results of searches as text and JSON, for `check` and `simulate`."""
