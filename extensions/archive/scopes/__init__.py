"""Turns the name or the settings of a small model's scope into a model for a search."""
