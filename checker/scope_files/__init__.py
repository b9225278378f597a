"""Reads the names of scopes, and the files that list them. This loads no model."""
