"""Imports a user's Python files, and holds the change that they describe."""
