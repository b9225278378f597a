"""Cases of the target protocol: a cluster, and a script of deliveries, timers and faults.

A `Serve` step ends the faults and checks liveness, and a `Fire` is a tick. `BRIEF_OF[revision]` has
the codecs between that revision's values and the tables of a case file.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple, assert_never

from malachi_model.checker.json_codecs.terms import MalformedError, Term, fields, text
from malachi_model.checker.model.cases import case_types
from malachi_model.checker.model.cases.case_files import StepError, in_step
from malachi_model.checker.model.cases.case_types import CasePlayer, CaseResult, Heading, TargetCase
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.target.model.defects.catalogue import (
    TARGET_DEFECTS,
    defect_roles_in,
    target_defect_named,
)
from malachi_model.extensions.target.model.formats.codecs import BRIEF_OF, Step, message_id_text
from malachi_model.extensions.target.model.invariants.copy_invariants import excess_losses
from malachi_model.extensions.target.model.invariants.message_checker import (
    each_message_keeps_its_guarantee,
)
from malachi_model.extensions.target.model.invariants.retired_invariants import RETIRED_INVARIANTS
from malachi_model.extensions.target.model.invariants.statements import statement_of
from malachi_model.extensions.target.model.invariants.truth import request_name, segment_name
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.playing.liveness import CLIENTS, LivenessPhase, Serve
from malachi_model.extensions.target.model.playing.liveness_driver import READER, WRITER
from malachi_model.extensions.target.model.playing.liveness_load import CROWDS
from malachi_model.extensions.target.model.playing.liveness_options import (
    OPTION_OF_DETAIL,
    demand_beyond,
    unused_details,
)
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.role_errors import playing
from malachi_model.extensions.target.model.playing.rounds import HOPS
from malachi_model.extensions.target.model.playing.workload import KINDS
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.simulator import actions
from malachi_model.extensions.target.model.simulator.nodes import NAME, Layout, Roles, roles_in
from malachi_model.extensions.target.model.simulator.revisions import (
    FIRST,
    LATEST,
    classes_added_since,
    too_new,
    why_unknown,
)
from malachi_model.reference import controlplane
from malachi_model.reference.target.messages import AddBroker, Parts, Produce, Result
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import Page, Placement

MOST_NODES = 64
MOST_BUSY_ROUNDS = 100
MOST_TICKS = 1_000_000
SHOWN = 6
"""How many of the messages in flight an error names."""
NOT_DUE = "liveness is not required in this run, so serving and healing are not checked"


class Script(NamedTuple):
    """What a case of the target says, as values."""

    layout: Layout
    steps: tuple[Step, ...]
    replies: Mapping[int, Result]
    """The answer that the request of a step has to get, by the step's number."""


# Between cases and values.


def case_of_run(run: Run, heading: Heading, defect: str | None = None) -> TargetCase:
    """Return the case that plays a run again, and expects its violation if it has one."""
    codecs = BRIEF_OF[run.player.network.layout.revision]
    steps = tuple(
        {"about": wording.line_text(line, message), **fields(codecs.of(Step).encode(line), "step")}
        for line, message in run.lines()
    )
    violations = run.player.violations
    breaks = case_types.Breaks(violations[0].invariant, len(steps)) if violations else None
    layout = fields(codecs.of(Layout).encode(run.player.network.layout), "target")
    return TargetCase(heading, layout, steps, breaks, defect)


def revision_of(case: TargetCase) -> int:
    """Return the revision of the protocol that a case is written for. Raises MalformedError."""
    revision = case.layout.get("revision", FIRST)
    if (reason := why_unknown(revision)) is not None:
        raise MalformedError(f"target: {reason}")
    assert isinstance(revision, int)
    return revision


def script_of(case: TargetCase) -> Script:
    """Read the cluster and the steps of a case. Raises MalformedError."""
    codecs = BRIEF_OF[revision_of(case)]
    layout: Layout = codecs.of(Layout).decode(dict(case.layout), "target")
    if (flaw := next(_flaws_of(layout), None)) is not None:
        raise MalformedError(flaw)
    steps, replies = [], {}
    for number, written in enumerate(case.steps, 1):
        term: dict[str, Term] = dict(written)
        with in_step(number):
            text(term.pop("about", ""), "about")
            if term.get("type") == actions.Ask.__name__ and "reply" in term:
                replies[number] = codecs.of(Result).decode(term.pop("reply"), "reply")
            steps.append(codecs.of(Step).decode(term, "step"))
            _check_suspects(steps[-1], layout)
    return Script(layout, tuple(steps), replies)


def _check_suspects(step: Step, layout: Layout) -> None:
    """Raise MalformedError for a suspicion that would have no effect, as it names no broker."""
    if isinstance(step, actions.Fire) and (strangers := step.suspects - {*layout.brokers}):
        raise MalformedError(unknown("broker", min(strangers), layout.brokers))


def _flaws_of(layout: Layout) -> Iterator[str]:  # noqa: C901 - one case for each flaw
    """Yield what keeps a cluster from being formed."""
    settings = layout.settings
    names = [*layout.frontends, *layout.brokers, *settings.tokens, *layout.coordinators]
    if len(names) > MOST_NODES:
        yield f"target has {len(names):,} nodes, and may have {MOST_NODES}"
    for name, count in Counter(names).items():
        if not NAME.fullmatch(name):
            yield f"target: name the node {name!r} with letters, digits, _ and - only"
        if count > 1 or name in {*CLIENTS, READER, WRITER}:
            yield f"target: {name} is the name of another node, or of a client"
    if not settings.first_ring or not settings.first_ring <= set(settings.tokens):
        yield "target.settings.first_ring must name one or more of the vnodes in tokens"
    if any(disk.id < 0 for disk in settings.first_disks):
        yield "target.settings.first_disks: the id of a disk must not be negative"
    if any(disk.id < 0 for disk in layout.newcomers):
        yield "target.newcomers: the id of a disk must not be negative"
    yield from (f"target.settings.{flaw}" for flaw in _flaws_of_settings(layout))
    for name, count in Counter(old.name for old in layout.topics).items():
        if count > 1:
            yield f"target.topics has {name!r} more than once"
    for old in layout.topics:
        _, reply = controlplane.apply(controlplane.Metadata(), CreateTopic(old.name, old.bits))
        if isinstance(reply, Refusal):
            yield f"target.topics: {old.name!r} cannot be created: {reply.name}"
        if min(old.next_offset, old.next_segment) < 0:
            yield f"target.topics: the numbers of {old.name!r} must not be negative"


def _flaws_of_settings(layout: Layout) -> Iterator[str]:
    """Yield each setting that is absurd, or that would have no effect."""
    settings = layout.settings
    if settings.segment_max_bytes < 1:
        yield "segment_max_bytes must be 1 or more"
    if (settings.segment_max_age_ms or 0) < 0:
        yield "segment_max_age_ms must not be negative"
    for name, ticks in {"patience": settings.patience, "timeout": settings.timeout}.items():
        if not 0 <= ticks <= MOST_TICKS:
            yield f"{name} must be from 0 to {MOST_TICKS:,}"
    for name, ticks in {
        "grace": settings.grace,
        "healing_patience": settings.healing_patience,
    }.items():
        if ticks > MOST_TICKS:
            yield f"{name} must be at most {MOST_TICKS:,}"
    for broker in sorted({*settings.attributes} - {*layout.brokers}):
        yield f"attributes: {unknown('broker', broker, layout.brokers)}"
    for disk in layout.newcomers:
        if disk.broker in settings.attributes:
            yield f"attributes: {disk.broker} is a newcomer, so its AddBroker has to name them"


def roles_of(case: TargetCase) -> Roles:
    """Return the roles of a case, with its defect if it names one. Raises MalformedError."""
    revision = revision_of(case)
    if case.defect is None:
        return roles_in(revision)
    defect = target_defect_named(case.defect)
    if defect is None:
        names = [each.name for each in TARGET_DEFECTS]
        listing = "malachi-model defects --protocol target"
        raise MalformedError(unknown("defect of the target", case.defect, names, listing))
    roles = defect_roles_in(revision, defect)
    if roles is None:
        raise MalformedError(too_new(defect.name, revision))
    return roles


# Playing.


def why_impossible(player: Player, step: Step) -> str | None:  # noqa: C901, PLR0911, PLR0912 - one case for each step
    """Say why a step cannot be taken now, or return None if it can."""
    network = player.network
    match step:
        case Serve():
            return _why_not_served(player, step)
        case actions.Ask(request) if request.client in network.nodes:
            return f"{request.client} is a node: give the client another name"
        case actions.Ask(request) if not NAME.fullmatch(request.client):
            return f"name the client {request.client!r} with letters, digits, _ and - only"
        case actions.Ask(request) if request < player.next_request(request.client) and (
            request.number < 0 or player.has_asked(request.client)
        ):
            following = player.next_request(request.client).number
            return f"{request_name(request)} is too low: this client's next number is {following}"
        case actions.Ask(operation=AddBroker(disk)) if disk.broker not in network.layout.brokers:
            return f"no store is called {disk.broker!r}: list its disk in target.newcomers"
        case _ if network.is_possible(step):
            return None
        case actions.Deliver() | actions.Drop() if any(
            step.id.kind == kind.__name__ for kind in classes_added_since(network.layout.revision)
        ):
            return too_new(step.id.kind, network.layout.revision)
        case actions.Deliver(is_old=True):
            return f"{message_id_text(step.id)} has not been sent"
        case actions.Restart(dead) | actions.LoseDisk(dead) if dead in network.dead:
            return f"{dead} has died for good"
        case actions.Deliver() | actions.Drop():
            ids = [message_id_text(each) for each in network.in_flight]
            listed = ", ".join(ids[:SHOWN]) + (", and more" if len(ids) > SHOWN else "")
            return f"{message_id_text(step.id)} is not in flight (in flight: {listed or 'nothing'})"
        case actions.Ask(request, frontend) if frontend in network.layout.frontends:
            return f"the client {request.client} does not retry this operation here"
        case actions.Ask():
            return unknown("frontend", step.frontend, network.layout.frontends)
        case actions.Elapse():
            return "time does not go back: SetClock changes the clock of a node"
        case actions.LoseDisk(name) | actions.DamageCopy(name) if (
            name not in network.layout.brokers
        ):
            return unknown("broker", name, network.layout.brokers)
        case actions.DamageCopy(name, segment_id) if name not in network.stopped:
            return f"{name} has no copy of {segment_name(segment_id)}"
        case (
            actions.Fire(node)
            | actions.Stop(node)
            | actions.Restart(node)
            | actions.SetClock(node)
            | actions.LoseDisk(node)
            | actions.DamageCopy(node)
        ):
            is_stopped = node in network.stopped
            return f"{node} is stopped" if is_stopped else unknown("node", node, network.nodes)
        case _:
            assert_never(step)


def _why_not_served(player: Player, plan: Serve) -> str | None:
    # A plan may ask for a guarantee that the case's revision of the protocol does not give.
    if demand := demand_beyond(player.truth.terms, plan):
        return too_new(demand, player.network.layout.revision)
    if not plan.names:
        return "names must have a topic"
    if not 0 <= plan.busy_rounds <= MOST_BUSY_ROUNDS:
        return f"busy_rounds must be from 0 to {MOST_BUSY_ROUNDS}"
    for kind in plan.kinds:
        if kind not in KINDS:
            return unknown("kind", kind, KINDS)
    return _why_not_as_detailed(player, plan)


def _why_not_as_detailed(player: Player, plan: Serve) -> str | None:
    """Say what is wrong with the choices that a plan makes in the seed's place, if anything."""
    if unused := unused_details(plan):
        return f"{unused[0]} needs {OPTION_OF_DETAIL[unused[0]]} = true"
    if plan.crowd_pause is not None and not 0 <= plan.crowd_pause <= HOPS:
        return f"crowd_pause must be from 0 to {HOPS}"
    if plan.crowd is not None and len(plan.crowd) not in CROWDS:
        return f"crowd must have from {min(CROWDS)} to {max(CROWDS)} producers"
    crowd = plan.crowd or ()
    slow = plan.slow_frontends or ()
    if not all(0 <= producer.start <= HOPS for producer in crowd):
        return f"the start of each producer in crowd must be from 0 to {HOPS}"
    running = [it for it in player.network.layout.frontends if it not in player.network.stopped]
    for frontend in (*slow, plan.mistaken_frontend, *(it.frontend for it in crowd)):
        if frontend is not None and frontend not in running:
            return unknown("running frontend", frontend, running)
    return None


def why_not_read(player: Player) -> str:
    """Say why the reading at the end of a `Serve` has just failed, or return an empty string."""
    if player.network.stopped.issuperset(player.network.layout.frontends):
        return "the final reading failed, as every frontend is stopped"
    for played in reversed(player.played):
        action = played.action
        if isinstance(action, actions.Fire):
            break  # The reading comes after the last timer.
        if isinstance(action, actions.Ask) and action.request.client == READER:
            result = player.truth.calls[action.request].result
            if not isinstance(result, Page):
                answer = "no answer" if result is None else wording.result_text(result)
                return f"the final reading failed ({answer})"
    return ""


def play_steps(
    player: Player,
    steps: Sequence[Step],
    who: str,
    *,
    is_counterexample: bool = False,
    untried: list[str] | None = None,
) -> Iterator[tuple[Step, bool]]:
    """Take the steps up to the first violation. Raises StepError and ModelError.

    Yields each step, and whether it has ended the faults although liveness was not required. The
    options of a `Serve` whose checks were left out are added to `untried`.
    """
    for number, step in enumerate(steps, 1):
        if (reason := why_impossible(player, step)) is not None:
            # Which messages and copies there are depends on the roles.
            depends_on_rules = isinstance(step, actions.Deliver | actions.Drop | actions.DamageCopy)
            if is_counterexample and depends_on_rules:
                reason = f"the rules no longer allow this run, as after a fix: {reason}"
            raise StepError(number, reason)
        is_excused = False
        with playing(player, who):
            if isinstance(step, Serve):
                liveness = LivenessPhase(player, step)
                is_excused = not liveness.play()
                if untried is not None and not is_excused:
                    untried += liveness.untried_options
            else:
                player.do(step)
        yield step, is_excused
        if player.violations:
            return


def run_target_case(case: TargetCase) -> CaseResult:
    """Play a case up to its first violation. Raises MalformedError if it cannot be played."""
    script = script_of(case)
    expected = None if case.breaks is None else case.breaks.invariant
    is_about_a_guarantee = expected == each_message_keeps_its_guarantee.__name__
    player = Player(script.layout, roles_of(case), judges_messages=is_about_a_guarantee)
    taken = []
    who = f"the case {case.heading.name}"
    notes = []
    left_out = []
    unread = ""
    if expected in RETIRED_INVARIANTS:
        notes.append(
            f"{expected} is retired, so only today's safety and liveness properties are checked"
        )
        left_out.append((str(expected), "this invariant is retired"))
        case = replace(case, breaks=None)
    untried: list[str] = []
    steps = play_steps(
        player, script.steps, who, is_counterexample=expected is not None, untried=untried
    )
    for step, is_excused in steps:
        if isinstance(step, Serve):
            unread = why_not_read(player) if is_excused else ""
            effect = NOT_DUE if is_excused else "the cluster goes on"
            taken.append(case_types.StepDone(wording.line_text(step), (effect,)))
            if is_excused:
                notes.append(f"in step {len(taken)}, {NOT_DUE}")
                left_out.append(("liveness", "a run has more faults than the protocol tolerates"))
        else:
            played = player.played[-1]
            effects = wording.effect_lines(played, player.network)
            taken.append(case_types.StepDone(wording.step_text(played), tuple(effects)))
    broken = tuple(
        case_types.Violated(len(taken), name, statement_of(name).rule_id, harm)
        for name, harm in player.violations
    )
    mismatches = tuple(_wrong_replies(player, script, taken))
    if player.losses.forfeited:
        notes += (
            f"{each} Its records are no longer guaranteed to survive."
            for each in excess_losses(player.truth)
        )
        left_out.append(("the durability of some records", "their segment lost most of its copies"))
    left_out += [(option, "the run does not meet its preconditions") for option in untried]
    summary = _summary_of(player, notes)
    return CaseResult(case, tuple(taken), mismatches, broken, summary, unread, tuple(left_out))


def _wrong_replies(
    player: Player, script: Script, taken: Sequence[case_types.StepDone]
) -> Iterator[case_types.CaseMismatch]:
    """Yield each request whose answer, at the end of the run, is not the expected one."""
    for number, expected in script.replies.items():
        step = script.steps[number - 1]
        assert isinstance(step, actions.Ask)
        if number <= len(taken) and (result := player.truth.calls[step.request].result) != expected:
            wanted = wording.result_text(expected)
            got = "missing" if result is None else wording.result_text(result)
            if got == wanted:
                wanted, got = repr(expected), repr(result)
            yield case_types.CaseMismatch(number, taken[number - 1].said, "reply", wanted, got)


def _is_stored(result: Result | None) -> bool:
    """Whether a result acknowledges a batch, or a part of it."""
    if isinstance(result, Parts):
        return any(isinstance(part.result, Placement) for part in result.parts)
    return isinstance(result, Placement)


def _summary_of(player: Player, notes: Sequence[str]) -> case_types.WriteSummary:
    calls = player.truth.calls.values()
    writes = [call.result for call in calls if isinstance(call.operation, Produce)]
    succeeded = sum(map(_is_stored, writes))
    is_empty = all(call.result is None or isinstance(call.result, Refusal) for call in calls)
    return case_types.WriteSummary(len(writes), succeeded, is_empty, tuple(notes))


PLAYER = CasePlayer(run_target_case, revision_of, LATEST)
