"""Versions of the rules: how they are recorded, compared, loaded and probed."""
