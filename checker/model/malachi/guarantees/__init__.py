"""Checks the guarantees to Malachi's clients, from what they were told and what is stored."""
