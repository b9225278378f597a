"""Judges the answers to requests: failures, lookups, and where segments are placed.

A *setting* is a (topic, name), such as a topic's policy. `history.settings` lists every value that
it may have had, and a *version* is an index into that list, which begins with None. A frontend's
*exposure* is what it has been told, including the oldest version that it may still show.
`Lookup(answer, allowed)` asks the invariants to check that the answer is one of those allowed.
"""

from collections import Counter
from collections.abc import Hashable

from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.excuses import UNHEARD, may_fail, waits_within
from malachi_model.checker.model.malachi.guarantees.observation import Observation
from malachi_model.spec.answers import Lookup, Response, Retry, Spread, Timeout
from malachi_model.spec.laws.placing import domains_of
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import Wish
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import START, Cursor, PolicyName, TopicName


def on_still_held(observer: Observation, fact: facts.StillHeld) -> None:
    """Tell the invariants how many produces still wait after the fence's timeout."""
    waits = waits_within(observer.history.produce_waits, fact.held, fact.step, fact.window)
    observer.update(produce_waits=waits)
    observer.answer(Timeout(sum(each not in waits for each in fact.held)))


def on_turned_away(observer: Observation, fact: facts.TurnedAway) -> None:
    """Record that a sealed segment has refused a batch of this step's frontend."""
    observer.expose(observer.name, refusing=observer.exposure.refusing | {fact.segment_id})


def on_aimed(observer: Observation, fact: facts.Aimed) -> None:
    """Tell the invariants whether a batch goes back to a sealed segment that has refused one."""
    if refusing := observer.exposure.refusing:
        observer.answer(Retry(fact.segment_id in refusing), fact.segment_id.range_id.topic)


def on_refused(observer: Observation, fact: facts.Refused) -> None:
    """Tell the invariants that a produce failed, and whether it was allowed to fail.

    It was allowed to fail if there was a valid reason, such as a fault, at any time while it
    was pending. A hard policy that leaves no place is a reason for that error alone, even
    if the command that bound it got no answer.
    """
    values, unexcused = {each.value for each in fact.records}, observer.exposure.unexcused
    is_excused = fact.is_overlapped or may_fail(observer) or not values <= unexcused
    is_excused |= any(may_fail(observer, name) for name in fact.circle)
    if fact.topic is not None:
        policies = known_policies(observer, fact.topic)
        is_excused |= any(_leaves_no_place(policy_placement(observer, it)) for it in policies)
    observer.answer(Response(fact.error, is_excused, observer.is_wrong), fact.sent_to)
    observer.expose(observer.name, unexcused=unexcused - values)


def on_responded(observer: Observation, fact: facts.Responded) -> None:
    """Tell the invariants a request's response, and whether the request was allowed to fail."""
    response = Response(fact.error, fact.is_overlapped or may_fail(observer), observer.is_wrong)
    observer.answer(response, fact.topic)


def on_set(observer: Observation, fact: facts.Set) -> None:
    """Record a new version of each keyspace, policy or position that a request may have set."""
    for key, value in fact.values:
        earlier = observer.history.settings.get(key, (None,))
        observer.update(settings=observer.history.settings.set(key, (*earlier, value)))
        if fact.is_confirmed:
            observer.update(confirmed=observer.history.confirmed.set(key, len(earlier)))
            versions = observer.exposure.versions.set(key, len(earlier))
            observer.expose(observer.name, versions=versions)


def on_commit_landed(observer: Observation, fact: facts.CommitLanded) -> None:
    """[REP-12] Allow a late commit's position after the confirmed one, if it lies ahead of that.

    A commit without an answer may take effect at any later time, and this one undoes nothing.
    """
    history = observer.history
    for key, position in fact.values:
        confirmed, *later = history.settings.get(key, (None,))[history.confirmed.get(key, 0) :]
        is_ahead = isinstance(position, Cursor) and (
            confirmed == START or (isinstance(confirmed, Cursor) and confirmed < position)
        )
        if is_ahead and position not in later:
            on_set(observer, facts.Set(((key, position),), is_confirmed=False))


def on_shown(observer: Observation, fact: facts.Shown) -> None:
    """Give the invariants each looked-up value, which must be no older than the frontend knew."""
    versions = observer.exposure.versions
    for key, answer in fact.values:
        oldest = versions.get(key, 0)
        values = observer.history.settings.get(key, (None,))
        allowed = values[oldest:]
        subject = f"{key[1]} of {key[0]}"
        observer.answer(Lookup(answer, allowed, subject, is_made_up=answer not in values), key[0])
        if answer in allowed[1:]:
            versions = versions.set(key, oldest + allowed.index(answer))
        if allowed != (None,) or answer is not None:
            is_cursor = isinstance(answer, Cursor)
            shown = "{}.{}".format(*answer) if is_cursor else str(answer).lower()  # type: ignore[misc] # it is a cursor here
            observer.phrases.append(f"{subject}: {shown}")
    observer.expose(observer.name, versions=versions)


def on_pruned(observer: Observation, fact: facts.Pruned) -> None:
    """[RNG-25] Require that a commit leaves its group no position in a split or merged range."""
    topic = next((range_id.topic for range_id in fact.left), None)
    observer.answer(Lookup(fact.left, (frozenset(),), "retired ranges with a position"), topic)


def on_counted(observer: Observation, fact: facts.Counted) -> None:
    """Give the invariants a frontend's count of segments on too few racks, and the true count.

    The count is not checked while the frontend's view may be stale, or after a fault.
    """
    if UNHEARD.applies(observer, observer.name):
        return
    options = observer.configuration.options
    wish = placement_rules(observer, options.spread_by)
    least = wish.min_domains or 0
    thin = Counter(topic for topic, held in fact.placed if domains_of(held, wish) < least)
    observer.answer(Lookup(fact.thin, (Map(thin),), "thin segments"))
    if options.spread_by:
        observer.phrases.append(f"thin segments: {sum(fact.thin.values())}")


def on_informed(observer: Observation, fact: facts.Informed) -> None:
    """Record the frontend's new brokers or racks, and allow its pending produces to fail."""
    told = observer.exposure
    racks = told.racks if fact.racks is None else fact.racks
    brokers = fact.brokers or told.brokers
    observer.expose(observer.name, brokers=brokers, racks=racks, unexcused=frozenset())


def placement_rules(observer: Observation, spread_by: str | None) -> Wish:
    """Return the rules by which this step's frontend must place a segment's replicas.

    `spread_by` is the broker attribute, such as the rack, in which the replicas should differ.
    """
    options, told = observer.configuration.options, observer.exposure
    is_hard = options.placement_policy != "soft"
    replicas, least = options.replication_factor, options.min_domains
    return Wish(told.brokers, replicas, spread_by, told.racks, least, is_hard)


def topic_placement(observer: Observation, topic: TopicName) -> Wish:
    """Return the rules by which this step's frontend must place the replicas of a topic."""
    return policy_placement(observer, known_policies(observer, topic)[0])


def policy_placement(observer: Observation, name: Hashable) -> Wish:
    """Return the rules by which this step's frontend must place replicas under a named policy."""
    policy = observer.configuration.policies.get(PolicyName(str(name)))
    spread_by = observer.configuration.options.spread_by if policy is None else policy.spread_by
    return placement_rules(observer, spread_by)


def is_placement_impossible(observer: Observation, topic: TopicName) -> bool:
    """Return whether a hard placement policy finds too few racks or zones for a topic's segment."""
    return _leaves_no_place(topic_placement(observer, topic))


def _leaves_no_place(wish: Wish) -> bool:
    return wish.is_hard and domains_of(wish.brokers, wish) < (wish.min_domains or 0)


def known_policies(observer: Observation, topic: TopicName) -> tuple[Hashable, ...]:
    """Return the policies of a topic that this step's frontend may know, oldest first."""
    key = (topic, "policy")
    return observer.history.settings.get(key, (None,))[observer.exposure.versions.get(key, 0) :]


def on_opened(observer: Observation, fact: facts.Opened) -> None:
    """Record when a segment was opened, and give its replicas to the invariants.

    They are not checked while the frontend may not have heard of a new policy. If the segment's id
    was used before, the earlier segment's deadline and bytes no longer count.
    """
    topic = fact.segment_id.range_id.topic
    if fact.segment_id in observer.history.closed_by:
        observer.update(forgotten=observer.history.forgotten | {fact.segment_id})
    for name, told in observer.exposures.items():
        if fact.segment_id in told.sent:
            observer.expose(name, sent=told.sent.delete(fact.segment_id))
    observer.update(opened_at=observer.history.opened_at.set(fact.segment_id, fact.now))
    if fact.replica_set is not None and len(known_policies(observer, topic)) == 1:
        spread = Spread(tuple(sorted(fact.replica_set)), topic_placement(observer, topic))
        observer.answer(spread, topic)


def on_healed(observer: Observation, fact: facts.Healed) -> None:
    """Give a healed segment's replicas to the invariants, unless this step had a fault."""
    if not observer.has_failed:
        wish = replace(placement_rules(observer, None), brokers=fact.live, min_domains=None)
        spread = Spread(fact.holders, replace(wish, replication_factor=fact.wanted))
        observer.answer(spread, fact.segment_id.range_id.topic)
