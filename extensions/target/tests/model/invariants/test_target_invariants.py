"""The invariants of parts, cursors, last pages, brokers, health, the sweep and costs.

Each story passes with the reference, and then fails with a forged answer or without a guard.

`Stage(n)` is a simulated cluster of n brokers, in which `hold` delays messages until `release()`.
`coordinate(n)` gives the coordinator n ticks, and `serve()` ends all faults and checks liveness. A
batch for several ranges is answered in *parts*. The *sweep* deletes copies that are not listed.
"""

from dataclasses import replace

import pytest

from extensions.target.tests.support.target_histories import lines_of, verdict_of
from extensions.target.tests.support.target_stage import ROOT, Stage, batch, kind
from malachi_model.extensions.target.model.invariants.statements import INVARIANTS
from malachi_model.extensions.target.model.invariants.terms import REVISION_1
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.player import ViolationError
from malachi_model.extensions.target.model.random.random_runs import play_script
from malachi_model.extensions.target.model.simulator.actions import DamageCopy, LoseDisk, Stop
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.reference.target import frontend
from malachi_model.reference.target.messages import (
    AddBroker,
    CheckHealth,
    Commit,
    Consume,
    Health,
    LastPage,
    NoSuchBroker,
    Obstacle,
    Parts,
    Produce,
    Reason,
    Response,
    RetireBroker,
    TooFewBrokers,
)
from malachi_model.reference.target.values import Disk
from malachi_model.spec.commands import MergeRanges, SealTopic, SplitRange
from malachi_model.spec.replies import AlreadyExists, InvalidArgument, NoSuchTopic, Ok, RangeSealed
from malachi_model.spec.vocabulary import Cursor, Page, Record
from testbed.defects.target_edits import edited

MANY_KEYS = Produce(
    "t", tuple(Record(bytes([key]), b"%d" % at) for at, key in enumerate(b"acloaclo"))
)
YES = Health(())
REFUSED = InvalidArgument("cursor", "lies beyond the end")


def forging(result, request):
    """Roles whose frontend gives one request another result."""

    def step(node, event):
        after, sends = frontend.step(node, event)
        return after, tuple(
            send._replace(message=Response(request, result))
            if isinstance(send.message, Response) and send.message.request == request
            else send
            for send in sends
        )

    return Roles(frontend=step)


def broken_by(stage, result):
    """The invariants that break if the last request gets this result."""
    roles = forging(result, list(stage.truth.calls)[-1])
    return play_script(stage.network.layout, stage.script, roles).broken


def broken_in(stage, story):
    """The invariants that break while a story goes on."""
    try:
        story()
    except ViolationError:
        return {violation.invariant for violation in stage.player.violations}
    return set()


def test_revision_1_is_excused_only_from_invariants_that_exist():
    assert REVISION_1.unpromised < set(INVARIANTS)


# Parts.


def divided_batch():
    """Split the range and produce a batch with many keys. Return the cluster and the parts."""
    stage = Stage()
    stage.ask(SplitRange(ROOT))
    return stage, stage.ask(MANY_KEYS).parts


def test_the_parts_name_each_record_once_and_keep_the_order_of_a_key():
    """Parts may come in any order, but none may be missing, repeated or reversed inside.

    A part's `places` are the indexes of its records in the batch.
    """
    stage, (first, second) = divided_batch()
    backwards = replace(first, places=first.places[::-1])

    assert broken_by(stage, Parts((second, first))) == set()
    for parts in [(first,), (first, second, second), (backwards, second)]:
        assert "each_record_of_a_batch_is_in_one_part" in broken_by(stage, Parts(parts))


def test_the_result_of_each_part_is_judged():
    """The forged replies put the second part, or all records, in the first range, or
    refuse a part.
    """
    stage, (first, second) = divided_batch()
    misplaced = Parts((first, replace(second, result=first.result)))
    refused = Parts((first, replace(second, result=NoSuchTopic())))

    assert broken_by(stage, misplaced) == {"a_producer_is_told_where_its_records_are"}
    assert broken_by(stage, first.result) == {"a_producer_is_told_where_its_records_are"}
    assert broken_by(stage, refused) == {"an_answer_was_true_during_its_request"}


def test_a_part_that_was_refused_must_not_be_sealed_in():
    """Both parts are stored before the topic is sealed, so a reply that refuses one is false."""
    stage = Stage()
    stage.ask(SplitRange(ROOT))
    request = stage.begin(MANY_KEYS, hold=kind("Stored"))
    stage.ask(SealTopic("t"))
    stage.release()
    first, second = stage.result(request).parts
    refused = Parts((first, replace(second, result=RangeSealed())))

    run = play_script(stage.network.layout, stage.script, forging(refused, request))

    assert run.broken == {"a_refused_request_has_no_effect"}


def test_a_history_has_a_produce_for_each_part():
    stage, parts = divided_batch()
    stage.end_faults(Serve(0, ("t",), busy_rounds=0))

    lines = lines_of(stage.player)

    sizes = [len(line["records"]) for line in lines if line.get("op") == "produce"]
    assert sizes == [len(part.places) for part in parts]
    assert verdict_of(lines).anomalies == []


# Cursors and last pages.


@pytest.mark.parametrize("is_sealed", [False, True])
@pytest.mark.parametrize("cursor", [Cursor(0, 0), Cursor(0, 1), Cursor(0, 2), Cursor(1, 0)])
def test_just_a_cursor_beyond_the_end_may_be_refused(cursor, is_sealed):
    # With one record, the range ends at (source 0, offset 1). Forge the opposite of the right
    # answer.
    stage = Stage()
    stage.produce("a")
    if is_sealed:
        stage.roll()

    for operation, accepted in [
        (Consume(ROOT, cursor, 1), Page((), cursor)),
        (Commit("g", ROOT, cursor), Ok()),
    ]:
        stage.ask(operation)
        wrong = accepted if cursor > (0, 1) else REFUSED

        assert "a_cursor_beyond_the_end_is_refused" in broken_by(stage, wrong)


def test_a_cursor_must_not_be_accepted_after_a_record_that_only_the_primary_has():
    """No follower has the record. Accepting the cursor after it would treat it as committed."""
    stage = Stage()
    stage.begin(batch("a"), lose=kind("Replicate"))
    stage.ask(Consume(ROOT, Cursor(0, 1), 1))

    assert broken_by(stage, Page((), Cursor(0, 1))) == {"no_acknowledged_record_is_lost"}


def test_a_last_page_leads_to_the_own_records_of_each_successor():
    """Two halves are merged, and a consumer reaches the end of the left one.

    Its last page must name the merged range once, at the start of that range's own records, to be
    read after both halves. Each forged page gets one of these wrong.
    """
    stage, (first, second) = divided_batch()
    left = first.result.range_id
    stage.ask(MergeRanges(left, second.result.range_id))
    page = stage.ask(Consume(left, Cursor(1, len(first.places)), 1))
    (merged,) = page.successors

    for wrong in [
        Page((), page.cursor),
        replace(page, successors=()),
        replace(page, successors=(merged, merged)),
        replace(page, successors=(replace(merged, cursor=Cursor(0, 0)),)),
        replace(page, successors=(replace(merged, cursor=Cursor(3, 1)),)),
        replace(page, successors=(replace(merged, after=(left,)),)),
    ]:
        assert broken_by(stage, wrong) == {"a_last_page_ends_a_retired_range"}


def test_an_idle_range_has_no_last_page():
    stage = Stage()
    page = stage.ask(Consume(ROOT, Cursor(0, 0), 1))

    assert broken_by(stage, LastPage((), page.cursor)) == {"a_last_page_ends_a_retired_range"}


# Brokers and health.


@pytest.mark.parametrize(
    ("change", "wrong"),
    [
        (AddBroker(Disk("b4", 0)), AlreadyExists()),
        (AddBroker(Disk("b1", 7)), Ok()),
        (RetireBroker("b1"), Ok()),
        (RetireBroker("b1"), NoSuchBroker()),
        (RetireBroker("b4"), TooFewBrokers()),
    ],
)
def test_a_change_of_the_brokers_is_answered_truly(change, wrong):
    """The cluster has b1 to b3, and b4 may join, so only the first change is applied.

    Refusing that one hides an effect. The other forged replies are simply untrue.
    """
    stage = Stage(newcomers=1)
    stage.ask(change)

    is_applied = len(stage.truth.memberships) > 1
    untrue = (
        "a_refused_request_has_no_effect" if is_applied else "an_answer_was_true_during_its_request"
    )
    assert broken_by(stage, wrong) == {untrue}


def test_a_store_that_is_installed_during_a_run_is_judged_like_any_other():
    """A new broker b4 loses its disk, joins, and replaces b1. The loss is counted, and healed."""
    stage = Stage()
    stage.produce("a")
    disk = stage.network.install("b4")
    stage.do(LoseDisk("b4"))
    stage.ask(AddBroker(disk))
    stage.ask(RetireBroker("b1"))

    stage.serve()

    assert stage.player.losses.disks == {disk}
    assert sorted(stage.brokers(0)) == ["b2", "b3", "b4"]


@pytest.mark.parametrize("flaw", ["blank", "dead", "dead spare", "damaged", "short", "retired"])
def test_a_healthy_result_before_healing_is_a_violation(flaw):
    """One broker or copy gets a flaw that nobody heals. A forged "healthy" must be caught."""
    stage = Stage(4)
    stage.produce("a")
    broker, spare = stage.brokers()[-1], spare_of(stage)
    stage.produce("b", lose=kind("Replicate", to=broker) if flaw == "short" else None)
    stage.roll()
    faults = {
        "blank": LoseDisk(broker),
        "dead": Stop(broker, is_final=True),
        "dead spare": Stop(spare, is_final=True),
        "damaged": DamageCopy(broker, stage.segment().id),
    }
    if flaw in faults:
        stage.do(faults[flaw])
    if flaw == "retired":
        stage.ask(RetireBroker(broker))

    assert stage.ask(CheckHealth()) != YES
    assert broken_by(stage, YES) == {"an_answer_on_health_is_true"}


@pytest.mark.parametrize("reason", [Reason.LOST, Reason.RETIRED])
def test_an_unhealthy_result_that_invents_a_loss_is_a_violation(reason):
    stage = Stage()
    stage.produce("a")
    stage.ask(CheckHealth())

    invented = Health((Obstacle(reason, "b1", stage.segment().id),))

    assert broken_by(stage, invented) == {"an_answer_on_health_is_true"}


def test_listing_an_already_lost_disk_after_a_healthy_result_is_a_violation():
    """The vnode never hears that b1 has a new disk, and opens a segment on the old one.

    That is a violation only because the forged health check has said "healthy" after the loss.
    """
    stage = Stage()
    stage.do(LoseDisk("b1"))
    request = stage.begin(CheckHealth())
    stage.produce("a", lose=kind("Formatted"))

    run = play_script(stage.network.layout, stage.script, forging(YES, request))

    assert run.broken == {"no_lost_disk_is_listed_after_a_yes"}


@pytest.mark.parametrize("is_answered", [False, True])
def test_a_healthy_result_permits_one_loss_counted_from_its_request(is_answered):
    """A healthy result allows the loss of one disk, and b1's loss uses that up.

    This holds even if b1 is lost while the check is under way, and the result arrives afterwards.
    """
    stage = Stage()
    stage.produce("a")
    request = stage.begin(CheckHealth(), hold=None if is_answered else kind("Inventory"))
    assert stage.player.losses.is_permitted == is_answered

    stage.do(LoseDisk("b1"))
    if not is_answered:
        stage.release()

    assert stage.result(request) == YES
    assert not stage.player.losses.allows("b2")


def test_liveness_is_required_after_a_permitted_loss_even_of_a_majority():
    """A delayed move lists a damaged copy just after a healthy result, and then a disk is lost.

    Only one intact copy is left. But the operator was told that one loss is safe, so the segment
    keeps its guarantees (it is not `forfeited`), and must heal.
    """
    stage = Stage(4)
    stage.produce("a")
    stage.roll()
    moved, lost, _ = stage.brokers()
    stage.coordinate(4, suspects=[moved], hold=kind("MoveReplica"))
    stage.do(DamageCopy(spare_of(stage), stage.segment().id))
    assert stage.ask(CheckHealth()) == YES
    stage.release()

    stage.do(LoseDisk(lost))

    assert len(stage.player.losses.intact(stage.segment())) == 1
    assert stage.player.losses.forfeited == set()
    stage.serve()


def test_a_health_check_that_never_reports_healthy_is_a_violation():
    """The edit inverts a condition, so that a vnode that knows all disks counts as an obstacle."""
    stage = Stage()
    with edited("health", "or not knows_disks", "or knows_disks"):
        assert broken_in(stage, stage.serve) == {"health_says_yes_once_all_is_healed"}


# The sweep.


def spare_of(stage):
    """The one broker that is not a replica of the segment."""
    (spare,) = set(stage.network.layout.brokers) - set(stage.brokers())
    return spare


def move_to_a_lost_spare(*, is_third_short):
    """The coordinator has a view from after the move, and reports from before two losses."""
    stage = Stage(4)
    stage.produce("a")
    (good, unlucky, third), spare = stage.brokers(), spare_of(stage)
    stage.is_cut = lambda message: is_third_short and message.to == third
    stage.produce("b")
    stage.roll()
    stage.coordinate(4, suspects=[good], hold=kind("MoveReplica"))
    stage.tick("c2", hold=kind("ListTopics"))
    stage.do(LoseDisk(spare))
    stage.do(LoseDisk(unlucky))
    stage.release()
    assert good not in stage.brokers()
    return stage, good


@pytest.mark.parametrize(
    ("guard", "is_third_short"),
    [("True", True), ("report is not None and _is_whole(report, segment)", False)],
)
def test_a_sweep_without_fresh_reports_removes_a_needed_copy(guard, is_third_short):
    """A replica has moved off a good broker, and two listed disks were lost since they reported.

    The coordinator c2 must keep the unlisted good copy. If it checks nothing, or trusts reports
    from before the move, it deletes that copy.
    """
    stage, _ = move_to_a_lost_spare(is_third_short=is_third_short)
    stage.tick("c2")
    stage.serve()

    with edited("coordinator", "report is not None and _is_confirmed(report, segment)", guard):
        stage, _ = move_to_a_lost_spare(is_third_short=is_third_short)

        assert broken_in(stage, lambda: stage.tick("c2")) == {"no_needed_copy_is_removed"}


def test_the_fault_model_forbids_losing_the_last_complete_copy_even_if_unlisted():
    stage, good = move_to_a_lost_spare(is_third_short=True)

    assert not stage.player.losses.allows(good)


def test_the_sweep_is_not_blamed_for_losses_while_its_order_is_under_way():
    """The order to delete a moved copy is safe when it is sent.

    All listed disks are lost before it arrives, so it deletes the last copy, but violates nothing.
    """
    stage = Stage(4)
    stage.produce("a")
    stage.roll()
    stage.coordinate(suspects=stage.brokers()[:1], hold=kind("Remove"))
    for broker in stage.brokers():
        stage.do(LoseDisk(broker))

    assert broken_in(stage, stage.release) == set()
    assert stage.player.losses.holders(stage.segment()) == set()


# Costs.


def short_absence(stage):
    """Seal a segment, and suspect one of its brokers for seven rounds of the coordinator."""
    stage.produce("a")
    stage.roll()
    stage.coordinate(7, suspects=stage.brokers()[:1])


def three_producers(stage):
    """Start three produces, and hold back the followers' confirmations."""
    for value in "abc":
        stage.begin(batch(value), hold=kind("Holds"))


@pytest.mark.parametrize(
    ("story", "edit", "cost"),
    [
        (
            short_absence,
            ("coordinator", " and disk.broker not in spared", ""),
            "no_short_absence_moves_a_segment",
        ),
        (
            three_producers,
            ("store", "follower not in lead.sent and ", ""),
            "no_record_is_replicated_over_and_over",
        ),
    ],
)
def test_needless_work_is_a_cost_and_no_harm(story, edit, cost):
    """One edit ignores the grace period, and the other resends records that are still under way.

    Each violates only an invariant on costs, which `demands_causes=False` switches off.
    """

    def broken(**plan):
        stage = Stage(4, grace=8)
        story(stage)
        return broken_in(stage, lambda: stage.end_faults(Serve(0, ("t",), **plan)))

    assert broken() == set()
    with edited(*edit):
        assert (broken(), broken(demands_causes=False)) == ({cost}, set())
