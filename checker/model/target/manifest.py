"""What the target protocol adds to the core: see `checker/registry.py`."""

COMMANDS = {"serve": "checker.commands.tools.serve:serve"}
SCHEMAS = {
    "target": "checker.model.target.formats.codecs:target_schema",
    "role": "checker.model.target.formats.envelopes:role_schema",
}
OWN_DESIGNS = {"target": "checker.model.target.design_changes"}
EXPLAINERS = {"target": "checker.report.target.target_ids:CATALOGUES"}
PROOFS = {"target": "checker.commands.proofs.target_after_edit"}
