"""`check` and `reach` as Python functions, on top of the stages of `checker/check/`."""
