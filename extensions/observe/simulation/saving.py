"""Saves a run as a case file, which can be replayed without the seed and in later releases.

A seed gives the same run only within one release, so a case lists the calls themselves. For a
mismatch, it has the calls of the one frontend that is to blame. For a bug of the protocol, it has
those of all frontends.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress

from malachi_model.checker.conform.frontend.scenarios.scenarios import scenario_of_case
from malachi_model.checker.conform.frontend.scenarios.shrinking import StepShrinker
from malachi_model.checker.model.cases.call_cases import run_call_case
from malachi_model.checker.model.cases.case_types import AnyStep, CallCase, Heading, Plane, Violated
from malachi_model.checker.model.cases.transcripts import APPLIED, RunStep, Transcript
from malachi_model.checker.model.common.terms import MalformedError
from malachi_model.checker.model.malachi.calls.calls import CALLS
from malachi_model.checker.model.malachi.calls.event_recorder import AnyEvent, OuterEvent
from malachi_model.checker.model.malachi.calls.events import Event
from malachi_model.checker.model.malachi.invariants.subjects import (
    commands_in,
    effects_of,
    is_unanswered,
)
from malachi_model.extensions.observe.simulation.implementations import Member
from malachi_model.extensions.observe.simulation.run_types import ClientHarm, SeedRun
from malachi_model.spec.freedoms import READS
from malachi_model.spec.replies import Appended
from malachi_model.spec.values import replace

IDLE = frozenset(name for name, call in CALLS.items() if call.is_query) - {
    *READS.calls,
    *("committed_offsets", "active_roll"),
}
"""The calls that can be left out of a saved case.

They change nothing, and neither clients nor stores see their replies.
"""


def _case_of_steps(
    run: SeedRun, heading: Heading, played: Iterable[RunStep], *, has_replicas: bool
) -> CallCase:
    """Convert the `played` steps to a case, stopping at the first that it cannot express."""
    backend, ring = run.begun, run.begun.authority.ring
    tokens = tuple((vnode, token) for token, vnode in ring) if len(ring) > 1 else None
    uses_policies = any(each.event.call == "bind_topic_policy" for each in run.events)
    plane = Plane(
        backend.mode, tokens, dict(sorted(backend.policies.items())) if uses_policies else {}
    )
    transcript = Transcript(heading.name, plane, has_replicas=has_replicas, is_exact=True)
    with suppress(MalformedError):  # an implementation went its own way where it is free to
        transcript.add_run(RunStep((), backend.authority), [*played])
    return transcript.as_case(heading)


def _heading(run: SeedRun, about: str, rule_id: str) -> Heading:
    """Return the heading of the case file for a run."""
    return Heading(f"cluster seed {run.schedule.seed}", about, (rule_id,))


def case_of_mismatch(run: SeedRun, member: Member) -> CallCase | None:
    """Return a shrunk case on which `conform run` reproduces a run's mismatch, or None."""
    assert run.mismatch is not None, "a run with known bugs has a case of its own"
    found, bench = run.mismatch, member.bench()
    *earlier, last = run.events[: run.events_until_mismatch]
    played = [
        RunStep([*_events_seen_by(found.node, each.event)], each.after.plane) for each in earlier
    ]
    heading = _heading(run, f"{found.op}: {found.mismatch}", found.mismatch.rule_id)
    case = _case_of_steps(
        run, heading, [*played, RunStep([last.event], last.after.plane)], has_replicas=False
    )

    def fails(steps: tuple[AnyStep, ...]) -> bool:
        """Return whether these steps still give a mismatch in a call of the same operation."""
        try:
            scenario = scenario_of_case("cluster", replace(case, steps=steps))
            scenario = replace(scenario, demanded=member.repairs.demanded)
        except MalformedError:
            return False
        mismatch = bench.play(scenario, scenario.steps, max(bench.welcome().level, "L2")).mismatch
        return mismatch is not None and mismatch.op == found.op

    does_fail = fails(case.steps)
    return replace(case, steps=StepShrinker(fails, 500).shrink(case.steps)) if does_fail else None


def _events_seen_by(node: str, event: AnyEvent) -> Iterator[AnyEvent]:
    """Yield the events that replace `event` in a case where `node` is the only frontend.

    Another frontend's call is reduced to its commands and appends.
    """
    if not isinstance(event, Event):
        yield event._replace(frontend="")
    elif event.frontend == node:
        is_query = event.call in CALLS and CALLS[event.call].is_query
        if not is_query:
            yield event
    else:
        for command, reply in commands_in(event):
            if reply == APPLIED or not is_unanswered(reply):
                yield OuterEvent("authority_command", {"command": command})
        for _, (sent,), reply in effects_of(event, "replicate"):
            if isinstance(reply, Appended):
                where = {"segment": sent.segment_id, "base_offset": sent.base_offset}
                yield OuterEvent("store_append", {**where, "records": sent.records})


def case_of_bug(run: SeedRun, harm: ClientHarm) -> tuple[CallCase, Violated | None]:
    """Convert a run with harm but no mismatch to a case, which ends where an invariant breaks.

    Return the case, and the invariant that it breaks, if any. The case models each replica's copy
    separately.
    """
    played = (RunStep([it.event], it.after.plane) for it in run.events if it.event.call not in IDLE)
    case = _case_of_steps(run, _heading(run, harm.text, harm.clause), played, has_replicas=True)
    try:
        broken = run_call_case(case).broken
    except MalformedError:
        return case, None
    first = next((each for each in broken if each.counterexample), next(iter(broken), None))
    return (replace(case, steps=case.steps[: first.step]) if first else case), first
