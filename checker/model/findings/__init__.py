"""Where the documented protocol fails or leaves a choice, and what it assumes."""
