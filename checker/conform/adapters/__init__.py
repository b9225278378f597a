"""Sample adapters and skeletons for users to copy; they import nothing from this project."""
