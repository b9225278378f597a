"""An order to remove a copy goes to a broker, whose disk may be newer than its inventory."""

from extensions.target.tests.support.target_stage import Stage, kind
from malachi_model.extensions.target.model.simulator.actions import LoseDisk


def test_late_inventories_of_lost_disks_remove_no_copy_from_the_disks_that_replaced_them():
    # The coordinator c2 gets the old disks' inventories only after c1 has healed all three new
    # ones. Their copies then look unlisted, but removing them would delete the record everywhere.
    stage = Stage()
    stage.produce("a")
    stage.roll()
    stage.tick("c2", hold=kind("Inventory"))
    for broker in stage.brokers():
        stage.do(LoseDisk(broker))
        stage.coordinate()
    assert stage.segment().moves == 3

    stage.tick("c2", lose=kind("Inventory"))
    stage.release()
    stage.tick("c2")

    assert stage.values() == ["a"]
