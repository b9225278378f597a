"""Each scope documents its bounds, says why it needs them, and reports whether they are hit.

`model.bounds` describes each bound in words, and `model.limits` detect where one blocks a step.
`BEYOND` records searches with one bound raised, and `ended` says what such a search found.

A *scope* is a model with bounds that make it finite. A *counted* scope has recorded counts. A
*known counterexample* is a known counterexample.
"""

import re

import pytest

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.model.scopes.scopes import (
    BEYOND,
    OPEN,
    SCOPES,
    Beyond,
    no_such_scope,
    scope_named,
)
from malachi_model.checker.search import textbook
from malachi_model.checker.search.breadth_first import search

SEARCHED = [scope for scope in SCOPES if scope.level is not None]
STRUCTURAL_BOUNDS = {
    *(
        "absent segments",
        "age rolls",
        "begins",
        "brokers",
        "coordinator",
        "copying",
        "keyspace",
        "late batches",
    ),
    *("memory", "orphaned fences", "pages", "recovery", "replicas", "retention", "size roll"),
    *("split before", "stores", "time", "writers", "first", "together", "last"),
    *("callers", "messages"),
}
"""Entries of `model.bounds` that describe the setup. They block no step, so they need no limit."""
ZERO_BOUND = re.compile(r"none|0|do nothing|(f[0-9]: (none|0|does nothing)(; )?)+")


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("scope", SEARCHED, ids=lambda scope: scope.name)
def test_every_bound_of_a_scope_is_monitored_or_is_structural(
    scope: Scope,
) -> None:
    """Each bound needs a limit that notices when it is hit, unless it is structural or zero."""
    model = scope.build()
    monitored = {limit.bound for limit in model.limits}
    if is_scripted(scope.name):
        monitored |= {"faults", "acts", "steps"}  # the script itself fixes these

    unmonitored = {
        name
        for name, words in model.bounds.items()
        if name not in monitored | STRUCTURAL_BOUNDS and not ZERO_BOUND.fullmatch(words)
    }

    assert unmonitored == set()


NAMED = re.compile(r"(?<=`)[a-z ]+(?=`)|\w+")
KNOWN = {defect.name for defect in DEFECTS} | {
    counterexample.name for counterexample in COUNTEREXAMPLES
}


def judged_by(model) -> set[str]:
    """The names of a model's invariants, goals and rules."""
    return {
        *(invariant.name for invariant in model.laws),
        *(invariant.name for invariant in model.step_laws),
        *(goal.name for goal in model.goals),
        *(goal.name for goal in model.progress),
        *(step.rule_name for step in model.steps),
    }


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("scope", SEARCHED, ids=lambda scope: scope.name)
def test_each_bound_names_what_requires_its_size(scope: Scope) -> None:
    """`scope.needs` must justify each monitored bound that is not zero.

    The reason has to name a seeded defect, a known counterexample, or an invariant, goal or rule of
    the scope.
    """
    model = scope.build()
    bounds, known = model.bounds, judged_by(model) | KNOWN
    limited = {limit.bound for limit in model.limits}

    unjustified = {
        name for name in limited - set(scope.needs) if not ZERO_BOUND.fullmatch(bounds[name])
    }
    unknown = {
        bound: words
        for bound, words in scope.needs.items()
        if bound not in bounds or not known.intersection(NAMED.findall(words))
    }

    assert (unjustified, unknown) == (set(), {})


SMALLER = (
    *("client-roll", "repairs"),
    *("roll:segments=1,refreshes=0+0,faults=0", "faults:segments=1,batches=1+0"),
    *("batches:batches=2+0", "batches-raft:batches=2+0,segments=1", "race:batches=1+0"),
    *("age:batches=1+0,segments=1,refreshes=0+1,faults=0", "crowd:segments=1,rollat=0"),
    *("recovery:batches=1+0,segments=1,refreshes=0+1", "crowd-race:segments=1,batches=1+0+0"),
    *("roll-raft:segments=1,refreshes=0+0,faults=0", "failover:batches=1+0"),
    *("failover-raft:batches=1+0", "doubts:faults=0", "doubts-raft:faults=0", "sweep:faults=1"),
    *("unheard:faults=0", "unheard-raft:faults=0", "sweep-raft:faults=0", "quiet:faults=1"),
    *("healing:faults=0", "healing-raft:faults=0", "retention:batches=1+0", "moves:batches=1+0"),
    *("retention-raft:batches=1+0", "served:faults=1", "split:batches=1+0,refreshes=0+1"),
    *("split-lost:batches=1+0,faults=0", "split-raft:batches=1+0,refreshes=0+1"),
    *("merge:batches=1+0", "merge-lost:batches=1+0,faults=0", "merge-raft:batches=1+0"),
    *("split-deep:batches=1+0,tries=1,refreshes=0+1", "split-again", "read-overrun"),
    *("merge-deep:batches=1+0,tries=1,refreshes=0+1", "read:keys=1,failures=0,rolls=0"),
    *("read-holes:keys=1,spares=0", "read-merge:keys=1,restarts=0,shapes=1"),
    *("read-group-raft:keys=1,crashes=0", "read-deep:keys=1,rolls=0,expiries=1,shapes=1"),
    *("journal:orders=2+1,faults=0", "journal-raft:orders=2+1,faults=0", "policy:orders=1+1"),
    *("refresh:orders=1+1,faults=0", "refresh-raft:orders=1+1,faults=0"),
    *("heal:orders=2+1,faults=0", "recover:batches=0+1,segments=1,faults=0"),
    *("restart:batches=0+1,segments=1,faults=0", "restart-raft:batches=0+1,segments=1,faults=0"),
    *("expire-remembered:batches=1+0,restarts=0", "overlap", "unread", "unread-raft"),
)
"""A version of each scope that is small enough for the textbook search, which has no caches."""
OF_THE_SAME_STEPS = {
    "settling": "batches",
    "renewing": "recovery",
    "holding": "batches",
    "read-settling": "read",
    "read-empty": "read",
    "doubts-deep": "doubts",
    "unheard-deep": "unheard",
    "healing-deep": "healing",
    "retention-deep": "retention",
    "split-wide": "split-lost",
    "expiring-remembered": "expire-remembered",
}
"""Maps a scope that is not in `SMALLER` to one that is, and that differs only in its bounds."""


@pytest.mark.slow_except(every=35)
@pytest.mark.long_except(every=7)
@pytest.mark.parametrize("name", SMALLER)
def test_a_smaller_scope_has_the_same_counts_in_a_textbook_search(name: str) -> None:
    scope = scope_named(name)
    assert scope is not None
    model = scope.build()

    report, counted = search(model), textbook.search(model)

    assert (report.states, report.transitions, report.depth) == (
        counted.states,
        counted.transitions,
        counted.depth,
    )


def test_every_scope_has_a_smaller_version_that_is_cross_checked() -> None:
    """`SMALLER` covers each scope, or one with the same steps.

    "client-roll" stands for all scripts.
    """
    counted = {base_of(name) for name in SMALLER}

    bases = {base_of(scope.name) for scope in SEARCHED}

    assert {
        "client-roll" if is_scripted(base) else OF_THE_SAME_STEPS.get(base, base) for base in bases
    } <= counted


def base_of(name: str) -> str:
    """The name of a scope without its mode and what stands behind the colon."""
    return name.partition(":")[0].removesuffix("-raft")


UNDER_WAY = {"fences", "reads under way"}
"""The bounds on concurrent fences and reads. Raising them would need another kind of model."""
WITHOUT_SETTINGS = {"repairs", "settling", "renewing", "holding", "split-again", "read-settling"}
"""Small versions of other scopes, whose bounds are not raised."""
MAX_STATES = 3_000


@pytest.mark.slow_except(every=6)
@pytest.mark.parametrize(
    "scope",
    [
        each
        for each in SEARCHED
        if each.name in {one.scope for one in BEYOND}
        or (each.is_counted and base_of(each.name) not in WITHOUT_SETTINGS)
    ],
    ids=lambda scope: scope.name,
)
def test_each_bound_of_a_counted_scope_has_been_tried_one_larger(scope: Scope) -> None:
    """`BEYOND` has a search for each monitored bound, which changes that bound and no other."""
    model = scope.build()
    limited = {limit.bound for limit in model.limits} - UNDER_WAY
    monitored = {name for name in limited if not ZERO_BOUND.fullmatch(model.bounds[name])}

    changed: dict[str, set[str]] = {}
    for each in (each for each in BEYOND if each.scope == scope.name):
        larger = scope_named(each.name)
        assert larger is not None
        words = larger.build().bounds
        changed[each.bound] = {name for name in words if words[name] != model.bounds[name]}

    assert monitored <= set(changed)
    assert changed == {bound: {bound} for bound in changed}


def test_each_violation_found_by_raising_a_bound_is_a_known_counterexample() -> None:
    assert {each.ended for each in BEYOND} <= KNOWN | {OPEN, ""}


@pytest.mark.slow_except(every=14)
@pytest.mark.long_except(every=7)
@pytest.mark.parametrize(
    "beyond", [each for each in BEYOND if each.states < MAX_STATES], ids=lambda each: each.name
)
def test_a_small_scope_with_one_bound_raised_has_its_recorded_result(beyond: Beyond) -> None:
    scope = scope_named(beyond.name)
    assert scope is not None

    report = search(scope.build())

    assert (report.states, report.trace is None) == (beyond.states, not beyond.ended)


@pytest.mark.parametrize(
    "name",
    [
        "rol:faults=2",
        "roll:tries=2",
        "crowd:faults=12",
        "healing:late=2",
        "settling:faults=1",
    ],
)
def test_a_name_of_another_size_is_told_the_settings_that_there_are(name: str, golden) -> None:
    """Each name has a misspelt scope or an invalid setting, and the error says what is allowed."""
    assert scope_named(name) is None
    golden("scopes", no_such_scope(name))
