"""Commands refuse invalid arguments with one short line."""

from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from malachi_model.checker.commands.main import cli, run
from malachi_model.checker.commands.options import seconds, size
from malachi_model.checker.conform import suites
from malachi_model.checker.prove.engine.solving import Solver
from malachi_model.checker.support.exits import Exit

LONG = "x" * 5_000
CASE = Path(suites.__file__).parent / "core-a-keyspace-has-1-to-32-bits.toml"


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [
        ("spec", LONG),
        ("spec", "roll" + LONG),
        ("check", LONG),
        ("explain", LONG),
        ("schema", LONG),
        ("judge", "--kind=case", LONG),
        ("judge", "--kind=recording", LONG),
        ("prove", LONG),
        ("graph", LONG),
        ("simulate", LONG),
        ("defects", LONG),
        ("findings", LONG),
        ("mutants", LONG),
        ("check", "race", "--memory", LONG),
        ("check", f"--{LONG}"),
        (LONG,),
        ("conform", "run", "--reference", "--profile", LONG),
        ("conform", "run", "--reference", "--exhaustive", LONG),
        ("conform", "run", "--connect", LONG),
        ("conform", "run", "--", f"/{LONG}"),
        ("conform", "init", "--lang", LONG),
        ("conform", "init", "--lang", "python", LONG),
        ("conform", "serve", "--wrong", LONG),
        ("conform", "diff", LONG, LONG),
    ],
)
def test_a_long_name_is_not_repeated_whole(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, arguments: tuple[str, ...]
) -> None:
    monkeypatch.setattr("malachi_model.extensions.tools.commands.mutants.mutants_of", lambda _: ())

    assert run(arguments) == Exit.USAGE
    told = capsys.readouterr().err
    assert told.count("\n") == 1
    assert len(told) < 600


@pytest.mark.parametrize(
    "arguments",
    [
        ("check", "race", "--memory", "1G", "--memory", "2G"),
        ("check", "race", "--max-states", "5", "--max-states", "5"),
        ("conform", "run", "--seed", "1", "--reference", "--seed=2"),
        ("conform", "run", "-j", "1", "--jobs", "2", "--reference"),
        ("spec", "--format", "json", "--format", "text"),
    ],
)
def test_a_setting_is_given_once(
    capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], golden
) -> None:
    assert run(arguments) == Exit.USAGE
    golden(arguments, capsys.readouterr().err)


@pytest.mark.slow
def test_both_values_of_a_repeatable_option_count(capsys: pytest.CaptureFixture[str]) -> None:
    names = ["core-a-keyspace-has-1-to-32-bits", "core-a-topic-needs-a-name"]
    only = [f"--only={name}" for name in names]

    assert run(["conform", "run", *only, "--reference"]) == Exit.OK
    assert "2 pass" in capsys.readouterr().out


def test_flags_and_program_arguments_may_be_given_twice_but_a_setting_may_not(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The program only writes down its arguments, which shows whether it was started."""
    noted = tmp_path / "arguments"
    program = ["sh", "-c", 'echo "$@" >"$0"', str(noted)]
    seeds = ["--seed", "1", "--seed", "2"]
    command = ["conform", "run", "--only", CASE.stem, "--verbose", "--verbose"]

    assert run([*command, *seeds, "--", *program]) == Exit.USAGE
    assert "--seed is given 2 times" in capsys.readouterr().err
    assert not noted.exists()

    run([*command, "--", *program, *seeds])
    assert noted.read_text().split() == seeds


@pytest.mark.parametrize("size", ["0", "0.0001K", "9" * 400, "0G", "99999999999T"])
def test_a_size_that_no_memory_has_is_refused(
    capsys: pytest.CaptureFixture[str], size: str, golden
) -> None:
    assert run(["check", "race", "--memory", size]) == Exit.USAGE
    golden("check", capsys.readouterr().err)


@pytest.mark.skipif(not Path("/proc/self").exists(), reason="no folder that takes no files")
def test_a_folder_that_takes_no_files_is_refused(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    """For root, the permissions say that `/proc` is writable, yet no file can be created there."""
    assert run(["check", "race", "--spill", "/proc"]) == Exit.USAGE
    golden("check", capsys.readouterr().err, "'/proc'")


def test_files_that_cannot_be_read_are_counted_as_such(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    bad = tmp_path / "bad.toml"
    bad.write_text("x = ")

    assert run(["judge", "--kind=case", str(bad)]) == Exit.USAGE
    assert "\nran 0 cases\n\nUNDECIDED: " in capsys.readouterr().out
    assert run(["judge", "--kind=case", str(bad), str(CASE)]) == Exit.USAGE
    assert "\nran 1 case (" in capsys.readouterr().out


def number_options(command: click.Command, path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Every option of every command that takes a number, a time or a size."""
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            found = command.get_command(context, name)
            assert found is not None
            yield from number_options(found, (*path, name))
    for option in command.params:
        is_number = isinstance(option.type, click.types.IntParamType)
        is_number |= getattr(option.type, "func", None) in {size, seconds}
        if isinstance(option, click.Option) and is_number:
            yield (*path, option.opts[-1])


@pytest.mark.parametrize("option", [*number_options(cli)], ids=" ".join)
def test_a_numeric_option_refuses_an_invalid_number_in_one_line(
    option: tuple[str, ...], capsys: pytest.CaptureFixture[str]
) -> None:
    for value in ("nan", "-inf", "0x10", "", "1e3x"):
        assert run([*option, value]) == Exit.USAGE

        said = capsys.readouterr()
        assert not said.out
        assert said.err.count("\n") == 1
        assert option[-1] in said.err
        assert repr(value) in said.err


@pytest.mark.parametrize("seconds", [float("inf"), 1e300, 1e7])
def test_the_solver_accepts_any_timeout(seconds: float) -> None:
    """Without constraints, the solution is empty.

    The point is that a huge timeout raises no error.
    """
    asked = Solver(seconds)

    assert asked.satisfying_values() == {}


def test_a_folder_for_checkpoints_that_cannot_be_made_is_refused_before_the_search(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    (tmp_path / "file").write_text("")

    code = run(["check", "quiet", "--checkpoint", str(tmp_path / "file" / "below")])

    said = capsys.readouterr()
    assert (code, said.out) == (Exit.USAGE, "")
    golden("check", said.err)
