"""The adapters and skeletons that users copy; they import nothing from this project."""
