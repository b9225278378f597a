"""A run as a case (malachi-case/1), which needs neither the seed nor this release to be played."""

from collections.abc import Iterator

from malachi_model.checker.cases.calls import run_calls
from malachi_model.checker.cases.kinds import (
    AnyStep,
    Broken,
    CallCase,
    CallStep,
    Heading,
    MessageStep,
    Plane,
    ReplicaStep,
)
from malachi_model.checker.cases.machine import written_args
from malachi_model.checker.cluster.members import Member
from malachi_model.checker.cluster.trace import Called, Entry, Exchanged, Run, Snapshot, Stored
from malachi_model.checker.conform.scenarios import around, scenario_of
from malachi_model.checker.conform.shrinking import Shrinker
from malachi_model.checker.protocol.calls import CALLS
from malachi_model.checker.protocol.environment import KINDS, CommandAnswer, ReplicateEffect
from malachi_model.checker.protocol.forms import SEGMENT, form_of
from malachi_model.checker.protocol.recorded import ARGUMENTS, answer, write_args
from malachi_model.checker.protocol.terms import MalformedError, Term
from malachi_model.spec.freedoms import READS
from malachi_model.spec.replies import Appended, Eof, Failed, Planned
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Record

OF_REFRESH = frozenset({"take_journal", "replay_journal", "drop_stale_active_segments"})
"""A case has one step for these and `put_cache`."""
ANSWERING = frozenset({*READS.calls, "committed_offsets"})
"""The calls that change nothing, and whose replies clients see."""


def case_of(run: Run, about: str, clause: str, steps: tuple[AnyStep, ...]) -> CallCase:
    """A case of these steps in the world of a run."""
    world, ring = run.begun, run.begun.authority.ring
    tokens = tuple((vnode, token) for token, vnode in ring) if len(ring) > 1 else None
    is_bound = any(getattr(each, "call", "") == "bind_topic_policy" for each in steps)
    plane = Plane(world.mode, tokens, dict(sorted(world.policies.items())) if is_bound else {})
    return CallCase(Heading(f"cluster seed {run.schedule.seed}", about, (clause,)), plane, steps)


def case_of_departure(run: Run, member: Member) -> CallCase | None:
    """The fewest steps on which `conform run` sees a frontend depart; none where it sees none."""
    assert run.departure is not None, "a run of holes has a case of its own"
    found, bench = run.departure, member.bench()
    about = f"{found.op}: {found.mismatch}"

    def fails(steps: tuple[AnyStep, ...]) -> bool:
        try:
            scenario = scenario_of("cluster", case_of(run, about, found.mismatch.clause, steps))
        except MalformedError:
            return False
        finding = bench.play(scenario, scenario.steps, max(bench.welcome().level, "L2")).finding
        return finding is not None and finding.op == found.op

    steps = tuple(steps_of_one(run, found.node, found.step))
    if not fails(steps):
        return None
    return case_of(run, about, found.mismatch.clause, Shrinker(fails, 500).shrink(steps))


def steps_of_one(run: Run, node: str, last: int) -> Iterator[AnyStep]:
    """The calls of one frontend, and what the others did to the control plane and the stores."""
    # A departure in `take_journal` is shown by the refresh that it begins.
    last += getattr(run.steps[last], "op", "") == "take_journal"
    for at, step in enumerate(run.steps[: last + 1]):
        if isinstance(step, Called) and step.node == node:
            if at == last or not CALLS[step.op].is_query:
                yield from steps_of_call(step, has_replicas=False)
        elif isinstance(step, Snapshot):
            yield around("snapshot", name=f"read {step.number}")
        elif isinstance(step, Entry) and step.caller != node:
            yield around("authority_command", command=step.command)
        elif isinstance(step, Stored) and step.log and isinstance(step.reply, Appended):
            where = {"segment": step.segment_id, "base_offset": step.log.start}
            yield around("store_append", records=step.records, **where)


def case_of_hole(run: Run) -> tuple[CallCase, Broken | None]:
    """A whole run with each replica apart, and what `malachi-model run` finds broken in it."""
    case = case_of(run, run.harm[0].text, run.harm[0].clause, tuple(steps_of_all(run)))
    try:
        broken = run_calls(case).broken
    except MalformedError:  # an implementation went its own way where it is free to
        return case, None
    first = next((each for each in broken if each.finding), next(iter(broken), None))
    return (replace(case, steps=case.steps[: first.step]) if first else case), first


def steps_of_all(run: Run) -> Iterator[AnyStep]:
    """Every step that changes something, or reads records or positions."""
    batches: dict[int, tuple[str, int]] = {}
    for at, step in enumerate(run.steps):
        if isinstance(step, Called) and (step.op in ANSWERING or not CALLS[step.op].is_query):
            sent = step.reply.dispatches if isinstance(step.reply, Planned) else ()
            batches |= {id(each): (f"plan {at}", item) for item, each in enumerate(sent)}
            for each in steps_of_call(step, has_replicas=True):
                yield replace(each, keep=f"plan {at}" if sent else None)
        elif isinstance(step, Snapshot):
            yield around("snapshot", name=f"read {step.number}")
        elif isinstance(step, Entry) and not step.caller:
            yield around("authority_command", command=step.command)
        elif isinstance(step, Stored) and step.dispatch:
            answers: dict[str, Term] = {"replicate": {"reaches": [*sorted(step.reached)]}}
            yield MessageStep("deliver", *batches[id(step.dispatch)], again=True, answers=answers)
        elif isinstance(step, Stored) and not step.records:
            yield step_of_store(step, is_expired=is_expired(run, at, step))


def is_expired(run: Run, at: int, step: Stored) -> bool:
    """Whether a copy is removed because its segment was deleted."""
    entries = (each.command for each in reversed(run.steps[:at]) if isinstance(each, Entry))
    tags = (each.tag for each in entries if getattr(each, "segment_id", None) == step.segment_id)
    return step.log is None and "delete_segment" in tags


def step_of_store(step: Stored, *, is_expired: bool) -> AnyStep:
    """A copy is fenced, made, cut or removed."""
    segment = SEGMENT.encode(step.segment_id)
    if step.name == "fence":
        return ReplicaStep(step.broker, segment, fenced=True)
    if is_expired:
        return around("store_drop", segment=step.segment_id)
    records = form_of(tuple[Record, ...]).encode(step.log.records if step.log else ())
    return ReplicaStep(step.broker, segment, holds=records or 0)


def steps_of_call(step: Called, *, has_replicas: bool) -> Iterator[CallStep]:
    """A call, with the answers that a case would not give by itself."""
    if step.op == "put_cache" and step.read:
        given = {"snapshot": f"read {step.read.number}", "unreachable": step.args["unreachable"]}
        yield CallStep(step.node, "refresh", written_args("refresh", given))
    elif step.op == "domain_violations_over":
        yield CallStep(step.node, "domain_violations", {"over": "authority"})
    elif step.op not in OF_REFRESH:
        said: dict[str, list[Term]] = {}
        for each in step.effects:
            said.setdefault(KINDS[type(each.effect)], []).append(answer_to(each, has_replicas))
        answers = {kind: some for kind, some in said.items() if some != ["ok"] * len(some)}
        yield CallStep(step.node, step.op, write_args(ARGUMENTS[step.op], step.args), answers)


def answer_to(one: Exchanged, has_replicas: bool) -> Term:
    """How a case says what became of an effect."""
    reply = one.answer.reply if isinstance(one.answer, CommandAnswer) else one.answer
    if isinstance(one.effect, ReplicateEffect):
        if not has_replicas:
            return {"reply": answer(reply)}  # a step of its own stores the batch
        if not isinstance(reply, Failed) or reply.reason == "no_quorum":
            return {"reaches": [*sorted(one.reached)]}
    if isinstance(reply, Failed):
        return {"error": reply.reason, "done": one.is_done}
    return "eof" if reply == Eof() and not has_replicas else "ok"
