"""What became of a batch: what its producer was told of each part, and what the log has of it.

A batch may have keys that belong to different ranges. The frontend then divides it into *parts*,
and each part succeeds or fails by itself. How a frontend divides a batch is its own choice, so the
invariants compare records key by key, and not part by part.
"""

from collections.abc import Collection, Iterable

from malachi_model.extensions.target.model.invariants.truth import (
    Call,
    Truth,
    requests_of,
    results_in,
)
from malachi_model.reference.target.messages import Parts, Produce, Result, Unavailable
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import Record

Key = bytes | None


def is_unavailable(result: Result | None) -> bool:
    """Whether a request, or a part of it, has ended as unavailable."""
    return any(isinstance(each, Unavailable) for each in results_in(result))


def is_refused(result: Result | None) -> bool:
    """Whether a result says that nothing has happened, and that nothing will."""
    return isinstance(result, Refusal) and result.is_definite


def parts_of(call: Call) -> list[tuple[list[Record], Result | None]]:
    """Return the records and the result of each part. A request that is no produce has none.

    A part names its records by their indices in the batch (`places`). An index outside the batch is
    skipped here, because another invariant reports it.
    """
    if not isinstance(call.operation, Produce):
        return []
    records = call.operation.records
    if not isinstance(call.result, Parts):
        return [(list(records), call.result)]
    return [
        ([records[place] for place in part.places if 0 <= place < len(records)], part.result)
        for part in call.result.parts
    ]


def refused_keys(call: Call) -> frozenset[Key]:
    """Return the keys of those records of a batch that were refused for certain."""
    refused = [records for records, result in parts_of(call) if is_refused(result)]
    return frozenset(record.key for records in refused for record in records)


def with_keys(records: Iterable[Record], keys: Collection[Key]) -> list[Record]:
    """Return the records that have one of these keys, in their order."""
    return [record for record in records if record.key in keys]


def in_log(truth: Truth, call: Call) -> list[Record]:
    """Return the records of a batch that the log has for good, with any duplicates.

    A record counts if it lies below its segment's seal. In an active segment, it counts only if it
    lies below an offset that some client was told of, because a later seal may cut the rest off.
    """
    if not isinstance(call.operation, Produce):
        return []
    found = []
    requests = requests_of(call)
    numbers = {request.number for request in requests}
    for segment in truth.segments_ever(call.operation.topic):
        written = truth.written.get(segment.id)
        if written is None:
            continue
        promised = truth.promised.get(segment.id.range_id, 0)
        end = promised if segment.seal is None else segment.seal.end
        found += [
            written.records[place]
            for place, request in enumerate(written.requests)
            if request.number in numbers
            # A stored record has the id of its part. `origin_of` gives the client's own id, and the
            # cheaper test of the number above only spares most of those calls.
            and truth.origin_of(request) in requests
            and written.start + place < end
        ]
    return found
