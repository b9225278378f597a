"""What `judge` deduces about calls that have no event.

A frontend logs its state (a *stamp*) with each call, and counts the calls that it does not log. The
change between two stamps must be one that those calls can make. A refresh is four calls.
"""

from functools import partial
from random import Random

import pytest

from extensions.observe.tests.logs.test_judge_logs import log
from extensions.observe.tests.logs.test_judge_losses import RANGE
from malachi_model.checker.calls.freedoms import alternative_sets
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.checking.behaviours import with_rules
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fixes
from malachi_model.checker.conform.frontend.stand_ins.defective import FaultyBroker
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.logs.calls.continuity import SETS
from malachi_model.extensions.observe.logs.formats.log_format import KINDS, RECOMMENDED
from testbed.histories.cluster_logs import judged, run_of, stored, thinned
from testbed.simulation.event_log import event_log_lines

OPEN = RANGE | {"counter": 5, "sequence": 1, "head": [0, 0, 9, ["b"]], "roll": [0, 0, "b", 7]}
"""A range whose active segment is being rolled.

`head` is [number, start, bytes, replicas], and `roll` is [number, start, primary, fence sent at].
"""
SEALED = {"segments": [[0, 0, 3, ["b"]]]}
"""The change by which the frontend's view lists that segment as sealed at 3."""
CLOSED = SEALED | {"head": None, "roll": None, "counter": 3}
"""The same, after the frontend has also stopped using the segment."""
NONE = dict.fromkeys(SETS, 0)


def looking(unlogged, *ranges, journal=0):
    """Return a read-only call that shows these ranges, and these counts of unlogged calls."""
    call = {"event": "unrecovered", "node": "f", "incarnation": 1, "args": {"range": ["t", 0]}}
    return call | {"before": {"ranges": ranges, "journal": journal}, "unlogged": unlogged}


@pytest.mark.parametrize(
    ("calls", "right", "wrong"),
    [
        ({"refresh": 4}, CLOSED, SEALED),
        ({"refresh": 4}, CLOSED, CLOSED | {"counter": 5}),
        ({"refresh": 4, "recover": 1}, CLOSED | {"counter": 4}, {"counter": 2}),
        ({"refresh": 4, "roll": 2}, {}, {"head": None}),
        ({"refresh": 8, "seal": 1}, CLOSED, SEALED),
        ({"seal": 1}, CLOSED, SEALED | {"head": None}),
        ({"heal": 1}, CLOSED, CLOSED | {"counter": 4}),
        ({"heal": 1}, {"head": [0, 0, 9, ["c"]]}, {"head": [0, 0, 0, ["c"]]}),
        ({"admin": 1}, {"block": [0, 2, 2, "sealed", []]}, {"head": None}),
        ({"roll": 1}, {"roll": [0, 0, "b", 8], "fence": [0, 8]}, {"fence": [0, 8]}),
        ({"roll": 1}, {"sequence": 2}, {"roll": None}),
        ({"recover": 1}, {"counter": 6}, {"counter": 4}),
    ],
)
def test_a_stamp_follows_from_the_calls_that_were_counted(calls, right, wrong):
    reports = [
        log(looking(NONE, OPEN), looking(NONE | calls, OPEN | each), kinds=())
        for each in (right, wrong)
    ]

    assert [[each.invariant for each in one.impossible] for one in reports] == [[], ["continuity"]]


@pytest.mark.parametrize(("seals", "is_wrong"), [(1, True), (2, False)])
def test_one_seal_closes_one_range_and_journals_one_command(seals, is_wrong):
    both, calls = (OPEN, OPEN | {"range": ["t", 1]}), NONE | {"seal": seals}

    for later in (looking(calls, *(x | CLOSED for x in both)), looking(calls, OPEN, journal=2)):
        assert bool(log(looking(NONE, *both), later, kinds=()).impossible) == is_wrong


@pytest.mark.parametrize("counts", [3, [], {"seal": -1}, {"seal": "many"}, {"seals": 1}])
def test_invalid_counts_of_unlogged_calls_are_an_input_error(counts):
    assert log(looking(counts, OPEN), kinds=()).exit() == Exit.USAGE


def test_views_of_one_index_are_compared_without_the_replicated_log():
    """The log has the recommended kinds, and `put_cache` does nothing at its frontend f1."""
    report = judged(stored("deaf")[0])

    assert report.impossible[0].invariant == "views"


@pytest.mark.slow
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("seed", range(3))
def test_unlogged_calls_may_use_any_allowed_alternative_to_the_reference(seed):
    def call(random, op, front, *rest):
        fixes = [(fix.rules[op],) for fix in trial_fixes() if op in fix.rules]
        others = [
            with_rules(OPERATIONS[op], *one) for one in (*fixes, *alternative_sets(op, front))
        ]
        return random.choice([OPERATIONS[op], *others]).run(front, *rest)

    free = FaultyBroker("free", "", {op: partial(call, Random(seed), op) for op in OPERATIONS})
    run = run_of(seed, free, actions=40, frontends=2)
    lines = list(event_log_lines(run))

    assert thinned(lines, RECOMMENDED)[1:] == list(event_log_lines(run, RECOMMENDED))[1:]
    for kinds in (RECOMMENDED[:3], *(KINDS.keys() - {each} for each in SETS)):
        assert not judged(thinned(lines, kinds)).impossible
