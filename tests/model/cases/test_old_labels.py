"""A batch is `stored at` its offsets, and links and cases that say `ends at` still load.

A *label* is the text of a step. In it, `f2.1` is the first batch of the frontend f2.
"""

import random
import re
from dataclasses import replace

import pytest

from malachi_model.checker.model.cases.old_labels import accepted_wordings, is_same_value
from malachi_model.checker.model.malachi.scopes.building import build_model
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.extensions.archive.scopes.naming import settings_named
from malachi_model.extensions.tools.explorer.screens import ScreenRequest, handle_request
from malachi_model.extensions.tools.explorer.stepping.stages import ModelStepper
from testbed.releases import released

BATCH = r"f\d\.\d"
STORED = re.compile(rf"({BATCH})\b.* stored at (\d+)(?: to (\d+))?")


def walked(scope, batches):
    """Yield each state of seeded random walks, with its stage and the records of each batch."""
    setup = replace(settings_named(scope), **{"batches": batches} if batches else {})
    stage = ModelStepper(build_model(scope, setup), scope_named(scope).show)
    for seed in range(60):
        path, chance = [stage.first], random.Random(seed)
        while len(path) < 20 and (choices := stage.choices(path)):
            path.append(stage.take(path, chance.choice(choices).token))
            yield path[-1], stage, setup.records


@pytest.mark.long_except(every=4)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("scope", "batches", "wording"),
    [
        ("race-raft", ((2,), (3,)), "is stored at 2 to 4"),
        ("restart-raft", ((2,), (2,)), "after the restart and is stored at 0 to 1"),
        ("failover-raft", ((1,), (2,)), "and b2 and is stored at 1 to 2"),
        ("split-raft", None, "reaches r0.s0 and is stored at 1"),
    ],
)
def test_a_batch_is_said_to_be_stored_at_the_offsets_of_its_records(scope, batches, wording):
    """Wherever a random walk says "stored at A to B", the batch's records are at these offsets.

    `batches` has the batch sizes of each frontend. `wording` is a label that the walks must reach.
    """
    labels = set()
    for visit, stage, records in walked(scope, batches):
        labels.add(visit.label)
        values = [f"{name} {value}" for name, value in stage.values(visit).items()]
        offsets = {
            (record.value, offset)
            for copies in stage.cluster(visit).copies.values()
            for log in copies.values()
            for offset, record in enumerate(log.records, log.start)
        }
        for said in (visit.label, *(each for each in values if each.startswith("batch"))):
            assert not re.search(rf"{BATCH}\b.* ends at", said)
            if found := STORED.search(said):
                batch, first, last = records[found[1]], int(found[2]), int(found[3] or found[2])
                assert last - first + 1 == len(batch), said
                assert {(each.value, at) for at, each in enumerate(batch, first)} <= offsets, said

    assert any(each.endswith(wording) for each in labels), labels


@pytest.mark.parametrize(
    ("label", "older"),
    [
        ("f2.1 reaches s0 and is stored at 2 to 4", "f2.1 reaches s0 and ends at {}"),
        ("f2.1 reaches r1.s0 and is stored at 4", "f2.1 reaches r1.s0, and ends at {}"),
        ("f2 hears that f2.1 is stored at 2 to 4", "f2 hears that f2.1 ends at {}"),
        (
            "f2.1 reaches s0 at b3 and b1 and is stored at 2 to 4; b2 is ahead",
            "f2.1 reaches s0 at b3 and b1 and ends at {}; b2 refuses it",
        ),
    ],
)
def test_an_older_label_names_the_last_offset_and_no_other(label, older):
    """Each batch ends at offset 4, so the old wording is accepted only with that number."""
    assert [last for last in range(6) if older.format(last) in accepted_wordings("", label)] == [4]


def test_an_older_value_names_the_last_offset_and_no_other():
    got = "answered: stored at 2 to 4"

    assert [n for n in range(6) if is_same_value("batch f1.1", f"answered: ends at {n}", got)] == [
        4
    ]


@pytest.mark.parametrize("name", ["lesson-1", "lesson-2", "lesson-3", "lesson-4"])
def test_a_released_link_opens_in_the_new_wording_and_says_that_it_fits(name, golden):
    """The explorer opens the lesson links of the release 9734c5a, which say "ends at"."""
    screen = handle_request(ScreenRequest(released("9734c5a", "links")[name]["link"]))

    assert any("is stored at" in each for each in screen.labels)
    (notice,) = screen.notices
    golden("explore", re.sub(r"\b[0-9a-f]{8}\b", "VERSION", notice))
