"""The data of the target's moving picture: its frames, reasons, copies and lessons.

`ask` returns the explorer's screen for a link, and `choose` takes steps by their labels.
`after_losing` produces one record (p1.1, on b3, b4 and b1) and wipes the named brokers' disks;
"b3#1" is b3 with a new disk. A head is an active segment, and a revision a version of the protocol.
"""

import io
import json
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from extensions.target.tests.explorer.test_target_explorer import after_losing, ask, choose, picture
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.explorer.target_film import film_of
from malachi_model.extensions.target.explorer.target_old_runs import old_run
from malachi_model.extensions.target.explorer.target_walk import TargetWalk, open_target
from malachi_model.extensions.target.model.defects.catalogue import defects_in
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.simulator.actions import Fire
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.tools.explorer.screens import link_with_file
from malachi_model.extensions.tools.explorer.stepping.lessons import target_lessons
from malachi_model.extensions.tools.explorer.views.links import ExplorerError
from malachi_model.reference.target.messages import Send

RELEASED = Path(__file__).parents[4] / "tests" / "data" / "released" / "target-links.json"


def played_on(screen, **request):
    """Go on until the cluster is at rest, and return each screen."""
    screens = [ask(screen.link, go_on=True, **request)]
    while not screens[-1].film.is_at_rest:
        assert len(screens) < 100
        screens.append(ask(screens[-1].link, go_on=True, **request))
    return screens


def after(name, label):
    """Return the screen after the first step of a stored run that begins with the label."""
    labels = ask(name).labels
    return ask(name, at=next(at for at, each in enumerate(labels) if each.startswith(label)))


@pytest.mark.parametrize("old", json.loads(RELEASED.read_text()), ids=lambda it: it["label"][:12])
def test_a_released_link_opens_at_the_same_step(old):
    screen = ask(old["link"])

    assert (screen.at, len(screen.labels) - 1) == (old["at"], old["steps"])
    assert screen.labels[screen.at] == old["label"]
    assert "revision=1" in screen.link
    assert "revision 1 of the protocol" in screen.notices[-1]
    assert not any("whether healing" in choice.label for choice in screen.choices)


@pytest.mark.slow
@pytest.mark.long_except(every=10)
@pytest.mark.parametrize("name", sorted(defects_in(1).keys() - {"T35", "T48"}))
def test_the_stored_run_of_a_released_defect_breaks_at_its_last_step(name):
    """T35 has no stored run, and the released run of T48 breaks no promise."""
    steps = len(old_run(name, 1).steps)

    assert ask(f"open={name}&steps={','.join(['next'] * steps)}").breaking == [steps]


@pytest.mark.slow
def test_a_released_link_follows_the_stored_run_of_its_release():
    """Today's run of T136 lacks this step. The link that the screen offers has to keep it too."""
    screen = ask("open=T136&revision=4&rule=T136&version=ada09b03&at=1&steps=next")

    assert screen.labels[1:] == ask(screen.link).labels[1:] == ["c2 crashes"]


def test_a_run_keeps_its_revision_in_its_link_and_in_its_case():
    # A link with steps and no revision is of revision 1, in which a vnode sends no probes.
    for opened, is_probed in (("target", True), ("open=target&steps=none", False)):
        done = ask(choose(ask(opened), "produce", "all messages").link, save=True)

        assert any("Probe" in label for label in done.labels) == is_probed
        assert ask(str(link_with_file("explored.toml", done.saved))).labels == done.labels


@pytest.mark.long_except(every=4)
@pytest.mark.slow_except("target-lesson-1")
@pytest.mark.parametrize("name", target_lessons())
def test_a_lesson_leads_to_its_question_and_each_role_cites_a_rule(name):
    """The lesson is played to its end.

    It stops at each task, whose step must be in the marked menu. A lesson ends in a violation
    exactly if it runs with a defect (`rule`).
    """
    lesson, screen, tasks = target_lessons()[name], ask(name), []
    while not screen.guide.answers:
        film = screen.film
        if film.frame in film.stops:
            tasks.append(screen.guide.text)
            assert screen.ahead in [choice.token for choice in film.menus[film.due]]
            assert film.due not in [flight.id for flight in film.flights if flight.is_routine]
        screen = ask(screen.link, go_on=True)
        if screen.film.actor and "crashes" not in screen.labels[screen.at]:
            assert any(reason.spec_rules for reason in screen.film.reasons)

    assert tasks == [task.text for task in lesson.tasks]
    assert sum(each.is_right for each in screen.guide.answers) == 1
    assert bool(screen.breaking) == bool(lesson.rule)


@pytest.mark.parametrize(("name", "harmed"), [("target-lesson-2", 1), ("target-lesson-4", 0)])
def test_without_the_guard_of_a_lesson_an_acknowledged_record_is_cut_off(name, harmed):
    # `harmed` is the panel with the defect: lesson 2 shows it beside, and lesson 4 runs with it.
    screen = ask(name, at=999, beside=target_lessons()[name].beside)

    assert "lies above a seal" in screen.sides[harmed].violations[0].invariant
    assert "✗]* (lost)" in picture(screen, harmed)
    assert screen.sides[1 - harmed].violations == []
    assert "sealed at" in picture(screen, 1 - harmed)
    assert "✗]* (lost)" not in picture(screen, 1 - harmed)


def test_a_reader_leaves_a_lesson_and_comes_back():
    lesson = ask("target-lesson-2")
    away = choose(lesson, "b1 crashes")
    back = ask(away.link, at=away.guide.back)

    assert (back.guide, back.labels) == (lesson.guide, lesson.labels)
    assert ask(back.left[0]).labels == away.labels


def test_the_terminal_plays_a_lesson_with_its_reasons(monkeypatch, capsys):
    """The user types `n` (next) seven times to reach the question, and gives answer 2."""
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n" * 7 + "a 2\n"))

    assert run(["explore", "target-lesson-1", "--terminal"]) == Exit.OK

    printed = capsys.readouterr().out
    assert "why (TGT-7)" in printed
    assert "Right." in printed


@pytest.mark.parametrize(("typed", "has_faults"), [("", False), ("m\n", True)])
def test_a_lesson_in_the_terminal_lists_all_steps_only_on_request(
    monkeypatch, capsys, typed, has_faults
):
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))

    assert run(["explore", "target-lesson-2", "--terminal"]) == Exit.OK

    printed = capsys.readouterr().out
    assert "Type `m` to list all" in printed
    assert ("b4 dies for good" in printed) == has_faults


def test_the_same_message_gets_the_reason_of_the_code_that_ran():
    # b3 has its copy, and b4 a blank disk. In lesson 4, a defect lets b4 answer all the same.
    (sound,) = after("target-lesson-3", "c1 -> b3: Fence").film.reasons
    (blank,) = after("target-lesson-3", "c1 -> b4: Fence").film.reasons
    (wrong,) = after("target-lesson-4", "c1 -> b4: Fence").film.reasons

    assert [each.spec_rules[0].id for each in (sound, blank, wrong)] == ["TGT-9"] * 3
    assert [each.is_defect for each in (sound, blank, wrong)] == [False, False, True]
    assert sound.guards == []
    assert f"# {blank.guards[0]}" in [line.strip() for line, _ in blank.code]
    assert [line.strip() for line, has_run in blank.code if has_run][-1] == "return store, ()"


@pytest.mark.parametrize(
    ("lesson", "step", "rule_id"),
    [
        (1, "b4 -> b3: Holds", "TGT-8"),
        (1, "v1 -> b3: Probe", "TGT-55"),
        (3, "v1 -> b4: CheckDisk", "TGT-24"),
    ],
)
def test_a_reason_begins_with_the_rule_that_explains_its_step(lesson, step, rule_id):
    reasons = after(f"target-lesson-{lesson}", step).film.reasons

    assert rule_id in [reason.spec_rules[0].id for reason in reasons if reason.spec_rules]


def test_a_message_that_the_explorer_has_never_seen_is_drawn():
    @dataclass(frozen=True, slots=True)
    class Ping:
        """Asks a store whether it is there."""

        attempt: int

    roles = replace(Roles(), coordinator=lambda node, _: (node, (Send("b1", Ping(1)),)))
    walk = TargetWalk(open_target("target", ""), "specified")
    walk.player = Player(walk.subject.layout, roles)
    walk.play("", Fire("c1"))

    film = film_of(walk, walk)

    (flight,) = film.flights
    assert (flight.kind, flight.meaning, flight.is_routine) == ("Ping", Ping.__doc__, False)
    assert {"Deliver", "Drop"} <= {choice.label for choice in film.menus[flight.id]}


@pytest.mark.long
def test_left_alone_the_cluster_heals_and_polling_is_passed_over():
    *shown, rest = played_on(after_losing("b3"))

    kinds = {each.film.arrived.kind for each in shown if each.film.arrived}
    assert {"Fence", "RecordSeal", "Tail", "MoveReplica"} <= kinds
    assert kinds.isdisjoint({"ListCopies", "Inventory", "ListTopics", "View"})
    assert "on b3#1 b4 b1, sealed at 1" in picture(rest)
    assert ask(rest.link, go_on=True).labels == rest.labels
    assert ask("target", go_on=True, shows_routine=True).labels[1:] == ["f1 ticks"]


def test_a_held_message_stays_in_flight_even_if_the_run_had_delivered_it():
    sent = after("target-lesson-1", "f1 -> b3: Append")
    slow = next(flight for flight in sent.film.flights if flight.to == "b4")

    rest = played_on(sent, held=(slow.id,))[-1]

    assert rest.film.flights == [slow]
    # The primary's empty reminder still arrives, and so b4 catches up without the held message.
    assert "b3 -> b4: Replicate no records of t/r0/s0" in rest.labels
    assert picture(rest).count("[0: p1.1 ✓]") == 3


@pytest.mark.slow
def test_the_end_of_the_faults_is_shown_action_by_action_and_each_has_a_link():
    """The choice "the faults end" is one step with many frames.

    Those around the seal are opened by number.
    """
    ended = choose(after_losing("b3"), "the faults end")
    seal = next(at for at, each in enumerate(ended.film.frames) if "RecordSeal" in each.label)

    before, sealed = ask(ended.link, frame=seal - 1), ask(ended.link, frame=seal)

    assert ("|seal 1|" in picture(before), "|seal 1|" in picture(sealed)) == (False, True)
    assert (sealed.at, sealed.choices) == (ended.at, [])
    assert sealed.sides[0].verdict == "No invariant is broken"
    assert ask(sealed.link) == ask(before.link, go_on=True) == sealed
    with pytest.raises(ExplorerError, match="`frame` is no number"):
        ask("open=target&frame=x")


def test_a_dead_broker_has_no_copies_and_counts_as_a_lost_disk():
    dead = choose(after_losing(), "b3 dies")

    assert picture(dead).count("[0: p1.1 ✓]") == 2
    assert "b3" not in dead.film.menus
    assert choose(dead, "b4 dies").sides[0].verdict.startswith("More disks or copies were lost")


def test_a_node_offers_an_old_message_once_more():
    """Delivering a duplicate of a `Replicate` counts as a fault, and b4 confirms it again."""
    done = after_losing()
    (old,) = (choice for choice in done.film.menus["b4"] if "Replicate offset 0" in choice.label)

    film = ask(ask(done.link, take=(old.token,)).link).film

    assert (film.arrived.kind, film.frames[-1].kind) == ("Replicate", "fault")
    assert [flight.kind for flight in film.flights] == ["Holds"]


def test_only_revision_1_opens_a_head_on_lost_disks():
    """Two disks are lost before the first produce.

    Later revisions probe, and list the new disks.
    """
    steps = ("b3 loses", "b4 loses", "produce", "all messages")

    old, new = choose(ask("open=target&revision=1"), *steps), choose(ask("target"), *steps)

    assert old.sides[0].verdict.startswith("The protocol has listed disks")
    assert "on b3#1 b4#2 b1, open" in picture(new)
    assert "=> stored at offset 0" in picture(new)


def test_a_head_is_shown_as_proposed_until_a_majority_is_present():
    one, two = (after("target-lesson-1", f"{each} -> v1: Present") for each in ("b3", "b4"))

    assert "on b3 b4 b1, proposed: 1 present" in picture(one)
    assert "proposed" not in picture(two)
    assert "TGT-55" in [
        spec_rule.id for reason in two.film.reasons for spec_rule in reason.spec_rules
    ]


@pytest.mark.long
def test_a_broker_is_replaced_by_the_requests_that_a_frontend_offers():
    """b5 is added and b3 retired. The cluster is healed only after it has moved b3's copy."""
    changes = ("add the broker b5", "all messages", "retire the broker b3", "all messages")
    check = ("whether healing", "all messages")
    waiting = choose(after_losing(), *changes, *check)

    *shown, rest = played_on(waiting)

    assert "b5 (not joined)" in picture(after_losing())
    assert "b5 (not joined)" not in picture(waiting)
    assert "b3 (retired)" in picture(waiting)
    assert "=> not healed: t/r0/s0 lists the retired broker b3" in picture(waiting)
    assert "Members" not in {each.film.arrived.kind for each in shown if each.film.arrived}
    assert "=> healed" in picture(choose(rest, *check))


def test_after_a_split_a_batch_is_divided_and_the_parent_has_a_last_page():
    split = choose(ask("target"), "split", "all messages")

    done = choose(split, "produce 2 records", "all messages", "consume t/r0", "all messages")

    assert picture(done).count("stored at offset 0") == 2
    assert "goes on in t/r1 and t/r2" in picture(done)


def test_the_records_of_a_long_segment_share_cells_up_to_each_end():
    """Six records are on all three copies, and are drawn as one cell.

    Only the primary has the seventh.
    """
    full = choose(ask("target"), *["produce", "all messages"] * 6)

    drawn = picture(choose(full, "produce", "Request", "Append"))

    assert drawn.count("[0-5: 6 records ✓]") == 3
    assert drawn.count("[6: p1.7]") == 1


def test_a_step_of_revision_1_is_explained_by_its_frozen_code():
    steps = len(old_run("T05", 1).steps)

    reasons = ask(f"open=T05&steps={','.join(['next'] * steps)}").film.reasons

    assert reasons
    assert all("revision1.zip/" in reason.place and reason.code for reason in reasons)


def test_a_reason_quotes_only_what_a_function_does():
    """A reason quotes just the first sentence of the docstring of the function that ran."""
    screens = [after("target-lesson-1", step) for step in ("v1 -> f1: View", "b3 -> f1: Stored")]

    quoted = [reason.sentence for each in screens for reason in each.film.reasons]
    assert (
        "Pass a reply to the job that asked for it, and ignore it if that job has ended." in quoted
    )
    assert [each for each in quoted if ". " in each or not each.endswith(".")] == []
