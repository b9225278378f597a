"""Small fixes for Malachi's known bugs, and the check that a fix helps and adds no harm."""
