"""An invariant that reads what a search has left out never holds.

To keep its states few, a search drops some fields of `truth`, the cluster's state and history. An
invariant that reads one must stop the search with a `FunctionError`, and must not pass on a
placeholder.
"""
# ruff: noqa: ARG001, ARG005 - the names of its parameters say when an invariant is checked

from contextlib import suppress
from copy import copy
from dataclasses import dataclass, field, fields
from functools import partial, wraps

import pytest

from malachi_model import Call, FunctionError, Placement, Roles, check
from malachi_model.reference.target import store
from malachi_model.reference.target.messages import Operate, RecordSeal

SCOPE = """
[mine.network]
brokers = 1
replicas = 1
first = ["p0 asks f1 to produce a"]
requests = ["p1 asks f1 to produce a", "p1 asks f1 to roll t/r0", "p1 asks f1 to bind t to keep"]
"""


@pytest.fixture(params=["", "repeats = true\nmost_segments = 1"], ids=["bounded", "covering"])
def search(request, tmp_path):
    """`check`, bound to a scope file with the settings of the fixture's parameter."""
    path = tmp_path / "mine.toml"
    path.write_text(SCOPE + request.param, "utf-8")
    return partial(check, path)


def matches_a_time(truth, call):
    """An invariant whose pattern reads the time of a call, which a search does not keep."""
    match truth.calls["p0", 1]:
        case Call(since=7):
            return False
    return True


READS = [
    ("truth.calls", lambda truth, segment: truth.calls is None),
    ("truth.calls", lambda truth, segment: repr(truth)),
    ("truth.stores", lambda truth, call: isinstance(truth.stores, dict)),
    ("truth.suspected", lambda truth, change: hasattr(truth, "suspected")),
    ("truth.latest_clock", lambda truth, call: getattr(truth, "latest_clock", 0)),
    ("`cause`", lambda truth, change: isinstance(change.after.cause, RecordSeal)),
    ("`cause`", lambda truth, change: change.before.cause is None),
    ("`cause`", lambda truth, segment: repr(truth.history("t"))),
    ("`cause`", lambda truth, call: [copy(listing) for listing in truth.during(call)]),
    ("`latest_clock`", lambda truth, change: change.after.latest_clock is None),
    ("`until`", lambda truth, change: getattr(truth.calls["p0", 1], "until", None)),
    ("`promised`", lambda truth, call: truth.calls["p0", 1].promised),
    ("`since`", lambda truth, call: repr(truth.calls)),
    ("`since`", matches_a_time),
]


@pytest.mark.slow_except(every=5)
@pytest.mark.parametrize(("words", "read"), READS)
def test_a_read_of_what_is_left_out_is_an_error_even_if_it_is_caught(search, words, read):
    @wraps(read)
    def careless(*values):
        with suppress(BaseException):
            read(*values)

    with pytest.raises(FunctionError, match=f"^{read.__name__} .*{words}"):
        search(invariants=[careless])


def test_an_invariant_that_tries_only_once_is_refused_too(search):
    """Only the first call reads the missing field, so calling it again would not show the read."""
    untried = ["suspected"]

    def learns(truth, segment):
        with suppress(Exception):
            getattr(truth, untried.pop())

    with pytest.raises(FunctionError, match="suspected"):
        search(invariants=[learns])


def test_an_invariant_that_raises_another_error_is_told_the_first(search):
    def translates(truth, segment):
        try:
            return not truth.calls
        except Exception as error:
            raise KeyError from error

    with pytest.raises(FunctionError, match=r"truth\.calls"):
        search(invariants=[translates])


def test_an_invariant_can_pattern_match_earlier_calls_as_call_objects(search):
    """The scope acknowledges two produces. "broken" shows that the pattern has matched both."""

    def at_most_one_acknowledgement(truth, call):
        count = 0
        for other in truth.calls.values():
            match other:
                case Call(result=Placement()) if type(other) is Call:
                    count += 1
        return count <= 1

    assert search(invariants=[at_most_one_acknowledgement]).verdict == "broken"


def test_what_a_search_keeps_can_be_read_and_compared(search):
    """The current call keeps its times, and a change by an operator's command keeps its cause."""

    def is_listed_once(truth, call):
        return list(truth.calls.values()).count(call) == 1 and call.since <= call.until

    def has_its_causes(truth, change):
        history = truth.history("t")
        assert history.index(change.after) == len(history) - 1
        assert (history[0].cause, history[1].latest_clock) == (None, 0)
        return bool(change.segments) or isinstance(change.after.cause, Operate)

    assert search(invariants=[is_listed_once, has_its_causes])


@dataclass(frozen=True)
class _CountingStore(store.Store):
    """A store with a counter that is ignored when states are compared."""

    events: int = field(default=0, compare=False)


def test_a_field_that_tells_no_states_apart_cannot_be_read(search):
    """The search merges states that differ only in `events`, so its value would be arbitrary."""

    def counting(node, event):
        after, sends = store.step(node, event)
        values = {each.name: getattr(after, each.name) for each in fields(store.Store)}
        return _CountingStore(**values, events=getattr(node, "events", 0) + 1), sends

    def is_seldom_used(truth, segment):
        return truth.stores["b1"].events < 1_000

    with pytest.raises(FunctionError, match=r"CountingStore\.events"):
        search(roles=Roles(store=counting), invariants=[is_seldom_used])


@pytest.mark.parametrize("name", ["guessed", "journal"])
def test_what_a_scope_of_the_documented_protocol_clears_cannot_be_read(name, tmp_path):
    """A scope without a script clears these fields of a frontend. A scripted one keeps them."""

    def careless(frontend):
        with suppress(BaseException):
            getattr(frontend, name)

    path = tmp_path / "mine.toml"
    path.write_text(
        "[free.world]\nbatches = [[1], []]\nrefreshes = [0, 0]\n"
        '[scripted.world.script]\ntogether = [["f1 produces a0"]]',
        "utf-8",
    )

    with pytest.raises(FunctionError, match=f"Frontend.{name}"):
        check(f"{path}:free", invariants=[careless])
    assert check(f"{path}:scripted", invariants=[careless])
