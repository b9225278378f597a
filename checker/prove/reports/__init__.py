"""Runs a proof for a user: what was asked for, its outcome, and the report on it."""
