"""The invariants of replica placement: which brokers get a new segment.

Replicas are spread over *failure domains*, such as racks. For example, b1 and b2 are in one rack,
and b3 is in another. A segment with two replicas then has to use b3.

A `Wish` holds a frontend's placement settings. A segment is *thin* if it spans fewer than
`min_domains` domains. A *hard* policy refuses to open such a segment, and a soft one reports it.

`@after` names the steps after which an invariant is checked; without it, the invariant is about
states. `@where` gives its precondition. A docstring begins with the id of the rule, and may end
with ids from `spec/properties.md`.
"""

from collections import Counter

from malachi_model.spec.maps import Map
from malachi_model.spec.premises import after, everywhere, where
from malachi_model.spec.replies import InsufficientDomains, Refusal
from malachi_model.spec.truth import Known, Wish, whole
from malachi_model.spec.vocabulary import Attributes, Broker, Count, TopicName


@after("news of brokers")
@where(
    "brokers are told, or where they stand",
    lambda brokers, attributes, _: brokers is not None or attributes is not None,
)
def what_the_membership_says_is_taken_over(
    brokers: tuple[Broker, ...] | None, attributes: Map[Broker, Attributes] | None, wish: Wish
) -> bool:
    """[PLC-15] A frontend uses the brokers and the attributes that it was last given. (S32)"""
    return (brokers is None or wish.brokers == brokers) and (
        attributes is None or wish.attributes == attributes
    )


@after("a call to produce")
@everywhere
def a_new_segment_is_placed_on_brokers_that_are_there(
    replica_set: tuple[Broker, ...], wish: Wish
) -> bool:
    """[PLC-15] A new segment has replicas, all among the frontend's current brokers. (S32)"""
    return bool(replica_set) and set(replica_set) <= set(wish.brokers)


@after("a call to produce")
@everywhere
def a_new_segment_has_the_replicas_asked_for_or_all_there_are(
    replica_set: tuple[Broker, ...], wish: Wish
) -> bool:
    """[PLC-6] A new segment is on as many distinct brokers as asked for, or else on all. (S32)"""
    known = len(set(wish.brokers))
    return len(set(replica_set)) == len(replica_set) == min(wish.replication_factor, known)


@after("a call to produce")
@everywhere
def a_new_segment_spans_as_many_domains_as_it_can(
    replica_set: tuple[Broker, ...], wish: Wish
) -> bool:
    """[PLC-8] A new replica set uses every failure domain before it uses one twice. (S32)"""
    available = domains_of(wish.brokers, wish)
    return domains_of(replica_set, wish) == min(wish.replication_factor, available)


@after("a call to produce")
@where(
    "the policy is hard and names a least spread",
    lambda _, wish: wish.is_hard and wish.min_domains is not None,
)
def a_hard_policy_places_nothing_thinly(replica_set: tuple[Broker, ...], wish: Wish) -> bool:
    """[PLC-10] Under a hard policy, a new segment spans at least `min_domains` domains. (S32)"""
    return (
        not wish.is_hard
        or wish.min_domains is None
        or domains_of(replica_set, wish) >= wish.min_domains
    )


@after("a call to produce")
@where(
    "domains are what the refusal names", lambda reply, _: isinstance(reply, InsufficientDomains)
)
def a_placement_is_refused_only_where_domains_are_missing(reply: object, wish: Wish) -> bool:
    """[PLC-10] `insufficient_domains` reports a real shortage, with the right numbers. (S32)"""
    if not isinstance(reply, Refusal) or not isinstance(reply, InsufficientDomains):
        return True
    reachable = min(wish.replication_factor, domains_of(wish.brokers, wish))
    return reachable < (wish.min_domains or 0) == reply.required and reply.covered == reachable


@after("a command", "a refresh", "news of brokers")
@where(
    "a segment is thin, or one is counted",
    lambda known, wish, counted: bool(counted) or bool(_count_thin_segments(known, wish)),
    never="no segment spans fewer domains than it should",
)
def thin_segments_are_counted(known: Known, wish: Wish, counted: Map[TopicName, Count]) -> bool:
    """[PLC-18] A frontend reports how many segments of each topic span too few domains. (S32)"""
    return dict(counted.items()) == dict(_count_thin_segments(known, wish))


def domains_of(brokers: tuple[Broker, ...], wish: Wish) -> int:
    """Count the failure domains that these brokers span."""
    if wish.spread_by is None:
        return len(set(brokers))
    # All brokers that lack the attribute count as one domain.
    no_attributes: Map[str, str] = Map()
    return len(
        {wish.attributes.get(broker, no_attributes).get(wish.spread_by) for broker in brokers}
    )


def _count_thin_segments(known: Known, wish: Wish) -> Counter[TopicName]:
    """Count each topic's segments that span too few domains, if a spread is required at all."""
    least = wish.min_domains
    if wish.spread_by is None or least is None:
        return Counter()
    return Counter(
        segment.range_id.topic
        for segment in whole(known.catalog).segments.values()
        if domains_of(segment.replica_set, wish) < least
    )
