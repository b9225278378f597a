"""What the observers add to the core: see `checker/registry.py`."""

COMMANDS = {
    "cluster": "extensions.observe.commands.cluster:cluster",
    "judge": "extensions.observe.commands.judge:judge",
}
CONFORM_COMMANDS = {
    "demo-server": "extensions.observe.commands.live:demo_server",
    "history": "extensions.observe.commands.history:history",
    "live": "extensions.observe.commands.live:live",
    "trace": "extensions.observe.commands.trace:trace",
}
SCHEMAS = {"events": "extensions.observe.logs.formats.log_schema:events_schema"}
EXPLAINERS = {"observe": "extensions.observe.observed_ids:CATALOGUES"}
LIVE_SCENARIOS = {"shipped": "extensions.observe.live.scenarios.files:shipped_names"}
