"""The arranged races of a role's test: those that show the seeded defects, and some restarts."""

from collections.abc import Mapping

from malachi_model.checker.model.defects.target import arrangements
from malachi_model.checker.model.defects.target.arrangements import ADD_VNODE, BIND, FIRST
from malachi_model.checker.model.defects.target.seeding import Arrangement, arranged
from malachi_model.checker.model.network.actions import DamageCopy, LoseDisk, Restart
from malachi_model.checker.model.network.stage import Stage, batch, kind


def _restart_all(stage: Stage) -> None:
    for node in stage.network.nodes:
        stage.do(Restart(node))


@arranged()
def stores_tick(stage: Stage) -> None:
    """The timers of the stores fire while a batch waits for its followers."""
    stage.begin(batch("a"), lose=kind("Replicate"))
    stage.tick(*stage.network.layout.brokers)


@arranged(brokers=4)
def restart_with_all_kinds_of_copies(stage: Stage) -> None:
    """All nodes restart when copies are open, fenced, moved, removed and damaged."""
    stage.produce("a")
    stage.roll()
    _, one, other = stage.brokers()
    stage.coordinate(6, suspects=[one])
    stage.produce("b")
    stage.do(DamageCopy(other, FIRST))
    _restart_all(stage)


@arranged()
def restart_during_a_handover(stage: Stage) -> None:
    """All nodes restart after a new disk, a command, a commit and a handover that got lost."""
    stage.do(LoseDisk(stage.network.layout.brokers[0]))
    stage.coordinate(1)
    stage.ask(BIND, repeat=kind("Operate"))
    stage.ask(arrangements.commit(1))
    stage.begin(ADD_VNODE, lose=kind("Handover"))
    _restart_all(stage)


@arranged()
def restart_after_a_handover(stage: Stage) -> None:
    """Both vnodes restart, and then a handover and a command arrive again."""
    stage.ask(ADD_VNODE, repeat=kind("Handover"))
    stage.ask(BIND, repeat=kind("Operate"))
    stage.ask(arrangements.commit(1))
    for node in ("v1", "v2"):
        stage.do(Restart(node))
    stage.release()


RACES: Mapping[str, Arrangement] = {
    each.arrange.__name__.replace("_", "-"): each
    for each in (
        arrangements.plain_requests,
        arrangements.plain_commands,
        *vars(arrangements).values(),
        stores_tick,
        restart_with_all_kinds_of_copies,
        restart_during_a_handover,
        restart_after_a_handover,
    )
    if isinstance(each, Arrangement)
}
"""By name. Those without faults come first, since a new program fails there."""
