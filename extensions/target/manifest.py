"""What the target protocol adds to the core: see `checker/registry.py`."""

COMMANDS = {"serve": "extensions.target.commands.serve:serve"}
SCHEMAS = {
    "target": "extensions.target.model.formats.codecs:target_schema",
    "role": "extensions.target.model.formats.envelopes:role_schema",
}
OWN_DESIGNS = {"target": "extensions.target.model.design_changes"}
EXPLAINERS = {"target": "extensions.target.report.target_ids:CATALOGUES"}
PROOFS = {"target": "extensions.target.commands.target_after_edit"}
