"""The commands that need only the core; some options load another part."""
