"""Counterexamples, defects and findings as text and pictures."""
