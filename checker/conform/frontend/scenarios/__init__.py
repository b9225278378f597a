"""Reads, generates and shrinks the scenarios that are played against a frontend."""
