"""Reads case files and recordings, runs them on the reference, and checks the invariants."""
