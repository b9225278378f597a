"""No option that writes a file replaces one of the command's inputs."""

import re
from pathlib import Path

import click
import pytest

from malachi_model.checker.commands.main import cli, run
from malachi_model.checker.commands.options import OutputFile
from malachi_model.checker.support.exits import Exit

BUDGET = "machine:produce=1"
FILES = {
    "a.py": "import helper\n\ndef holds(state):\n    return helper.LIMIT > state.produced\n",
    "helper.py": "LIMIT = 9\n",
    "mine.toml": '[scopes.small]\nbudget = "produce=1"\n',
    "malachi-conform.toml": 'program = ["python3", "helper.py"]\nknown = "known.toml"\n',
    "known.toml": "# none yet\n",
}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        Path(name).write_text(text, "utf-8")
    Path("link").symlink_to("a.py")


@pytest.mark.slow_except(every=99)
@pytest.mark.parametrize(
    "line",
    [
        f"check {BUDGET} --with a.py --junit a.py",
        f"check {BUDGET} --markdown=link --with ./a.py",
        f"check {BUDGET} --invariant a.py:holds --junit a.py",
        f"check {BUDGET} --invariant a.py --junit helper.py",
        "check mine.toml --markdown mine.toml",
        "check --adapter --junit helper.py",
        "graph mine.toml:small --out mine.toml",
        "prove --junit a.py --markdown a.py",
        "conform run --events a.py python3 a.py",
        "conform run --events helper.py",
        "conform run --events known.toml",
        "conform run --html malachi-conform.toml",
    ],
)
def test_a_command_whose_output_is_an_input_is_refused(line, capsys):
    code = run(line.split())

    assert code == Exit.USAGE
    assert re.search("would overwrite the input|name one file", capsys.readouterr().err)
    assert {name: Path(name).read_text("utf-8") for name in FILES} == FILES


@pytest.mark.slow
def test_an_output_may_replace_an_earlier_one_that_is_called_like_the_scope():
    arguments = ["graph", BUDGET, "--depth", "1", "--out", BUDGET]

    assert [run(arguments), run(arguments)] == [Exit.OK, Exit.OK]


def options_of(command):
    if isinstance(command, click.Group):
        for name in command.list_commands(None):
            yield from options_of(command.get_command(None, name))
    yield from (it for it in command.params if isinstance(it, click.Option))


@pytest.mark.slow
def test_each_option_that_writes_a_file_is_declared_as_an_output():
    of_files = [it for it in options_of(cli) if it.type.name == "file"]
    writing = [it for it in of_files if it.help.startswith("Write")]

    # That list is meant to be read and replaced, and a file that is no such list is refused.
    undeclared = {it.opts[0] for it in writing if not isinstance(it.type, OutputFile)}
    assert undeclared == {"--write-known"}
