"""Connects the invariants of `spec.laws` to runs, whoever produced them."""
