"""What a run is held to. Earlier revisions guaranteed less, and this module has the differences."""

from dataclasses import dataclass, replace


@dataclass(frozen=True, slots=True)
class Terms:
    """The guarantees of one revision of the target. The defaults are the current ones.

    The note on each flag says what holds instead in a revision where the flag is False.
    """

    unpromised: frozenset[str] = frozenset()
    """The names of the invariants that are not judged."""
    takes_many_keys: bool = True
    """Otherwise a batch with two keys is a wrong request."""
    checks_cursors: bool = True
    """Otherwise a cursor beyond the end is accepted, and that says nothing about the log."""
    keeps_data_of_undefined_policies: bool = True
    """Otherwise the default retention applies."""
    has_grace_period: bool = True
    reports_health: bool = True
    survives_listing_lost_disks: bool = True
    """Otherwise liveness is required only while each segment has a majority of intact copies."""
    expires_by_policy_of_the_moment: bool = True
    """Otherwise a segment may expire by any policy that its topic has had, at today's age."""
    moves_by_policy_of_the_moment: bool = True
    """Otherwise a move may take a domain away that only a newer policy of its topic demands."""
    retires_only_spare_brokers: bool = True
    """Otherwise only the number of brokers is a reason to refuse a retirement."""
    tries: int = 1
    """How often a client may have to send a request that waits and then ends as unavailable."""
    is_live_when_idle_or_busy: bool = True
    """Otherwise liveness is checked only under a light load: see `liveness_options`."""
    counts_domains_of_dead_brokers: bool = True
    """Otherwise a hard policy may refuse a produce whenever the live brokers span too few."""
    is_fair_between_frontends: bool = True
    """Otherwise competing producers are tested only on equally fast links, and without pauses."""
    heals_beside_a_busy_topic: bool = True
    """Otherwise a copy has to be healed in time only under a load on its own range."""
    heals_while_a_vnode_joins: bool = True
    """Otherwise a new vnode may begin the grace period again."""
    drains_under_any_policy: bool = True
    """Otherwise a hard policy may keep replicas on the retired last broker of a domain."""


REVISION_3 = Terms(
    is_fair_between_frontends=False,
    heals_beside_a_busy_topic=False,
    heals_while_a_vnode_joins=False,
    drains_under_any_policy=False,
)
REVISION_2 = replace(
    REVISION_3,
    tries=3,
    is_live_when_idle_or_busy=False,
    counts_domains_of_dead_brokers=False,
    expires_by_policy_of_the_moment=False,
    moves_by_policy_of_the_moment=False,
    retires_only_spare_brokers=False,
)
REVISION_1 = replace(
    REVISION_2,
    unpromised=REVISION_2.unpromised
    | frozenset(
        {
            "a_cursor_beyond_the_end_is_refused",
            "a_last_page_ends_a_retired_range",
            "no_needed_copy_is_removed",
            "repeated_consumes_make_progress",
            "each_copy_of_a_head_catches_up",
            "no_short_absence_moves_a_segment",
            "no_record_is_replicated_over_and_over",
        }
    ),
    takes_many_keys=False,
    checks_cursors=False,
    keeps_data_of_undefined_policies=False,
    has_grace_period=False,
    reports_health=False,
    survives_listing_lost_disks=False,
)
CURRENT = Terms()


def terms_of(revision: int) -> Terms:
    """Return what a revision of the protocol promises."""
    return {1: REVISION_1, 2: REVISION_2, 3: REVISION_3}.get(revision, CURRENT)
