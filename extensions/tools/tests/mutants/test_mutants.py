"""Mutants: which there are, what type checker and journal keep, and what a run comes to.

A mutant is the reference with one small automatic edit, and is named `module:function:operator:n`.
It is killed if an assertion or an invariant fails, and survives if nothing notices it. Accepted
survivors are listed with a reason. The journal lets an interrupted run resume.
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.verdicts import (
    conclude,
)
from malachi_model.extensions.tools.commands.mutants import mutants_checklist, print_score
from malachi_model.extensions.tools.mutants import mutation_run as running
from malachi_model.extensions.tools.mutants.mutants import (
    Survivor,
    mutants_named,
    mutants_of,
    outdated_survivors,
    sample_mutants,
    survivors,
    well_typed_names,
)
from malachi_model.extensions.tools.mutants.mutation_run import (
    ROOT,
    Journal,
    MutantScore,
    MutantSets,
    as_json,
    is_selected,
)
from malachi_model.extensions.tools.mutants.operators import Module
from malachi_model.extensions.tools.mutants.patches import is_importable
from malachi_model.reference import rolling
from tests.support.harness.named_mutants import mutant_named
from tests.support.outputs.schemas import validator

REFERENCE = ROOT / "reference"

CHANGES = {
    "comparison_changed": ("a < b", {"a <= b", "a >= b"}),
    "connective_swapped": ("a and (b or c)", {"(a or (b or c))", "a and ((b and c))"}),
    "operand_dropped": ("a and b", {"(a)", "(b)"}),
    "not_dropped": ("not a", {" a"}),
    "condition_negated": ("b if a else c", {"b if not a else c"}),
    "branch_taken": ("a if b < c else c", {"(a)", "(c)"}),
    "filter_dropped": ("[x for x in a if x]", {"[x for x in a ]"}),
    "sum_changed": ("(a + b) * c", {"(a - b) * c", "((a)) * c", "(a + b) + c", "((a + b))"}),
    "off_by_one": ("Offset(a * 2)", {"Offset(a * 3)", "Offset(a * 1)", "Offset((a * 2) + 1)"}),
    "last_for_first": ("a[0]", {"a[-1]"}),
    "word_changed": ("f(a, strict=True)", {"f(a, strict=False)"}),
    "min_for_max": ("min(a)", {"max(a)"}),
    "order_reversed": ("sorted(x for x in a)", {"sorted((x for x in a), reverse=True)"}),
    "field_not_updated": ("replace(a, x=b, y=c)", {"replace(a, y=c)", "replace(a, x=b)"}),
    "union_dropped": ("(*a, b)", {"(b,)", "(*a,)"}),
    "argument_swapped": ("f(a, b)", {"f(b, a)"}),
    "wrong_parameter": ("b", {"a", "c"}),
    "stale_value": ("g(b)", {"a"}),
    "wrong_member": ("State.ACTIVE", {"State.SEALED"}),
    "repeats_kept": ("sorted(set(b))", {"sorted((b))"}),
    "wrong_reply": ("replies.NoSuchTopic()", {"replies.NoVnode()"}),
}
"""For each operator that changes an expression: one, and all that it is changed into."""


def page(folder: Path, source: str) -> Module:
    """Write the source as the only module of a temporary `reference` folder."""
    path = folder / "reference" / "some.py"
    path.parent.mkdir(exist_ok=True)
    path.write_text(source, "utf-8")
    return Module("some", path)


def changed(folder: Path, source: str, operator: str) -> set[str]:
    """The sources of all mutants that one mutation operator makes of `source`."""
    made = mutants_of(page(folder, source).path.parent)
    return {mutant.source for mutant in made if mutant.name.split(":")[2] == operator}


@pytest.mark.parametrize("operator", CHANGES)
def test_an_operator_changes_an_expression_into_these_and_no_others(
    operator: str, tmp_path: Path
) -> None:
    written, others = CHANGES[operator]
    source = "def f(a: int, b: int, c: int) -> int:\n    return {}\n"

    made = changed(tmp_path, source.format(written), operator)

    assert made == {source.format(other) for other in others}


def test_a_guard_a_step_and_a_condition_are_left_out(tmp_path: Path) -> None:
    source = "def f(a: list) -> None:\n    if a:\n        return\n    a.append(1)\n"

    assert changed(tmp_path, source, "guard_dropped") == {
        "def f(a: list) -> None:\n    pass\n    a.append(1)\n"
    }
    assert changed(tmp_path, source, "step_dropped") == {
        "def f(a: list) -> None:\n    if a:\n        return\n    pass\n"
    }


CASES = """def f(a: int) -> int:
    match a:
        case 1 | 2:
            return 7
        case b:
            return b
"""


def test_a_match_case_is_mutated_to_take_the_body_or_a_pattern_of_the_previous_case(
    tmp_path: Path,
) -> None:
    assert changed(tmp_path, CASES, "case_as_before") == {CASES.replace("return b", "return 7")}
    assert changed(tmp_path, CASES, "alternative_moved") == {
        CASES.replace("1 | 2", kept).replace("case b", f"case {moved} | b")
        for kept, moved in (("1", "2"), ("2", "1"))
    }


def test_a_match_case_is_not_given_a_body_with_unbound_names(tmp_path: Path) -> None:
    source = CASES.replace("1 | 2", "[c]").replace("return 7", "return c")

    assert changed(tmp_path, source, "case_as_before") == set()


def test_constants_and_defaults_change_too(tmp_path: Path) -> None:
    source = "MOST = 3\n\n\ndef f(a: int = 0) -> int:\n    return a\n"

    assert changed(tmp_path, source, "off_by_one") == {
        source.replace("3", "4"),
        source.replace("3", "2"),
        source.replace("0", "1"),
    }


def test_no_annotation_decorator_or_docstring_changes(tmp_path: Path) -> None:
    source = '@cache(maxsize=1)\ndef f(a: "x < 1") -> "y < 1":\n    """1 < 2."""\n    return a\n'

    assert mutants_of(page(tmp_path, source).path.parent) == ()


@pytest.mark.long
def test_names_are_unique_and_each_is_another_program() -> None:
    every = mutants_of(REFERENCE)

    names = {mutant.name for mutant in every}
    sources = {(mutant.page.name, mutant.source) for mutant in every}

    assert len(names) == len(sources) == len(every)


def test_a_mutant_is_named_from_the_folder_that_was_asked_for(tmp_path: Path) -> None:
    (tmp_path / "inner").mkdir()
    (tmp_path / "inner/rule.py").write_text("def f(a):\n    return a + 1\n", "utf-8")

    for folder, module in ((tmp_path, "inner.rule"), (tmp_path / "inner", "rule")):
        assert {it.name.partition(":")[0] for it in mutants_of(folder)} == {module}


@pytest.mark.slow
def test_removing_one_mutant_keeps_the_rest_of_the_sample() -> None:
    every = mutants_of(REFERENCE / "releases")
    some = sample_mutants(every, 300, seed=0)

    without = sample_mutants([mutant for mutant in every if mutant != some[0]], 299, seed=0)

    assert len(every) > len(some)
    assert without == some[1:]
    assert sample_mutants(every, 300, seed=1) != some


def test_only_a_mutant_that_exists_is_found_by_its_name(tmp_path: Path) -> None:
    folder = page(tmp_path, "N = 2\ndef f(a):\n    return a + 1\n").path.parent
    names = [mutant.name for mutant in mutants_of(folder)]
    unknown = ["some:f:off_by_one:9", "some:g:off_by_one:1", "other:f:off_by_one:1", ""]

    assert [*mutants_named([*names, *unknown], folder)] == names


def test_a_mutant_is_asked_for_by_its_name_or_how_it_begins() -> None:
    mutant = mutant_named("rolling:owe_roll:guard_dropped:1")

    assert all(is_selected(mutant, [name]) for name in ("rolling", "rolling:owe_roll", mutant.name))
    assert not is_selected(mutant, ["roll"])


@pytest.mark.slow
def test_what_the_type_checker_refuses_is_no_mutant(tmp_path: Path) -> None:
    source = "def f(a: int, b: str) -> int:\n    return a + len(b)\n\n\nSOME = f(1, '')\n"
    made = mutants_of(page(tmp_path, source).path.parent)
    (tmp_path / "spec").mkdir()
    (tmp_path / "spec" / "nothing.py").touch()
    (tmp_path / "pyproject.toml").write_text("[tool.mypy]\nstrict = true\n", "utf-8")

    passed = well_typed_names(made, tmp_path)

    refused = [mutant.source for mutant in made if mutant.name not in passed]
    assert refused
    assert all("f('', 1)" in each or "len(a)" in each for each in refused)
    assert any("a - len(b)" in mutant.source for mutant in made if mutant.name in passed)


@pytest.mark.slow
def test_a_complaint_about_the_unchanged_reference_is_no_verdict(tmp_path: Path, golden) -> None:
    """The source has a type error before any mutation, so mypy cannot sort out the mutants."""
    made = mutants_of(page(tmp_path, "def f(a: int) -> str:\n    return a + 1\n").path.parent)
    (tmp_path / "spec").mkdir()
    (tmp_path / "spec" / "nothing.py").touch()
    (tmp_path / "pyproject.toml").write_text("", "utf-8")

    with golden.raises("mutants", CommandError):
        well_typed_names(made, tmp_path)


def test_a_constant_that_breaks_its_module_does_not_import(tmp_path: Path) -> None:
    made = mutants_of(page(tmp_path, "FIRST = (2,)[0]\n").path.parent)

    assert {mutant.change.split()[-1]: is_importable(mutant) for mutant in made} == {
        "(3,)[0]": True,
        "(1,)[0]": True,
        "(2,)[1]": False,
    }


@pytest.mark.slow
def test_each_listed_survivor_is_a_mutant_of_the_reference_with_a_reason() -> None:
    existing = mutants_named([each.name for each in survivors()], REFERENCE)

    assert outdated_survivors(survivors(), existing.values()) == []
    assert [each.name for each in survivors() if len(each.reason) < 20] == []


def test_a_journal_goes_on_behind_its_last_whole_line(tmp_path: Path) -> None:
    """The entry "b" is cut off, as by a crash. Resuming drops it, and appends after "a"."""
    path = tmp_path / "journal"
    kept = Journal(path, "these", resume=False)
    kept.append_line("tried", {"name": "a"})
    with path.open("a", encoding="utf-8") as stream:
        stream.write('["tried", {"name": "b"')

    again = Journal(path, "these", resume=True)
    again.append_line("tried", {"name": "c"})

    assert Journal(path, "these", resume=True).entries("tried") == [{"name": "a"}, {"name": "c"}]


def test_a_journal_of_other_sources_is_refused(tmp_path: Path, golden) -> None:
    """The second argument identifies the source code for which the journal was written."""
    Journal(tmp_path / "journal", "these", resume=False)

    with golden.raises("mutants", CommandError):
        Journal(tmp_path / "journal", "those", resume=True)


KILLED = mutant_named("rolling:owe_roll:guard_dropped:1")
SURVIVES = mutant_named("rolling:_is_open:sum_changed:1")
RAISES = mutant_named("rolling:_clear_roll:guard_dropped:1")
ENTRIES: Mapping[str, Mapping[str, object]] = {
    KILLED.name: {"verdict": "killed", "by": "a test", "how": "assertion"},
    SURVIVES.name: {"verdict": "survived", "by": None, "how": None},
    RAISES.name: {"verdict": "raised", "by": "a test", "how": "exception"},
}
LISTED = Survivor(SURVIVES.name, SURVIVES.change, "nobody sees it")
SITES = MutantSets((KILLED, SURVIVES, RAISES), frozenset(), (KILLED, SURVIVES, RAISES))
RESULT = MutantScore(SITES, ENTRIES, (LISTED,), is_whole=True)


def exit_code_for(result):
    """The exit code of `mutants` for this result."""
    return conclude(mutants_checklist(result, None, is_interrupted=False)).exit_code


def test_mutants_that_only_raise_do_not_count_in_the_kill_rate(golden) -> None:
    """`RESULT` has one killed mutant, one survivor and one that raises, so the rate is 1 of 2."""
    assert RESULT.kill_rate() == 0.5
    golden("mutants", RESULT.problems())


def test_no_kill_rate_is_required_of_mutants_selected_by_name() -> None:
    assert replace(RESULT, has_share=False).problems() == []


def test_a_survivor_that_is_not_listed_fails_a_run(golden) -> None:
    result = replace(RESULT, listed=())

    golden("mutants", result.problems())
    assert exit_code_for(result) is Exit.BROKEN


def test_a_listed_survivor_that_is_noticed_fails_a_run(golden) -> None:
    listed = Survivor(KILLED.name, KILLED.change, "nobody sees it")

    problems = replace(RESULT, listed=(LISTED, listed)).problems()

    golden("mutants", problems)


def test_a_listed_survivor_that_changed_fails_a_run(golden) -> None:
    problems = replace(RESULT, listed=(replace(LISTED, change="a => b"),)).problems()

    golden("mutants", problems)


def test_a_survivor_of_the_tests_alone_is_undecided_even_beside_a_caught_mutant() -> None:
    # A run is whole only if it has searched scopes as well as run tests.
    result = replace(RESULT, listed=(), is_whole=False)

    assert exit_code_for(result) is Exit.UNDETERMINED


def test_a_run_with_untried_mutants_is_unfinished() -> None:
    known = {name: entry for name, entry in ENTRIES.items() if name != KILLED.name}

    result = replace(RESULT, found=known)

    assert result.untried == [KILLED]
    assert exit_code_for(result) is Exit.UNFINISHED


def test_an_empty_selection_of_mutants_exits_as_nothing_selected() -> None:
    assert (
        exit_code_for(MutantScore(MutantSets((), frozenset(), ()), {}, (), is_whole=True))
        is Exit.NOTHING
    )


def test_a_run_says_which_survived_and_the_share_of_each_module(
    capsys: pytest.CaptureFixture[str],
) -> None:
    print_score(RESULT)

    said = capsys.readouterr().out
    assert f"{SURVIVES.name}  reference/rolling.py:{SURVIVES.line}" in said
    assert "nobody sees it" in said
    assert "rolling 1 1 1 50.0%" in " ".join(said.split())
    assert "killed: 1 by assertion" in said


def test_the_json_of_a_run_keeps_to_its_schema() -> None:
    report = {"schema": "malachi-model/mutants/1", **as_json(RESULT, 0, RESULT.problems())}

    validator("mutants").validate(json.loads(json.dumps(report)))
    assert (report["killed"], report["survived"], report["raised"]) == (1, 1, 1)


def test_without_a_checkout_the_command_says_what_is_missing(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    monkeypatch.setattr("malachi_model.extensions.tools.commands.mutants.ROOT", tmp_path)

    code = run(["mutants"])

    assert code == Exit.USAGE
    golden("mutants", capsys.readouterr().err)


def test_a_mutant_is_judged_by_the_most_specific_tests_that_it_can_afford() -> None:
    mutant = mutant_named("rolling:_is_open:comparison_changed:1")
    probe = ("rolling", mutant.line)
    # Each test's seconds, and how many other statements it runs. Tests are ordered by statements *
    # (1 + seconds), and 99 s is over a mutant's budget.
    entries = [("broad", 1.0, 9), ("narrow", 1.0, 1), ("long", 99.0, 1), ("quick", 0.1, 2)]
    reaches = running.catchers_by_probe(
        [
            {"name": name, "seconds": seconds, "reached": [probe] + [("rolling", 0)] * more}
            for name, seconds, more in entries
        ]
    )

    catchers = running.catchers_of(mutant, reaches)

    assert [catcher.name for catcher in catchers] == ["quick", "narrow", "broad", "long"]
    assert [catcher.name for catcher in running.within_budget(catchers)] == [
        "quick",
        "narrow",
        "broad",
    ]


def test_a_constant_is_judged_by_all_that_reach_its_module() -> None:
    """Each test has the (module, line) pairs that it ran.

    For a constant, any line of its module counts.
    """
    mutant = mutant_named("vnodes:constants:off_by_one:1")
    reaches = running.catchers_by_probe(
        [
            {"name": "here", "seconds": 1.0, "reached": [("vnodes", 66)]},
            {"name": "elsewhere", "seconds": 1.0, "reached": [("rolling", 66)]},
        ]
    )

    assert [catcher.name for catcher in running.catchers_of(mutant, reaches)] == ["here"]


def test_only_test_files_about_the_reference_are_run_against_mutants() -> None:
    files = running.relevant_test_files(ROOT)

    assert "tests/reference/rolling/test_rolling.py" in files
    assert not [name for name in files if "test_mutants" in name or "test_search" in name]
    assert rolling.__name__ == "malachi_model.reference.rolling"


@pytest.mark.slow
def test_the_mutants_of_a_function_are_listed_with_their_changes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "rolling.py").symlink_to(REFERENCE / "rolling.py")  # all modules would take seconds
    monkeypatch.setattr(
        "malachi_model.extensions.tools.commands.mutants.mutants_of", lambda _: mutants_of(tmp_path)
    )

    code = run(["mutants", "rolling:_is_open", "--list"])

    lines = capsys.readouterr().out.splitlines()
    assert code == Exit.OK
    assert (
        "rolling:_is_open:comparison_changed:1  return now - fencing.sent_at < window"
        " => return now - fencing.sent_at <= window" in lines
    )
    assert all(line.startswith("rolling:_is_open:") for line in lines)
