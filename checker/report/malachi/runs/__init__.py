"""Tells a failing run of Malachi's protocol as a story, as JSON or as a sequence diagram."""
