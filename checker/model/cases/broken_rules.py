"""Finds the spec rule that a mismatch breaks, from the call and the field that differs."""

import re
from collections.abc import Callable, Mapping

from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.json_codecs.terms import Term
from malachi_model.checker.model.cases.machine import CALLS as ENTRIES
from malachi_model.checker.model.cases.recordings import CallLine
from malachi_model.checker.model.cases.value_paths import Divergence

EFFECT = re.compile(r"effects\[(\d+)\](?:\.([a-z]+)(?:\.([a-z_]+))?)?")
PAGE = re.compile(r"reply\.ok\[([012])\]")

CITED = re.compile(r"\[([A-Z]{3}-\d+)")
OTHER: Mapping[str, str] = {
    "split_range": "RNG-9",
    "merge_ranges": "RNG-11",
    "set_broker_attributes": "PLC-15",
    "active_roll": "ROL-24",
    "drop_stale_active_segments": "RFR-12",
    "read": "RDG-3",
    "retention_expired": "HEA-22",
}
"""The calls whose main rule is not the first rule that their docstring cites.

Each maps to its main rule.
"""


def first_cited_rule_id(function: Callable[..., object]) -> str:
    """Return the id of the first rule that a function's docstring cites."""
    found = CITED.search(function.__doc__ or "")
    assert found is not None, f"{function.__name__} cites no rule"
    return found[1]


CALLS: Mapping[str, str] = {
    name: OTHER.get(name) or first_cited_rule_id(entry.function) for name, entry in ENTRIES.items()
}
"""The main rule of each call, used when no more specific rule applies."""

COMMANDS: Mapping[str, str] = {
    "create_topic": "RNG-5",
    "seal_topic": "RNG-22",
    "delete_topic": "RNG-23",
    "split_range": "RNG-9",
    "merge_ranges": "RNG-11",
    "register_segment": "RNG-16",
    "seal_segment": "RNG-19",
    "delete_segment": "RNG-20",
    "set_segment_replicas": "RNG-21",
    "commit_offset": "RNG-24",
    "bind_topic_policy": "RNG-27",
    "begin_migration": "RNG-35",
    "end_migration": "RNG-35",
}
"""The rule that specifies the control plane's reply and new state, for each command."""

SENT: Mapping[str, str] = {
    "register_segment": "PRD-10",
    "seal_segment": "ROL-9",
    "split_range": "RNG-14",
    "merge_ranges": "RNG-14",
}
"""The rule that specifies the arguments that a frontend sends, for each command."""

STATE: Mapping[str, str] = {
    "offsets": "ROL-44",
    "segments": "PRD-8",
    "segment_seq": "ROL-37",
    "rolling": "ROL-13",
    "fencing": "ROL-18",
    "unrecovered": "RFR-25",
    "journal": "RFR-6",
}
"""Maps each field of a frontend's state to the rule reported when that field is wrong.

`OF_CALL` overrides this for particular calls.
"""

OF_CALL: Mapping[tuple[str, str], str] = {
    ("produce", "offsets"): "PRD-19",
    ("produce", "segments"): "PRD-21",
    ("produce", "segment_seq"): "PRD-21",
    ("produce", "rolling"): "ROL-11",
    ("produce_plan", "offsets"): "PRD-16",
    ("produce_plan", "segments"): "PRD-26",
    ("produce_plan", "segment_seq"): "PRD-10",
    ("produce_plan", "rolling"): "ROL-11",
    ("adopt_offsets", "offsets"): "PRD-23",
    ("adopt_offsets", "unrecovered"): "PRD-25",
    ("request_rolls", "segment_seq"): "ROL-16",
    ("request_rolls", "rolling"): "ROL-15",
    ("fences_to_send", "rolling"): "ROL-18",
    ("forget_fence", "fencing"): "ROL-22",
    ("record_fence", "rolling"): "ROL-26",
    ("record_seal", "offsets"): "ROL-6",
    ("forget_sealed", "offsets"): "ROL-29",
    ("forget_sealed", "segments"): "ROL-30",
    ("forget_sealed", "rolling"): "ROL-30",
    ("forget_sealed", "fencing"): "ROL-20",
    ("refresh", "offsets"): "RFR-12",
    ("refresh", "segments"): "RFR-12",
    ("refresh", "rolling"): "RFR-15",
    ("refresh", "fencing"): "RFR-19",
    ("refresh", "journal"): "RFR-7",
    ("refresh", "metadata"): "RFR-3",
    ("put_cache", "metadata"): "RFR-2",
    ("replay_journal", "metadata"): "RFR-8",
    ("drop_stale_active_segments", "rolling"): "RFR-15",
    ("drop_stale_active_segments", "fencing"): "RFR-19",
    ("take_journal", "journal"): "RFR-7",
    ("journal", "journal"): "RFR-5",
    ("seed_range_state", "offsets"): "RFR-20",
    ("seed_range_state", "unrecovered"): "RFR-21",
    ("seed_unrecovered_range", "offsets"): "RFR-22",
    ("seed_unrecovered_range", "segment_seq"): "RFR-24",
    ("apply_heal", "segments"): "HEA-2",
    ("apply_heal", "rolling"): "HEA-3",
    ("apply_heal", "offsets"): "HEA-4",
    ("apply_heal_reply", "segments"): "HEA-2",
    ("apply_heal_reply", "rolling"): "HEA-3",
    ("apply_heal_reply", "offsets"): "HEA-4",
    ("produce", "replicate"): "PRD-15",
    ("read", "read"): "RDG-3",
}
"""Maps (call, field of the frontend) to the rule that says how the call changes it."""

VIEWS: Mapping[Mode, str] = {"memory": "RNG-41", "authoritative": "RNG-42", "raft": "RNG-43"}
"""The rule that specifies a frontend's view, for each mode."""

READS: Mapping[str, str] = {
    "primary": "RDG-7",
    "segment": "RDG-3",
    "offset": "RDG-2",
    "max": "RDG-9",
}
"""The rule that specifies each field of a read request."""


def rule_id_of(call: CallLine, difference: Divergence, mode: Mode) -> str:
    """Return the rule that a difference most likely violates, from its call and its path."""
    path = difference.path
    match path.split(".", 1)[0].partition("[")[0]:
        case "effects":
            return effect_rule_id(call, path)
        case "state":
            part = path.removeprefix("state.").partition(".")[0].partition("[")[0]
            of_view = VIEWS[mode] if part == "metadata" else STATE.get(part, CALLS[call.call])
            return OF_CALL.get((call.call, part), of_view)
        case "authority":
            return control_plane_rule_id(call)
        case "store":
            return "ROL-1" if ".fence" in path else "ROL-31"
        case _:
            return reply_rule_id(call, difference)


def reply_rule_id(call: CallLine, difference: Divergence) -> str:
    """Return the id of the rule that a call's wrong reply most likely violates."""
    if difference.expected == "metadata_unavailable":
        waiting = call.state.get("unrecovered") if isinstance(call.state, dict) else None
        return "RDG-16" if isinstance(waiting, list) and call.args["range"] in waiting else "RDG-41"
    part = PAGE.match(difference.path)
    if call.call != "read_consume" or part is None:
        return CALLS[call.call]
    match difference.expected:
        case "unknown" | {"offsets": "unknown"}:
            return "RDG-23"
        case _:
            # A page is recorded as [records, cursor, skips], and each has its rule.
            return {"0": "RDG-14", "1": "RDG-11", "2": "RDG-20"}[part[1]]


def effect_rule_id(call: CallLine, path: str) -> str:
    """Return the rule to report if a call's command, append or read is wrong or missing."""
    # "effects[2].request.offset" gives the index 2, the part "request", and below that "offset".
    found = EFFECT.match(path)
    at, part, below = found.groups() if found else ("0", None, None)
    recorded = call.effects[int(at)] if int(at) < len(call.effects) else {}
    match recorded.get("kind"):
        case "command":
            word = command_tag(recorded.get("request"))
            table = COMMANDS if part == "reply" else SENT
            return table.get(word, CALLS[call.call])
        case "replicate":
            return "ROL-32" if part == "reply" else "PRD-15"
        case "read":
            return "RDG-6" if part == "reply" else READS.get(below or "", "RDG-3")
        case _:
            return CALLS[call.call]


def control_plane_rule_id(call: CallLine) -> str:
    """Return the rule to cite if the control plane is in the wrong state after a call."""
    commands = [each["request"] for each in call.effects if each["kind"] == "command"]
    words = [command_tag(one) for one in [*commands, call.args.get("command")]]
    return next((COMMANDS[word] for word in words if word in COMMANDS), "RNG-3")


def command_tag(command: Term) -> str:
    """Return the tag of an encoded command, or an empty string if it has none."""
    match command:
        case [str(word), *_]:
            return word
        case _:
            return ""
