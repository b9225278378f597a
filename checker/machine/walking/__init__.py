"""Walks of the machine in plain Python: random ones, and one without any short cut."""
