"""Shows without the crash model why a store has to sync the cut of a torn record."""

import shutil
from contextlib import closing

import pytest

from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import start_over_pipes
from malachi_model.extensions.target.model.playing.stage import small_layout
from malachi_model.extensions.target.model.simulator.nodes import first_nodes
from malachi_model.extensions.target.roles.durability.workloads import (
    OWN,
    ROOT,
    append,
    arrival,
    batch_at,
    segment_of,
)
from malachi_model.extensions.target.roles.under_test.programs import Programs
from malachi_model.reference.target.events import Start
from malachi_model.reference.target.messages import ListCopies
from testbed.defects.stores import VARIANTS


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")
def test_an_append_that_overtakes_the_cut_of_a_torn_record_loses_a_confirmed_batch(tmp_path):
    """The test edits the store's log by hand, as two power losses could.

    The second leaves the rest of a torn record behind a newer one. The store then no longer lists
    its copy, although it had confirmed the first batch.
    """
    command = VARIANTS["cut-not-synced"].argv
    programs = Programs({"store": lambda: start_over_pipes(command, Limits())}, tmp_path)
    store, segment = first_nodes(small_layout())["b1"], segment_of(ROOT, 0, OWN)

    def copies_after_a_start(fresh_id, *, is_blank=False):
        programs.boot("b1", store, is_blank=is_blank, is_killed=False)
        programs.step("b1", Start(fresh_id))
        return programs.step("b1", arrival("c1", ListCopies()))[0].message.copies

    with closing(programs):
        programs.handshake()
        copies_after_a_start(OWN.id, is_blank=True)
        programs.step("b1", append(segment, batch_at(segment, 100)))
        programs.step("b1", append(segment, batch_at(segment, 103, size=6000)))

        # The first power loss tears the second batch. The store cuts it off, and appends a frame.
        log = programs.folder_of("b1", store) / "wal"
        torn = log.read_bytes()[:-100]
        log.write_bytes(torn)
        assert segment.id in copies_after_a_start(1)

        # The second power loss keeps that frame, but not the cut.
        repaired = log.read_bytes()
        log.write_bytes(repaired + torn[len(repaired) :])
        assert segment.id not in copies_after_a_start(2)
