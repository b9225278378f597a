"""The listed scopes of the target, and how one is read from its settings."""
