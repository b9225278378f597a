"""The acts of operators and groups: topics, policies, positions, membership, and lookups."""

from collections import Counter
from collections.abc import Hashable, Iterator, Mapping

from malachi_model.checker.world.behaviours.orders import OTHER
from malachi_model.checker.world.behaviours.parts import TOPIC
from malachi_model.checker.world.clients.parts import BITS, FRONTENDS, Setting
from malachi_model.checker.world.clients.scene import Scene, act
from malachi_model.reference import hashing, ranges, vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.spec import commands
from malachi_model.spec.answers import Lookup
from malachi_model.spec.laws.placing import domains_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Ok, Refusal
from malachi_model.spec.truth import Wish
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    START,
    Attributes,
    Broker,
    Cursor,
    Group,
    Offset,
    PolicyName,
    Position,
    RangeId,
    SegmentId,
    Sequence,
    TopicName,
    TopicPolicy,
    VnodeId,
)

POLICIES = Map(
    {PolicyName("anywhere"): TopicPolicy(None), PolicyName("zones"): TopicPolicy("zone")}
)
"""The policies that are defined. No broker has a zone."""
GROUPS = (Group("g"), Group("h"))

RANGE = r"(r\d+(?: of \w)?)"
SEGMENT = r"(r\d)\.s(\d)"
BROKERS = r"(b\d(?: b\d)*|nobody)"
AT = r" at (?:start|\d+\.\d+)"
POSITIONS = "|".join(rf"r\d+{of}{AT}(?:, r\d+{of}{AT})*" for of in ("(?: of t)?", " of u"))
"""All of one commit are in one topic."""


def range_named(name: str) -> RangeId:
    """The range `r1`, or `r0 of u`."""
    return RangeId(
        TopicName(name.partition(" of ")[2] or TOPIC), Sequence(int(name.split(maxsplit=1)[0][1:]))
    )


def brokers_named(names: str) -> tuple[Broker, ...]:
    """The brokers `b1 b2`, or `nobody`."""
    return tuple(Broker(each) for each in names.split() if each != "nobody")


def racks_named(names: str) -> Map[Broker, Attributes]:
    """The rack of each broker in turn: `a a b`. One with `?` has none, one with `-` is unknown."""
    return Map(
        (Broker(f"b{number}"), Map({"shelf" if each == "?" else "rack": each}))
        for number, each in enumerate(names.split(), 1)
        if each != "-"
    )


@act(r"F creates (\S+)(?: with (\d+) bits?)?")
def create(scene: Scene, topic: TopicName, bits: str | None) -> None:
    """Create a topic."""
    scene.front, reply = scene.rules.create_topic(scene.front, topic, int(bits or BITS), scene.tell)
    _set(scene, reply, {(topic, "keys"): 1 << int(bits or BITS)})


@act(r"F (seals|deletes) (\w+)")
def end_topic(scene: Scene, verb: str, topic: TopicName) -> None:
    """Seal or delete a topic: no key is served any more."""
    command = commands.SealTopic(topic) if verb == "seals" else commands.DeleteTopic(topic)
    reply = _command(scene, command)
    _set(scene, reply, {(topic, "keys"): None})
    if verb == "deletes" and isinstance(reply, Ok):
        _set(scene, reply, {(topic, "policy"): None})
        scene.disks = Map(pair for pair in scene.disks.items() if pair[0].range_id.topic != topic)
        history = scene.history
        gone = {each for each in history.written if each.range_id.topic == topic}
        scene.note(
            written=history.written - gone,
            promised=history.promised - gone,
            acknowledged=history.acknowledged - {each.value for each in gone},
        )
        for name in FRONTENDS:
            scene.expose(name, due=history.exposures[name].due - gone)


@act(r"F binds (\w) to (\w+|an empty name)")
def bind(scene: Scene, topic: TopicName, name: str) -> None:
    """Bind a topic to a policy, or to `nothing`."""
    policy = {"nothing": None, "an empty name": PolicyName("")}.get(name, PolicyName(name))
    scene.front, reply = scene.rules.bind_topic_policy(scene.front, topic, policy, scene.tell)
    _set(scene, reply, {(topic, "policy"): policy})


@act(f"F commits ({POSITIONS}) for ([gh])")
def commit(scene: Scene, said: str, group: Group) -> None:
    """Commit positions such as `r1 at 0.2, r2 at start`: a cursor is a source and an offset."""
    positions: dict[RangeId, commands.CommittedPosition] = {}
    for name, at in (each.split(" at ") for each in said.split(", ")):
        source, _, offset = at.partition(".")
        positions[range_named(name)] = Cursor(int(source), Offset(int(offset))) if offset else START
    (topic,) = {each.topic for each in positions}
    scene.front, reply = scene.rules.commit_offset(
        scene.front, group, topic, Map(positions), scene.tell
    )
    _set(scene, reply, {(topic, f"{group} in r{each.seq}"): at for each, at in positions.items()})
    if isinstance(reply, Ok) and (active := ranges.active_range_ids(scene.front, topic)):
        # RNG-25: the group is sent to no range that is retired.
        shown = scene.rules.committed_offsets(scene.front, group, topic)
        scene.answers.append(Lookup(frozenset(shown).difference(active), (frozenset(),)))


@act(f"F deletes {SEGMENT}")
def delete_segment(scene: Scene, name: str, seq: str) -> None:
    """Ask to remove a segment from the control plane."""
    segment_id = SegmentId(range_named(name), Sequence(int(seq)))
    scene.front, reply = scene.rules.delete_segment(scene.front, segment_id, scene.tell)
    scene.respond(reply)


@act(f"F moves {SEGMENT} to {BROKERS}")
def move_segment(scene: Scene, name: str, seq: str, names: str) -> None:
    """Give a segment other replicas. To give it none is a fault."""
    segment_id, brokers = SegmentId(range_named(name), Sequence(int(seq))), brokers_named(names)
    scene.respond(_command(scene, commands.SetSegmentReplicas(segment_id, brokers)))
    if not brokers:
        scene.note(is_disturbed=True)


@act("F sends an unknown command")
def send_unknown(scene: Scene) -> None:
    """Send what a later version of Malachi might."""
    scene.respond(_command(scene, commands.OtherCommand("later")))


@act(f"F hears that the brokers are {BROKERS}")
def hear_of_brokers(scene: Scene, names: str) -> None:
    """Take over the membership."""
    heard = scene.rules.set_brokers(scene.front, brokers_named(names))
    scene.respond(heard)
    if isinstance(heard, Frontend):
        scene.front = heard
        scene.expose(brokers=brokers_named(names))


@act("F hears that the racks are (.+)")
def hear_of_racks(scene: Scene, names: str) -> None:
    """Take over where brokers stand."""
    scene.front = scene.rules.set_broker_attributes(scene.front, racks_named(names))
    scene.expose(racks=racks_named(names))


@act("([tu]) (begins to move|moves|does not move) to a new( first)? vnode")
def move_topic(scene: Scene, moved: str, stage: str, is_first: str | None) -> None:
    """[RNG-44] Split the vnode of a topic. Requests may fail until things have settled."""
    view = scene.control
    new = (VnodeId("v3"), hashing.position_of(moved.encode(), 1 << view.ring_bits))
    if is_first:
        new = (VnodeId("v0"), Position(0))
    if stage == "does not move":
        for topic, holder in vnodes.topics_moving(view, *new):
            if topic == moved:
                scene.control, _ = vnodes.submit_to(view, holder, commands.EndMigration(topic))
    else:
        scene.control = (vnodes.split_vnode if stage == "moves" else vnodes.begin_vnode_split)(
            view, *new
        )
    scene.note(is_disturbed=True)
    scene.leave_behind(FRONTENDS)


@act("F is asked")
def look_up(scene: Scene) -> None:
    """Ask for every topic, policy and position, and for the segments that are placed thinly."""
    versions = scene.exposure.versions
    for key, answer in _settings(scene):
        oldest = versions.get(key, 0)
        allowed = scene.history.settings.get(key, (None,))[oldest:]
        scene.answers.append(Lookup(answer, allowed))
        if answer in allowed[1:]:
            versions = versions.set(key, oldest + allowed.index(answer))
        if allowed != (None,) or answer is not None:
            shown = (
                ".".join(map(str, answer)) if isinstance(answer, Cursor) else str(answer).lower()
            )
            scene.say(f"{key[1]} of {key[0]}: {shown}")
    scene.expose(versions=versions)
    if not scene.may_fail:
        counted = scene.rules.domain_violations(scene.front)
        scene.answers.append(Lookup(counted, (Map(_thin(scene)),)))
        if scene.script.racks:
            scene.say(f"thin segments: {sum(counted.values())}")


def wish_for(scene: Scene, topic: TopicName) -> Wish:
    """How the acting frontend was asked to place the segments of a topic."""
    script, told, key = scene.script, scene.exposure, (topic, "policy")
    bound = scene.history.settings.get(key, (None,))[told.versions.get(key, 0)]
    policy = POLICIES.get(PolicyName(str(bound)), TopicPolicy("rack" if script.racks else None))
    least = script.replicas if script.racks else None
    return Wish(told.brokers, script.replicas, policy.spread_by, told.racks, least, script.is_hard)


def _command(scene: Scene, command: commands.Command) -> CommandReply:
    scene.front, reply = scene.rules.apply_heal_reply(scene.front, (command,), scene.tell)
    return reply


def _set(scene: Scene, reply: CommandReply, values: Mapping[Setting, Hashable]) -> None:
    """Answer a request, and note the new versions unless it certainly failed."""
    is_confirmed = scene.respond(reply)
    if isinstance(reply, Refusal) and reply.is_definite:
        return
    for key, value in values.items():
        earlier = scene.history.settings.get(key, (None,))
        scene.note(settings=scene.history.settings.set(key, (*earlier, value)))
        if is_confirmed:
            scene.note(confirmed=scene.history.confirmed.set(key, len(earlier)))
            scene.expose(versions=scene.exposure.versions.set(key, len(earlier)))


def _settings(scene: Scene) -> Iterator[tuple[Setting, Hashable]]:
    """What the acting frontend answers of each setting."""
    front = scene.front
    blocks = ranges.metadata(front).ranges
    for topic in (TOPIC, OTHER):
        active = ranges.active_range_ids(front, topic)
        yield (
            (topic, "keys"),
            sum(blocks[each].key_end - blocks[each].key_start for each in active) or None,
        )
        name = ranges.topic_policy_name(front, topic)
        names = (*POLICIES, name) if isinstance(name, str) else ()
        bound = {each for each in names if topic in ranges.topics_bound_to(front, each)}
        yield (topic, "policy"), " and ".join(sorted(bound)) or None
        for group in GROUPS:
            positions = scene.rules.committed_offsets(front, group, topic)
            for each in active:
                yield (topic, f"{group} in r{each.seq}"), positions.get(each)


def _thin(scene: Scene) -> Counter[TopicName]:
    """How many segments of each topic lie on the disks of too few racks."""
    wish = replace(wish_for(scene, TOPIC), spread_by="rack")
    return Counter(
        segment_id.range_id.topic
        for segment_id, copies in scene.disks.items()
        if domains_of(tuple(copies), wish) < (wish.min_domains or 0)
    )
