"""Checks the promises to clients, from what they were told and what is stored."""
