"""Turns `reference/machine/` into a search, with a budget and with a user's files."""
