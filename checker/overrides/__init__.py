"""Puts a user's functions in place of our rules, and watches what they do."""
