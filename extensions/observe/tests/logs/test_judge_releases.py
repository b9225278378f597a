"""A log that gives its version of Malachi is judged by the rules of that release."""

import gzip
import json
from pathlib import Path

import pytest

from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.extensions.observe.logs.formats.log_format import parse_command, parse_release
from testbed.histories.cluster_logs import judged
from tests.support.outputs.schemas import validator

TRACE = Path(__file__).parents[1] / "data/traces/v0.30.0.jsonl.gz"
REQUIRED = ("produce", "read", "roll", "refresh", "recover", "continuity", "commands")
SEGMENT = [["t", 0], 0]


@pytest.fixture
def trace():
    """The lines of a real node's log, which a test may change."""
    return [json.loads(line) for line in gzip.decompress(TRACE.read_bytes()).splitlines()]


def impossible_checks(lines):
    return {violation.invariant for violation in judged(lines).impossible}


def lost_race(lines):
    """Return the produce whose registration was refused."""
    return next(it for it in lines if any("learned" in one for one in it.get("effects", ())))


@pytest.mark.slow
def test_the_trace_of_a_real_node_passes_and_the_verdict_names_its_release(trace):
    report = judged(trace)

    assert report.exit(REQUIRED) == Exit.OK, "\n".join(report.report_lines())
    assert report.checklist(REQUIRED).protocol.release == "v0.30.0"
    validator("events").validate(trace[0])


@pytest.mark.slow
@pytest.mark.parametrize("version", [None, "0.29.3"])
def test_older_rules_allow_neither_its_lost_race_nor_its_new_range_ids(version, trace):
    trace[0]["version"] = version

    assert impossible_checks(trace) >= {"produce", "commands"}


@pytest.mark.slow
def test_a_frontend_that_does_not_take_what_a_refusal_names_is_found(trace):
    (*_, segment) = lost_race(trace)["effects"][0]["learned"][0]
    segment["replica_set"].reverse()

    assert "produce" in impossible_checks(trace)


@pytest.mark.slow
def test_a_page_above_the_logged_high_water_mark_is_found(trace):
    reads = (it for it in trace if it.get("event") == "read_consume")
    next(it for it in reads if it["reply"]["ok"][0])["durable"] = 0

    assert impossible_checks(trace) == {"read"}


@pytest.mark.parametrize(
    ("version", "release"),
    [("0.7.8", None), ("0.27.0", "v0.28.3"), ("0.29.3", "v0.28.3"), ("v0.31.0-rc.1", "v0.30.0")],
)
def test_a_version_selects_the_newest_release_that_is_not_above_it(version, release):
    assert getattr(parse_release(version), "version", None) == release


@pytest.mark.parametrize("version", ["", "today", "0.30", 30, "0.30." + "9" * 5000])
def test_a_header_with_another_kind_of_version_is_refused(version):
    with pytest.raises(CommandError, match="not a version of Malachi"):
        judged([{"format": "malachi-events/1", "version": version}, {"footer": {}}])


@pytest.mark.parametrize(
    ("short", "long"),
    [
        (["seal_segment", SEGMENT, 3, 120, 3000], ["seal_segment", SEGMENT, 3, 120, 150, 3000]),
        (["seal_segment", SEGMENT, 3, 120, 3000], ["seal_segment", SEGMENT, 3, 120, 9, 3000, []]),
        (
            ["register_segment", ["t", 0], SEGMENT, ["b1"], 0],
            ["register_segment", ["t", 0], SEGMENT, ["b1"], 0, "record", "an identity"],
        ),
    ],
)
def test_the_fields_that_a_command_has_gained_do_not_change_its_meaning(short, long):
    assert parse_command(long, "command") == parse_command(short, "command")
