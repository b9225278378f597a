"""Defective frontends: the reference with one seeded defect, or with a bug seen in production.

They use the same defects as the model. If a defect is in a function that the harness calls, it
replaces that function. If it is in the control plane, a store or a caller, the broker imitates it
by handling their answers differently.

They show that the conformance tests catch bugs. For example, `conform serve --wrong P1` serves a
frontend whose pages are too long, and `conform run` has to fail it.

A defect (`fault`) is a wrapper: it gets the correct function, and then that function's arguments.
`Effects` has the functions by which a call reaches the control plane and the stores.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from inspect import signature

from malachi_model.checker.calls.calls import CALLS, Answered, Arguments, Effects, Forwarder, Run
from malachi_model.checker.calls.operations import OPERATIONS, Operation, operation_with
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    CrashError,
    ReferenceAdapter,
    reference_adapter,
)
from malachi_model.checker.defects import reading
from malachi_model.checker.invariants.projection import sources_of
from malachi_model.checker.invariants.queries import as_cursor
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.rules.rules import Function, Profile
from malachi_model.reference import producing, rolling
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repair_table import PRODUCES, READS
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import replies
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import Eof
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import Count, Dispatch, Offset, Page, RangeId

Taking = Callable[[Function, Effects], Effects]
"""A function that adds a defect to the way a call sends commands, appends or reads."""
BOTH = ("record_fence", "record_seal")
HEALS = ("apply_heal", "apply_heal_reply")
MADE_IN: Mapping[str, tuple[str, ...]] = {
    "record_fence": BOTH,
    "produce_plan": PRODUCES,
    "apply_heal_reply": HEALS,
    "is_awaiting_fence": ("awaiting_fence", "range_awaiting_fence"),
    "D55": ("read",),
}
"""For a defect, or for the function that it replaces, the broker calls that it affects.

A defect that is not listed affects the call that has the same name as its function.
"""

OF_CALLERS = frozenset({"is_due"})
"""Functions that a defect may replace, but that only a frontend's callers run.

The conformance tests never reach them.
"""


@dataclass(frozen=True, slots=True)
class FaultyBroker:
    """The reference with one defect."""

    name: str
    """The name of the seeded defect, `D09`, or of a bug seen in production, `P1`."""
    title: str
    calls: Mapping[str, Run]
    """The defective implementations, by the name of the call that each replaces."""
    protocol_bug: str = ""
    """The name of a known bug's counterexample, if this frontend only lacks the fix for it.

    Such a frontend follows the documented protocol, so it passes every scenario.
    """
    sentence: str = ""
    """A description of the defect."""

    @property
    def profile(self) -> Profile:
        """The profile (group of calls) to which the first defective call belongs."""
        return OPERATIONS[next(iter(self.calls))].profile

    def operations(self) -> Mapping[str, Operation]:
        """Return the frontend's calls by name, with the defective ones replacing the correct."""
        calls = self.calls.items()
        wrong = {name: replace(OPERATIONS[name], run=run, grouped=None) for name, run in calls}
        return {**OPERATIONS, **wrong}

    def adapter(self, repairs: Collection[str] = ()) -> ReferenceAdapter:
        """Return an adapter that serves this defective frontend."""
        return reference_adapter(
            self.operations(), f"wrong broker {self.name} {self.title}", repairs
        )


# Defects of the control plane, a store or a caller, imitated inside the frontend


def with_reply_defect(fault: Function, effects: Effects) -> Effects:
    """Wrap `effects` so that a defect changes the control plane's replies to commands."""
    return Forwarder(effects, command=partial(fault, effects.command))


def with_view_defect(fault: Function, effects: Effects) -> Effects:
    """Wrap `effects` so that a defect decides which view the frontend has after a command."""

    def command(view: View, request: Command) -> tuple[View, replies.CommandReply]:
        newest, reply = effects.command(view, request)
        # The lambda stands for the correct function, which keeps the newest view.
        return fault(lambda newest, *_: newest, newest, view, request, reply), reply

    return Forwarder(effects, command=command)


def with_append_defect(fault: Function, effects: Effects) -> Effects:
    """Wrap `effects` so that a defect can turn a successful append into a failure."""

    def replicate(dispatch: Dispatch) -> replies.ReplicateReply:
        reply = effects.replicate(dispatch)
        if not isinstance(reply, replies.Appended):
            return reply
        # The lambda stands for the correct function, which accepts every successful append.
        _, is_accepted = fault(lambda *_: (None, True), None, dispatch, reply.last)
        return reply if is_accepted else replies.Failed("offset_mismatch")

    return Forwarder(effects, replicate=replicate)


TAKEN: Mapping[str, Taking] = {
    "command": with_reply_defect,
    "bring": with_view_defect,
    "adopt_answer": with_append_defect,
}
"""For each function that handles an outside answer, the wrapper that puts a defect in it.

Outside answers come from the control plane and from the stores.
"""


def produce_with_defect(
    fault: Function, frontend: Frontend, args: Arguments, effects: Effects
) -> Answered:
    """Run `produce`, and let a defect change the frontend if an append fails."""
    produced, reply = OPERATIONS["produce"].run(frontend, args, effects)
    groups = producing.route(frontend, args["topic"], args["records"])
    if isinstance(reply, replies.Failed) and not isinstance(groups, replies.Refusal):
        for range_id, batch in groups:
            produced = fault(None, produced, range_id, Count(len(batch)))
    return produced, reply


def seal_without_fence(
    fault: Function, frontend: Frontend, args: Arguments, effects: Effects
) -> Answered:
    """Seal each segment that must be rolled, without a fence; the defect guesses its end."""
    for roll in rolling.due_rolls(frontend):
        end, size = fault(None, frontend, roll)
        frontend, _ = rolling.record_seal(frontend, roll, end, size, args["now"], effects.command)
    return frontend, ()


def replay_with_defect(
    fault: Function, frontend: Frontend, args: Arguments, effects: Effects
) -> Answered:
    """Replay a journal with the defective function `fault`.

    If that function has a parameter `tell`, it gets a function that sends commands.
    """
    tell = [effects.command] if "tell" in signature(fault).parameters else []

    def replay(original: Function, seen: Frontend, commands: object) -> object:
        return fault(original, seen, commands, *tell)

    return CALLS["replay_journal"].run_with(replay, frontend, args, effects)


PLAYED: Mapping[str, tuple[str, Callable[..., Answered]]] = {
    "give_up": ("produce", produce_with_defect),
    "end_without_fence": ("fences_to_send", seal_without_fence),
    "replay_journal": ("replay_journal", replay_with_defect),
}
"""For some defective functions, the frontend call and the special wrapper that run them.

They need a wrapper because the function is not named like the call, or takes more arguments.
"""


def defective_calls(name: str) -> Iterator[tuple[str, Run]]:
    """Yield the name and the defective implementation of each call that a defect changes."""
    changes = DEFECTS_BY_NAME[name].changes
    for rule, fault in changes.items():
        if not callable(fault):
            continue
        if rule in TAKEN:
            # The defect mishandles an answer, so it affects each call that can get one.
            kind = "replicate" if rule == "adopt_answer" else "command"
            for op, operation in OPERATIONS.items():
                if kind in operation.effects:
                    yield op, partial(run_with_defect, TAKEN[rule], fault, operation.run)
        elif rule in PLAYED:
            op, play = PLAYED[rule]
            yield op, partial(play, fault)
        elif rule not in OF_CALLERS:
            for op in MADE_IN.get(name) or MADE_IN.get(rule, (rule,)):
                yield op, operation_with(op, fault).run


def run_with_defect(
    take: Taking, fault: Function, run: Run, frontend: Frontend, args: Arguments, effects: Effects
) -> Answered:
    """Execute the call `run` with faulty effects, which `take(fault, effects)` builds."""
    return run(frontend, args, take(fault, effects))


# Mistakes that were seen in production


def stall_before_empty(call: Run) -> Run:
    """[RDG-5] Wrap a read so that it returns nothing in a gap before an empty segment."""

    def run(frontend: Frontend, args: Arguments, effects: Effects) -> Answered:
        start = read_start_position(frontend, args)
        if start is None or not is_gap_before_empty_segment(frontend, *start):
            return call(frontend, args, effects)
        if "cursor" not in args:
            return frontend, Eof()
        return frontend, Page((), as_cursor(args["cursor"]), ())

    return run


def read_start_position(frontend: Frontend, args: Arguments) -> tuple[RangeId, Offset] | None:
    """Return the range (maybe an ancestor) and offset where a read starts; None past the last."""
    if "offset" in args:
        return args["range"], args["offset"]
    sources, start = sources_of(frontend, args["range"]), as_cursor(args["cursor"])
    return (sources[start.source], start.offset) if start.source < len(sources) else None


def is_gap_before_empty_segment(frontend: Frontend, source: RangeId, offset: Offset) -> bool:
    """Return whether an offset is in a gap between segments and the next segment is empty."""
    listed = [one for _, one in segments_of(metadata_of(frontend.view, source.topic), source)]
    ends = [edge_of(segment) for segment in listed]
    is_served = any(
        segment.start_offset <= offset and (edge is None or offset < edge)
        for segment, edge in zip(listed, ends, strict=True)
    )
    above = [segment for segment in listed if segment.start_offset > offset]
    return not is_served and bool(above) and above[0].length == 0


def hide_unknown_loss(call: Run) -> Run:
    """[RDG-23] Make a read hide that it skipped an unknown number of records.

    That happens when the read moves past an ancestor range whose end is unknown.
    """

    def run(frontend: Frontend, args: Arguments, effects: Effects) -> Answered:
        frontend, page = call(frontend, args, effects)
        if isinstance(page, Page):
            known = tuple(each for each in page.skips if each.offsets is not None)
            page = replace(page, skips=known)
        return frontend, page

    return run


def crash_without_replicas(call: Run) -> Run:
    """[RDG-36, PRD-30] Make a call crash on a segment whose replica set is empty."""

    def run(frontend: Frontend, args: Arguments, effects: Effects) -> Answered:
        frontend, reply = call(frontend, args, effects)
        if reply == replies.NoReplicas():
            raise CrashError("error", "argument error: hd([])")
        return frontend, reply

    return run


def broker_with_bug(
    name: str, title: str, ops: tuple[str, ...], mistake: Callable[[Run], Run], sentence: str = ""
) -> FaultyBroker:
    """Build a defective frontend by wrapping each of the calls `ops` in `mistake`."""
    calls = {op: mistake(OPERATIONS[op].run) for op in ops}
    return FaultyBroker(name, title, calls, sentence=sentence)


def without_fix(name: str, title: str, ops: tuple[str, ...], counterexample: str) -> FaultyBroker:
    """Return the reference, which has a known bug of the documented protocol in some calls."""
    return FaultyBroker(name, title, {op: OPERATIONS[op].run for op in ops}, counterexample)


SEEDED = (
    *("D01", "D02", "D03", "D04", "D05", "D06", "D07", "D08", "D09", "D10", "D11", "D12", "D13"),
    *("D14", "D15", "D16", "D18", "D19", "D21", "D23", "D24", "D25", "D26", "D27", "D28", "D29"),
    *("D30", "D31", "D32", "D33", "D34", "D35", "D36", "D37", "D38", "D40", "D41", "D42", "D43"),
    *("D44", "D45", "D46", "D46b", "D47", "D49", "D52", "D53", "D54", "D55", "D57", "D58", "D59"),
    *("D61", "D81"),
)
"""The names of the seeded defects for which a defective frontend exists."""
PLAYED_AS = {"D05": "D119", "D08": "D121", "D46b": "roll_forgotten_with_its_fence"}
"""Maps a defect in a frontend's caller to an equivalent defect inside the frontend.

The conformance tests can only observe the second kind.
"""


def broker_with_defect(name: str) -> FaultyBroker:
    """Return the defective frontend that has the named seeded defect."""
    played = PLAYED_AS.get(name, name)
    fault = DEFECTS_BY_NAME.get(name, DEFECTS_BY_NAME[played])
    sentence = fault.change[:1].upper() + fault.change[1:]
    return FaultyBroker(name, fault.title, dict(defective_calls(played)), sentence=sentence)


FAULTY_BROKERS: tuple[FaultyBroker, ...] = (
    *map(broker_with_defect, SEEDED),
    broker_with_bug(
        "P1",
        "PAGE-OVER-BUDGET",
        ("read_consume",),
        lambda _: operation_with("read_consume", reading.no_clamp).run,  # RDG-9
        sentence="A page over several segments holds more records than were asked for",
    ),
    broker_with_bug(
        "P2",
        "STUCK-BEFORE-EMPTY",
        ("read", "read_consume"),
        stall_before_empty,
        sentence="A consumer in a gap stays there for ever when the next segment is empty",
    ),
    without_fix("P3", "LATE-SEAL-HIDES-THE-HEAD", BOTH, "F49"),
    without_fix("P4", "REFUSED-HEAD-BELIEVED", PRODUCES, "F6"),
    broker_with_bug(
        "P5",
        "UNKNOWN-LOSS-UNSAID",
        ("read_consume",),
        hide_unknown_loss,
        sentence="An ancestor whose end was never learned is passed without a skip",
    ),
    broker_with_bug(
        "P6",
        "NO-REPLICAS-CRASHES",
        (*READS, *PRODUCES),
        crash_without_replicas,
        sentence="A segment without replicas makes the call crash",
    ),
    without_fix("P7", "REFUSED-MOVE-FOLLOWED", HEALS, "F23"),
)


def faulty_broker_named(name: str) -> FaultyBroker | None:
    """Return the defective frontend with this id or title, or None."""
    title = name.upper().replace("_", "-")
    return next((each for each in FAULTY_BROKERS if name == each.name or title == each.title), None)
