"""The invariants of the abstract log: to its clients, a topic is one append-only queue per key.

For example, a step may turn the queue (a0, a1) into (a0, a1, a2), but not into (a0, a2).
"""

from malachi_model.spec import ideal
from malachi_model.spec.ideal import Queue
from malachi_model.spec.premises import after, everywhere, where
from malachi_model.spec.truth import Acknowledged


@after("any change")
@where("the queue held a record", lambda before, _: bool(before))
def a_queue_grows_at_its_back_alone(before: Queue, after: Queue) -> bool:
    """[RDG-14] A step changes a key's queue only by appending records. (S14, S15)"""
    return ideal.grows(before, after)


@everywhere
def an_acknowledged_record_stands_in_the_queue_of_its_key(
    standing: Queue, batch: Acknowledged
) -> bool:
    """[ROL-35] Each acknowledged record is in the queue of its key exactly once. (S5, S16)"""
    return all(ideal.holds(standing, record) for record in batch.records)
