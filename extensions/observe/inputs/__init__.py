"""Prepares the input of both the histories and the logs: pipes, and indented JSON."""
