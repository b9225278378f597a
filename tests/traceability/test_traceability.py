"""Every rule has code, a test and something that breaks it, and nothing is cited in vain.

What breaks a rule is a seeded defect, or a mutant: a small automatic edit of the reference.
"""

import json
from dataclasses import replace
from pathlib import Path

import jsonschema_rs
import pytest

from malachi_model.checker.commands.core.spec import schema_text
from malachi_model.checker.commands.main import run
from malachi_model.checker.report.lookup.citations import (
    ROOT,
    citing_tests_by_spec_rule,
    code_by_spec_rule,
)
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.extensions.tools.mutants.mutants import mutants_named
from malachi_model.extensions.tools.mutants.mutation_run import Pool, mutant_request
from malachi_model.extensions.tools.traceability import rule_links
from malachi_model.extensions.tools.traceability.rule_links import (
    SpecRuleRow,
    as_html,
    as_json,
    as_markdown,
    as_text,
    format_mutants,
    listed_mutants,
    spec_rule_rows,
    table_gaps,
    undefined_spec_rules,
    unmentioned_names,
)
from malachi_model.spec.clauses import clauses


@pytest.fixture(scope="module")
def table() -> tuple[SpecRuleRow, ...]:
    """The whole table."""
    return spec_rule_rows()


@pytest.mark.slow
def test_every_rule_has_code_a_test_and_a_change_that_breaks_it(
    table: tuple[SpecRuleRow, ...],
) -> None:
    """The table has no gap, such as a rule without a test or a citation of an unknown rule."""
    missing = table_gaps(table)

    assert not missing, "\n".join(missing)


@pytest.mark.slow
def test_a_rule_that_loses_its_code_its_tests_or_its_breakers_is_named(
    table: tuple[SpecRuleRow, ...], golden
) -> None:
    """Every twelfth rule is stripped of its links, and each gets the same three complaints."""
    said = set()
    for row in table[::12]:
        bare = replace(row, code=(), tests=(), defects=(), mutant=None)

        gaps = list(bare.missing_links())
        assert [gap.partition(": ")[0] for gap in gaps] == [row.spec_rule.id] * 3
        said.add(tuple(gap.partition(": ")[2] for gap in gaps))
    (same,) = said
    golden("spec", same)


@pytest.mark.slow
def test_an_id_that_is_cited_and_not_written_is_named(
    table: tuple[SpecRuleRow, ...], golden
) -> None:
    cited = {"ROL-7": "reference/rolling.py"}

    assert list(undefined_spec_rules(cited, {"ROL-7"})) == []
    golden("spec", list(undefined_spec_rules(cited, set())), "ROL-7", "rolling.py")
    assert {row.spec_rule.id for row in table} == {spec_rule.id for spec_rule in clauses()}


@pytest.mark.parametrize(
    ("kind", "name"),
    [
        ("function", "record_seal"),
        ("property", "S6"),
        ("command", "seal_segment"),
        ("reply", "already_sealed"),
    ],
)
def test_a_name_that_no_rule_speaks_of_is_named(kind: str, name: str, golden) -> None:
    told = tuple(
        replace(
            each,
            functions=tuple(one for one in each.functions if one != name),
            properties=tuple(one for one in each.properties if one != name),
            commands=tuple(one for one in each.commands if one != name),
            replies=tuple(one for one in each.replies if one != name),
        )
        for each in clauses()
    )

    (gap,) = unmentioned_names(told)
    golden("spec", gap, name, kind)


def test_a_rule_of_the_target_has_its_role_and_its_invariant(table) -> None:
    (row,) = (each for each in table if each.spec_rule.id == "TGT-25")

    assert [(it.file, it.function) for it in row.code] == [
        ("reference/target/topics.py", "record_seal")
    ]
    assert [it.function for it in row.invariants] == ["a_seal_is_final_and_true"]
    assert row.defects


def test_code_is_linked_only_to_the_rules_that_its_docstring_cites(tmp_path: Path) -> None:
    page = tmp_path / "reference" / "rolling.py"
    page.parent.mkdir()
    page.write_text('"""A page."""\n\n\ndef go() -> None:\n    """[ROL-7, ROL-8] Go."""\n')

    assert [place.text() for place in code_by_spec_rule(tmp_path)["ROL-7"]] == [
        "reference/rolling.py:4: go"
    ]
    assert "ROL-9" not in code_by_spec_rule(tmp_path)


@pytest.mark.parametrize("page", ["goals.py", "progress.py", "../defects/rolling.py"])
def test_invariants_and_defects_do_not_count_as_implementing_a_rule(
    page: str, tmp_path: Path
) -> None:
    """Citations count neither in these files nor in a function that calls itself an overlay."""
    folder = tmp_path / "extensions/archive/mechanisms"
    folder.mkdir(parents=True)
    (folder / page).parent.mkdir(exist_ok=True)
    (folder / page).write_text('def judge():\n    """[ROL-7] Judge."""\n')
    (folder / "rules.py").write_text(
        'def go():\n    """[ROL-8] Go."""\n\n\ndef mend():\n    """[ROL-9] An overlay: mend."""\n'
    )

    assert list(code_by_spec_rule(tmp_path)) == ["ROL-8"]


def test_citations_in_test_helpers_do_not_count_as_tests_of_a_rule(tmp_path: Path) -> None:
    (tmp_path / "tests").mkdir()
    text = 'def test_it():\n    """[ROL-7] It."""\n\n\ndef arranged():\n    """[ROL-8]"""\n'
    (tmp_path / "tests" / "test_it.py").write_text(text)

    assert list(citing_tests_by_spec_rule(tmp_path)) == ["ROL-7"]


def test_the_list_of_breaking_mutants_round_trips(tmp_path: Path) -> None:
    path = tmp_path / "breaking.toml"
    path.write_text(format_mutants(listed_mutants()))

    assert path.read_text() == (ROOT / "checker/generated/breaking.toml").read_text()


def recheck_mutants(chosen):
    """Rerun the mutants of `breaking.toml`; yield each with whether its test still catches it."""
    kept = {each.rule_id: each for each in chosen}
    mutants = mutants_named({each.mutant for each in kept.values()}, ROOT / "reference")
    pages = sorted({each.test.partition("::")[0] for each in kept.values()})
    with Pool(ROOT, pages, 1) as pool:
        requests = (
            {
                **mutant_request(mutants[each.mutant], [(each.test, rule_links.LIMIT_S)]),
                "name": each.rule_id,
            }
            for each in kept.values()
            if each.mutant in mutants and each.test in pool.tests
        )
        seen = {asked["name"]: answer["verdict"] for asked, answer in pool.run_requests(requests)}
    for each in kept.values():
        yield each, seen.get(each.rule_id) == "killed"


@pytest.mark.long
def test_a_listed_mutant_makes_the_test_of_its_rule_fail() -> None:
    """To save time, only every sixth of the mutants that test_ranges.py catches is run."""
    quick = [each for each in rule_links.listed_mutants() if "test_ranges.py" in each.test][::6]

    assert quick
    assert [each.rule_id for each, is_noticed in recheck_mutants(quick) if not is_noticed] == []


def test_without_a_checkout_the_table_says_what_it_needs(tmp_path: Path, golden) -> None:
    with golden.raises("spec", CommandError):
        spec_rule_rows(tmp_path)


def test_the_table_has_four_forms(table: tuple[SpecRuleRow, ...]) -> None:
    few = table[:3]
    schema = json.loads(schema_text("trace"))

    jsonschema_rs.validate(schema, {"schema": "malachi-model/trace/1", **as_json(table, ())})
    for form in (as_text, as_markdown, as_html):
        for row in few:
            assert row.spec_rule.id in form(few, ["RNG-1: a gap"])
            assert row.code[0].file in form(few, ())
        assert "a gap" in form(few, ["RNG-1: a gap"])


def test_traceability_options_are_refused_for_a_chapter(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["spec", "rolling", "--format", "html"]) == Exit.USAGE
    assert run(["spec", "rolling", "--missing"]) == Exit.USAGE
    assert "--trace" in capsys.readouterr().err


def test_the_command_shows_the_rules_that_are_named(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["spec", "--trace", "ROL-7"]) == Exit.OK
    assert "forget_sealed" in capsys.readouterr().out


@pytest.mark.slow
def test_no_rule_call_act_or_promise_lacks_a_part(capsys: pytest.CaptureFixture[str]) -> None:
    """The guide "Change a rule" shows the lines for a feature that lacks some."""
    assert (run(["spec", "--missing"]), capsys.readouterr().out) == (Exit.OK, "0 parts missing\n")


def test_a_rule_that_no_test_cites_is_reported_as_lacking_a_mutant(monkeypatch):
    monkeypatch.setattr(rule_links, "citing_tests_by_spec_rule", dict)
    monkeypatch.setattr(rule_links, "mutants_of", lambda _: [])

    assert [*rule_links.find_breaking_mutants(["ROL-7"])] == [("ROL-7", None)]
