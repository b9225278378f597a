"""The explorer on the target protocol, as the page and the terminal use it.

The first segment, t/r0/s0, is placed on the stores b3 (its primary), b4 and b1. A panel is
"excused" if the faults exceed what the protocol guarantees to survive. T05 is a seeded defect.
"""

import io
import json
from random import Random
from xml.etree.ElementTree import fromstring

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.cases.call_cases import run_case
from malachi_model.checker.model.cases.case_files import parse
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.tools.explorer.screens import answer, handle_request, link_with_file
from malachi_model.extensions.tools.explorer.stepping.screen_types import ScreenRequest
from malachi_model.extensions.tools.explorer.terminal import box_lines
from malachi_model.extensions.tools.explorer.views.links import ExplorerError


def ask(link, **request):
    """Request the explorer's screen for a link."""
    return handle_request(ScreenRequest(link, **request))


def choose(screen, *words):
    """Take, for each of the words, the first choice that has it."""
    for each in words:
        token = next(choice.token for choice in screen.choices if each in choice.label)
        screen = ask(screen.link, take=(token,))
    return screen


def picture(screen, side=0):
    """The picture of the cluster on an explorer screen, as text."""
    return "\n".join(box_lines(screen.sides[side].picture))


def test_a_record_outlives_the_disk_of_its_primary():
    screen = choose(ask("target"), "produce", "all messages", "b3 loses its disk")
    screen = choose(screen, "consume", "all messages")

    assert "=> the records at 0, cursor (source 0, offset 1)" in picture(screen)
    assert screen.sides[0].verdict == "No invariant is broken"


def after_losing(*brokers):
    """The explorer's screen after a record is produced and these brokers lose their disks."""
    losses = (f"{each} loses its disk" for each in brokers)
    return choose(ask("target"), "produce", "all messages", *losses)


@pytest.mark.slow
@pytest.mark.parametrize("brokers", [("b3", "b4"), ("b3", "b4", "b1")])
def test_a_run_that_loses_most_copies_is_not_shown_as_a_success(brokers):
    lost = after_losing(*brokers)

    for screen in (lost, choose(lost, "the faults end")):
        (side,) = screen.sides
        assert side.verdict == "More disks or copies were lost than the protocol survives"
        assert (side.is_excused, side.violations) == (True, [])
        assert f"t/r0/s0: {3 - len(brokers)} of 3" in side.notes[0]
        assert "guarantees do not apply" in side.notes[1]
        assert "liveness is not required" in side.notes[1]
        (invariant,) = (
            each for each in side.invariants if each.startswith("No acknowledged record is lost")
        )
        assert "not guaranteed" in invariant


@pytest.mark.slow
@pytest.mark.parametrize(("brokers", "is_told"), [(("b3",), False), (("b3", "b4", "b1"), True)])
def test_a_saved_run_says_if_it_has_lost_most_copies(brokers, is_told, tmp_path, capsys):
    ended = choose(after_losing(*brokers), "the faults end")
    (case := tmp_path / "lost.toml").write_text(ask(ended.link, save=True).saved)

    assert run(["judge", str(case)]) == (Exit.UNDETERMINED if is_told else Exit.OK)

    said = capsys.readouterr().out
    assert ("Intact copies of t/r0/s0: 0 of 3" in said) == is_told
    assert ("liveness is not required" in said) == is_told


@pytest.mark.slow
def test_the_end_of_the_faults_has_its_own_verdict_and_keeps_the_users_request():
    healed = choose(after_losing("b3"), "the faults end")

    assert healed.sides[0].verdict.startswith("The cluster serves and heals")
    assert not healed.sides[0].is_excused
    assert not any("not guaranteed" in each for each in healed.sides[0].invariants)
    assert any("MoveReplica of t/r0/s0" in each for each in healed.messages)
    assert "p1.1: produce 1 record to t, key a => stored at offset 0 of t/r0\n" in picture(healed)
    assert choose(healed, "ms pass").sides[0].verdict == "No invariant is broken"


@pytest.mark.slow
def test_a_request_that_leaves_the_picture_is_not_marked_as_gone():
    # The picture shows only the last six requests. An older one has to vanish, and must not stay
    # in view with the mark of an item that the step has removed.
    screen = choose(ask("target"), *["asks f1"] * 7)

    assert "p7.1" in picture(screen)
    assert "p1.1" not in picture(screen)


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [("b3", "b4"), ("c1", "c2"), ("f1", "f2")])
def test_liveness_is_not_due_until_the_stopped_nodes_restart(nodes):
    stopped = choose(after_losing(), *(f"{each} crashes" for each in nodes), "the faults end")
    restarted = choose(stopped, *(f"{each} restarts" for each in nodes), "the faults end")

    assert stopped.sides[0].verdict.startswith("Liveness is not required")
    assert stopped.sides[0].is_excused
    assert " ".join(nodes) in stopped.sides[0].notes[-1]
    assert restarted.sides[0].verdict.startswith("The cluster serves and heals")


def test_going_back_keeps_the_run_until_another_step_is_taken():
    """Taking the run's next step (`ahead`) keeps the run.

    Another step branches, and `left` links back.
    """
    done = choose(ask("target"), "produce", "all messages")

    back = ask(done.link, at=2)
    forward = ask(back.link, take=(back.ahead,))
    branched = choose(back, "(lost)")

    assert (forward.at, forward.labels, forward.left) == (3, done.labels, None)
    assert branched.labels[-1] == "f1 -> v1: OpenSegment in t for p1.1 (lost)"
    assert ask(branched.left[0]).labels == done.labels


def test_a_defect_opens_at_its_violation_and_can_be_compared_with_the_true_roles():
    # With T05, a primary acknowledges a batch that only it has stored.
    screen = ask("T05", beside="specified", draw=True)

    assert screen.breaking == [screen.at]
    assert screen.choices == []
    assert screen.sides[0].violations[0].rule_id == "TGT-8"
    assert screen.sides[1].notes[0].startswith(f"Under these rules, step {screen.at} cannot")
    assert screen.sides[1].violations == []
    assert "Append p1.1" in "".join(fromstring(screen.diagram).itertext())  # noqa: S314 - our own picture

    swapped = ask(screen.link, swap=True)

    assert (swapped.at, swapped.beside, swapped.breaking) == (screen.at - 1, "T05", [])


@pytest.mark.slow
def test_a_scope_opens_where_its_search_begins():
    screen = ask("target-healing")

    assert screen.at > 0
    assert "sealed at" in picture(screen)


def test_a_saved_run_with_a_defect_opens_again_as_a_file():
    saved = ask("T05", save=True)

    opened = ask(str(link_with_file("explored.toml", saved.saved)))

    assert (opened.labels, opened.breaking) == (saved.labels, saved.breaking)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_any_choices_lead_to_a_link_and_a_case_that_play_again(seed):
    dice, screen = Random(seed), ask("target")
    for _ in range(12):
        assert len({each.token for each in screen.choices}) == len(screen.choices)
        group = dice.choice(sorted({each.group for each in screen.choices}))
        choices = [each for each in screen.choices if each.group == group]
        screen = ask(screen.link, take=(dice.choice(choices).token,))

    again = json.loads(answer(json.dumps({"link": screen.link, "save": True})))["screen"]
    played = run_case(parse(again["saved"]))

    assert [each.said for each in played.taken] == again["labels"][1:] == screen.labels[1:]
    assert played.broken == ()


@pytest.mark.parametrize(
    ("link", "more", "said"),
    [
        ("open=target&steps=deliver~00000000", {}, "step 1 of this link cannot happen"),
        ("target", {"beside": "D02"}, "there is no rule for the target called 'D02'"),
        ("target", {"search": 5}, "check --protocol target"),
        ("target", {"save": True}, "at least one step"),
        ("T999", {}, "there is no defect 'T999'"),
        ("open=target&revision=99", {}, "revision 99 of the target protocol is unknown"),
        ("open=target&revision=x", {}, "`revision` is no number"),
        ("open=target&revision=1", {"beside": "T71"}, "which lacks T71"),
        ("open=T999&steps=next", {}, "revision 1 .* has no stored run 'T999'"),
    ],
)
def test_what_cannot_be_done_is_refused(link, more, said):
    with pytest.raises(ExplorerError, match=said):
        ask(link, **more)


def test_the_terminal_takes_steps_by_number(monkeypatch, capsys):
    # The first choice is a produce, and then it is "all messages arrive".
    monkeypatch.setattr("sys.stdin", io.StringIO("1\n1\nq\n"))

    assert run(["explore", "target", "--terminal"]) == Exit.OK
    assert "=> stored at offset 0 of t/r0" in capsys.readouterr().out


@pytest.mark.parametrize("line", ["roll --protocol target", "T05 --repaired"])
def test_an_option_for_another_protocol_gets_one_line(line, capsys):
    assert run(["explore", "--terminal", *line.split()]) == Exit.USAGE
    assert capsys.readouterr().err.count("\n") == 1


def test_the_help_has_the_words_of_the_target_and_only_commands_that_work(capsys, monkeypatch):
    monkeypatch.setattr("sys.stdin", io.StringIO("?\n"))

    assert run(["explore", "--protocol", "target", "--terminal"]) == Exit.OK

    printed = capsys.readouterr().out
    assert "[0: p1.1]: The record" in printed
    assert [each for each in ("latch", " edge", "lesson", "Search") if each in printed] == []
