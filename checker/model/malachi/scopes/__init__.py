"""Turns the name or the settings of a scope of Malachi's protocol into a model for a search."""
