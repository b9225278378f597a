"""Parses the requests that a logged call made, and infers the frontend's options from them.

These requests (commands, batches and reads) are the call's effects.
"""

from typing import Any

from malachi_model.checker.calls import environment, recorded_calls
from malachi_model.checker.calls.environment import (
    CommandAnswer,
    CommandEffect,
    Effect,
)
from malachi_model.checker.calls.recording_codecs import codec_for
from malachi_model.checker.conform.frontend.checking.todays_calls import Today
from malachi_model.checker.conform.frontend.checking.variants import DeclaredProtocol
from malachi_model.checker.json_codecs.terms import (
    Term,
    field,
    fields,
    items,
    text,
    whole,
    wrong_value,
)
from malachi_model.extensions.observe.logs.calls.logged_calls import UNSAID, LoggedCall
from malachi_model.extensions.observe.logs.formats import log_format
from malachi_model.extensions.observe.logs.formats.log_format import Line, LogEvent, parse_records
from malachi_model.extensions.observe.logs.formats.stamps import (
    ONE_VNODE,
    UNKNOWN_OPTIONS,
    Stamp,
    parse_stamp,
    view_of,
)
from malachi_model.reference.frontend import Options
from malachi_model.reference.releases.v0_30_0.opening import LearnSegment, OutdatedView
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import RegisterSegment
from malachi_model.spec.replies import Failed, Records, Sealed, Unexpected
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, ByteSize, Offset, PolicyName, SegmentId

POLICY = codec_for(vocabulary.TopicPolicy | None)
policy_of = log_format.with_cache(POLICY.decode)
TO_STORE: dict[str, Any] = {"primary": text, "segment": log_format.parse_segment_id}
REQUESTS = {
    "replicate": TO_STORE
    | {"replica_set": log_format.brokers_of, "base_offset": whole, "records": parse_records},
    "read": TO_STORE | {"offset": whole, "max": whole},
}
"""For each kind of request to a store, the parser of each of its fields."""
NEVER_FULL = ByteSize(1 << 128)


def parse_call(event: LogEvent) -> LoggedCall:
    """Parse the arguments, effects and reply of an event's call. Raises MalformedError."""
    line, op = event.fields, event.name
    args = log_format.parse_arguments(op, line.get("args", {}))
    effects: list[tuple[Effect, object]] = []
    logged = LoggedCall(op, args, effects, line.get("reply", UNSAID), event.header.mode)
    repairs, release = event.header.repairs, event.header.release
    if repairs or release:
        today = None if release is None else Today(release=release)
        logged.protocol = DeclaredProtocol(today, repairs, has_any_trial_fix=True)
    if "effects" in line:
        for effect in log_format.effects_in(line):
            if effect.get("kind") == "policy":
                name = PolicyName(text(field(effect, "request", "effects"), "effects.request"))
                logged.policies = logged.policies.set(
                    name, policy_of(effect.get("reply"), "effects.reply")
                )
            else:
                effects.append(parse_effect(effect))
                logged.brings_view |= effect.get("view") is not None and effect["kind"] == "command"
    return logged


def parse_effect(term: Line) -> tuple[Effect, object]:
    """Parse one request that a logged call made, such as a command, with its answer."""
    kind, request, reply = term.get("kind"), term.get("request"), field(term, "reply", "effects")
    if kind == "command":
        effect = CommandEffect(log_format.parse_command(request, "effects.request"))
        return effect, with_logged_view(parse_answer(reply, "effects.reply"), term)
    if not isinstance(kind, str) or kind not in REQUESTS:
        raise wrong_value("effects.kind", "command, replicate, read or policy", kind)
    given, name = fields(request, "effects.request"), "effects.request"
    parts: list[Any] = [
        read(field(given, each, name), name) for each, read in REQUESTS[kind].items()
    ]
    if kind == "replicate":
        match reply:
            case {"error": ["sealed", int(end)]}:
                return environment.ReplicateEffect(*parts), Sealed(Offset(end))
            case _:
                return environment.ReplicateEffect(*parts), recorded_calls.ANSWERS["replicate"](
                    reply, "effects.reply"
                )
    if isinstance(reply, dict) and "ok" in reply:
        return environment.ReadEffect(*parts), Records(parse_records(reply["ok"], "effects.reply"))
    return environment.ReadEffect(*parts), recorded_calls.ANSWERS["read"](reply, "effects.reply")


def with_logged_view(answer: CommandAnswer, effect: Line) -> CommandAnswer:
    """Return the answer to a command, with the view or the segments that came with it."""
    if effect.get("view") is not None:
        view = view_of(parse_stamp(effect["view"], "effects.view"))
    elif effect.get("learned") is not None:
        view = parse_learned(effect["learned"], "effects.learned")
    else:
        return answer
    return CommandAnswer(answer.reply, environment.Installed(view))


def parse_learned(term: Term, name: str) -> OutdatedView:
    """[TDY-25] Parse the segments that a refusal names, as the reference passes them to a produce.

    The produce keeps its own view, so this one needs no metadata.
    """
    ahead = []
    for each in items(term, name):
        if not isinstance(entry := log_format.parse_command(each, name), LearnSegment):
            raise wrong_value(name, "a list of `learn_segment` entries", each)
        ahead.append((entry.segment_id, entry.segment))
    return OutdatedView(ONE_VNODE.ring, ONE_VNODE.vnodes, ahead=tuple(ahead))


@log_format.with_cache
def parse_answer(term: Term, name: str) -> CommandAnswer:
    """Parse the reply to a command, and decide whether the sender applies it to its view."""
    answer = log_format.command_reply_of(term, name)
    return CommandAnswer(answer, "keep" if isinstance(answer, Failed | Unexpected) else "apply")


@log_format.with_cache
def parse_options(term: Term, name: str) -> Options:
    """Parse the `options` of a produce event, which are written like the arguments of `open`."""
    given = log_format.parse_arguments("open", fields(term, name))
    return replace(UNKNOWN_OPTIONS, **given)


def with_logged_placement(options: Options, logged: LoggedCall) -> Options:
    """Return frontend options that place each new segment on the replicas that the log shows."""
    commands = [each.command for each, _ in logged.effects if isinstance(each, CommandEffect)]
    placed = {
        command.segment_id: command.replica_set
        for command in commands
        if isinstance(command, RegisterSegment)
    }

    def rank(segment_id: SegmentId, broker: Broker) -> int:
        """Rank logged replicas first, in order; if none, use the first logged placement."""
        replicas = placed.get(segment_id) or next(iter(placed.values()), ())
        return len(replicas) - replicas.index(broker) if broker in replicas else 0

    brokers = tuple(broker for replicas in placed.values() for broker in replicas)
    copies = max([1, *map(len, placed.values())])
    known = brokers or (Broker("any broker"),)
    return Options(
        known, copies, options.segment_max_bytes, position_fun=options.position_fun, rank_fun=rank
    )


def with_segment_limit(options: Options, limit: int | None, before: Stamp, after: Stamp) -> Options:
    """Return a frontend's options with the maximum segment size set to `limit`.

    If the log gives no limit, choose one that makes the call roll exactly the segments that its
    logged states show as rolled.
    """
    # The sizes of the active segments for which this call requested a roll.
    full_sizes = (
        stamp.head.bytes
        for range_id, stamp in after.ranges.items()
        if stamp.head
        and stamp.roll
        and range_id in before.ranges
        and not before.ranges[range_id].roll
    )
    return replace(
        options, segment_max_bytes=ByteSize(limit or min(full_sizes, default=NEVER_FULL))
    )
