"""What the archive adds to the core: see `checker/registry.py`."""

SMALL_MODELS = {"archive": "extensions.archive.scopes.small_models:SMALL_MODELS"}
ASSUMPTIONS = {"archive": "extensions.archive.assumptions.listed:ASSUMPTIONS"}
COMMANDS = {"assumptions": "extensions.archive.assumptions.command:assumptions"}
