"""Tells a failing run of the target protocol as a story, as JSON or as a sequence diagram."""
