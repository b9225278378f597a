"""`check` holds each default scope to the record of how often each invariant is judged there.

The record, `counts.txt`, covers the *counted* scopes. For each invariant, it has the number of
cases, and how many `met` its precondition. A check is *lost* if either falls to zero.
"""

import json
from dataclasses import replace

import pytest

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.scopes import counts, sizes
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES, scope_named
from malachi_model.checker.search.chosen_invariants import build_without_invariants
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.support.exits import Exit

NAME = "overlap-raft"
SCOPE = scope_named(NAME)
RECORD = counts.recorded_counts()
INVARIANT = next(name for name, each in RECORD[NAME].items() if each.met not in {"0", "-"})


@pytest.fixture
def record(tmp_path, monkeypatch):
    """A copy of the record, which `check` reads and writes in place of the checkout's."""
    for file in (counts.PATH, sizes.FOLDER / "scopes.toml", sizes.GENERATED / "layers.txt"):
        (tmp_path / file.name).write_bytes(file.read_bytes())
    others = [tmp_path / f"{it.parents[1].name}.toml" for it in sizes.files_of_extensions()]
    for file, copy in zip(sizes.files_of_extensions(), others, strict=True):
        copy.write_bytes(file.read_bytes())
    monkeypatch.setattr(sizes, "files_of_extensions", lambda: others)
    monkeypatch.setattr(counts, "PATH", tmp_path / "counts.txt")
    monkeypatch.setattr(sizes, "FOLDER", tmp_path)
    monkeypatch.setattr(sizes, "GENERATED", tmp_path)
    counts.recorded_counts.cache_clear()
    yield counts.PATH
    counts.recorded_counts.cache_clear()


def test_every_counted_scope_and_no_other_is_on_record():
    assert RECORD.keys() == {
        each.name for each in ALL_SCOPES if each.is_counted and not each.is_uncut
    }


def test_a_scope_with_one_run_claims_only_the_invariants_that_it_reaches():
    """Such a scope checks many invariants, but counts as a test only of those that apply in it.

    Here, the run has a recovery, and truncates no copy.
    """
    scope = scope_named("client-lone-record")

    met = {invariant.name: invariant.met for invariant in search(scope.build()).laws}

    claimed = {name for name in met if counts.is_claimed(scope, name)}
    assert claimed == {name for name in met if met[name]}
    assert "a_recovery_learns_where_the_range_ends" in claimed
    assert met["a_cut_copy_ends_at_the_edge"] == 0


@pytest.mark.slow_except("client-late")
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("name", ["race", "split-again-raft", "client-late"])
def test_the_counts_depend_on_neither_engine_nor_workers(name):
    """Compare the plain engine with the compiled one, on one and on three workers."""
    ways = Options("plain"), *(Options("compiled", n, plain_states=7) for n in (1, 3))

    for options in ways:
        report = search(scope_named(name).build(), options=options)
        assert {
            invariant.name: counts.invariant_counts(invariant) for invariant in report.laws
        } == RECORD[name]


def test_an_invariant_that_is_dropped_fails_the_check_until_it_is_recorded(
    record, monkeypatch, capsys, golden
):
    weaker = replace(SCOPE, build=lambda: build_without_invariants(SCOPE.build, [INVARIANT]))
    monkeypatch.setattr(selected_scopes, "scope_named", lambda *_: weaker)
    before = record.read_text().splitlines()

    assert run(["check", NAME]) == Exit.BROKEN
    assert capsys.readouterr().out.startswith(f"{NAME}: changed, ")
    assert run(["check", NAME, "--format", "json"]) == Exit.BROKEN
    (scope,) = json.loads(capsys.readouterr().out)["scopes"]
    golden("check", scope["problem"], INVARIANT)

    assert run(["check", NAME, "--record"]) == Exit.OK
    assert run(["check", NAME]) == Exit.OK
    assert len(record.read_text().splitlines()) < len(before)
    fewer = {name: each for name, each in RECORD[NAME].items() if name != INVARIANT}
    assert counts.recorded_counts() == RECORD | {NAME: fewer}


@pytest.mark.parametrize("more", [[], ["--without", INVARIANT], ["--max-states", "1"]])
def test_recording_an_unchanged_or_partial_search_changes_no_byte(record, more):
    before = record.read_bytes()

    code = run(["check", NAME, "--record", *more])

    assert code == (Exit.UNFINISHED if "--max-states" in more else Exit.OK)
    assert record.read_bytes() == before


@pytest.mark.parametrize(
    ("changes", "is_lost"),
    [
        ({"cases": 99_999}, False),
        ({"met": 511}, False),
        ({"but_for": ("F999",)}, False),
        ({"cases": 0}, True),
        ({"met": 0}, True),
        ({"name": "another"}, True),
    ],
)
def test_each_difference_is_named_and_a_loss_also_where_the_size_differs(changes, is_lost, golden):
    """Any change to an invariant's counts is reported.

    If the number of states has changed too, other counts are expected, and only a lost check is
    named.
    """
    report = search(SCOPE.build())
    invariants = tuple(
        replace(invariant, **changes) if invariant.name == INVARIANT else invariant
        for invariant in report.laws
    )
    changed = replace(report, laws=invariants)

    assert counts.count_problem(SCOPE, report, is_resized=False) is None
    problem = counts.count_problem(SCOPE, changed, is_resized=False)
    resized = counts.count_problem(SCOPE, changed, is_resized=True) or ""
    assert (INVARIANT in resized) == is_lost
    golden("check", [problem, resized], INVARIANT)


def test_a_missing_record_fails_the_check(record, capsys, golden):
    record.unlink()

    assert run(["check", NAME]) == Exit.BROKEN
    golden("check", capsys.readouterr().out)


def test_a_merge_conflict_in_the_record_is_reported_with_its_line(record, capsys):
    record.write_text(f"{INVARIANT}\n<<<<<<< HEAD\n")

    assert run(["check", NAME]) == Exit.USAGE
    assert "counts.txt:2: " in capsys.readouterr().err
