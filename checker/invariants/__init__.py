"""Checks the invariants of `spec.laws` on runs, whether searched, simulated or recorded."""

UNLISTED = "unlisted"
"""The cause of a harm that our fixes cure, but that no listed bug explains."""
