"""Judges a logged call by running the reference with the answers that the call received.

The documented behaviour is tried first. If the call differs from it, every alternative that the
conformance tests allow is tried: the choices that the specification leaves open
(`spec/freedoms.py`), and the remedies of known counterexamples.

For example, the log says that a produce sent one batch and got `sealed` back. The reference runs
the same produce, and `Replay` gives it that answer. Three things must then agree with the log, in
this order: the requests that it made (its *effects*), its reply, and its state afterwards.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from typing import Any, NamedTuple

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.calls import CALLS, Answered, Arguments, Mode
from malachi_model.checker.calls.environment import (
    Backend,
    CommandEffect,
    Effect,
    ReadEffect,
)
from malachi_model.checker.calls.operations import OPERATIONS, with_repair_changes
from malachi_model.checker.calls.recorded_calls import (
    REQUESTS,
    reply_writer,
    write_reply,
)
from malachi_model.checker.conform.frontend.checking import behaviours, mismatches, pages
from malachi_model.checker.conform.frontend.checking.behaviours import (
    PossibleState,
    predict_once,
)
from malachi_model.checker.conform.frontend.checking.orders import reordered_calls
from malachi_model.checker.conform.frontend.checking.steps import EPOCH
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fixes
from malachi_model.checker.conform.frontend.checking.variants import DeclaredProtocol
from malachi_model.checker.json_codecs.terms import Term
from malachi_model.checker.support.wording import in_brief
from malachi_model.extensions.observe.logs.formats.log_format import (
    KIND_OF,
    Unshown,
    with_placeholders,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Command, SealSegment
from malachi_model.spec.freedoms import FREEDOMS, LISTS, READS
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Eof, Failed, Ok, ReadReply, Records, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Count, Offset, PolicyName, RangeId, TopicPolicy

UNSAID = "(absent)"
"""Stands for a reply or a request that the log does not have."""
SHOWN_EQUAL = 4
"""If more leading items of two lists agree, a report leaves them out to show the difference."""
UNDECLARED = DeclaredProtocol(has_any_trial_fix=True)
UNANSWERED = Failed("never asked")
NO_POLICIES: Map[PolicyName, TopicPolicy] = Map()
WRITERS = {name: reply_writer(call.reply) for name, call in CALLS.items()}


@dataclass(slots=True)
class LoggedCall:
    """A call as the log shows it: its arguments, its effects with their answers, and its reply."""

    op: str
    args: Arguments
    effects: Sequence[tuple[Effect, Any]]
    """The requests that the call made (commands, batches and reads), each with its answer."""
    reply: Term
    mode: Mode
    policies: Map[PolicyName, TopicPolicy] = NO_POLICIES
    planned: frozenset[RangeId] = frozenset()
    """The ranges whose real end offset the frontend may not know.

    Their offset counter may come only from the offsets that `produce_plan` reserved.
    """
    brings_view: bool = False
    """Whether the log shows that the frontend got a new view with the reply to a command."""
    protocol: DeclaredProtocol = UNDECLARED
    authorities: Sequence[View] = ()
    """The control plane's state before the call and after each command; empty if unknown."""


class Mismatch(NamedTuple):
    """The first field in which a logged value differs from the one that is allowed."""

    path: str
    allowed: Term
    observed: Term
    rule_id: str = ""

    def __str__(self) -> str:
        path, allowed, observed, _ = self
        if isinstance(allowed, list) and isinstance(observed, list):
            pairs = enumerate(zip(allowed, observed, strict=False))
            shorter = min(len(allowed), len(observed))
            equal = next((at for at, pair in pairs if first_mismatch(path, *pair)), shorter)
            if equal > SHOWN_EQUAL:
                path = f"{path}, after {equal:,} items that agree,"
                allowed, observed = allowed[equal:] or UNSAID, observed[equal:] or UNSAID
        return f"{path} is {in_brief(observed)}; allowed: {in_brief(allowed)}"


StateCheck = Callable[[Frontend], Mismatch | None]
"""A function that compares a state of the reference with the logged state after the call."""


def reply_json(op: str, reply: object) -> Term:
    """Encode the reply of a call as it appears in an event."""
    if type(reply) is Ok:
        return "ok"
    return write_reply(reply) if isinstance(reply, Refusal) else WRITERS[op](reply)


def first_mismatch(path: str, allowed: Term, observed: Term) -> Mismatch | None:
    """Return the first difference between two JSON values, or None.

    A placeholder matches any shown value. If objects share keys, only those are compared.
    """
    if allowed == observed or isinstance(allowed, Unshown) != isinstance(observed, Unshown):
        return None
    if isinstance(observed, dict) and observed.get("hash") is not None:
        observed = with_placeholders(observed)
    if isinstance(allowed, dict) and isinstance(observed, dict) and allowed.keys() & observed:
        inside = [
            (f"{path}.{key}", allowed[key], observed[key]) for key in allowed if key in observed
        ]
    elif (
        isinstance(allowed, list)
        and isinstance(observed, list)
        and len(allowed) == len(observed)
        and all(isinstance(each, list | dict) for each in allowed[:1])
    ):
        inside = [(f"{path}[{at}]", each, observed[at]) for at, each in enumerate(allowed)]
    else:
        return Mismatch(path, allowed, observed)
    return next(filter(None, (first_mismatch(*each) for each in inside)), None)


class OtherEffectError(Exception):
    """Raised when the reference's next command, batch or read is not the one in the log."""


class Replay:
    """Answers the reference's requests (commands, batches, reads) with the logged answers.

    Raises OtherEffectError if a request differs from the logged one.
    """

    __slots__ = ("_logged", "left")

    def __init__(self, logged: LoggedCall) -> None:
        self._logged = logged
        self.left = iter(logged.effects)
        """The logged requests that the reference has not made yet, with their answers."""

    def command(self, view: View, command: Command) -> tuple[View, Any]:
        """Return the new view and the logged reply for a command to the control plane."""
        found = self._next_answer(CommandEffect(command))
        return environment.view_after_reply(found.view, view, command, EPOCH), found.reply

    def replicate(self, dispatch: vocabulary.Dispatch) -> Any:  # noqa: ANN401 # what was seen
        """Return the logged answer to a batch."""
        return self._next_answer(environment.as_effect(dispatch))

    def read(
        self, broker: Broker, segment_id: vocabulary.SegmentId, offset: Offset, max_records: Count
    ) -> Any:  # noqa: ANN401 - whatever the log has
        """Return the logged answer to a read from a store."""
        return self._next_answer(ReadEffect(broker, segment_id, offset, max_records))

    def policy(self, name: PolicyName) -> TopicPolicy | None:
        """Return the topic policy with this name."""
        return self._logged.policies.get(name)

    def _next_answer(self, effect: Effect) -> Any:  # noqa: ANN401 # what was seen
        """Return the logged answer; raise OtherEffectError if the log has another request."""
        asked, answered = next(self.left, (None, None))
        if asked != effect:
            raise OtherEffectError
        return answered


def replay_on_reference(frontend: Frontend, logged: LoggedCall) -> Answered | None:
    """Run a logged call by its release and its repairs; return the frontend and the reply.

    Returns None if the reference's effects differ from the logged ones.
    """
    if logged.protocol.today:
        usual = next(allowed_behaviours(frontend, logged))
        return None if effects_mismatch(usual, logged) else (usual.front, usual.reply)
    replay, call = Replay(logged), CALLS[logged.op]
    try:
        if repairs := logged.protocol.repairs:
            repaired = with_repair_changes(OPERATIONS[logged.op], repairs)
            found = repaired.run(frontend, {**call.later, **logged.args}, replay)
        else:
            found = call.run(frontend, logged.args, replay)
    except OtherEffectError:
        return None
    return None if next(replay.left, None) else found


def replay_exactly(
    frontend: Frontend, logged: LoggedCall, check: StateCheck | None
) -> Frontend | None:
    """Replay a call; return the new frontend if requests, reply and state all match, else None."""
    found = replay_on_reference(frontend, logged)
    if found is None:
        return None
    after, reply = found
    # The plain comparison is fast. `reply_mismatch` also allows for withheld values and order.
    if reply_json(logged.op, reply) != logged.reply and reply_mismatch(reply, logged):
        return None
    return None if check and check(after) else after


def judge_call(
    frontends: Sequence[Frontend],
    logged: LoggedCall,
    check: StateCheck | None,
    *,
    is_whole: bool = True,
) -> list[Frontend] | Mismatch:
    """Return a frontend's possible states after a logged call, or the mismatch if none fits.

    `frontends` are its possible states before the call. `check` compares a resulting state with the
    logged one. If that covers the whole state (`is_whole`), the first allowed behaviour that fits
    is enough.
    """
    is_determined = len(frontends) == 1 and ((check and is_whole) or CALLS[logged.op].is_query)
    if (
        is_determined
        and not logged.protocol
        and (found := replay_exactly(frontends[0], logged, check))
    ):
        return [found]
    fitting: list[Frontend] = []
    # Each mismatch is kept with the number of comparisons that passed before it.
    failures: list[tuple[int, Mismatch]] = []
    for behaviour in (
        each for frontend in frontends for each in allowed_behaviours(frontend, logged)
    ):
        if mismatch := effects_mismatch(behaviour, logged):
            failures.append((0, mismatch))
        elif mismatch := reply_mismatch(behaviour.reply, logged):
            failures.append((1, mismatch))
        elif check and (mismatch := check(behaviour.front)):
            failures.append((2, mismatch))
        elif behaviour.front not in fitting:
            fitting.append(behaviour.front)
            if is_determined and logged.protocol:
                break
    if fitting:
        return fitting
    _, closest = max(failures, key=lambda pair: pair[0])
    return closest


def allowed_variations(op: str) -> str:
    """Return a phrase naming the freedoms and remedies that let a call vary from the reference."""
    freedoms = [f"`{each.name}`" for each in FREEDOMS if op in each.calls]
    counterexamples = sorted(
        {name for fix in trial_fixes() if fix.changes(op) for name in fix.names}
    )
    named = ("the freedom", freedoms), ("the experimental fix for", counterexamples)
    return ", or ".join(f"{what} {' or '.join(some)}" for what, some in named if some)


def allowed_behaviours(frontend: Frontend, logged: LoggedCall) -> Iterator[behaviours.Behaviour]:
    """Yield every allowed behaviour of a logged call, given the answers that it received."""
    authority = logged.authorities[0] if logged.authorities else frontend.view
    backend = Backend(
        logged.mode, authority, policies=logged.policies, repairs=logged.protocol.of_plane
    )
    asked = behaviours.CallInput(
        OPERATIONS[logged.op], logged.args, tuple(injected_answers(logged)), EPOCH
    )
    protocol = logged.protocol
    state = PossibleState(frontend)
    if logged.op not in READS.calls:
        usual = behaviours.allowed_behaviours(asked, state, backend, predict_once, protocol)
        requests = [effect for effect, _ in logged.effects]
        reordered = (
            behaviour
            for call in reordered_calls(asked, frontend, backend, requests, logged.reply)
            for behaviour in behaviours.allowed_behaviours(
                call, state, backend, predict_once, protocol
            )
        )
        yield from with_fallback(usual, reordered, logged)
        if logged.op == behaviours.UNLEARNED.name and logged.args["range"] in logged.planned & {
            *frontend.offsets
        }:
            yield behaviours.run_on_reference(
                *asked._replace(operation=behaviours.UNLEARNED), frontend, backend
            )
        return
    # A read call is free in how it asks the stores, so only their answers are replayed.
    reads = [
        pages.StoreRead(one, got) for one, got in logged.effects if isinstance(one, ReadEffect)
    ]
    predict = partial(replay_read, reads)
    usual = behaviours.allowed_behaviours(asked, state, backend, predict, protocol)
    stores = partial(LoggedStores, backend, reads)
    resized = pages.allowed_pages(asked, frontend, protocol, seen_page(logged), reads, stores)
    yield from with_fallback(usual, resized, logged)


def with_fallback(
    usual: Iterable[behaviours.Behaviour],
    others: Iterable[behaviours.Behaviour],
    logged: LoggedCall,
) -> Iterator[behaviours.Behaviour]:
    """Yield the usual behaviours, and the others too unless one has the logged messages."""
    is_explained = False
    for behaviour in usual:
        yield behaviour
        is_explained = is_explained or not (
            effects_mismatch(behaviour, logged) or reply_mismatch(behaviour.reply, logged)
        )
    if not is_explained:
        yield from others


def seen_page(logged: LoggedCall) -> pages.SeenPage:
    """Return where the page of a logged read ends."""
    match logged.reply:
        case {"ok": [list() as records, [int(source), int(offset)], *_]}:
            return pages.SeenPage(records, vocabulary.Cursor(source, Offset(offset)))
        case {"ok": [list() as records, vocabulary.DONE]}:
            return pages.SeenPage(records, vocabulary.DONE)
        case {"ok": list() as records}:
            return pages.SeenPage(records)
        case _:
            return pages.SeenPage()


def injected_answers(logged: LoggedCall) -> Iterator[environment.Injected]:
    """Yield the logged answers for a replay to use, and a failure for any further request."""
    for kind in ("command", "replicate"):
        answers = (
            answer for effect, answer in logged.effects if environment.KINDS[type(effect)] == kind
        )
        for index, answer in enumerate(answers):
            if isinstance(answer, environment.CommandAnswer):
                authority = logged.authorities[index + 1] if logged.authorities else None
                yield environment.Injected(
                    kind, index, answer.reply, view=answer.view, authority=authority
                )
            else:
                yield environment.Injected(kind, index, answer)
        yield environment.Injected(kind, None, UNANSWERED)


Reads = Sequence[pages.StoreRead]


def replay_read(
    reads: Reads,
    asked: behaviours.CallInput,
    frontend: Frontend,
    backend: Backend,
) -> behaviours.Behaviour:
    """Run a read call on stores that hold only what the logged `reads` returned."""
    stores = LoggedStores(backend, reads)
    return stores.behaviour(asked.operation, *asked.operation.run(frontend, asked.args, stores))


class LoggedStores(behaviours.PredictionEffects):
    """Simulated stores that hold only what the logged reads of one call returned.

    A read that they cannot answer is added to `exchanges`.
    """

    def __init__(self, backend: Backend, reads: Reads) -> None:
        super().__init__(backend)
        self._reads = reads

    def read(
        self, broker: Broker, segment_id: vocabulary.SegmentId, offset: Offset, max_records: Count
    ) -> ReadReply:
        """Answer a read from the logged answers of any replica. Fail it if none covers it.

        Records take precedence over an `eof` or a failure.
        """
        found: ReadReply | None = None
        for effect, answer, _ in self._reads:
            if effect.segment != segment_id or effect.offset > offset:
                continue
            records = answer.records if isinstance(answer, Records) else ()
            above = tuple(each for each in records if (each.offset or 0) >= offset)
            if above:
                return Records(above[:max_records])
            if effect.offset == offset:
                found = answer if found is None or effect.primary == broker else found
            elif records and len(records) < effect.max:
                # The store returned fewer records than were asked for, so its copy ends there.
                found = found or Eof()
        if found is None:
            missed = ReadEffect(broker, segment_id, offset, max_records)
            self.exchanges.append(environment.RoundTrip(missed, UNANSWERED, self.backend))
        return found or UNANSWERED


def effects_mismatch(behaviour: behaviours.Behaviour, logged: LoggedCall) -> Mismatch | None:
    """Compare a call's logged requests with the allowed ones; return the first mismatch or None."""
    expected: list[Effect | None] = [each.effect for each in behaviour.exchanges]
    actual: list[Effect | None] = [effect for effect, _ in logged.effects]
    if logged.op in READS.calls:
        is_free = partial(pages.is_read_allowed, behaviour.front, logged.op, logged.args["range"])
        actual = [each for each in actual if not (isinstance(each, ReadEffect) and is_free(each))]
    for due, made in zip_longest(expected, actual):
        if due == made:
            continue
        allowed, observed = (
            UNSAID if each is None else REQUESTS[type(each)](each) for each in (due, made)
        )
        if due is not None and made is not None and type(due) is not type(made):
            allowed = {environment.KINDS[type(due)]: allowed}
        path = f"effect ({environment.KINDS[type(made or due)]})"
        cited = due
        if isinstance(made, CommandEffect) and is_extra_command(made.command, expected, logged.op):
            if isinstance(made.command, SealSegment):
                return Mismatch(f"a seal without a fence: {path}", allowed, observed, "ROL-3")
            cited = made
        return Mismatch(path, allowed, observed, mismatches.rule_id_of_effect(logged.op, cited, ""))
    return None


def is_extra_command(command: Command, expected: Sequence[Effect | None], op: str) -> bool:
    """Return whether a call, other than a seal or heal, sends an unexpected kind of command."""
    is_due = any(
        isinstance(one, CommandEffect) and one.command.tag == command.tag for one in expected
    )
    return not is_due and KIND_OF[op] not in {"seal", "heal"}


def reply_mismatch(reply: object, logged: LoggedCall) -> Mismatch | None:
    """Return how the logged reply differs from `reply`; None if it matches or was not logged."""
    mismatch = first_mismatch("reply", reply_json(logged.op, reply), logged.reply)
    if mismatch is None or logged.reply == UNSAID:
        return None
    path = mismatch.path
    has_any_order = logged.op in {"produce", "produce_plan", *LISTS.calls}
    if has_any_order and in_range_order(logged.reply) != logged.reply:
        return reply_mismatch(reply, replace(logged, reply=in_range_order(logged.reply)))
    # The rest names the field that differs, and finds the most specific rule to cite.
    parts = mismatches.REPLY_PARTS.get(
        "read_consume" if logged.op == "stream_history" else logged.op, ()
    )
    for index, name in enumerate(parts):
        path = path.replace(f"reply.ok[{index}]", f"reply.{name}")
    rule_id = mismatches.rule_id_of_refusal(logged.op, [reply])
    match logged.reply:
        case {"error": str(error)} if not rule_id:
            rule_id = mismatches.rule_id_naming_error(logged.op, error)
    rule_id = rule_id or mismatches.rule_id_of_reply(logged.op, path)
    is_page = path == ("reply.ok" if logged.op == "read" else "reply.records")
    if (
        is_page
        and isinstance(mismatch.observed, list)
        and len(mismatch.observed) > logged.args["max"]
    ):
        rule_id = "RDG-9"
    return mismatch._replace(path=path, rule_id=rule_id)


def in_range_order(reply: Term) -> Term:
    """Return an encoded reply with its placements, dispatches, rolls or ranges sorted by range."""

    def sort_key(one: Term) -> tuple[str, int]:
        """Return the topic and the range number of an item of the reply."""
        match one:
            case [[str(topic), int(number)], _] | {"range_id": [str(topic), int(number)]}:
                return topic, number
            case [str(topic), int(number)]:
                return topic, number
            case _:
                return "", 0

    match reply:
        case list():
            return sorted(reply, key=sort_key)
        case {"ok": [list() as placements, [dict(), *_] as dispatches]}:
            return {"ok": [sorted(placements, key=sort_key), sorted(dispatches, key=sort_key)]}
        case {"ok": list() as placements}:
            return {"ok": sorted(placements, key=sort_key)}
        case _:
            return reply


def variants_with_guesses(frontend: Frontend, ranges: Iterable[RangeId]) -> list[Frontend]:
    """[RFR-35] Return copies of a frontend that differ in which offset counters are guesses.

    A counter is a guess if no answer has confirmed the range's end, and the log does not show which
    are. The copies mark none, one or all of `ranges` as guessed.
    """
    candidates = [each for each in sorted(ranges) if each in frontend.offsets]
    choices = dict.fromkeys(map(frozenset, ([], *([each] for each in candidates), candidates)))
    return [replace(frontend, guessed=each) for each in choices]
