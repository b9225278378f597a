"""The steps of scopes without stores: the frontends' control plane calls, and refreshes.

A step passes the state variables `reads` to its `rule` if its `conditions` hold. The rule returns
outcomes with new values for `writes`, and emits the kinds of events in `makes`. The variables are
`control` (the control plane), `f1` (a frontend), `f1.1` (the result of its first call), `f1.reads`
(its pending reads), `o.1` (whether the operator's first command is done) and `late` (a delayed
command).
"""

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants.subjects import commands_in
from malachi_model.checker.invariants.table import unanswered_names, with_unanswered
from malachi_model.checker.rules.first_topic import (
    BROKERS,
    FOUR_BROKERS,
    TOPIC,
    TWO_RACKS,
    rack_attributes,
    segment_of,
)
from malachi_model.checker.rules.rules import NOW, Delivery, Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import (
    ControlPlane,
    without_guesses,
)
from malachi_model.extensions.archive.mechanisms.orders import (
    OTHER,
    Bind,
    Commit,
    Create,
    Delete,
    Heal,
    Members,
    Open,
    Order,
    Racks,
    Sweep,
    describe,
    first_range,
)
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import (
    Outcomes,
    done,
    fault,
    is_not_none,
    is_nothing,
    step,
)
from malachi_model.extensions.archive.mechanisms.variables import (
    GROUP,
    CommandResult,
    Reads,
    record_of,
)
from malachi_model.reference import vnodes
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import age_rolls
from malachi_model.reference.frontend import CommandFun, Frontend, Options
from malachi_model.reference.ranges import metadata
from malachi_model.reference.refreshing import journal
from malachi_model.reference.vnodes import View
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import (
    BindTopicPolicy,
    Command,
    CreateTopic,
    DeleteSegment,
    DeleteTopic,
    SealSegment,
    SetSegmentReplicas,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Ok, Planned, Refusal, Unexpected
from malachi_model.spec.values import replace

AGE = vocabulary.Millis(1)
"""An age limit for segments that is so high that no segment in these scopes reaches it."""
OTHERS = ("authority_command",)
CALL_OF: Mapping[type, str] = {
    Create: "create_topic",
    Commit: "commit_offset",
    Bind: "bind_topic_policy",
    Delete: "delete_segment",
    Heal: "apply_heal_reply",
    Open: "produce_plan",
    Members: "set_brokers",
    Racks: "set_broker_attributes",
    Sweep: "request_rolls",
}


def call_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield the steps of a scope without stores that send commands to the control plane.

    These are the frontends' calls, an operator's commands, and commands that arrive after their
    sender gave up.
    """
    for slot, order in settings.calls.items():
        yield from _CallSteps(settings, rules, slot.partition(".")[0], slot, order).steps()
    for number, command in enumerate(settings.operator, start=1):
        variables, operate = (f"o.{number}", "control"), _OperatorCommand(rules, command)
        yield step(
            f"o.{number} is done",
            rule_name="operate",
            reads=variables,
            rule=operate,
            conditions={variables[0]: is_not_made},
            makes=OTHERS,
        )
    if settings.may(FaultKind.LATENESS):
        variables, late = ("late", "control"), {"late": is_not_none}
        yield step(
            "a command lands late",
            rule_name="land",
            reads=variables,
            rule=_Land(rules),
            conditions=late,
            makes=OTHERS,
        )


def is_not_made(done: bool) -> bool:
    """Return whether a call or a command has not been made yet."""
    return not done


def is_ok(reply: CommandReply | Refusal) -> bool:
    """Return whether a reply reports success: it is neither a refusal nor unexpected."""
    return not isinstance(reply, Refusal | Unexpected)


@dataclass(frozen=True, slots=True)
class _CallSteps:
    """The steps in which a frontend makes one of the calls listed in `ScopeSettings.orders`."""

    settings: ScopeSettings
    rules: Rules
    name: str
    slot: str
    order: Order

    def steps(self) -> Iterator[Step]:
        """Yield the step that makes the call, and those in which an allowed fault hits it."""
        name, slot, may = self.name, self.slot, self.settings.may
        told, due = (name, slot, "control"), {slot: is_nothing}
        call = CALL_OF[type(self.order)]
        if isinstance(self.order, Members | Racks | Sweep):
            rule_name = "sweep" if isinstance(self.order, Sweep) else "member"
            yield step(
                f"{slot} is called",
                rule_name=rule_name,
                reads=told[:2],
                rule=self.call_locally,
                conditions=due,
                makes=[call],
            )
            return
        rule_name = "open" if isinstance(self.order, Open) else "command"
        reads = (*told, *((f"{name}.reads",) if name in self.settings.readers else ()))
        yield step(
            f"{slot} is called",
            rule_name=rule_name,
            reads=reads,
            rule=self.call_answered,
            conditions=due,
            makes=[call],
        )
        if may(FaultKind.UNTOLD) or may(FaultKind.UNANSWERED):
            yield fault(
                f"{slot} is unheard",
                rule_name=f"{rule_name} unheard",
                reads=told,
                rule=self.call_unanswered,
                conditions=due,
                makes=unanswered_names(call),
            )
        if may(FaultKind.LATENESS):
            late, free = (*told, "late"), {**due, "late": is_nothing}
            yield fault(
                f"{slot} is late",
                rule_name=f"{rule_name} late",
                reads=late,
                rule=self.call_late,
                conditions=free,
                makes=unanswered_names(call),
            )

    def call_answered(self, front: Frontend, _: None, view: View, *reads: Reads) -> Outcomes:
        """Make the call; its commands reach the control plane and are answered."""
        (called, told, now), calls = self._make_call(front, ControlPlane(self.rules, view))
        since = tuple(command for command, reply in told.heard if is_ok(reply))
        end = f": {told.reply.name}" if isinstance(told.reply, Refusal) else ""
        begun = (each.with_commands(since) for each in reads)
        label = f"{self.name} {describe(self.order)}{end}"
        return [done(label, (called, told, now, *begun), calls)]

    def call_unanswered(self, front: Frontend, _: None, view: View) -> Outcomes:
        """Return the outcomes in which the call's command, or only its answer, is lost."""
        outcomes = []
        for kind, delivery in (
            (FaultKind.UNTOLD, Delivery.LOST),
            (FaultKind.UNANSWERED, Delivery.UNANSWERED),
        ):
            values, calls = self._make_call(front, ControlPlane(self.rules, view, delivery))
            # `values[1].heard` lists the commands that the call sent. Without one, nothing is lost.
            if self.settings.may(kind) and values[1].heard:
                label = f"{self.name} {describe(self.order)}: {kind.value}"
                outcomes.append(done(label, values, calls))
        return outcomes

    def call_late(self, front: Frontend, _: None, view: View, _late: None) -> Outcomes:
        """Make the call with its command, if any, delayed until the frontend has given up."""
        values, calls = self._make_call(front, ControlPlane(self.rules, view, Delivery.LOST))
        # `values[1].heard` lists the (command, reply) pairs of the call.
        if not values[1].heard:
            return ()
        command, _reply = values[1].heard[0]
        label = f"{self.name} gives up to hear of: {describe(command)}"
        return [done(label, (*values, command), calls)]

    def call_locally(self, front: Frontend, _: None) -> Outcomes:
        """Make a call that sends no command to the control plane."""
        (called, told, _view), calls = self._make_call(front, ControlPlane(self.rules, front.view))
        return [done(f"{self.name} {describe(self.order)}", (called, told), calls)]

    def _make_call(
        self, front: Frontend, plane: ControlPlane
    ) -> tuple[tuple[Frontend, CommandResult, View], Recorder]:
        """Make the call, and return ((new frontend, result, new control plane), event recorder)."""
        calls = Recorder(self.rules, self.name)
        called, reply = run_order(self.settings, calls, self.order, front, plane.tell)
        if isinstance(self.order, Sweep):
            calls.annotate(is_by_age=True)
        return (called, CommandResult(commands_in(calls.events[0]), reply), plane.view), calls


def run_order(  # noqa: PLR0911 - one case for each call
    settings: ScopeSettings, rules: Rules, order: Order, front: Frontend, tell: CommandFun
) -> tuple[Frontend, CommandReply]:
    """Make the call `order`, with `tell` to send commands; return the new frontend and reply."""
    match order:
        case Create(topic, bits):
            return rules.create_topic(front, topic, bits, tell)
        case Commit(position, topic):
            positions = {first_range(topic): position}
            return rules.commit_offset(front, GROUP, topic, Map(positions), tell)
        case Bind(policy, topic):
            return rules.bind_topic_policy(front, topic, policy, tell)
        case Delete(segment_id):
            return rules.delete_segment(front, segment_id, tell)
        case Heal(commands):
            return rules.apply_heal_reply(front, commands, tell)
        case Open(topic):
            batch = (record_of("f", 1, 1),)
            planned, reply = rules.produce_plan(front, topic, batch, tell, settings.policies.get)
            return without_guesses(planned), Ok() if isinstance(reply, Planned) else reply
        case Members(brokers):
            heard = rules.set_brokers(front, brokers)
            return (heard, Ok()) if isinstance(heard, Frontend) else (front, heard)
        case Racks(attributes):
            return rules.set_broker_attributes(front, attributes), Ok()
        case Sweep():
            old = age_rolls(metadata(front), dict.fromkeys(metadata(front).topics, AGE), NOW)
            return rules.request_rolls(front, old), Ok()


@dataclass(frozen=True, slots=True)
class _OperatorCommand:
    """The rule in which an operator sends a command directly to the control plane."""

    rules: Rules
    command: Command

    def __call__(self, _: bool, view: View) -> Outcomes:
        """Apply the operator's command at the control plane; no outcome if it is refused."""
        calls = Recorder(self.rules)
        now, reply = calls.command_as_other(view, self.command)
        return (
            [done(f"somebody {describe(self.command)}", (True, now), calls)] if is_ok(reply) else ()
        )


@dataclass(frozen=True, slots=True)
class _Land:
    """The rule in which a command arrives after its caller gave up on it."""

    rules: Rules

    def __call__(self, late: Command, view: View) -> Outcomes:
        """Apply the late command at the control plane."""
        calls = Recorder(self.rules)
        now, _ = calls.command_as_other(view, late)
        calls.annotate(is_late=True)
        return [done(f"late, the control plane hears: {describe(late)}", (None, now), calls)]


def overlapping_refresh_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield the steps that begin and finish concurrent refreshes, or restart a frontend."""
    for name in settings.readers if settings.is_calls_only else ():
        reads, refresh = f"{name}.reads", _ConcurrentRefresh(rules, name)
        free, seen = {reads: settings.may_begin_read}, (reads, "control")
        # A refresh changes the control plane only under a defect that sends its journal again.
        told = (name, *seen) if rules.is_told_again else (name, reads)
        yield step(
            f"{name} begins to read",
            rule_name="read",
            reads=seen,
            writes=(reads,),
            rule=refresh.begin_read,
            conditions=free,
        )
        yield step(
            f"{name} refreshes",
            rule_name="install",
            reads=told,
            rule=refresh.install,
            makes=with_unanswered("refresh"),
        )
        if settings.may(FaultKind.UNREAD):
            yield fault(
                f"{name} reads a part",
                rule_name="read part",
                reads=seen,
                writes=(reads,),
                rule=refresh.read_part,
                conditions=free,
            )
        if settings.may(FaultKind.RESTART):
            yield fault(
                f"{name} restarts",
                rule_name="restart",
                reads=(name, *seen),
                writes=(name, reads),
                rule=refresh.restart,
                makes=["restart"],
            )


@dataclass(frozen=True, slots=True)
class _ConcurrentRefresh:
    """The rules for one frontend's refreshes, of which several may be under way."""

    rules: Rules
    name: str

    def begin_read(self, reads: Reads, view: View) -> Outcomes:
        """Begin a refresh by reading the control plane; the result may be stale when used."""
        return [Outcome(f"{self.name} reads the control plane", (reads.begin(PendingRead(view)),))]

    def read_part(self, reads: Reads, view: View) -> Outcomes:
        """Return the outcomes of beginning a refresh in which one vnode does not answer."""
        label = f"{self.name} reads the control plane, and"
        blank = {vnode: view.vnodes.set(vnode, Metadata()) for _, vnode in view.ring}
        return [
            Outcome(
                f"{label} {vnode} does not answer",
                (reads.begin(PendingRead(replace(view, vnodes=held), frozenset({vnode}))),),
            )
            for vnode, held in blank.items()
        ]

    def install(self, front: Frontend, reads: Reads, view: View | None = None) -> Outcomes:
        """[RFR-2, RFR-3] Return one outcome per pending read: the frontend installs that read."""
        # `view`, the control plane, is passed only under a defect whose refresh sends commands.
        outcomes = []
        for place, begun in enumerate(reads.begun):
            delivery = Delivery.LOST if view is None else Delivery.ANSWERED
            plane = ControlPlane(self.rules, view or front.view, delivery)
            calls = Recorder(self.rules, self.name)
            installed = calls.install(front, begun, plane.tell)
            left = replace(reads, begun=self.rules.still_to_install(reads.begun, place))
            calls.annotate(begun=reads.begun, left=left.begun)
            later = " that it began last" if place else ""
            told = () if view is None else (plane.view,)
            label = f"{self.name} installs the read{later}"
            outcomes.append(done(label, (installed, left, *told), calls))
        return outcomes

    def restart(self, front: Frontend, reads: Reads, view: View) -> Outcomes:
        """[RFR-28] Restart the frontend: keep only its options, and read the control plane anew."""
        calls = Recorder(self.rules, self.name)
        after = (calls.restart(front, view), Reads(reads.left))
        return [done(f"{self.name} restarts", after, calls)]


RING = ((vocabulary.VnodeId("v1"), 1 << 31), (vocabulary.VnodeId("v2"), (1 << 32) - 1))
"""The hash ring of the control plane's two shards (vnodes): topic `u` is on v1, `t` on v2."""


def initial_call_state(settings: ScopeSettings) -> dict[str, Hashable]:
    """Return the initial state of a scope without stores, as a mapping from names to values.

    Its control plane has two shards (vnodes), and lists the topic `t`.
    """
    view = vnodes.sharded(RING)
    for command in (CreateTopic(TOPIC, 1), *settings.earlier):
        view, _ = vnodes.command(view, command, NOW)
    front, reads = (
        Frontend(settings.options, view),
        zip(settings.frontends, settings.refreshes, strict=True),
    )
    variables: dict[str, Hashable] = {
        name: journal(front) if name in settings.readers else front for name in settings.frontends
    }
    variables["control"] = view
    variables |= dict.fromkeys(settings.calls)
    variables |= {f"o.{number}": False for number in range(1, len(settings.operator) + 1)}
    variables |= {f"{name}.reads": Reads(left) for name, left in reads if left}
    variables |= {"late": None} if settings.may(FaultKind.LATENESS) else {}
    return variables | ({"faults": settings.faults} if settings.faults else {})


P, Q, R = vocabulary.PolicyName("p"), vocabulary.PolicyName("q"), vocabulary.PolicyName("r")


def commit_at(offset: int) -> Commit:
    """Return the `Commit` call that commits the consumer group's position at this offset."""
    return Commit(vocabulary.Cursor(0, vocabulary.Offset(offset)))


FAULTS_OF_CALLS = frozenset(
    {
        FaultKind.UNTOLD,
        FaultKind.UNANSWERED,
        FaultKind.LATENESS,
        FaultKind.UNREAD,
        FaultKind.RESTART,
    }
)
"""The kinds of faults that can happen in a scope without stores."""
commanded = partial(ScopeSettings, batches=(), refreshes=(1, 0), kinds=FAULTS_OF_CALLS)
"""Makes the settings of a scope without stores, whose frontends only make listed calls."""

MOVE = SetSegmentReplicas(segment_of(0), BROKERS[1:])
SEAL = SealSegment(segment_of(0), vocabulary.Count(1), vocabulary.ByteSize(1), NOW)

COMMANDED: Mapping[str, ScopeSettings] = {
    "journal": commanded(
        orders=((Create(), commit_at(1), Bind(P)), (Create(bits=2), commit_at(2))),
        operator=(BindTopicPolicy(TOPIC, Q),),
        faults=1,
        kinds=frozenset({FaultKind.UNTOLD, FaultKind.UNANSWERED}),
        further=commanded(
            orders=((commit_at(3),), (Bind(None),)), operator=(BindTopicPolicy(TOPIC, P),)
        ),
    ),
    "refresh": commanded(
        orders=((Create(), Open(OTHER)), (Delete(segment_of(0)), Open())),
        operator=(DeleteTopic(OTHER),),
        refreshes=(1, 1),
        faults=1,
        kinds=frozenset({FaultKind.UNREAD}),
        further=commanded(orders=((Open(),), (Open(OTHER),)), operator=(CreateTopic(OTHER, 1),)),
    ),
    "policy": commanded(
        orders=(
            (
                Open(),
                Open(OTHER),
                Members((FOUR_BROKERS[0], FOUR_BROKERS[1], FOUR_BROKERS[3])),
                Racks(rack_attributes({"b1": "b", "b2": "a", "b3": "b", "b4": "b"})),
            ),
            (Bind(P), Open()),
        ),
        operator=(BindTopicPolicy(OTHER, Q),),
        earlier=(CreateTopic(OTHER, 1),),
        options=Options(
            brokers=FOUR_BROKERS,
            replication_factor=2,
            spread_by="rack",
            broker_attributes=TWO_RACKS,
            min_domains=2,
        ),
        policies=Map({P: vocabulary.TopicPolicy(None), Q: vocabulary.TopicPolicy("zone")}),
        further=commanded(
            orders=((Bind(Q, OTHER),), (Open(OTHER),)), operator=(BindTopicPolicy(OTHER, R),)
        ),
    ),
    "heal": commanded(
        orders=((Open(), Heal((MOVE, SEAL)), Heal((MOVE,))), (Open(), commit_at(1))),
        operator=(SEAL,),
        faults=1,
        kinds=frozenset({FaultKind.UNTOLD, FaultKind.UNANSWERED}),
        further=commanded(
            orders=((commit_at(2),), (Delete(segment_of(0)),)),
            operator=(DeleteSegment(segment_of(0)),),
        ),
    ),
    "repairs": commanded(
        orders=(
            (Open(), Heal((DeleteSegment(segment_of(0)), DeleteSegment(segment_of(1)), SEAL))),
        ),
        refreshes=(1,),
    ),
    "overlap": commanded(
        orders=((),),
        operator=(CreateTopic(OTHER, 1), BindTopicPolicy(TOPIC, Q)),
        refreshes=(3,),
        at_once=2,
        further=commanded(orders=((),), operator=(BindTopicPolicy(TOPIC, P),)),
    ),
    "unread": commanded(
        orders=((commit_at(1), Bind(P)), (commit_at(2),)),
        refreshes=(2, 0),
        faults=1,
        kinds=frozenset({FaultKind.UNREAD}),
        further=commanded(
            orders=((commit_at(3),), (Bind(None),)), operator=(BindTopicPolicy(TOPIC, P),)
        ),
    ),
    "replayed": commanded(orders=((Open(), Sweep()),), operator=(SEAL,), refreshes=(1,)),
    "positions": commanded(
        orders=((commit_at(1),),),
        operator=(DeleteTopic(TOPIC), CreateTopic(TOPIC, 1)),
        refreshes=(1,),
    ),
    "lateness": commanded(
        orders=((commit_at(1),), (commit_at(2),)),
        refreshes=(0, 0),
        faults=1,
        kinds=frozenset({FaultKind.LATENESS}),
    ),
}
"""The scopes without stores, whose frontends only make listed calls, by name.

Each also exists in the mode `raft`.
"""
