"""Frontends of our own that can stand in for a user's: the reference, and defective ones."""
