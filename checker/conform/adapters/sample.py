"""A small standalone frontend that speaks version 1 of the conformance protocol.

It has the calls of the profiles (groups of calls) core, plan, roll and reshape. The file imports
nothing from this project: copy it, and replace the small broker with yours. It hashes keys and
ranks brokers differently from Malachi, so it declares both as oracles: the harness asks it for
these results instead of computing them.

The first half encodes and exchanges messages, and the second half is the frontend. A range id is
(topic, number), and a segment id is (range id, number). A *view* is a frontend's cached copy of the
control plane's metadata. A *head* is the active segment of a range. To *roll* it, the frontend
*fences* the primary, which then takes no more records, and *seals* the segment at the primary's
end.
"""

import base64
import hashlib
import io
import json
import pickle
import sys
import zlib
from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

# ---- protocol -------------------------------------------------------------------------------

Message = dict[str, Any]


class Tag(NamedTuple):
    """A tagged value: one alternative of a variant type, with its payload."""

    tag: str
    value: Any = ()


class Some(NamedTuple):
    """Wraps an optional value that is present, for encoding."""

    value: Any


class Table(NamedTuple):
    """Wraps a dict that is to be encoded as a map; a plain dict is encoded as a record."""

    entries: Mapping[Any, Any]


class Written(NamedTuple):
    """A value that is already encoded as JSON text."""

    text: str


OK = Tag("ok")


def error(tag: str, value: object = ()) -> Tag:
    """Return an error reply with this tag and value."""
    return Tag("error", Tag(tag, value))


def maybe(value: object) -> Some | None:
    """Wrap a value in `Some` so that it is encoded as optional; None stays None."""
    return None if value is None else Some(value)


def decode_object(term: Message) -> Any:  # noqa: ANN401 # any value of the protocol
    """Convert a JSON object of the protocol to a plain Python value."""
    if len(term) == 1:
        ((sign, inside),) = term.items()
        made = READERS.get(sign)
        return term if made is None else made(inside)
    if len(term) == VARIANT and "tag" in term:
        tag, inside = term["tag"], term["value"]
        return inside if tag == "some" else None if tag == "none" else Tag(tag, inside)
    return term


VARIANT = 2
"""The number of fields in an encoded variant: its tag and its value."""
READERS: Mapping[str, Callable[[Any], Any]] = {
    "#tup": tuple,
    "#bytes": base64.b64decode,
    "#map": dict,
    "#set": frozenset,
    "#bigint": int,
}
DECODER = json.JSONDecoder(object_hook=decode_object)


def read(line: bytes) -> Any:  # noqa: ANN401 # any value of the protocol
    """Decode one line from the harness."""
    return DECODER.raw_decode(line.decode())[0]


KEPT = 2_000
"""The maximum size of each cache of encoded values."""


def write(value: Any) -> str:  # noqa: ANN401 # any value of the protocol
    """Encode a Python value as JSON text for the protocol."""
    return WRITERS[type(value)](value)


def write_all(values: Iterable[Any]) -> str:
    """Encode several values, separated by commas."""
    return ",".join([WRITERS[type(each)](each) for each in values])


def write_tuple(parts: tuple[Any, ...]) -> str:
    """Encode a tuple, with caching if possible: most tuples are the same few ids."""
    try:
        return write_hashable(parts)
    except TypeError:  # a part that may change has no hash
        return f'{{"#tup":[{write_all(parts)}]}}'


@lru_cache(KEPT)
def write_hashable(parts: tuple[Any, ...]) -> str:
    """Encode a hashable tuple, with caching."""
    return f'{{"#tup":[{write_all(parts)}]}}'


def write_pairs(table: Table) -> str:
    """Encode the entries of a map, sorted by key."""
    return ",".join(f"[{write(key)},{write(table.entries[key])}]" for key in sorted(table.entries))


def write_fields(record: Mapping[str, Any]) -> str:
    """Encode a dict as a JSON object with named fields."""
    fields = [f'"{name}":{WRITERS[type(each)](each)}' for name, each in record.items()]
    return f"{{{','.join(fields)}}}"


WRITERS: Mapping[type, Callable[[Any], str]] = {
    str: lru_cache(KEPT)(json.dumps),
    bool: json.dumps,
    int: lambda value: str(value) if abs(value) < 2**53 else f'{{"#bigint":"{value}"}}',
    type(None): lambda _: '{"tag":"none","value":{"#tup":[]}}',
    Some: lambda some: f'{{"tag":"some","value":{write(some.value)}}}',
    Tag: lambda tag: f'{{"tag":"{tag.tag}","value":{write(tag.value)}}}',
    Table: lambda table: f'{{"#map":[{write_pairs(table)}]}}',
    tuple: write_tuple,
    list: lambda value: f"[{write_all(value)}]",
    frozenset: lambda value: f'{{"#set":[{write_all(sorted(value))}]}}',
    bytes: lambda value: f'{{"#bytes":"{base64.b64encode(value).decode()}"}}',
    dict: write_fields,
    Written: lambda written: written.text,
}


class Effects:
    """Lets one call ask the harness to send a command, append, read or look up a policy.

    These requests are called effects. The object also holds the time of the call.
    """

    def __init__(self, call: object, now: int) -> None:
        self.now = now
        self._call = call
        self._count = 0

    def ask(self, kind: str, args: Message) -> Any:  # noqa: ANN401 # by the kind
        """Send one request, such as a command or a read, to the harness, and return its answer."""
        self._count += 1
        asked = {"type": "effect", "id": self._count, "call": self._call, "kind": kind}
        say({**asked, "args": args})
        return read(sys.stdin.buffer.readline())["value"]


def say(message: Message) -> None:
    """Write one message to the harness on standard output.

    Send logs to standard error: only messages may go to standard output.
    """
    rest = write_fields(message).encode() + b"\n"
    while rest:  # an unbuffered stream may take only a part
        rest = rest[sys.stdout.buffer.write(rest) :]
    sys.stdout.buffer.flush()


Call = Callable[[Any, Message, Effects], tuple[Any, Any]]
"""A function from a frontend, arguments and effects to the new frontend and a reply."""


def serve(
    welcome: Message,
    calls: Mapping[str, Call],
    shown: Callable[[Any], Message | Written],
    loaded: Callable[[Message], Any] | None = None,
) -> None:
    """Answer the harness's messages until `bye`. `shown` encodes a frontend; `loaded` decodes.

    Frontends are immutable, so a fork only stores the same frontend under a second name.
    """
    brokers: dict[str, Any] = {}
    for line in sys.stdin.buffer:
        message = read(line)
        kind, number = message["type"], message.get("id")
        if kind == "call":
            say(answer_call(calls[message["op"]], brokers, message, shown))
        elif kind == "snapshot":
            say({"type": "state", "id": number, "value": shown(brokers[message["broker"]])})
        elif kind == "reset":
            brokers.clear()
            say({"type": "ready", "id": number})
        elif kind == "load" and loaded is not None:
            brokers[message["broker"]] = loaded(message)
            say({"type": "ready", "id": number})
        elif kind == "fork":
            brokers[message["broker"]] = brokers[message["from"]]
            say({"type": "ready", "id": number})
        elif kind == "hello":
            say({"type": "welcome", "protocol": 1, **welcome})
        else:
            return


def answer_call(
    call: Call, brokers: dict[str, Any], message: Message, shown: Callable[[Any], Message | Written]
) -> Message:
    """Execute a call, store the frontend's new state in `brokers`, and return the answer.

    A ValueError becomes a crash message of the kind `argument`.
    """
    number, name = message["id"], message["broker"]
    effects = Effects(number, message["now"])
    try:
        broker, reply = call(brokers.get(name), message["args"], effects)
    except ValueError as raised:
        return {"type": "crash", "id": number, "kind": "argument", "message": str(raised)}
    if broker is not None:
        brokers[name] = broker
    answer = {"type": "reply", "id": number, "value": reply}
    if "show" in message and name in brokers:  # a refused `open` leaves none
        answer["state"] = shown(brokers[name])
    if "digest" in message and name in brokers:
        answer["digest"] = digest(brokers[name])
    return answer


def digest(broker: object) -> str:
    """Return a text that identifies all that a frontend holds.

    If yours has callbacks, cycles or readings of a clock, leave them out in its `__getstate__`.
    This misses the variables of a class or a module, so add those.
    """
    written = io.BytesIO()
    pickler = pickle.Pickler(written)
    pickler.fast = True  # or equal frontends would differ by which of their parts are shared
    pickler.dump(broker)
    return hashlib.sha256(written.getvalue()).hexdigest()


# ---- broker ---------------------------------------------------------------------------------

View = dict[str, dict[Any, Any]]
"""The metadata of one vnode: topics, ranges, segments and commits."""
KINDS = ("topics", "ranges", "segments", "committed", "migrating")
NOTHING: Message = {**{kind: {} for kind in KINDS}, "migrating": frozenset()}


class Broker(NamedTuple):
    """The state of one frontend. Its fields are never mutated in place."""

    options: Message
    view: Message
    offsets: Message
    heads: Message
    sequences: Message
    rolling: Message
    fencing: Message


def hash_position(value: object, size: int) -> int:
    """Hash a value to a position below `size`.

    This is not Erlang's hash, so the adapter declares it as an oracle: the harness asks the adapter
    for each position.
    """
    return zlib.crc32(repr(value).encode()) % size


def ids_in_state(view: Message, kind: str, state: str) -> list[Any]:
    """Return the sorted ids of the ranges or segments that are in the given state."""
    return sorted(one for one, found in view[kind].items() if found["state"] == state)


def active_segment(view: Message, range_id: Any) -> Any:  # noqa: ANN401 # an id, or none
    """Return the id of a range's active segment in a view, or None."""
    active = ids_in_state(view, "segments", "active")
    return next((one for one in active if one[0] == range_id), None)


def with_entries(view: Message, kind: str, entries: Mapping[Any, Any]) -> Message:
    """Return a copy of a view with `entries` put into its table `kind`, such as `segments`."""
    return {**view, kind: {**view[kind], **entries}}


def create_topic(view: Message, args: Message, _now: int) -> Message:
    """Return the view with a new topic and its root range; unchanged if invalid or existing."""
    name, bits = args["topic"], args["bits"]
    is_name = name not in {"", ".", ".."} and not set(name) - NAME
    if not is_name or name in view["topics"] or not 1 <= bits <= BITS:
        return view
    topic = {"keyspace_size": 1 << bits, "state": "active", "next_range_seq": 1, "policy": None}
    block = {"key_start": 0, "key_end": 1 << bits, "keyspace_size": 1 << bits}
    root = {**block, "state": "active", "parents": []}
    return with_entries(with_entries(view, "topics", {name: topic}), "ranges", {(name, 0): root})


def register_segment(view: Message, args: Message, now: int) -> Message:
    """Return the view with a new active segment at a range's end; unchanged if that is refused."""
    owner, new, start = args["range_id"], args["segment_id"], args["start_offset"]
    listed = [one for one in view["segments"].values() if one["range_id"] == owner]
    ends = [one["start_offset"] + one["length"] for one in listed if one["length"] is not None]
    is_open = is_active(view, owner) and new not in view["segments"]
    if not is_open or active_segment(view, owner) is not None or (ends and start != max(ends)):
        return view
    opened = {
        "range_id": owner,
        "replica_set": args["replica_set"],
        "start_offset": start,
        "state": "active",
        "length": None,
        "byte_size": None,
        "opened_at": now,
        "sealed_at": None,
    }
    return with_entries(view, "segments", {new: opened})


def seal_segment(view: Message, args: Message, _now: int) -> Message:
    """Return the view with a segment sealed; a length that is already set never changes."""
    found = view["segments"].get(args["segment_id"])
    if found is None or found["length"] is not None:
        return view
    closed = {name: args[name] for name in ("length", "byte_size", "sealed_at")}
    sealed = {**found, **closed, "state": "sealed"}
    return with_entries(view, "segments", {args["segment_id"]: sealed})


def delete_segment(view: Message, args: Message, _now: int) -> Message:
    """Return the view with the given segment deleted; unchanged if it is unknown or active."""
    found = view["segments"].get(args["segment_id"])
    if found is None or found["state"] == "active":
        return view
    kept = {one: each for one, each in view["segments"].items() if one != args["segment_id"]}
    return {**view, "segments": kept}


def split_range(view: Message, args: Message, _now: int) -> Message:
    """Return the view with a range replaced by its two halves; unchanged if it cannot be split."""
    parent_id = args["range_id"]
    if not is_active(view, parent_id) or active_segment(view, parent_id) is not None:
        return view
    parent = view["ranges"][parent_id]
    start, end = parent["key_start"], parent["key_end"]
    if end - start <= 1:
        return view
    middle = start + (end - start) // 2
    child = {**parent, "parents": [*parent["parents"], parent_id]}
    halves = [{**child, "key_end": middle}, {**child, "key_start": middle}]
    return replace_ranges(view, [parent_id], halves)


def merge_ranges(view: Message, args: Message, _now: int) -> Message:
    """Return the view with two buddy ranges replaced by their union; unchanged if refused."""
    ids = [args["first"], args["second"]]
    if not all(is_active(view, one) and active_segment(view, one) is None for one in ids):
        return view
    first, second = (view["ranges"][one] for one in ids)
    size = first["key_end"] - first["key_start"]
    # Buddies are the two halves of one aligned block of keys, such as [4, 6) and [6, 8).
    is_buddy = (
        ids[0][0] == ids[1][0]
        and size == second["key_end"] - second["key_start"]
        and first["key_start"] ^ size == second["key_start"]
    )
    if not is_buddy:
        return view
    parents = list(dict.fromkeys(first["parents"] + second["parents"] + ids))
    start = min(first["key_start"], second["key_start"])
    block = {"key_start": start, "key_end": start + 2 * size, "parents": parents}
    return replace_ranges(view, ids, [{**first, **block}])


def replace_ranges(view: Message, retired: list[Any], children: list[Message]) -> Message:
    """Return the view with some ranges retired and their children added under new ids."""
    name = retired[0][0]
    topic = view["topics"][name]
    first = topic["next_range_seq"]
    ranges = {one: {**view["ranges"][one], "state": "sealed"} for one in retired}
    ranges |= {(name, first + place): child for place, child in enumerate(children)}
    counted = {**topic, "next_range_seq": first + len(children)}
    return with_entries(with_entries(view, "topics", {name: counted}), "ranges", ranges)


def is_active(view: Message, range_id: Any) -> bool:  # noqa: ANN401 # an id
    """Return whether a range exists in the view and is active."""
    return range_id in view["ranges"] and view["ranges"][range_id]["state"] == "active"


NAME = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-")
BITS = 32
MACHINE: Mapping[str, Callable[[Message, Message, int], Message]] = {
    "create_topic": create_topic,
    "register_segment": register_segment,
    "seal_segment": seal_segment,
    "delete_segment": delete_segment,
    "split_range": split_range,
    "merge_ranges": merge_ranges,
}


def apply_command(view: Message, command: Tag, now: int) -> Message:
    """Return the view after a command; unchanged if it is refused or its topic is migrating."""
    args = command.value
    # The range that the command is about; None for `create_topic`.
    owner = args.get("segment_id", (args.get("range_id", args.get("first")),))[0]
    # The command needs an existing segment (to seal or delete it), or else an existing range.
    known = view["segments"] if "segment_id" in args and "range_id" not in args else view["ranges"]
    subject = args.get("segment_id") if known is view["segments"] else owner
    if owner is not None and owner[0] in view["migrating"] and subject in known:
        return view
    return MACHINE[command.tag](view, args, now)


def send_command(broker: Broker, tag: str, args: Message, effects: Effects) -> tuple[Broker, Any]:
    """Send a command to the control plane; return the frontend with its new view, and the reply."""
    command = Tag(tag, args)
    answer = effects.ask("command", {"command": command})
    match answer["view"]:
        case Tag("apply"):
            view = apply_command(broker.view, command, effects.now)
        case Tag("set", told):
            view = only_vnode(told)
        case _:
            view = broker.view
    return broker._replace(view=view), answer["reply"]


def only_vnode(view: Tag) -> Message:
    """Return the metadata of the only vnode in a view, or empty metadata if it has no vnode."""
    found: Message = next(iter(view.value["vnodes"].values()), NOTHING)
    return found


def rank_brokers(broker: Broker, segment_id: Any) -> list[str]:  # noqa: ANN401 # an id
    """Return the brokers in order of preference for a segment, the best first."""
    members = set(broker.options["brokers"])
    return sorted(
        members, key=lambda one: (hash_position((segment_id, one), 2**27), one), reverse=True
    )


def place_replicas(broker: Broker, segment_id: Any, effects: Effects) -> Any:  # noqa: ANN401 # set, error
    """Choose the replica set for a segment, or return an error if that is impossible."""
    options = broker.options
    spread = options["spread_by"]
    name = broker.view["topics"][segment_id[0][0]]["policy"]
    policy = None if name is None else effects.ask("policy", {"name": name})
    if policy is not None:
        spread = policy["spread_by"]
    # Take the best broker of each failure domain, then the second best of each, and so on. An entry
    # of `order` is (round, rank of the domain, domain, broker).
    turn: dict[Any, int] = {}
    order = []
    for rank, candidate in enumerate(rank_brokers(broker, segment_id)):
        domain = (
            (options["broker_attributes"].get(candidate) or {}).get(spread) if spread else candidate
        )
        turn[domain] = turn.get(domain, -1) + 1
        order.append(
            (turn[domain], list(turn).index(domain) if spread else rank, domain, candidate)
        )
    chosen = sorted(order, key=lambda entry: entry[:2])[: options["replication_factor"]]
    covered, required = len({entry[2] for entry in chosen}), options["min_domains"]
    if required is not None and covered < required and options["placement_policy"] != "soft":
        return error("insufficient_domains", {"covered": covered, "required": required})
    return [entry[3] for entry in chosen]


def with_at_least(entries: Message, key: Any, floor: int) -> Message:  # noqa: ANN401 # an id
    """Return `entries` with the value of `key` raised to `floor`, if it is lower or missing."""
    return entries if entries.get(key, -1) >= floor else {**entries, key: floor}


def with_head(broker: Broker, range_id: Any, head: Message) -> Broker:  # noqa: ANN401 # an id
    """Return the frontend with a range's new head, and a next sequence number past that head."""
    sequences = with_at_least(broker.sequences, range_id, head["id"][1] + 1)
    return broker._replace(heads={**broker.heads, range_id: head}, sequences=sequences)


def adopt_head(broker: Broker, range_id: Any) -> Broker | None:  # noqa: ANN401 # an id
    """Return the frontend set to append to the range's active segment, as its view lists it.

    Return None if the view lists no active segment that has replicas.
    """
    listed = active_segment(broker.view, range_id)
    found = broker.view["segments"].get(listed)
    if found is None or not found["replica_set"]:
        return None
    start, replicas = found["start_offset"], found["replica_set"]
    seated = broker._replace(offsets=with_at_least(broker.offsets, range_id, start))
    head = {"id": listed, "start_offset": start, "bytes": 0, "replica_set": replicas}
    return with_head(seated, range_id, head)


def ensure_head(broker: Broker, range_id: Any, effects: Effects) -> Any:  # noqa: ANN401 # or an error
    """Return the frontend with a cached head (the segment to append to) of a range, or an error.

    If it has no head, it adopts the active segment in its view or registers a new segment.
    """
    if range_id in broker.heads:
        return broker if broker.heads[range_id]["replica_set"] else error("no_replicas")
    found = adopt_head(broker, range_id)
    if found is not None:
        return found
    segment_id = (range_id, broker.sequences.get(range_id, 0))
    replicas = place_replicas(broker, segment_id, effects)
    if isinstance(replicas, Tag):
        return replicas
    start = broker.offsets.get(range_id, 0)
    args = {"range_id": range_id, "segment_id": segment_id}
    args |= {"replica_set": replicas, "start_offset": start}
    updated, reply = send_command(broker, "register_segment", args, effects)
    if reply == OK:
        head = {"id": segment_id, "start_offset": start, "bytes": 0, "replica_set": replicas}
        return with_head(updated, range_id, head)
    if reply.tag == "error":
        # Another frontend may have opened a segment first, which the new view then lists.
        is_stale = reply.value.tag in {"segment_exists", "segment_overlap", "active_segment_exists"}
        return (adopt_head(updated, range_id) if is_stale else None) or reply
    return error("unexpected_register_reply", reply.value or reply.tag)


def route_records(broker: Broker, args: Message) -> Any:  # noqa: ANN401 # groups, or an error
    """Group the records by their key's range; return an error for an unknown topic or no range."""
    topic, view = args["topic"], broker.view
    if topic not in view["topics"]:
        return error("no_such_topic")
    size = view["topics"][topic]["keyspace_size"]
    blocks = [(one, view["ranges"][one]) for one in ids_in_state(view, "ranges", "active")]
    blocks = [(one, block) for one, block in blocks if one[0] == topic]
    groups: dict[Any, list[Message]] = {}
    for record in args["records"]:
        position = 0 if len(blocks) == 1 else hash_position(record["key"], size)
        owners = (
            one
            for one, block in blocks
            if block["key_start"] <= position < block["key_end"]
            or block["key_end"] - block["key_start"] == size
        )
        owner = next(owners, None)
        if owner is None:
            return error("unroutable", maybe(record["key"]))
        groups.setdefault(owner, []).append(record)
    return sorted(groups.items())


def record_size(record: Message) -> int:
    """Return the size of an encoded record in bytes."""
    headers = sum(8 + len(name) + len(value) for name, value in record["headers"])
    return 39 + len(record["key"] or b"") + len(record["value"]) + headers


def add_batch_size(broker: Broker, range_id: Any, records: list[Message]) -> Broker:  # noqa: ANN401 # an id
    """Return the frontend with a batch's bytes added to its head, and a roll owed if it is full."""
    head = broker.heads[range_id]
    total = head["bytes"] + sum(record_size(record) for record in records)
    counted = broker._replace(heads={**broker.heads, range_id: {**head, "bytes": total}})
    if total < broker.options["segment_max_bytes"] or range_id in broker.rolling:
        return counted
    owed = new_roll(range_id, head["id"], head)
    return counted._replace(rolling={**broker.rolling, range_id: owed})


def new_roll(range_id: Any, segment_id: Any, held: Message) -> Message:  # noqa: ANN401 # ids
    """Build a roll (a request to close a segment) whose fence has not been sent yet."""
    return {
        "range_id": range_id,
        "segment_id": segment_id,
        "primary": held["replica_set"][0],
        "start_offset": held["start_offset"],
        "fence_sent_at": None,
    }


def wrap_records(records: list[Message]) -> list[Message]:
    """Return the records with their optional fields, key and offset, wrapped for encoding."""
    return [wrap_optional(each, "key", "offset") for each in records]


def wrap_roll(roll: Message) -> Message:
    """Return a roll with its optional field `fence_sent_at` wrapped for encoding."""
    return wrap_optional(roll, "fence_sent_at")


def produce(broker: Broker, args: Message, effects: Effects) -> tuple[Broker, Any]:
    """Append records to their ranges; return their offsets, or the first error."""
    groups = route_records(broker, args)
    if isinstance(groups, Tag):
        return broker, groups
    placements = []
    for range_id, records in groups:
        found = ensure_head(broker, range_id, effects)
        if isinstance(found, Tag):
            return broker, found
        head = found.heads[range_id]
        batch = {"primary": head["replica_set"][0], "segment": head["id"]}
        batch |= {"replica_set": head["replica_set"], "base_offset": head["start_offset"]}
        reply = effects.ask("replicate", {**batch, "records": wrap_records(records)})
        if reply.tag == "error":
            if reply.value.tag == "sealed":
                broker = learn_of_seal(broker, range_id, head["id"], reply.value.value)
            return broker, reply
        last = reply.value
        found = found._replace(offsets=with_at_least(found.offsets, range_id, last + 1))
        broker = add_batch_size(found, range_id, records)
        first = last - len(records) + 1
        placements.append({"range_id": range_id, "first": first, "last": last})
    return broker, Tag("ok", placements)


def produce_plan(broker: Broker, args: Message, effects: Effects) -> tuple[Broker, Any]:
    """Reserve offsets in each range, opening segments as needed; on any error, reserve none."""
    groups = route_records(broker, args)
    if isinstance(groups, Tag):
        return broker, groups
    planned, placements, dispatches = broker, [], []
    for range_id, records in groups:
        found = ensure_head(planned, range_id, effects)
        if isinstance(found, Tag):
            return broker, found
        head, first = found.heads[range_id], found.offsets.get(range_id, 0)
        last = first + len(records) - 1
        placements.append({"range_id": range_id, "first": first, "last": last})
        dispatches.append(
            {
                "range_id": range_id,
                "primary": head["replica_set"][0],
                "segment_id": head["id"],
                "replica_set": head["replica_set"],
                "base_offset": head["start_offset"],
                "records": wrap_records(records),
                "first": first,
                "last": last,
                "count": len(records),
            }
        )
        reserved = found._replace(offsets={**found.offsets, range_id: last + 1})
        planned = add_batch_size(reserved, range_id, records)
    return planned, Tag("ok", {"placements": placements, "dispatches": dispatches})


def learn_of_seal(broker: Broker, range_id: Any, segment_id: Any, end: int) -> Broker:  # noqa: ANN401 - ids are any terms
    """Return the frontend after it learns that someone else sealed a segment at `end`.

    Nothing changes unless the frontend appends to that segment or is due to fence it.
    """
    head, roll = broker.heads.get(range_id), broker.rolling.get(range_id)
    is_head = head is not None and head["id"] == segment_id
    is_owed = roll is not None and roll["segment_id"] == segment_id
    if not (is_head or is_owed):
        return broker
    # The news is late. The next offset belongs to a later segment, and must not go back.
    if head is not None and head["id"] > segment_id:
        return broker._replace(
            rolling=drop_entry(broker.rolling, range_id, "segment_id", segment_id)
        )
    return continue_after_seal(broker, range_id, segment_id, end)


def drop_entry(entries: Message, key: Any, field: str, segment_id: Any) -> Message:  # noqa: ANN401 - ids are any terms
    """Return `entries` without the entry for `key`, if its `field` names the given segment."""
    if key not in entries or entries[key][field] != segment_id:
        return entries
    return {one: each for one, each in entries.items() if one != key}


def continue_after_seal(broker: Broker, range_id: Any, segment_id: Any, end: int) -> Broker:  # noqa: ANN401 - ids are any terms
    """Return the frontend after a segment is sealed: the range's next offset is now `end`.

    The frontend no longer appends to that segment, and no longer has to roll it.
    """
    heads = drop_entry(broker.heads, range_id, "id", segment_id)
    rolling = drop_entry(broker.rolling, range_id, "segment_id", segment_id)
    return broker._replace(heads=heads, rolling=rolling, offsets={**broker.offsets, range_id: end})


def drop_roll(broker: Broker, roll: Message) -> Broker:
    """Return the frontend after it drops a pending roll and stops waiting for its fence."""
    range_id, segment_id = roll["range_id"], roll["segment_id"]
    rolling = drop_entry(broker.rolling, range_id, "segment_id", segment_id)
    fencing = drop_entry(broker.fencing, range_id, "segment_id", segment_id)
    return broker._replace(rolling=rolling, fencing=fencing)


def record_seal(broker: Broker, args: Message, effects: Effects) -> tuple[Broker, Any]:
    """Record a fenced segment's end in the control plane, and move the frontend past it.

    A segment that is already sealed keeps its length. After an error the frontend is unchanged.
    """
    roll = args["roll"]
    range_id, segment_id = roll["range_id"], roll["segment_id"]
    listed = broker.view["segments"].get(segment_id)
    start = roll["start_offset"] if listed is None else listed["start_offset"]
    command = {"segment_id": segment_id, "length": args["end_offset"] - start}
    command |= {"byte_size": args["byte_size"], "sealed_at": args["sealed_at"]}
    updated, reply = send_command(broker, "seal_segment", command, effects)
    length = command["length"]
    if reply.tag == "error" and reply.value.tag == "already_sealed":
        length = reply.value.value
    elif reply.tag == "error":
        return broker, reply
    elif reply != OK:
        return broker, error("unexpected_seal_reply", reply.value or reply.tag)
    done = continue_after_seal(updated, range_id, segment_id, start + length)
    fencing = drop_entry(done.fencing, range_id, "segment_id", segment_id)
    return done._replace(fencing=fencing), OK


def is_sealed(broker: Broker, segment_id: Any) -> bool:  # noqa: ANN401 # an id
    """Return whether the frontend's view lists a segment as sealed."""
    listed = broker.view["segments"].get(segment_id)
    return listed is not None and listed["state"] == "sealed"


def record_fence(broker: Broker, args: Message, effects: Effects) -> tuple[Broker, Any]:
    """Seal a segment after its fence; if it is already sealed or gone, just drop the roll."""
    if is_sealed(broker, args["roll"]["segment_id"]):
        return drop_roll(broker, args["roll"]), OK
    recorded, reply = record_seal(broker, args, effects)
    if reply == error("no_such_segment"):
        return drop_roll(broker, args["roll"]), OK
    return recorded, reply


def fences_to_send(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Return the pending rolls whose fence must be sent now, and mark these as sent."""
    now, sent = args["now"], []
    for _, roll in sorted(broker.rolling.items()):
        before = roll["fence_sent_at"]
        if before is None or now - before >= args["retry_after"]:
            sent.append({**roll, "fence_sent_at": now})
    rolling = broker.rolling | {roll["range_id"]: roll for roll in sent}
    marks = {roll["range_id"]: {"segment_id": roll["segment_id"], "sent_at": now} for roll in sent}
    marked = broker._replace(rolling=rolling, fencing=broker.fencing | marks)
    return marked, [wrap_roll(roll) for roll in sent]


def request_rolls(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Note that the given open segments must be rolled, with at most one roll for each range."""
    for segment_id, segment in args["segments"]:
        range_id = segment["range_id"]
        is_open = segment["state"] == "active" and segment["replica_set"]
        if is_open and not is_sealed(broker, segment_id):
            sequences = with_at_least(broker.sequences, range_id, segment_id[1] + 1)
            rolling = {range_id: new_roll(range_id, segment_id, segment)} | broker.rolling
            broker = broker._replace(sequences=sequences, rolling=rolling)
    return broker, OK


def active_roll(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Return the roll (fence request) for a range's open segment, if it has one with replicas.

    That is the active segment in the view, or else the segment that the frontend has cached.
    """
    range_id = args["range"]
    listed = active_segment(broker.view, range_id)
    if listed is not None:
        held, segment_id = broker.view["segments"][listed], listed
    else:
        held = broker.heads.get(range_id)
        segment_id = None if held is None else held["id"]
    if held is None or not held["replica_set"] or is_sealed(broker, segment_id):
        return broker, None
    return broker, maybe(wrap_roll(new_roll(range_id, segment_id, held)))


def is_awaited(broker: Broker, range_id: Any, args: Message) -> bool:  # noqa: ANN401 # an id
    """Return whether the frontend awaits a range's fence, sent less than `window` ms ago."""
    mark = broker.fencing.get(range_id)
    return mark is not None and args["now"] - mark["sent_at"] < args["window"]


def awaiting_fence(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Return whether the fence of the given segment is still awaited."""
    mark = broker.fencing.get(args["range"])
    is_this = mark is not None and mark["segment_id"] == args["segment"]
    return broker, is_this and is_awaited(broker, args["range"], args)


def range_awaiting_fence(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Return the lowest range of a topic whose fence is still awaited, if any."""
    found = [one for one in sorted(broker.fencing) if one[0] == args["topic"]]
    return broker, maybe(next((one for one in found if is_awaited(broker, one, args)), None))


def adopt_offsets(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Raise the frontend's next offset in a range past the last one that the primary reported.

    Nothing changes unless the report is about the segment to which the frontend appends.
    """
    head = broker.heads.get(args["range"])
    if head is None or head["id"] != args["segment"]:
        return broker, OK
    raised_to = with_at_least(broker.offsets, args["range"], args["last"] + 1)
    return broker._replace(offsets=raised_to), OK


def segment_to_read(broker: Broker, range_id: Any, offset: int) -> Any:  # noqa: ANN401 # or none
    """Find the segment at or after an offset: (sort key, id, segment, read offset), or None."""
    segments = broker.view["segments"].items()
    listed = sorted((one, each) for one, each in segments if each["range_id"] == range_id)
    best = None
    for segment_id, segment in listed:
        start, length = segment["start_offset"], segment["length"] or 0
        at = max(offset, start)
        if segment["state"] == "active" or at < start + length:
            # Prefer the last segment that contains the offset, or else the first one after it.
            rank = (0, -start) if start <= offset else (1, start)
            if best is None or rank < best[0]:
                best = rank, segment_id, segment, at
    return best


def read_range(broker: Broker, args: Message, effects: Effects) -> tuple[Broker, Any]:
    """Read records from one segment, up to its sealed end."""
    range_id, offset, most = args["range"], args["offset"], args["max"]
    if most < 1:
        return broker, error("invalid_argument")
    if not 0 <= offset < broker.offsets.get(range_id, 0):
        return broker, Tag("eof")
    found = segment_to_read(broker, range_id, offset)
    if found is None:
        return broker, Tag("eof")
    _, segment_id, segment, at = found
    if not segment["replica_set"]:
        return broker, error("no_replicas")
    if segment["state"] == "sealed":
        most = min(most, segment["start_offset"] + (segment["length"] or 0) - at)
    asked = {"primary": segment["replica_set"][0], "segment": segment_id}
    reply = effects.ask("read", {**asked, "offset": at, "max": most})
    return broker, Tag("ok", wrap_records(reply.value)) if reply.tag == "ok" else reply


def open_broker(_broker: Broker | None, args: Message, _effects: Effects) -> tuple[Any, Any]:
    """Create a frontend with the given options and view. Raises ValueError for bad options."""
    if not args["brokers"] or args["replication_factor"] < 1 or args["segment_max_bytes"] < 1:
        raise ValueError("brokers, replication_factor and segment_max_bytes must not be empty")
    return Broker(args, only_vnode(args["view"]), {}, {}, {}, {}, {}), OK


def command_call(tag: str, *names: str) -> Call:
    """Return the handler of a call that sends the command `tag`, with the arguments `names`."""

    def call(broker: Broker, args: Message, effects: Effects) -> tuple[Broker, Any]:
        """Send the command, built from the arguments of the call."""
        # The command's field `range_id` is the call's argument `range`, and likewise for segments.
        given = {name.removesuffix("_id") if name not in args else name: name for name in names}
        return send_command(broker, tag, {name: args[key] for key, name in given.items()}, effects)

    return call


def creating_call(tag: str, *names: str) -> Call:
    """Like `command_call`, but the handler keeps the new view only on the reply `created`."""
    send = command_call(tag, *names)

    def call(broker: Broker, args: Message, effects: Effects) -> tuple[Broker, Any]:
        """Send the command, and keep the old view unless the reply is `created`."""
        after, reply = send(broker, args, effects)
        return (after if reply.tag == "created" else broker), reply

    return call


Writer = Callable[[Any], Any]
ONCE: dict[tuple[int, Writer], tuple[Any, Written]] = {}


def encode_cached(part: Any, out: Writer) -> Written:  # noqa: ANN401 # any part of a state
    """Encode `out(part)`, and reuse the result when the same object `part` comes again.

    That is safe because the fields are never mutated.
    """
    found = ONCE.get((id(part), out))
    if found is None:
        if len(ONCE) >= KEPT:
            ONCE.clear()
        found = ONCE[id(part), out] = part, Written(write(out(part)))
    return found[1]


def wrap_topics(topics: Message) -> Table:
    """Wrap a view's topics so that `write` encodes them as a map."""
    return Table({name: {**each, "policy": maybe(each["policy"])} for name, each in topics.items()})


def wrap_segments(segments: Message) -> Table:
    """Wrap a view's segments so that `write` encodes them as a map."""
    return Table({one: wrap_optional(each, *OPTIONAL) for one, each in segments.items()})


OPTIONAL = ("length", "byte_size", "opened_at", "sealed_at")


def wrap_optional(record: Message, *names: str) -> Message:
    """Return a copy of a dict with the named fields wrapped for encoding as optional."""
    return {**record, **{name: maybe(record[name]) for name in names}}


def wrap_committed(committed: Message) -> Table:
    """Wrap the consumers' committed positions so that `write` encodes them as maps."""
    return Table({key: Table(each) for key, each in committed.items()})


def wrap_rolling(rolling: Message) -> Table:
    """Wrap the frontend's pending rolls so that `write` encodes them as a map."""
    return Table({one: wrap_roll(each) for one, each in rolling.items()})


def wrap_view(view: Message) -> Message:
    """Return a view as a dict of encoded tables, ready to be sent to the harness."""
    return {
        "topics": encode_cached(view["topics"], wrap_topics),
        "ranges": encode_cached(view["ranges"], Table),
        "segments": encode_cached(view["segments"], wrap_segments),
        "committed": encode_cached(view["committed"], wrap_committed),
        "migrating": view["migrating"],
    }


def report_state(broker: Broker) -> Message:
    """Return a frontend's whole state in the form that is sent to the harness."""
    return {
        "offsets": encode_cached(broker.offsets, Table),
        "heads": encode_cached(broker.heads, Table),
        "sequences": encode_cached(broker.sequences, Table),
        "rolling": encode_cached(broker.rolling, wrap_rolling),
        "fencing": encode_cached(broker.fencing, Table),
        "unrecovered": frozenset(),
        "journal": None,
        "view": encode_cached(broker.view, wrap_view),
    }


def load_broker(message: Message) -> Broker:
    """Create a frontend in the state that a `load` message gives."""
    state = message["state"]
    names = ("view", "offsets", "heads", "sequences", "rolling", "fencing")
    return Broker(message["options"], *[state[name] for name in names])


def active_range_ids(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Return the ids of a topic's active ranges."""
    active = ids_in_state(broker.view, "ranges", "active")
    return broker, [one for one in active if one[0] == args["topic"]]


def pending_rolls(broker: Broker, _args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Return the frontend and its pending rolls: the segments that it still has to close."""
    return broker, [wrap_roll(roll) for _, roll in sorted(broker.rolling.items())]


def forget_fence(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Stop awaiting the fence of a roll."""
    roll = args["roll"]
    fencing = drop_entry(broker.fencing, roll["range_id"], "segment_id", roll["segment_id"])
    return broker._replace(fencing=fencing), OK


def forget_sealed(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Stop using a segment that another has sealed; continue at its end unless already past it."""
    return learn_of_seal(broker, args["range"], args["segment"], args["end_offset"]), OK


def key_position(broker: Broker, args: Message, _effects: Effects) -> tuple[Broker, Any]:
    """Return a key's position in a keyspace of the given size, by this frontend's own hash."""
    return broker, hash_position(args["key"], args["size"])


def broker_ranking(_broker: Broker, args: Message, _effects: Effects) -> tuple[None, Any]:
    """Return the given brokers in order of preference for a segment, the best first."""
    asked = Broker({"brokers": args["brokers"]}, {}, {}, {}, {}, {}, {})
    return None, rank_brokers(asked, args["segment"])


CALLS: Mapping[str, Call] = {
    "open": open_broker,
    "create_topic": command_call("create_topic", "topic", "bits"),
    "active_range_ids": active_range_ids,
    "metadata": lambda broker, _args, _effects: (broker, wrap_view(broker.view)),
    "produce": produce,
    "read": read_range,
    "produce_plan": produce_plan,
    "adopt_offsets": adopt_offsets,
    "active_roll": active_roll,
    "due_rolls": pending_rolls,
    "request_rolls": request_rolls,
    "fences_to_send": fences_to_send,
    "awaiting_fence": awaiting_fence,
    "range_awaiting_fence": range_awaiting_fence,
    "forget_fence": forget_fence,
    "record_fence": record_fence,
    "record_seal": record_seal,
    "forget_sealed": forget_sealed,
    "split_range": creating_call("split_range", "range_id"),
    "merge_ranges": creating_call("merge_ranges", "first", "second"),
    "delete_segment": command_call("delete_segment", "segment_id"),
}
ORACLES: Mapping[str, Call] = {"position": key_position, "rank": broker_ranking}
WELCOME = {
    "implementation": "sample broker in Python",
    "ops": list(CALLS),
    "level": "L3",
    "capabilities": {
        "clock": "injected",
        "position": "oracle",
        "placement": "oracle",
        "load": True,
        "fork": True,
        "show": True,
        "brokers": 8,
    },
}

if __name__ == "__main__":
    serve(
        WELCOME,
        {**CALLS, **ORACLES},
        lambda broker: encode_cached(broker, report_state),
        load_broker,
    )
