"""A counterexample of the target is simplified, and told so that it explains itself.

The *target* is the redesigned protocol. A *defect* is a mistake seeded into one of its roles. A
story marks with "^" the step in which a defect or an edit first matters.
"""

import os
import re
import subprocess
import sys
from dataclasses import replace

import pytest

from malachi_model.checker.model.cases.case_types import Heading
from malachi_model.checker.report.common.edited_code import Ran, edited_code_lines
from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.versions.edits import Edit, OldVersion
from malachi_model.extensions.target.model.defects.catalogue import target_defect_named
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.playing.stage import ROOT, TOPIC, Stage, small_layout
from malachi_model.extensions.target.model.random.random_runs import Run, play_script
from malachi_model.extensions.target.model.random.simplifying import simplified, variant_of
from malachi_model.extensions.target.model.simulator.actions import Ask, Fire
from malachi_model.extensions.target.model.simulator.nodes import OldTopic, Roles
from malachi_model.extensions.target.model.target_cases import case_of_run, run_target_case
from malachi_model.extensions.target.report.target_causes import cause_of, program_cause
from malachi_model.extensions.target.report.target_stories import counterexample_lines
from malachi_model.reference.target.messages import AddBroker
from malachi_model.reference.target.values import Disk, Log, Settings, Topic
from malachi_model.spec.maps import Map
from testbed.checkouts import Checkout
from testbed.pinned_patches import DESIGN_CHANGES, patched

EARLY_ACK = target_defect_named("T05")
RETIRED_LOG_OMITTED = """
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.playing.player import ViolationError
from malachi_model.extensions.target.model.random.simplifying import simplified
from malachi_model.extensions.target.model.playing.stage import ROOT, Stage, small_layout
from malachi_model.extensions.target.report.target_stories import counterexample_lines
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.messages import Consume
from malachi_model.reference.target.values import Policy
from malachi_model.spec.commands import SplitRange

stage = Stage(small_layout(4, default_policy=Policy(retention=RetentionPolicy(max_bytes=0))))
try:
    stage.produce("a")
    children = stage.ask(SplitRange(ROOT)).range_ids
    stage.coordinate(3)
    for child in children:
        stage.ask(Consume(child, "start", 10), at="f2")
except ViolationError:
    print(*counterexample_lines(simplified(Run(stage.player, tuple(stage.script)))), sep="\\n")
"""


@pytest.fixture(scope="module")
def early_ack():
    """The simplified counterexample of the defect that acknowledges too early."""
    return simplified(EARLY_ACK.play())


@pytest.mark.slow
def test_simplifying_reduces_the_cluster_the_names_and_the_numbers():
    """The run begins with six brokers, unusual settings, and a topic at offset 2**53 and segment
    255. It shrinks to three brokers, the defaults and one request, and still shows the defect.
    """
    layout = small_layout(6, "abcabc", replicas=5, patience=3, grace=2)
    layout = replace(layout, topics=(OldTopic(TOPIC, 2, 1 << 53, 255),))
    arrangement = replace(EARLY_ACK.shown_in, layout=layout, arrange=_busy_producers)

    run = simplified(arrangement.play(EARLY_ACK.roles, "a large run"))

    small = run.player.network.layout
    assert EARLY_ACK.caught_by in run.broken
    assert (small.frontends, small.coordinators, len(small.brokers)) == (("f1",), ("c1",), 3)
    assert small.settings == Settings(small.settings.first_disks)
    assert (small.topics[0].next_offset, small.topics[0].next_segment) == (0, 0)
    assert [step.request for step in run.script if isinstance(step, Ask)] == [("p1", 1)]
    assert play_script(small, run.script, EARLY_ACK.roles).broken == run.broken


def _busy_producers(stage):
    """A run with needless steps and a long key, which the simplifier can remove."""
    stage.roll()
    stage.coordinate(2)
    stage.produce("a", at="f2", key=b"a long key")


def test_the_story_begins_with_the_client_and_marks_the_step_to_blame(early_ack):
    """The opening names a step.

    That step is the Append, has the only mark, and shows the early reply.
    """
    story = "\n".join(counterexample_lines(early_ack))
    opening = " ".join(story.partition("\n\n")[0].split())
    blamed = re.search(r"first matters in step (\d+)", opening)[1]

    assert opening.startswith("What happened: The client p1 asked to produce")
    assert 'was told "stored at offset 0' in opening
    assert re.search(rf" {blamed}\. f1 -> b\d: Append.*(\n {{5,}}.*)*\n +\^ THE DEFECT", story)
    assert story.count("^") == 1
    assert re.search(r"with it: +sends b\d -> f1: Stored", story)


def test_a_program_is_marked_where_it_first_differs_from_the_reference(early_ack):
    """Treating the defective role as a user's program marks the same steps as
    knowing the defect.
    """

    def marked(cause):
        return [at for at, mark in enumerate(cause.marks(early_ack)) if mark]

    assert marked(program_cause(early_ack)) == marked(cause_of(early_ack)) != []


def broken_as_a_case(run):
    """Return the invariants that a run violates if it is saved and then replayed."""
    result = run_target_case(case_of_run(run, Heading("saved", ""), None))
    return {each.invariant for each in result.broken}


def test_a_variant_in_a_smaller_cluster_names_no_broker_that_is_gone():
    """A run adds b4 and names it in a coordinator's tick. Without b4, both mentions must go.

    Otherwise its saved case would be refused for naming an unknown broker.
    """
    stage = Stage(small_layout(3, newcomers=1))
    stage.ask(AddBroker(Disk("b4", 0)))
    stage.do(Fire("c1", frozenset({"b1", "b4"})))
    whole = variant_of(Run(stage.player, tuple(stage.script)))

    run = whole._replace(layout=small_layout(3)).play(Roles())

    assert run.script == (Fire("c1", frozenset({"b1"})),)
    assert broken_as_a_case(run) == set()


def test_a_log_whose_records_have_expired_does_not_print_like_a_new_one():
    new, expired = (Topic(TOPIC, logs=Map({ROOT: Log(start)})) for start in (0, 2))

    assert wording.topic_text(new) != wording.topic_text(expired)


def test_only_the_edited_lines_that_ran_are_shown():
    """Pretend that one line used to be `return 0`.

    `Ran` has the lines that ran before and after the edit. If neither version ran, nothing is
    shown. An old line that did not run is shown as "...".
    """
    path = "reference/target/values.py"
    now = (INSTALLED / path).read_text("utf-8")
    line = "        return self.start + self.requests.index(request)"
    old = now.replace(line, "        return 0")
    edit = Edit("Span.offset_of", path, 1, OldVersion("", "", lambda _: old))
    place = {(str(INSTALLED / path), now.splitlines().index(line) + 1)}

    assert edited_code_lines([edit], Ran(set(), set())) == []
    assert edited_code_lines([edit], Ran(set(), place))[-2:] == ["-     ...", f"+ {line[4:]}"]
    assert edited_code_lines([edit], Ran(place, place))[-2] == "-     return 0"


@pytest.mark.long
def test_an_edit_that_blanks_a_log_in_a_view_explains_itself(tmp_path):
    """The patch omits a split range's log from views once its records have expired.

    So a consumer of a child is not told what it has missed. The story must mark the Fetch, and show
    the added code.
    """
    copy = Checkout(tmp_path)
    with patched(copy, DESIGN_CHANGES / "hard-to-read.patch"):
        done = subprocess.run(
            [sys.executable, "-c", RETIRED_LOG_OMITTED],
            cwd=copy.root,
            env=os.environ | copy.variables,
            capture_output=True,
            text=True,
            check=True,
        )

    story = " ".join(done.stdout.split())
    assert 'before the edit, the client is told "caught up, skips offset 0 of t/r0' in story
    assert "the broker b1," in story
    assert story.count("^") == 1
    assert re.search(r"Fetch [^^]*\^ THE EDIT MATTERS HERE without it: .* expired below 1", story)
    assert "+ def _is_of_use(" in story
