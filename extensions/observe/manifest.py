"""What the observers add to the core: see `checker/registry.py`."""

CONFORM_COMMANDS = {
    "demo-server": "extensions.observe.commands.live:demo_server",
    "live": "extensions.observe.commands.live:live",
    "trace": "extensions.observe.commands.trace:trace",
}
OPTIONS = {
    "judge --kind events": "extensions.observe.commands.judge_logs:judge_logs",
    "judge --kind history": "extensions.observe.commands.judge_histories:judge_histories",
    "judge --kind jepsen": "extensions.observe.commands.judge_histories:judge_histories",
    "judge --kind kafka": "extensions.observe.commands.judge_histories:judge_histories",
    "judge --recorder": "extensions.observe.commands.judge_logs:recorder_source",
    "judge --require": "extensions.observe.commands.judge_logs:known_check",
}
KIND_DETECTORS = {"observe": "extensions.observe.file_kinds:detect_kind"}
SCHEMAS = {"events": "extensions.observe.logs.formats.log_schema:events_schema"}
EXPLAINERS = {"observe": "extensions.observe.observed_ids:CATALOGUES"}
LIVE_SCENARIOS = {"shipped": "extensions.observe.live.scenarios.files:shipped_names"}
