"""Every command gives the same verdict in its text, its exit code and its machine formats."""

import html
import json
import re
from importlib import import_module
from pathlib import Path

import pytest
from junitparser import JUnitXml

from malachi_model.checker.commands.main import run
from tests.support.outputs.junit_files import is_red, schema_errors
from tests.support.outputs.schemas import validator

COMMANDS = (
    "check",
    "simulate",
    "prove",
    "judge",
    "compare",
    "conform run",
    "conform live",
)
EXAMPLES = [
    example
    for path in sorted(Path(__file__).parent.glob("of_*.py"))
    for example in import_module(f"tests.commands.verdicts.{path.stem}").EXAMPLES
]
BLOCK = re.compile(
    r"^(PASS|FAIL|UNDECIDED)( \([a-z ]+\))?: .+\n"
    r"(Not checked: .+\n)?(Limits: .+\n)?(Next: .+\n)?\Z",
    re.MULTILINE,
)


def verdict_of(example):
    """The verdict that belongs to the example's exit code."""
    return {0: "PASS", 1: "FAIL"}.get(example.exit_code, "UNDECIDED")


def output_of(example, options, folder, capsys):
    """Run an example in a new folder, assert its exit code, and return its standard output."""
    folder.mkdir()
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.chdir(folder)
        arguments = example.arguments
        if callable(arguments):
            arguments = arguments(folder, monkeypatch)
        capsys.readouterr()
        exit_code = run([*example.command.split(), *options, *map(str, arguments)])
    printed = capsys.readouterr()
    assert exit_code == example.exit_code, printed.out + printed.err
    return printed.out


def assert_conclusion_agrees(conclusion, example):
    """Assert that a JSON conclusion has the example's verdict, exit code and headline."""
    assert conclusion["verdict"] == verdict_of(example)
    assert conclusion["exit_code"] == example.exit_code
    assert example.says in conclusion["lines"][0]
    statuses = {item["status"] for item in conclusion["items"] if not item.get("optional")}
    assert (statuses == {"passed"}) == (example.exit_code == 0)
    assert ("failed" in statuses) == (example.exit_code == 1)


def assert_file_agrees(form, path, block, example):
    """Assert that a report file in the format `form` agrees with the printed verdict `block`."""
    text = path.read_text("utf-8")
    match form:
        case "junit":
            assert not schema_errors(path)
            assert is_red(path) == (example.exit_code != 0)
            assert block in [
                case.system_out for suite in JUnitXml.fromfile(str(path)) for case in suite
            ]
        case "markdown":
            assert block in text
            if example.command.startswith("conform"):
                heading, _, _fence, rest = text.split("\n", maxsplit=3)
                assert heading.startswith("## ")
                assert rest.startswith(block)
        case "html":
            assert block in html.unescape(text)
        case "sarif":
            assert_conclusion_agrees(
                json.loads(text)["runs"][0]["properties"]["conclusion"], example
            )
        case "events":
            assert_conclusion_agrees(json.loads(text.splitlines()[-1])["conclusion"], example)
        case _:
            pytest.fail(f"there is no format {form}")


@pytest.mark.parametrize("command", COMMANDS)
def test_each_command_has_an_example_of_each_verdict(command):
    verdicts = {verdict_of(example) for example in EXAMPLES if example.command == command}

    assert verdicts == {"PASS", "FAIL", "UNDECIDED"}


@pytest.mark.slow
@pytest.mark.parametrize("example", EXAMPLES, ids=lambda row: f"{row.command}: {row.story}")
def test_text_exit_code_and_machine_formats_give_one_verdict(example, tmp_path, capsys):
    files = {form: tmp_path / f"report.{form}" for form in example.formats if form != "json"}
    options = [f"--{form}={path}" for form, path in files.items()]
    text = output_of(example, options, tmp_path / "text", capsys)

    ending = BLOCK.search(text)
    assert ending, text
    block = ending[0].rstrip("\n")
    headline = block.splitlines()[0]
    assert headline.startswith(verdict_of(example))
    assert example.says in headline
    assert "protocol" in headline

    for form, path in files.items():
        assert_file_agrees(form, path, block, example)
    if "json" in example.formats:
        report = json.loads(output_of(example, ["--format=json"], tmp_path / "json", capsys))
        validator(report["schema"].split("/")[1]).validate(report)
        assert_conclusion_agrees(report["conclusion"], example)
