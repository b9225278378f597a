"""Examples for the invariants about what clients can observe, such as a lost record.

`TABLE` gives each invariant two lists: observations that satisfy it, and observations that violate
it. In most of them, the records `ONE` and `TWO` were acknowledged at the offsets 0 and 1 of the
range `HERE`. A *skip* tells a consumer that some offsets are gone.
"""

from dataclasses import replace

from malachi_model.spec.answers import (
    Closure,
    Consumed,
    Holding,
    Lookup,
    Receipt,
    Response,
    Retained,
    Retry,
    Spread,
    Stream,
    Timeout,
    Written,
)
from malachi_model.spec.laws import harm
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import Wish
from malachi_model.spec.vocabulary import Origin, Skip, Source
from tests.support.invariants.invariant_cases import CHILD, HERE, A, B, C, record, tell

ONE, TWO = record(0, b"one"), record(1, b"two")
FIRST, SECOND = (Written(each.value, 0, HERE, each.offset, each) for each in (ONE, TWO))
BOTH = frozenset({FIRST, SECOND})
WISH = Wish((A, B), 2, None, Map(), None, is_hard=True)
OLD = Retained(is_removed=False, age=2, size=5, closed_for=2, max_age=1, max_bytes=None)


def read(*records, expired=(), **stream):
    """Return a consumer that should get both records, and has got these."""
    given = replace(Stream(HERE, range(1), records, (), "caught up"), **stream)
    return Consumed((given,), BOTH, BOTH, frozenset(expired), frozenset({(b"one", b"two")}), 2, 2)


def after_a_loss(*skips):
    """Return a consumer that got only `TWO`, since `ONE` expired. A skip is (offset, count)."""
    reported = tuple(Skip(HERE, HERE, *each, Origin.START, Source.SELF) for each in skips)
    return read(TWO, expired=[FIRST], skips=reported)


def promised(consumed):
    """Return the same consumer, but with the records acknowledged through another frontend."""
    return replace(consumed, due=frozenset(), promised=BOTH)


TABLE = {
    harm.no_acknowledged_record_is_lost: ([Holding(2, 3)], [Holding(2, 4)]),
    harm.no_acknowledged_record_is_hidden: (
        [read(ONE), after_a_loss()],
        [read(TWO), read(positions=range(1, 2)), read(ONE, range_id=CHILD)],
    ),
    harm.no_cursor_passes_a_promised_record: (
        [
            promised(read(ONE)),
            promised(after_a_loss((0, 1))),
            promised(read(TWO, expired=[FIRST], skips=None)),
        ],
        [
            promised(read(TWO)),
            promised(read(TWO, skips=None)),
            promised(after_a_loss()),
            promised(read(ONE, range_id=CHILD)),
        ],
    ),
    harm.no_consumer_is_caught_up_while_records_are_stored: (
        [read(ONE, TWO), read(ONE, ended="error")],
        [read(ONE)],
    ),
    harm.no_record_is_delivered_twice: ([read(ONE, TWO)], [read(ONE, TWO, ONE)]),
    harm.a_consumer_gets_only_what_was_produced_for_its_keys: (
        [read(ONE)],
        [read(ONE, positions=range(1, 2)), read(replace(ONE, timestamp=1))],
    ),
    harm.the_records_of_a_key_are_delivered_in_order: (
        [read(), read(ONE), read(TWO)],
        [read(TWO, ONE)],
    ),
    harm.a_consumer_is_never_stuck: (
        [read(), read(ended="error", may_fail=True)],
        [read(ended="error"), read(ended="never", may_fail=True)],
    ),
    harm.every_loss_is_told: (
        [after_a_loss((0, 1)), after_a_loss((0, None)), read(expired=[FIRST])],
        [after_a_loss(), after_a_loss((1, 1))],
    ),
    harm.no_loss_is_told_that_did_not_happen: (
        [after_a_loss((0, 1)), after_a_loss((0, None)), read(skips=None)],
        [after_a_loss((0, 2)), after_a_loss((1, 1)), after_a_loss((0, 1), (0, 1))],
    ),
    harm.no_consumer_gets_more_than_it_asked_for: ([read()], [replace(read(), longest_page=3)]),
    harm.no_request_fails_without_a_cause: (
        [Response(), Response("sealed", may_fail=True), Response("sealed", is_wrong=True)],
        [Response("sealed")],
    ),
    harm.a_wrong_request_is_refused: (
        [Response(), Response("sealed", is_wrong=True)],
        [Response(is_wrong=True)],
    ),
    harm.no_producer_waits_for_ever: ([Timeout(0)], [Timeout(1)]),
    harm.a_producer_is_told_where_its_records_are: (
        [Receipt({(HERE, 0)}, {(HERE, 0)})],
        [Receipt({(HERE, 0)}, {(HERE, 1)})],
    ),
    harm.nothing_that_was_confirmed_is_forgotten: ([Lookup(2, (1, 2))], [Lookup(None, (1, 2))]),
    harm.records_are_kept_where_the_operator_asked: (
        [Spread((A, B), WISH)],
        [Spread((A,), WISH), Spread((A, C), WISH)],
    ),
    harm.no_record_expires_before_its_time: (
        [
            replace(OLD, age=0),
            replace(OLD, is_removed=True),
            replace(OLD, is_removed=True, age=0, max_bytes=4),
        ],
        [replace(OLD, is_removed=True, age=1, max_bytes=5)],
    ),
    harm.no_record_outlives_its_retention: (
        [
            replace(OLD, is_removed=True),
            replace(OLD, may_fail=True),
            replace(OLD, closed_for=None),
            replace(OLD, closed_for=1),
        ],
        [OLD],
    ),
    harm.no_batch_goes_back_to_a_sealed_segment: ([Retry(False)], [Retry(True)]),
    harm.no_segment_is_closed_without_a_cause: (
        [Closure(True, False), Closure(False, True)],
        [Closure(False, False)],
    ),
}

CASES = tuple(
    case
    for invariant, (holds, broken) in TABLE.items()
    for case in tell(invariant, holds=zip(holds), broken=zip(broken))
)
