"""A scope can let time pass and set wrong clocks, and its search uses each node's own clock."""

from dataclasses import replace

import pytest

from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import search
from malachi_model.extensions.target.model.scope_model import build_model
from malachi_model.extensions.target.model.scopes.bounds import Bounds, LineError
from malachi_model.extensions.target.model.scopes.scope_runs import run_of
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.scopes.target_scopes import bounds_of, target_entries
from malachi_model.reference.target import coordinator, vnode

PRODUCE, ROLL = "p0 asks f1 to produce a", "o0 asks f1 to roll t/r0"
BOUNDED = Bounds(
    brokers=1, replicas=1, coordinators=1, retention_max_age_ms=50, ticks=("c1 ticks", "c1 ticks")
)
LOSSY = replace(BOUNDED, ticks=(), repeats=True, most_segments=1)
EXPIRES = {"it expires": ("t/r0/s0 is expired",)}
both_searches = pytest.mark.parametrize("bounds", [BOUNDED, LOSSY], ids=["bounded", "lossy"])


def with_shifted_clock(step, ms):
    """Return a role that adds `ms` to the time that its node's clock shows."""

    def shifted(node, event):
        return step(node, replace(event, now=event.now + ms) if hasattr(event, "now") else event)

    return shifted


def can_expire(bounds, first, **changes):
    """Whether some run of the reference lets the first segment expire. None may do harm."""
    report = search(build_model("mine", replace(bounds, first=first, goals=EXPIRES, **changes)))
    assert report.trace is None
    return next(goal.reached for goal in report.goals if goal.name in EXPIRES)


@pytest.mark.slow
@both_searches
@pytest.mark.parametrize(
    ("lines", "expires"),
    [
        (["c1 has a clock that is 51 ms ahead"], True),
        (["c1 has a clock that is 50 ms ahead"], False),
        (["f1 has a clock that is 51 ms ahead"], False),
        (["100 ms pass", "c1 has a clock that is 49 ms behind"], True),
        (["100 ms pass", "c1 has a clock that is 50 ms behind"], False),
        (["c1 has a clock that is 51 ms ahead", "c1 has a clock that is right"], False),
    ],
)
def test_a_segment_expires_by_the_clock_of_the_coordinator(bounds, lines, expires):
    """The segment is sealed at time 0, and expires once c1's clock shows more than 50 ms."""
    assert can_expire(bounds, (PRODUCE, ROLL, *lines)) == expires


@pytest.mark.slow
@both_searches
@pytest.mark.parametrize(("ms", "expires"), [(51, True), (50, False)])
def test_a_seal_gets_its_time_from_the_clock_of_the_vnode(bounds, ms, expires):
    """A slow clock backdates the seal by `ms`, and the segment expires if that is more than 50."""
    first = ("100 ms pass", PRODUCE, f"v1 has a clock that is {ms} ms behind")

    assert can_expire(bounds, first, requests=(ROLL,)) == expires


@pytest.mark.slow
@both_searches
def test_a_vnode_that_stamps_a_seal_with_the_true_time_is_caught(bounds):
    """The vnode's clock is 20 ms ahead.

    This vnode subtracts them, which no real node could know.
    """
    first = ("100 ms pass", PRODUCE, "v1 has a clock that is 20 ms ahead")
    scope = replace(bounds, first=first, requests=(ROLL,))
    model = build_model("mine", scope, Roles(vnode=with_shifted_clock(vnode.step, -20)))

    (violation,) = run_of(model, search(model).trace).player.violations

    assert "has the time 100 ms, but the vnode's clock shows 120 ms" in violation.harm


@pytest.mark.slow
def test_the_clock_of_a_coordinator_that_never_ticks_excuses_no_early_expiry():
    """The faulty c1 adds 60 ms and expires a fresh segment. Only the idle c2 has a fast clock."""
    first = (PRODUCE, ROLL, "c2 has a clock that is 100 ms ahead")
    roles = Roles(coordinator=with_shifted_clock(coordinator.step, 60))

    report = search(build_model("mine", replace(BOUNDED, coordinators=2, first=first), roles))

    assert report.trace.law.name == "no_record_expires_before_its_time"


@pytest.mark.slow
def test_an_expiry_that_was_ordered_before_the_clock_went_back_is_no_violation():
    """With a fast clock, c1 orders an expiry. The order arrives after the clock was corrected."""
    first = (
        PRODUCE,
        ROLL,
        "c1 ticks",
        "c1 has a clock that is 100 ms ahead",
        "c1 ticks; late: c1 -> v1: Expire",
        "c1 has a clock that is right",
    )

    assert can_expire(BOUNDED, first)


@pytest.mark.slow
def test_a_default_scope_catches_a_coordinator_that_computes_ages_without_a_sign(monkeypatch):
    """The coordinator's clock is behind the seal, so an unsigned age wraps around and is huge."""
    count_expired = coordinator.count_expired

    def unsigned(log, limits, now):
        times = [segment.seal.sealed_at for segment in log.segments if segment.seal is not None]
        return count_expired(log, limits, now + 2**64 if times and now < times[0] else now)

    monkeypatch.setattr(coordinator, "count_expired", unsigned)
    name = "target-clockbehind-read-crash"
    model = build_model(name, bounds_of(name, target_entries()))

    (violation,) = run_of(model, search(model).trace).player.violations

    assert violation.invariant == "no_record_expires_before_its_time"
    assert "sealed at 100 ms and has to be kept for 50 ms" in violation.harm
    assert "no coordinator's clock has passed 0 ms" in violation.harm
    assert scope_named(name).level is Level.QUICK


def test_a_clock_is_set_only_before_the_search():
    with pytest.raises(LineError, match="belongs in `first`"):
        build_model("mine", replace(BOUNDED, faults=("c1 has a clock that is 5 ms ahead",)))
