"""Where an implementation is free: what the source leaves open, and is judged by its results alone.

The source promises results. How they are come by is told by the rules as the reference does it,
and an implementation may do it otherwise in the places that are named here, and in no others.
"""

from collections.abc import Mapping, Sized
from dataclasses import dataclass
from types import MappingProxyType


@dataclass(frozen=True, slots=True)
class Freedom:
    """One thing that an implementation may do in its own way."""

    name: str
    sentence: str
    """What is free, and what it is judged by instead."""
    calls: frozenset[str]
    """The functions of the source in which it is."""
    clauses: tuple[str, ...]
    """The rules that tell how the reference does it."""


READS = Freedom(
    "reads",
    "A reader asks any replica of a segment, as often and for as many records as it likes, as long"
    " as its reply is the right one; an end or a failure that one replica answers may be checked"
    " with another before it is believed. A page may end at the frontend's own counter, where the"
    " next read answers `eof`. A page may have any size up to the limit, if it holds exactly what"
    " lies between its two cursors and makes progress; an empty page of `read_consume` means that"
    " the consumer has caught up.",
    frozenset({"read", "read_consume", "stream_history", "read_history"}),
    ("RDG-1", "RDG-6", "RDG-7", "RDG-8", "RDG-9", "RDG-11", "RDG-17", "RDG-26", "RDG-29"),
)
ORDER = Freedom(
    "order",
    "What is done for one range does not wait for what is done for another: a produce, a plan or a"
    " heal may take them in any order.",
    frozenset({"produce", "produce_plan", "apply_heal", "apply_heal_reply"}),
    ("PRD-4", "PRD-7", "PRD-17", "PRD-20", "HEA-1", "HEA-6"),
)
LISTS = Freedom(
    "lists",
    "Active ranges and pending rolls may be listed in any order.",
    frozenset({"active_range_ids", "due_rolls", "fences_to_send"}),
    ("RNG-38", "ROL-14", "ROL-17"),
)
TYPES = Freedom(
    "types",
    "Nothing is guaranteed for an argument outside its documented type; a broker that does not"
    " refuse it is checked no further, unless the call only looks, and so changes nothing.",
    frozenset(
        {"open", "set_brokers", "create_topic", "read", "read_consume", "stream_history"},
    ),
    ("PLC-1", "PLC-2", "RDG-10"),
)
PLANS = Freedom(
    "plans",
    "Whether a range whose counter was only ever raised by plans that nobody answered has a learned"
    " end is up to the frontend.",
    frozenset({"seed_unrecovered_range", "read_consume"}),
    ("RFR-23", "RFR-35", "RDG-23"),
)
REFUSED = Freedom(
    "refused",
    "A heal that was refused or not answered may change what is cached of its segment, or leave"
    " it as it was.",
    frozenset({"apply_heal", "apply_heal_reply"}),
    ("HEA-2", "HEA-5"),
)
FENCES = Freedom(
    "fences",
    "A segment that the frontend's own view calls sealed may be fenced once more, where a sweep"
    " calls it active or it is still cached as active.",
    frozenset({"request_rolls", "active_roll"}),
    ("ROL-15", "ROL-24"),
)
LATE = Freedom(
    "late",
    "News of a seal that clears the pending roll while a later segment is cached as active may set"
    " the counter to the sealed end, or leave it.",
    frozenset({"forget_sealed", "apply_heal", "apply_heal_reply"}),
    ("ROL-29", "HEA-4"),
)
SEATING = Freedom(
    "seating",
    "A produce that is refused with `sealed` may keep its cached active segment, and leave"
    " `forget_sealed` to its caller.",
    frozenset({"produce"}),
    ("PRD-22",),
)
STALE = Freedom(
    "stale",
    "A refresh may keep any cached active segment that the view does not list as sealed, with its"
    " roll or without; but a frontend that drops one expired one drops them all. It may keep a"
    " roll that only an active segment without replicas has overtaken. It may give a cached active"
    " segment the replicas that the view lists.",
    frozenset({"drop_stale_active_segments"}),
    ("RFR-13", "RFR-15", "RFR-17", "RFR-36"),
)
WAITING = Freedom(
    "waiting",
    "A consumer may be kept in front of expired offsets until a record is read behind them, and"
    " may be answered `metadata_unavailable` while any ancestor is unrecovered.",
    frozenset({"read_consume"}),
    ("RDG-19", "RDG-41"),
)
EXPIRED = Freedom(
    "expired",
    "A page that leaves an ancestor without reading it, because the counter is too low, may list"
    " a skip for the offsets below the ancestor's earliest listed segment.",
    frozenset({"read_consume"}),
    ("RDG-20", "RDG-21", "RDG-22"),
)
FREEDOMS = (
    READS,
    ORDER,
    TYPES,
    PLANS,
    REFUSED,
    FENCES,
    LATE,
    SEATING,
    STALE,
    WAITING,
    EXPIRED,
    LISTS,
)

LEAST: Mapping[str, Mapping[str, int]] = MappingProxyType(
    {
        "open": {"brokers": 1, "replication_factor": 1, "segment_max_bytes": 1},
        "set_brokers": {"brokers": 1},
        "create_topic": {"bits": 1},
        "read": {"offset": 0, "max": 1},
        "read_consume": {"max": 1},
        "stream_history": {"max": 1},
    }
)
"""The least value of an argument by its documented type: a number, or how many there are."""


def is_documented(call: str, arguments: Mapping[str, object]) -> bool:
    """Whether each argument of a call reaches its documented minimum value or length."""
    return all(
        _amount(arguments[name]) >= least
        for name, least in LEAST.get(call, {}).items()
        if name in arguments
    )


def _amount(value: object) -> int:
    if isinstance(value, int):
        return value
    assert isinstance(value, Sized), "an argument with a least value is a number or has a length"
    return len(value)
