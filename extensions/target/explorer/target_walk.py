"""A run of the target protocol in the explorer: what can happen next, and what has happened.

Each request plays the link's steps again from the start, which takes milliseconds.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import combinations, count

from malachi_model.checker.model.cases.case_files import StepError, case_to_toml, parse
from malachi_model.checker.model.cases.case_types import Heading, TargetCase
from malachi_model.checker.model.cases.scope_runs import NO_INVARIANT
from malachi_model.checker.search.traces import trace_of_moves
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.target.explorer import target_sandbox
from malachi_model.extensions.target.explorer.target_old_runs import old_run
from malachi_model.extensions.target.explorer.target_picture import membership_of
from malachi_model.extensions.target.explorer.target_routine import is_polling, is_routine, ticks
from malachi_model.extensions.target.model import target_cases
from malachi_model.extensions.target.model.defects.catalogue import (
    TARGET_DEFECTS,
    defect_roles_in,
    target_defect_named,
)
from malachi_model.extensions.target.model.formats.codecs import Step
from malachi_model.extensions.target.model.invariants.truth import request_name
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.playing.liveness import LivenessPhase, Serve
from malachi_model.extensions.target.model.playing.liveness_options import (
    LATER_OPTIONS,
    OPTION_OF_DETAIL,
)
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.role_errors import playing
from malachi_model.extensions.target.model.playing.stage import TOPIC, small_layout
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.scopes.scope_runs import run_of
from malachi_model.extensions.target.model.simulator import actions
from malachi_model.extensions.target.model.simulator.nodes import Layout, Roles, roles_in
from malachi_model.extensions.target.model.simulator.revisions import FIRST, LATEST
from malachi_model.extensions.target.report.target_defects import play_defect
from malachi_model.extensions.tools.explorer.stepping.stages import FAULTS, Choice
from malachi_model.extensions.tools.explorer.stepping.subjects import (
    SANDBOX,
    SPECIFIED,
    TARGET,
    refuse_long_run,
    require_scope,
)
from malachi_model.extensions.tools.explorer.views.links import (
    MOST_STEPS,
    MOST_WITH_POLLING,
    ExplorerError,
    checksum,
    unpack,
)
from malachi_model.reference.keyspace import are_buddies
from malachi_model.reference.target import messages
from malachi_model.reference.target.values import RequestId
from malachi_model.spec import commands
from malachi_model.spec.vocabulary import (
    START,
    Cursor,
    Group,
    Page,
    RangeId,
    Record,
    TopicName,
)

RECORDED, SETTLE = "next", "all"
"""The ids of the next step of a stored run, and of the choice that delivers all messages."""
MESSAGES, TIMERS = "Messages in flight", "Timers"
KEYS = (b"a", b"b")
GROUP = Group("g")
GRACE = 2
"""The grace period of a free cluster. It is short, so that a run to its healing is short too."""
RECENT_REQUESTS = 6
OLD_MESSAGES = 2
"""So many of the last messages to a node are offered to arrive once more."""


@dataclass(frozen=True, slots=True)
class TargetSubject:
    """What is open: a cluster, the defect of its roles, and any stored run."""

    title: str
    about: str
    layout: Layout
    rule: str = SPECIFIED
    recorded: tuple[Step, ...] = ()
    lesson: str = ""
    stops: tuple[int, ...] = ()
    """The numbers of steps at which the lesson's tasks begin, and at which the last one ends."""
    has_workload: bool = False
    """Whether a producer and a consumer make requests by themselves."""


@lru_cache(maxsize=16)
def open_target(name: str, packed_case: str, revision: int = LATEST) -> TargetSubject:
    """Return a case of the target, the run of a defect, a scope's start, or a free cluster."""
    if packed_case:
        case = parse(unpack(packed_case))
        assert isinstance(case, TargetCase)
        return _subject_of(case)
    if revision != LATEST:
        return replace(_subject_of(old_run(name, revision)), has_workload=name.lower() == SANDBOX)
    if name.lower() == SANDBOX:
        return _open_sandbox()
    if name.lower() == TARGET:
        layout = small_layout(brokers=4, newcomers=1, grace=GRACE)
        return TargetSubject("The target protocol", wording.layout_text(layout), layout)
    if name.lower().startswith(TARGET):
        scope = require_scope(name)
        model = scope.build()
        first = run_of(model, trace_of_moves(model, (), NO_INVARIANT))
        about = f"{scope.sentence}. Here the run may go beyond the bounds of the scope."
        return TargetSubject(
            f"Scope {name}", about, first.player.network.layout, recorded=first.script
        )
    defect = target_defect_named(name)
    if defect is None:
        names = [each.name for each in TARGET_DEFECTS]
        raise ExplorerError(unknown("defect", name, names, "malachi-model explore --list"))
    title, about = f"{defect.name} {defect.title}", defect.shown_in.arrange.__doc__ or ""
    script_of_run = play_defect(defect, is_shrunk=True).run.script
    return TargetSubject(title, about, defect.shown_in.layout, defect.name, script_of_run)


def _open_sandbox() -> TargetSubject:
    title, layout = "Sandbox of the target protocol", target_sandbox.sandbox_layout(GRACE)
    player = Player(layout, roles_in(LATEST))
    with playing(player, title):
        opening = target_sandbox.play_opening(player)
    return TargetSubject(title, target_sandbox.ABOUT, layout, recorded=opening, has_workload=True)


def _subject_of(case: TargetCase) -> TargetSubject:
    refuse_long_run(len(case.steps), MOST_WITH_POLLING)
    script, heading = target_cases.script_of(case), case.heading
    rule = case.defect or SPECIFIED
    return TargetSubject(heading.name, heading.about, script.layout, rule, script.steps)


def roles_named(rule: str, revision: int = LATEST) -> tuple[Roles, str]:
    """Return the true roles or those with a defect, and their label. Raises ExplorerError."""
    if rule == SPECIFIED:
        return roles_in(revision), "As specified"
    defect = target_defect_named(rule)
    if defect is None:
        names = [SPECIFIED, *(each.name for each in TARGET_DEFECTS)]
        listing = "malachi-model defects --protocol target"
        raise ExplorerError(unknown("rule for the target called", rule, names, listing))
    roles = defect_roles_in(revision, defect)
    if roles is None:
        raise ExplorerError(
            f"this run is of revision {revision} of the protocol, which lacks {defect.name}:"
            f" open {defect.name} alone"
        )
    return roles, f"{defect.name}: {defect.change}"


class TargetWalk:
    """Takes the steps of one run, under one set of roles."""

    def __init__(self, subject: TargetSubject, rule: str) -> None:
        self.subject = subject
        self.rule = rule
        roles, self.rule_in_words = roles_named(rule, subject.layout.revision)
        self.player = Player(subject.layout, roles)
        self.tokens: list[str] = []
        self.steps: list[Step] = []
        self.labels = ["The start"]
        self.frames = [0]
        """How many actions had happened at the start, and after each step."""
        self.followed = 0
        """How many of the first steps are those of the stored run."""
        self.counted = 0
        """How many of the steps count towards the limit: all but routine polling."""
        self.was_liveness_required: bool | None = None
        """None unless the last step ended the faults."""

    @property
    def is_midway(self) -> bool:
        """Whether only a part of a step that ends the faults has been played."""
        return len(self.player.played) > self.frames[-1]

    def until(self, frame: int, rule: str | None = None) -> TargetWalk:
        """Return the first actions of this run, as far as they can happen under the rule."""
        # Replay the steps that end by this frame, and then single actions of the next step.
        steps = bisect_right(self.frames, frame) - 1
        walk = self.again(steps, rule)
        if len(walk.steps) < steps or walk.player.violations:
            return walk
        with playing(walk.player, self.subject.title):
            for played in self.player.played[self.frames[steps] : frame]:
                if not walk.player.network.is_possible(played.action):
                    break
                walk.was_liveness_required = None
                walk.player.do(played.action)
        return walk

    def again(self, steps: int, rule: str | None = None) -> TargetWalk:
        """Return the first steps of this run, as far as they can happen under the rule."""
        walk = TargetWalk(self.subject, rule or self.rule)
        for token, step in zip(self.tokens[:steps], self.steps, strict=False):
            if walk.player.violations or target_cases.why_impossible(walk.player, step):
                break
            walk.play(token, step)
        return walk

    def play(self, token: str, step: Step) -> None:
        """Take a step. Raises StepError if it cannot happen, and ModelError if a role raises."""
        refuse_long_run(len(self.steps) + 1, MOST_WITH_POLLING)
        label = self.label_of(step)
        if (reason := target_cases.why_impossible(self.player, step)) is not None:
            raise StepError(len(self.steps) + 1, reason)
        if step == self._recorded_step():
            self.followed += 1
        self.was_liveness_required = None
        with playing(self.player, self.subject.title):
            if isinstance(step, Serve):
                self.was_liveness_required = LivenessPhase(self.player, step).play()
            else:
                self.player.do(step)
        if isinstance(step, Serve) or not is_routine(self.player.network, self.player.played[-1]):
            self.counted += 1
            refuse_long_run(self.counted, MOST_STEPS, "steps besides routine polling")
        self.tokens.append(token)
        self.steps.append(step)
        self.labels.append(label)
        self.frames.append(len(self.player.played))

    def recent_requests(self) -> set[RequestId]:
        """Return the last requests of all, and the last that were steps of their own.

        A step that ends the faults makes many requests, which must not hide those of the user.
        """
        chosen = [step.request for step in self.steps if isinstance(step, actions.Ask)]
        return {*chosen[-RECENT_REQUESTS:], *list(self.player.truth.calls)[-RECENT_REQUESTS:]}

    def take(self, token: str) -> None:
        """Take the choice with this id. Raises ExplorerError if it is not offered."""
        if token == SETTLE:
            while self.player.network.in_flight and not self.player.violations:
                oldest = actions.Deliver(next(iter(self.player.network.in_flight)))
                self.play(token_of(oldest), oldest)
            return
        step = self._recorded_step()
        if step is None or token not in {RECORDED, token_of(step)}:
            step = next((it for it in self._linkable_steps() if token_of(it) == token), None)
        if step is None:
            raise ExplorerError(f"step {len(self.steps) + 1} of this link cannot happen")
        self.play(token, step)

    def _linkable_steps(self) -> Iterator[Step]:
        """Yield the steps that a user can choose, and the one that the workload may take."""
        yield from (step for _, step in self.offers())
        is_working = self.subject.has_workload and not self.player.violations
        if is_working and (request := target_sandbox.next_request(self.player)) is not None:
            yield request

    def take_stored_run(self) -> None:
        """Take the steps of the stored run, up to its first violation."""
        # A link that names each step outlives a change of the lesson, or of the sandbox's opening.
        names_steps = self.subject.lesson or self.subject.has_workload
        while (step := self._recorded_step()) is not None:
            self.play(token_of(step) if names_steps else RECORDED, step)

    def label_of(self, step: Step) -> str:
        """Return a step that is about to happen in one line."""
        if isinstance(step, actions.Deliver | actions.Drop):
            return wording.line_text(step, self.player.network.sent.get(step.id))
        return wording.line_text(step)

    def choices(self) -> list[Choice]:
        """Return what can happen next. After a violation, that is nothing."""
        if self.player.violations or self.is_midway:
            return []
        found = []
        stored = self._recorded_step()
        if stored is not None and target_cases.why_impossible(self.player, stored) is None:
            found.append(Choice(RECORDED, self.label_of(stored), "The stored run"))
        if self.player.network.in_flight:
            found.append(Choice(SETTLE, "all messages arrive, until none is left", MESSAGES))
        offers = self.offers()
        return found + [
            Choice(token_of(step), self.label_of(step), group) for group, step in offers
        ]

    def as_case(self) -> str:
        """Return the run as the text of a case file."""
        if not self.steps:
            raise ExplorerError("a case needs at least one step: take one first")
        defect = None if self.rule == SPECIFIED else self.rule
        run = Run(self.player, tuple(self.steps))
        return case_to_toml(target_cases.case_of_run(run, Heading("explored"), defect))

    def _recorded_step(self) -> Step | None:
        """Return the next step of the stored run, unless the user has left that."""
        is_followed = self.followed == len(self.steps) and not self.player.violations
        left = self.subject.recorded[len(self.tokens) : len(self.tokens) + 1]
        return left[0] if is_followed and left else None

    def offers(self) -> Iterator[tuple[str, Step]]:
        """Yield the steps that a user can choose, each after its heading."""
        player = self.player
        if player.violations or self.is_midway:
            return
        yield from ((MESSAGES, actions.Deliver(each)) for each in player.network.in_flight)
        reserved = target_sandbox.WORKING_CLIENTS if self.subject.has_workload else ()
        request = _next_request(player, reserved)
        for frontend in player.network.layout.frontends:
            for operation in _operations(player, request):
                yield f"Requests at {frontend}", actions.Ask(request, frontend, operation)
        yield from ((TIMERS, step) for step in _timers(player))
        yield from ((FAULTS, step) for step in _faults(player))
        yield from ((FAULTS, step) for step in _old_messages(player))


def token_of(step: Step) -> str:
    """Return the id of a step in a link."""
    if isinstance(step, actions.Fire):
        # A set is printed in any order.
        return f"fire~{checksum(repr((step.node, sorted(step.suspects))))}"
    text = repr(step)
    # Released links were made without these fields.
    for default in ("is_old=False", "is_final=False", "limits_links=False", "demands_causes=True"):
        text = text.replace(f", {default}", "")
    text = text.replace(", after=None, is_retry=False", "")
    text = text.replace(", tries_new_requests=True, is_random=True", "")
    for detail in OPTION_OF_DETAIL:
        text = text.replace(f", {detail}=None", "")
    for option in (*LATER_OPTIONS, "varies_order", "adds_a_vnode"):
        text = text.replace(f", {option}=False", "")
    return f"{type(step).__name__.lower()}~{checksum(text)}"


def _next_request(player: Player, reserved: Sequence[str]) -> RequestId:
    """Return the next request of the first client that is neither reserved nor waiting."""
    waiting = {each.client for each, call in player.truth.calls.items() if call.result is None}
    clients = (f"p{number}" for number in count(1))
    taken = {*waiting, *reserved, *player.network.nodes}
    return player.next_request(next(each for each in clients if each not in taken))


def _topics(player: Player) -> Sequence[TopicName]:
    return sorted(player.truth.listings) or [TOPIC]


def _operations(player: Player, request: RequestId) -> Iterator[messages.Operation]:
    """Yield the requests that a user can choose in this state."""
    truth = player.truth
    for name in _topics(player):
        topic = truth.topic(name)
        active = [each for each in sorted(topic.logs) if topic.is_active(each)]
        for key in KEYS if len(active) > 1 else KEYS[:1]:
            yield messages.Produce(name, (Record(key, request_name(request).encode()),))
        for range_id in active:
            yield from _reads(player, range_id)
            yield from (messages.Roll(range_id), commands.SplitRange(range_id))
        for first, second in combinations(active, 2):
            if are_buddies(topic.metadata.ranges[first], topic.metadata.ranges[second]):
                yield commands.MergeRanges(first, second)
        yield commands.DeleteTopic(name) if topic.exists else commands.CreateTopic(name, 4)
    yield from (messages.AddVnode(it) for it in sorted(set(truth.settings.tokens) - truth.joined))
    if player.network.layout.revision > FIRST:
        yield from _later_operations(player, request)


def _later_operations(player: Player, request: RequestId) -> Iterator[messages.Operation]:
    """Yield the requests that revision 1 lacks, or answers in another way."""
    network = player.network
    for name in _topics(player):
        topic = player.truth.topic(name)
        ranges = sorted(topic.metadata.ranges)
        if len(ranges) > 1:
            value = request_name(request).encode()
            yield messages.Produce(name, tuple(Record(key, value) for key in KEYS))
        for range_id in ranges:
            if not topic.is_active(range_id):
                yield from _reads(player, range_id)
    yield messages.CheckHealth()
    membership = membership_of(network)
    in_service = membership.in_service(network.layout.settings)
    for broker in network.layout.brokers:
        if broker in in_service:
            yield messages.RetireBroker(broker)
        elif broker not in membership.retired:
            yield messages.AddBroker(network.store_of(broker).disk)


def _reads(player: Player, range_id: RangeId) -> Iterator[messages.Operation]:
    """Yield a consume from the start, and what a consumer can do with the last cursor it got."""
    yield messages.Consume(range_id, START, 10)
    cursors = [
        call.result.cursor
        for call in player.truth.calls.values()
        if isinstance(call.operation, messages.Consume) and call.operation.range_id == range_id
        if isinstance(call.result, Page) and isinstance(call.result.cursor, Cursor)
    ]
    for cursor in cursors[-1:]:
        yield messages.Consume(range_id, cursor, 10)
        yield messages.Commit(GROUP, range_id, cursor)
        yield messages.GetCommitted(GROUP, range_id)


def _timers(player: Player) -> Iterator[Step]:
    network = player.network
    yield from ticks(player)
    yield actions.Elapse(100)
    yield from filter(network.is_possible, map(actions.Restart, sorted(network.stopped)))
    # This step ends the faults, and checks that the cluster serves and heals.
    yield Serve(0, tuple(_topics(player)))


def _faults(player: Player) -> Iterator[Step]:
    """Yield the faults of messages and nodes."""
    network, layout = player.network, player.network.layout
    for message_id in network.in_flight:
        delivery = actions.Deliver(message_id)
        yield from (actions.Drop(message_id), replace(delivery, is_repeated=True))
    for node in network.nodes:
        if node not in network.stopped:
            yield actions.Stop(node)
    for broker in layout.brokers:
        if network.is_possible(actions.LoseDisk(broker)):
            yield actions.LoseDisk(broker)
        if broker not in network.stopped:
            yield actions.Stop(broker, is_final=True)
            for segment_id in sorted(network.store_of(broker).copies):
                yield actions.DamageCopy(broker, segment_id)
            for node in layout.coordinators:
                if node not in network.stopped:
                    # A tick at which the coordinator suspects this broker, even if it is running.
                    yield actions.Fire(node, frozenset({broker}))


def _old_messages(player: Player) -> Iterator[Step]:
    """Yield late duplicates of the last messages to each running node, apart from polling."""
    network = player.network
    past = [each for each in network.sent if each not in network.in_flight]
    for node in network.nodes:
        if node not in network.stopped:
            own = [each for each in past if each.to == node and not is_polling(network, each)]
            yield from (actions.Deliver(each, is_old=True) for each in own[-OLD_MESSAGES:])
