"""How a frontend finds out whether healing has finished, one step at a time.

The frontend sends `Audit` to the vnodes for their segments, and then `ListCopies` to the brokers.
`P` is the operator's request. The segment `S0` begins at offset 10, and is active (`HEAD`) or
`sealed(end)`. `report(end)` describes a copy of it, by default up to offset 12, as all in `WHOLE`.
"""

import pytest

from extensions.target.tests.support.target_nodes import (
    BOTH,
    WHOLE,
    answer,
    listing,
    report,
    told,
    working_on,
)
from extensions.target.tests.support.target_values import (
    B1,
    B2,
    B3,
    B4,
    HEAD,
    NOW,
    S0,
    P,
    Q,
    after,
    sealed,
    to_all,
    topic,
)
from malachi_model.reference.target.events import Tick
from malachi_model.reference.target.messages import (
    Audit,
    Audited,
    CheckHealth,
    Health,
    Inventory,
    ListCopies,
    Obstacle,
    Reason,
    Send,
    Status,
)
from malachi_model.reference.target.values import Disk, Membership
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace

DISKS = Map(b1=B1, b2=B2, b3=B3)
NEW_B3 = Disk("b3", 1)
REPLACED = Membership(Map({B4: Map()}), frozenset({"b3"}))


def audited(*segments, **changes):
    """The vnode's answer in a health check, listing these segments."""
    return replace(Audited(P, "v1", frozenset({"v1"}), Membership(), DISKS, segments), **changes)


def obstacles(audits, reports):
    """What the operator is told after these answers, at the latest at the timeout."""
    node, sends = working_on(CheckHealth(), timeout=1), []
    for audit in audits:
        sends += node.gets(audit)
    for disk, held in reports.items():
        sends += node.gets(Inventory(disk, Map() if held is None else Map({S0: held}), P))
    (result,) = [message.result for to, message in sends + node.on(Tick(NOW)) if to == "p"]
    assert result.is_healed == (not result.obstacles)
    return list(result.obstacles)


def test_a_vnode_reports_its_segments_only_after_its_handover():
    """[TGT-64] The vnode v2 has not received its topics yet, so an empty answer from it would
    mislead.
    """
    segments = sealed(12), after(sealed(12))

    assert answer(listing(topic(*segments)), Audit(P)) == audited(*segments)
    assert listing(name="v2").ignores(Audit(P))


def test_all_vnodes_are_asked_before_the_brokers_and_only_silent_nodes_again():
    """[TGT-64] The answer of v1 reveals v2, and only v2's answer starts the survey of the brokers.

    A tick repeats the question to b2 and b3. An inventory for another request, `Q`, does not count.
    """
    node = working_on(CheckHealth())

    assert node.gets(audited(ring=BOTH)) == [Send("v2", Audit(P))]
    assert node.ignores(audited(HEAD, ring=BOTH))
    assert node.gets(audited(ring=BOTH, vnode="v2")) == to_all(ListCopies(P))
    assert node.gets(Inventory(B1, Map(), P)) == []
    assert node.on(Tick(NOW)) == to_all(ListCopies(P), (B2, B3))
    assert node.gets(Inventory(B2, Map(), P)) == []
    assert node.ignores(Inventory(B3, Map(), Q))
    assert node.gets(Inventory(B3, Map(), P)) == told(Health(()))


@pytest.mark.parametrize(
    ("segment", "held", "reasons"),
    [
        (sealed(12), report(), []),
        (sealed(10), None, []),
        (HEAD, None, []),
        (sealed(12), None, [Reason.SHORT]),
        (sealed(12), report(11), [Reason.SHORT]),
        (HEAD, report(10, Status.DAMAGED), [Reason.DAMAGED]),
    ],
)
def test_a_copy_has_to_be_sound_and_to_reach_its_seal(segment, held, reasons):
    """[TGT-64] `held` is b3's copy.

    It may be missing only if the segment is empty or still active.
    """
    found = obstacles([audited(segment)], WHOLE | {B3: held})

    assert found == [Obstacle(reason, "b3", S0) for reason in reasons]


def waiting_for_a_short_copy():
    """A frontend whose health check has found that b3 lacks the last record of a segment."""
    node = working_on(CheckHealth())
    node.gets(audited(sealed(12)))
    for disk in (B1, B2):
        assert node.gets(Inventory(disk, Map({S0: report(12)}), P)) == []
    assert node.gets(Inventory(B3, Map({S0: report(11)}), P)) == [Send("v1", Audit(P))]
    return node


def test_the_check_waits_for_a_short_copy_if_nothing_else_is_in_the_way():
    """[TGT-64]"""
    node = waiting_for_a_short_copy()

    assert node.on(Tick(NOW)) == [Send("b3", ListCopies(P)), Send("v1", Audit(P))]
    assert node.gets(Inventory(B3, Map({S0: report()}), P)) == told(Health(()))


def test_the_wait_ends_if_the_segment_has_expired_but_not_if_its_topic_has_moved():
    """[TGT-64] The vnode answers three more times: with the short segment, with nothing, and with
    only the next.

    An empty answer may mean that another vnode has the topic now. Only the last answer proves an
    expiry.
    """
    node, head = waiting_for_a_short_copy(), after(sealed(12))

    assert node.ignores(audited(sealed(12), head))
    assert node.ignores(audited())
    assert node.gets(audited(head)) == told(Health(()))


def test_a_lost_disk_is_an_obstacle_while_a_vnode_lists_it_or_could():
    """[TGT-64] The broker b3 has a new disk.

    A vnode that does not know this could still place a segment on the old one. If it knows, only a
    segment that lists the old disk is an obstacle.
    """
    reports, known = dict.fromkeys((B1, B2, NEW_B3)), DISKS.set("b3", NEW_B3)

    assert obstacles([audited()], reports) == [Obstacle(Reason.BEHIND, "v1")]
    assert obstacles([audited(HEAD, disks=known)], reports) == [Obstacle(Reason.LOST, "b3", S0)]
    assert obstacles([audited(disks=known)], reports) == []


def test_a_silent_node_is_an_obstacle_also_without_segments():
    """[TGT-64]"""
    reports, silent = dict.fromkeys((B1, B2)), Obstacle(Reason.SILENT, "b3")

    assert obstacles([audited(ring=BOTH)], {}) == [Obstacle(Reason.SILENT, "v2")]
    assert obstacles([audited()], reports) == [silent]
    assert obstacles([audited(HEAD)], reports) == [silent, replace(silent, segment_id=S0)]


def test_a_retired_broker_is_an_obstacle_while_a_vnode_lists_it_or_could():
    """[TGT-64] The broker b4 has replaced b3.

    Health fails if a segment lists b3, or if v2 has not heard of it.
    """
    reports = dict.fromkeys((B1, B2, B4))
    current = audited(membership=REPLACED, disks=DISKS.set("b4", B4))
    listing_it = replace(current, segments=(HEAD,))
    behind = replace(current, vnode="v2", membership=Membership(REPLACED.added))

    assert obstacles([current], reports) == []
    assert obstacles([listing_it], reports) == [Obstacle(Reason.RETIRED, "b3", S0)]
    assert obstacles([replace(current, ring=BOTH), behind], reports) == [
        Obstacle(Reason.BEHIND, "v2")
    ]
