"""Counterexamples, defects and known counterexamples as text and pictures."""
