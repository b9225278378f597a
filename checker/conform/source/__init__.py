"""Compares Malachi's source with the release from which our rules were read."""
