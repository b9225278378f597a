"""The obligations of a coordinator: what it proposes is safe, however old its knowledge is."""

from itertools import combinations

from malachi_model.checker.model.network import guarantees
from malachi_model.checker.model.network.history import (
    History,
    removal_requests,
    same_broker,
    same_disk,
)
from malachi_model.checker.model.network.nodes import Event, crashed
from malachi_model.checker.prove.paths import ExcludedError
from malachi_model.checker.prove.target import arbitrary, changes
from malachi_model.checker.prove.target.arbitrary import NAME, ROOT
from malachi_model.checker.prove.target.frontend_steps import require_views
from malachi_model.checker.prove.target.history import key_of
from malachi_model.checker.prove.target.scene import Scene
from malachi_model.checker.support.formulas import Formula, all_equal, all_of, any_of, ascending
from malachi_model.reference.target.closing import Closing
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Start, Tick
from malachi_model.reference.target.messages import Inventory, MoveReplica, Status
from malachi_model.reference.target.values import Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, SegmentId

# What the state of a coordinator guarantees.


def an_inventory_was_once_true(history: History, inventory: Inventory) -> Formula:
    """[TGT-46] A coordinator keeps an inventory as a store has sent it."""
    return guarantees.inventory(history, "c1", inventory)


def a_coordinator_files_by_sender(
    inventories: Map[Broker, Inventory], closings: Map[SegmentId, Closing]
) -> Formula:
    """[TGT-46] An inventory is kept under its broker, and a closing under its segment."""
    return all_of(
        *(same_broker(broker, it.disk.broker) for broker, it in inventories.items()),
        *(all_equal(key_of(key), key_of(it.segment.id)) for key, it in closings.items()),
    )


def a_move_follows_the_report_of_a_whole_copy(
    history: History, coordinator: Coordinator, move: MoveReplica
) -> Formula:
    """[TGT-49] A coordinator asks for a move only when the new disk has reported a whole copy."""
    end = history.segment(move.segment_id).seal_end
    return any_of(
        *(
            all_of(same_disk(inventory.disk, move.new), ascending(end, report.end))
            for inventory in coordinator.inventories.values()
            if (report := inventory.copies.get(move.segment_id)) is not None
        )
    )


# Any coordinator.


def _any_inventory(
    scene: Scene, broker: Broker, segment_id: SegmentId, *statuses: Status
) -> Inventory:
    name = f"inventory {broker}"
    has_copy = scene.may(f"{name} has a copy")
    copies = {segment_id: arbitrary.report(scene, name, statuses)} if has_copy else {}
    inventory = Inventory(arbitrary.disk_on(scene, name, broker), Map(copies))
    scene.consider(inventory.disk)
    scene.assume(an_inventory_was_once_true(scene.before, inventory))
    return scene.give(inventory)


def _knowledge(scene: Scene) -> tuple[Topic | None, list[Inventory]]:
    """Return a view and inventories for a tick. Each case varies what one kind of order needs."""
    case = scene.pick("it knows", "a listing", "one inventory", "two inventories", "no view")
    if case == "a listing":
        scene.has_racks = False
        return arbitrary.view(scene, "view", scene.bounds.segments), []
    scene.has_retention = False
    view = arbitrary.view(scene, "view", 1, ("created",))
    if case == "two inventories":
        scene.has_racks = False
        listed = view.logs[ROOT].segments
        if not listed or listed[0].seal is None:
            raise ExcludedError("only healing looks at two inventories at once")
        pair = scene.pick("they are from", *combinations(scene.brokers, 2))
        statuses = Status.FENCED, Status.DAMAGED
        return view, [_any_inventory(scene, each, listed[0].id, *statuses) for each in pair]
    broker, statuses = scene.pick("it is from", *scene.brokers), (*Status,)[:3]
    inventory = _any_inventory(scene, broker, arbitrary.segment_id(scene, range_id=ROOT), *statuses)
    return (None if case == "no view" else view), [inventory]


def take_step(scene: Scene, kind: type) -> None:
    """Let any coordinator take one step on any event of a kind."""
    closing = arbitrary.closing(scene, "closing", ROOT if kind is Tick else None)
    before = Coordinator(scene.settings, closings=Map({closing.segment.id: closing}))
    event: Event
    if kind is Start:
        event, before = Start(scene.integer("fresh_id", 0)), crashed(before)  # type: ignore[assignment]
    elif kind is Tick:
        view, inventories = _knowledge(scene)
        views = Map() if view is None else Map({NAME: view})
        by_broker = Map((each.disk.broker, each) for each in inventories)
        before = replace(before, views=views, inventories=by_broker)
        # Suspicion only chooses among moves, and the case of one inventory has every move.
        is_varied = len(inventories) == 1
        suspects = arbitrary.suspects(scene, "it suspects") if is_varied else frozenset()
        event = Tick(scene.integer("now"), suspects)
    else:
        event = arbitrary.delivery(scene, kind, "c1")
    after = scene.step(before, event)

    if isinstance(event, Tick):
        _note_requests(scene, before, event.now)
    require_views(scene, *after.views.values())
    scene.require(a_coordinator_files_by_sender, after.inventories, after.closings)
    for inventory in after.inventories.values():
        scene.require_unless_given(an_inventory_was_once_true, inventory)
    for each in after.closings.values():
        scene.require_unless_given(arbitrary.a_closing_has_only_answers_to_its_fences, each)
    for _, message in scene.sends:
        if isinstance(message, MoveReplica):
            scene.require(a_move_follows_the_report_of_a_whole_copy, scene.history, before, message)
    scene.require_guarantees(*scene.sends)


def _note_requests(scene: Scene, coordinator: Coordinator, now: int) -> None:
    """Let the history know which segments are over a limit by this coordinator's clock."""
    for view in coordinator.views.values():
        for range_id in sorted(view.logs):
            for segment_id, is_requested in removal_requests(scene.settings, view, range_id, now):
                it = scene.history.segment(segment_id)
                scene.change(changes.request_removal(it, is_requested))
