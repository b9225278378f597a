"""What the archive adds to the core: see `checker/registry.py`."""

OPTIONS = {
    "prove --mode authoritative": "extensions.archive.prove.command:report_authoritative",
    "check --data symbolic": "extensions.archive.prove.symbolic_report:search_small_model",
}
PROVED_INVARIANTS = {"archive": "extensions.archive.prove.obligations"}
SMALL_MODELS = {"archive": "extensions.archive.scopes.small_models:SMALL_MODELS"}
ASSUMPTIONS = {"archive": "extensions.archive.assumptions.listed:ASSUMPTIONS"}
COMMANDS = {"assumptions": "extensions.archive.assumptions.command:assumptions"}
