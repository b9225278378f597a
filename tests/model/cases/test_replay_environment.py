"""What happens around the broker in a recording: opening, snapshots, the store, a lost log.

`lines_of` loads a stored recording by its number. `lines[0]` is the header, and `lines[1]` the call
`open`. A segment's id is written `[[topic, range], segment]`.
"""

from pathlib import Path
from typing import Any

import pytest

from malachi_model.checker.calls.environment import Environment
from malachi_model.checker.model.cases.case_types import Plane
from malachi_model.checker.model.cases.machine import (
    CallContext,
    call_spec_named,
    do_call,
    new_testbed,
)
from malachi_model.checker.model.cases.recordings import Preamble
from malachi_model.checker.model.cases.replaying import replay_paths
from tests.support.cases.recordings import Line, lines_of, put, written

NUMBER = "189"
"""A valid recording without a footer, in which two frontends fill and seal one segment."""


def appended(lines: list[Line], call: str, args: dict[str, Any], **after: object) -> list[Line]:
    """The recording with one more call. It succeeds and keeps the state, unless `after` differs."""
    last = lines[-1]
    line = {
        "n": last["n"] + 1,
        "frontend": last["frontend"],
        "call": call,
        "args": args,
        "reply": "ok",
        "effects": [],
        "state": last["state"],
    }
    return [*lines, line | after]


def test_a_dropped_log_is_gone(tmp_path: Path) -> None:
    lines = appended(lines_of(NUMBER), "store_drop", {"segment": [["t", 0], 0]}, store=[])

    result = replay_paths([written(tmp_path, lines)])

    assert (result.verdict, result.agree) == ("agrees", len(lines) - 1)


def test_a_log_that_should_be_gone_is_a_difference(tmp_path: Path) -> None:
    # Without `store=[]`, the recording says that the store is unchanged.
    lines = appended(lines_of(NUMBER), "store_drop", {"segment": [["t", 0], 0]})

    [call] = replay_paths([written(tmp_path, lines)]).differences

    assert call.first.path == "store[t.0.0]"


def test_a_snapshot_that_nobody_took_is_named(tmp_path: Path, golden) -> None:
    lines = appended(lines_of(NUMBER), "refresh", {"snapshot": "s9"})

    [complaint] = replay_paths([written(tmp_path, lines)]).malformed

    golden("judge", complaint.reason, '"s9"')


LOG = [["t", 0], 0]
LISTED = {
    "id": LOG,
    "range_id": ["t", 0],
    "replica_set": ["p"],
    "start_offset": 0,
    "state": "active",
}


@pytest.mark.parametrize(
    ("call", "args"),
    [
        ("store_fence", {"segment": LOG, "start_offset": None}),
        ("store_append", {"segment": LOG, "records": [], "base_offset": "x"}),
        ("store_force", {"segment": LOG, "records": [], "base_offset": -1}),
        ("request_rolls", {"segments": [{**LISTED, "wings": 2}]}),
    ],
)
def test_a_malformed_argument_is_refused_even_if_it_is_unused(
    tmp_path: Path, call: str, args: dict[str, Any], golden
) -> None:
    lines = appended(lines_of(NUMBER), call, args)

    [complaint] = replay_paths([written(tmp_path, lines)]).malformed

    golden("judge", complaint.reason)


def test_a_command_to_an_authority_without_vnodes_answers_no_vnode(tmp_path: Path) -> None:
    """[RNG-31] In recording 169, the control plane has no shards (vnodes), so
    none owns the topic.
    """
    lines = appended(
        lines_of("169"),
        "authority_command",
        {"command": ["begin_migration", "t"]},
        reply={"error": "no_vnode"},
    )

    assert replay_paths([written(tmp_path, lines)]).verdict == "agrees"


def test_replay_continues_after_an_open_that_only_the_reference_refuses(tmp_path: Path) -> None:
    """[PLC-2] The recorded `open` succeeded, and now has 0 replicas.

    Later calls are still compared.
    """
    lines = lines_of(NUMBER)
    put("args.replication_factor", 0)(lines[1])

    result = replay_paths([written(tmp_path, lines)])

    opened = result.differences[0]
    assert (opened.n, opened.first.path, opened.first.observed) == (0, "reply", "ok")
    assert opened.first.expected == {"raise": "ArgumentError"}
    assert result.agree > 0
    assert result.malformed == []


def test_a_policy_that_is_no_policy_is_refused(tmp_path: Path) -> None:
    """[PLC-2] Recording 001 begins with an `open` that is refused for having no brokers.

    With a broker and an unknown placement policy instead, the reference must refuse it in the same
    way.
    """
    lines = lines_of("001")
    put("args.placement_policy", "maybe")(lines[1])
    put("args.brokers", ["p"])(lines[1])

    assert replay_paths([written(tmp_path, lines)]).verdict == "agrees"


def test_an_exception_in_the_reference_becomes_a_raise_reply(golden) -> None:
    def broken(_turn: CallContext, _args: object) -> object:
        raise ZeroDivisionError("by nought")

    running = new_testbed(Preamble("it", "it", Plane("memory")))

    reply = do_call(
        CallContext(running, "a", Environment(running.backend)),
        call_spec_named("restart"),
        {},
        broken,
    )

    assert list(reply) == ["raise"]
    golden("judge", reply["raise"], "ZeroDivisionError", "by nought")
