"""Finds a word or a rule in the specification, the manual and the code."""
