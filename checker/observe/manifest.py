"""What the observers add to the core: see `checker/registry.py`."""

COMMANDS = {
    "cluster": "checker.commands.observe.cluster:cluster",
    "judge": "checker.commands.observe.judge:judge",
}
CONFORM_COMMANDS = {
    "demo-server": "checker.commands.observe.live:demo_server",
    "history": "checker.commands.observe.history:history",
    "live": "checker.commands.observe.live:live",
    "trace": "checker.commands.observe.trace:trace",
}
SCHEMAS = {"events": "checker.observe.logs.formats.log_schema:events_schema"}
EXPLAINERS = {"observe": "checker.observe.observed_ids:CATALOGUES"}
LIVE_SCENARIOS = {"shipped": "checker.observe.live.scenarios.files:shipped_names"}
