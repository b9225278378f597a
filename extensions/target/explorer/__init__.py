"""The explorer for the target protocol: its steps, moving picture, lessons and sandbox."""
