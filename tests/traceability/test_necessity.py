"""Each invariant catches a defect that no other does, or has a listed reason to be kept.

An entry of `necessity.toml` (`PAGE`) has that defect as `change`, with the scope (small cluster)
that shows it, or else that reason as `stays`.
"""

import json
from collections import Counter
from dataclasses import replace

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.prove.contracts.names import invariant_names
from malachi_model.checker.report.lookup.citations import spec_invariant_names
from malachi_model.checker.report.malachi.bugs.explanations import searched_invariants
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.tools.traceability.necessity import (
    PAGE,
    UNCOUNTED,
    Necessity,
    NecessityResult,
    best_entries,
    check_entry,
    entry_problems,
    find_entry,
    format_entries,
    read_entries,
    required_invariants,
)
from malachi_model.extensions.tools.traceability.necessity_report import (
    MEASURE,
    OF_A_REPAIR,
    PROVED,
    TEMPTING,
    exemptions,
)

SMALL = 2_000
"""Scopes of fewer states are tried at each run of the tests; the command tries all."""
SAMPLE = [each for each in read_entries().values() if each.change and each.states < SMALL]


def listed(invariant: str) -> Necessity:
    """What is listed for an invariant."""
    return read_entries()[invariant]


def test_every_invariant_has_a_defect_that_only_it_catches_or_a_reason_to_stay() -> None:
    assert list(entry_problems()) == []


def test_every_invariant_without_a_necessity_entry_has_an_exemption() -> None:
    """Each invariant has either an entry or an exemption, and never both.

    It is exempt if the unchanged protocol violates it (`TEMPTING`), if only the prover checks it
    (`PROVED`), or if it belongs to the benchmark model FenceCore (`MEASURE`) or to a repair.
    """
    exempt = {each.invariant: each.why for each in exemptions()}
    broken = {counterexample.invariant for counterexample in COUNTEREXAMPLES}

    assert not exempt.keys() & read_entries().keys()
    assert (
        set(spec_invariant_names()) | searched_invariants().keys()
        == exempt.keys() | read_entries().keys()
    )
    assert Counter(exempt.values()) == {
        TEMPTING: 18,
        PROVED: 18,
        MEASURE: 8,
        OF_A_REPAIR: len(OF_REPAIRS),
    }
    assert {invariant for invariant, why in exempt.items() if why == TEMPTING} <= broken
    assert {invariant for invariant, why in exempt.items() if why == PROVED} <= set(
        invariant_names()
    )


def test_the_command_says_why_an_invariant_is_exempt(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    code = run(["defects", "--only", "a_refresh_never_takes_the_view_back"])

    said = capsys.readouterr().out
    assert code == Exit.NOTHING
    assert said.startswith(f"apart, for {TEMPTING}:\n  a_refresh_never_takes_the_view_back: ")
    golden("defects", said)


def test_the_necessity_file_is_in_its_canonical_format() -> None:
    in_order = [
        listed(invariant.name)
        for invariant in required_invariants()
        if listed(invariant.name).states != UNCOUNTED
    ]

    assert PAGE.read_text("utf-8") == format_entries(in_order)


@pytest.mark.slow
@pytest.mark.long_except(every=6)
@pytest.mark.parametrize("entry", SAMPLE, ids=lambda entry: entry.invariant)
def test_each_listed_defect_is_caught_by_its_invariant_alone(entry: Necessity) -> None:
    assert list(check_entry(entry).problems()) == []


def test_most_invariants_catch_a_defect_that_no_other_does() -> None:
    stays = [each for each in read_entries().values() if each.stays]

    assert len(stays) * 3 < len(read_entries())


def test_each_reason_to_keep_an_invariant_has_at_least_40_characters() -> None:
    assert [
        each.invariant for each in read_entries().values() if each.stays and len(each.stays) < 40
    ] == []


def test_a_defect_caught_by_two_invariants_shows_neither_to_be_necessary() -> None:
    """The defect D50 writes to a retired range, which violates two invariants in the scope "split".

    The range takes a record, and the control plane lists an active segment for it.
    """
    assert find_entry(DEFECTS_BY_NAME["D50"], "split") is None


def test_a_wrong_necessity_entry_is_reported(golden) -> None:
    """Each wrong result gives one problem.

    In turn: the invariant holds, another one breaks too, the search is unfinished, and the number
    of states has changed.
    """
    entry = Necessity("a_restart_keeps_nothing", "D116", "recover", 1)
    good = NecessityResult(entry, falls=True, others=None, states=1, is_whole=True)
    where = "a_restart_keeps_nothing: D116 in recover"

    wrong = [
        replace(good, falls=False),
        replace(good, others="a_law"),
        replace(good, is_whole=False),
        replace(good, states=2),
    ]

    assert list(good.problems()) == []
    for each in wrong:
        (problem,) = each.problems()
        golden("defects", problem, where)


def test_numbered_defects_and_small_scopes_are_preferred_as_evidence() -> None:
    # The invariant, the defect, the scope, and its number of states.
    nameless, large, small = (
        Necessity("a_law", "short_words", "read", 5),
        Necessity("a_law", "D09", "roll", 9),
        Necessity("a_law", "D10", "batches", 7),
    )

    assert best_entries([nameless, large, small]) == {"a_law": small}


@pytest.mark.slow
def test_the_command_runs_the_defect_that_only_the_named_invariant_catches(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    code = run(["defects", "--only", SAMPLE[0].invariant])

    said = capsys.readouterr().out
    assert code == Exit.OK
    assert f"{SAMPLE[0].change} in {SAMPLE[0].scope}: " in said
    golden("defects", said)


def test_the_command_says_why_an_invariant_without_its_own_defect_is_kept(
    capsys: pytest.CaptureFixture[str],
) -> None:
    staying = next(each for each in read_entries().values() if each.stays)

    code = run(["defects", "--only", staying.invariant, "--format", "json"])

    (row,) = json.loads(capsys.readouterr().out)["only"]
    assert code == Exit.NOTHING
    assert (row["change"], row["stays"], row["problems"]) == (None, staying.stays, [])


@pytest.mark.parametrize(
    "arguments",
    [
        ["--only", "a_law_of_nobody"],
        ["--only", "--strength"],
        ["--look", "D09"],
    ],
)
def test_invalid_arguments_are_a_usage_error(
    arguments: list[str], capsys: pytest.CaptureFixture[str], golden
) -> None:
    code = run(["defects", *arguments])

    assert code == Exit.USAGE
    golden("defects", capsys.readouterr().err)
