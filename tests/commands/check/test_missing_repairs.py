"""A scope has exactly the repairs that it lists, and the report names those that they need."""

import pytest

import malachi_model
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.scopes.missing_repairs import missing_repairs
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.support.exits import Exit

SCOPE = "machine:produce=1,repairs=numbered-removals"
LINE = "fetch-topic and expected-replicas (needed by numbered-removals, but left out"


@pytest.mark.parametrize(
    ("name", "missing"),
    [
        ("open-split:repairs=keep-edge", ["fetch-topic"]),
        ("open-split:repairs=keep-edge+fetch-topic", []),
        ("open-split-repaired", []),
        ("open-split-repaired:without=fetch-topic", ["fetch-topic"]),
        ("machine:produce=1,repairs=steady-horizon", ["read-horizon"]),
        ("machine:produce=1,callers=today,repairs=steady-horizon", []),
    ],
)
def test_only_a_needed_repair_that_the_protocol_lacks_is_named(name, missing):
    assert [item.name for item in missing_repairs([scope_named(name)])] == missing


@pytest.mark.slow
@pytest.mark.parametrize("command", [("check", "--jobs", "1"), ("simulate", "--runs", "1")])
def test_a_command_names_them_and_still_passes(command, capsys):
    assert run([*command, SCOPE]) == Exit.OK
    assert " ".join(capsys.readouterr().out.split()).count(LINE) == 1


@pytest.mark.slow
def test_the_library_names_those_of_a_budget_in_a_file(tmp_path):
    path = tmp_path / "budgets.toml"
    path.write_text('[mine.budget]\nproduce = 1\nrepairs = ["numbered-removals"]\n')

    result = malachi_model.check(path)

    assert result
    assert LINE in str(result)
