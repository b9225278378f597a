"""The named scenarios, one per file. A file's name is the scenario's id, and is never reused."""
