"""The invariants of recovery: what a frontend knows, and may serve, after a restart.

A frontend keeps nothing on disk. After a restart, it reads the metadata (a *refresh*), and learns
where each range ends (a *recovery*). For example, a range has 7 records, and its primary is silent.
The frontend must refuse consumers, since an empty page would tell them that they have caught up.

- A `Listing` has the (id, segment) pairs that the control plane or a view lists, oldest first.
- A range's *head* is its active segment. The *edge* of a sealed segment is its end offset.
- `Seen` is one frontend's state for one range: the next offset (`counter`), the number of the next
  segment (`sequence`), the cached `head`, the pending roll (`owed`), the unanswered fence
  (`awaited`), and the `listing` in its *view*, which is its cached copy of the metadata.
- `Viewed` is a read of the control plane that a refresh may install as the view.

`@after` names the steps after which an invariant is checked; without it, the invariant is about
states. `@where` gives its precondition. A docstring begins with the id of the rule, and may end
with ids from `spec/properties.md`. `@tempting` marks a plausible claim that Malachi violates, which
is kept to show a known bug.
"""

from malachi_model.spec.premises import after, everywhere, tempting, where
from malachi_model.spec.replies import MetadataUnavailable, Refusal
from malachi_model.spec.truth import Listing, Seen, Stored, Viewed, edge_of
from malachi_model.spec.vocabulary import Page


@after("a refresh")
@everywhere
def a_read_that_began_earlier_is_given_up(
    before: tuple[Viewed, ...], after: tuple[Viewed, ...]
) -> bool:
    """[RFR-4] Installing a pending read discards the reads that began before it. (S21)"""
    # Both tuples have the pending reads, oldest first. `after` must be a proper suffix of `before`.
    return len(after) < len(before) and after == before[len(before) - len(after) :]


@after("a restart")
@everywhere
def a_restart_keeps_nothing(after: Seen, listing: Listing) -> bool:
    """[RFR-28] A restarted frontend knows only what the control plane lists now. (S18)"""
    return after == Seen(None, None, None, None, None, listing, (), is_recovered=True)


@after("a refused batch", "a failed batch", "a recorded seal")
@where("a recovery was pending", lambda before, _: not before.is_recovered)
def a_seal_leaves_a_recovery_due(before: Seen, after: Seen) -> bool:
    """[RFR-27] A range stays unrecovered after a seal, or a refused or failed batch. (S20)"""
    return before.is_recovered or not after.is_recovered


@after("a recovery")
@where(
    "a segment is listed, and the end is taken for known",
    lambda seen, _: bool(seen.listing) and seen.is_recovered,
)
def a_recovery_learns_where_the_range_ends(seen: Seen, stored: Stored | None) -> bool:
    """[RFR-29] A successful recovery leaves the counter at or past the range's end. (S18)"""
    if not seen.listing or not seen.is_recovered:
        return True
    _, segment = seen.listing[-1]
    end = edge_of(segment)
    if end is None:
        # The last segment is active, so the range ends where the primary's copy does.
        end = segment.start_offset if stored is None else stored.primary.end
    return seen.next_offset >= end


@where("a recovery is pending", lambda seen, _: not seen.is_recovered)
def an_unrecovered_range_is_not_read(seen: Seen, reply: Page | Refusal) -> bool:
    """[RDG-16] An unrecovered range answers a consumer with `metadata_unavailable`. (S18)"""
    return seen.is_recovered or isinstance(reply, MetadataUnavailable)


@tempting
@where(
    "a segment is listed, and no counter is held",
    lambda seen, _: seen.counter is None and bool(seen.listing),
)
def a_range_whose_end_was_never_learned_is_not_read(seen: Seen, reply: Page | Refusal) -> bool:
    """[RDG-16] A frontend serves no page of a range with segments but without a counter. (S18)

    Tempting and false: between the refresh that brings a range and its recovery, the frontend
    holds no counter, and answers a page that is empty and successful.
    """
    is_known = seen.counter is not None or not seen.listing
    return is_known or not isinstance(reply, Page)
