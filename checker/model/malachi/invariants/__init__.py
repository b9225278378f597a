"""Checks the invariants of `spec.laws` on runs, whether searched, simulated or recorded."""
