"""Finds what `malachi-model explain` says about an id."""
