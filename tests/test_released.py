"""What the first release offered goes on working: its data are compared with today's program.

A difference that is meant stands in `differences.toml`, with its reason.
"""

import gzip
import importlib
import inspect
import io
import json
import subprocess
import sys
import tarfile
import tomllib
from collections.abc import Iterator
from dataclasses import MISSING, fields, is_dataclass
from enum import Enum
from pathlib import Path

import click
import pytest

from malachi_model.checker.commands.main import cli, run
from malachi_model.checker.commands.spec import schema_text
from malachi_model.checker.exits import Exit
from tests.schemas import validator

DATA = Path(__file__).parent / "data" / "released"
DIFFERENCES = tomllib.loads((DATA / "differences.toml").read_text("utf-8")).get("difference", [])


def released(name):
    """What the release wrote."""
    return json.loads(gzip.decompress((DATA / f"{name}.json.gz").read_bytes()))


def lost(old, new, place="") -> Iterator[str]:
    """Where something that was there is gone or otherwise; what is new is no loss."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            if key in new:
                yield from lost(value, new[key], f"{place}/{key}")
            else:
                yield f"{place}/{key} is gone"
    elif isinstance(old, list) and isinstance(new, list) and len(old) <= len(new):
        for index, value in enumerate(old):
            yield from lost(value, new[index], f"{place}/{index}")
    elif old != new:
        yield f"{place}: {old!r} -> {new!r}"


def by_name(rows):
    """Rows of a report by their names, so that new ones may stand anywhere."""
    return {row["name"]: row for row in rows}


def unexplained(found):
    """What no difference on the list explains."""
    known = [each["place"] for each in DIFFERENCES]
    return [each for each in found if not any(each.startswith(place) for place in known)]


def test_every_difference_on_the_list_has_a_reason():
    assert all(each["place"] and each["reason"] for each in DIFFERENCES)


def test_every_released_command_takes_its_options():
    for path, options in json.loads((DATA / "options.json").read_text("utf-8")).items():
        command = cli
        for name in path.split():
            command = command.get_command(click.Context(command), name)
        today = {
            name: not each.is_flag
            for each in command.params
            if isinstance(each, click.Option)
            for name in (*each.opts, *each.secondary_opts)
        }
        for names, takes_value in options:
            assert {name: today.get(name) for name in names} == dict.fromkeys(names, takes_value)


def test_every_released_name_can_be_used_as_it_was():
    found = [
        f"{module}.{name}: {each}"
        for module, names in released("names").items()
        for name, shape in names.items()
        for each in misfits(getattr(importlib.import_module(module), name, MISSING), shape)
    ]

    assert unexplained(found) == []


def misfits(value, shape) -> Iterator[str]:
    """How a value differs from what was released under its name."""
    if value is MISSING:
        yield "is gone"
    elif "parameters" in shape:
        today = [
            (each.name, each.kind.name, each.default is inspect.Parameter.empty)
            for each in inspect.signature(value).parameters.values()
        ]
        yield from misfitting(shape["parameters"], today)
    elif "fields" in shape:
        yield from misfitting(shape["fields"], fields_of(value))
    elif "members" in shape:
        assert issubclass(value, Enum)
        yield from lost(shape["members"], {k: str(v.value) for k, v in value.__members__.items()})


def fields_of(value):
    """The fields of a class, and whether each is needed."""
    if is_dataclass(value):
        return [
            (each.name, each.default is MISSING and each.default_factory is MISSING)
            for each in fields(value)
        ]
    return [(name, name not in value._field_defaults) for name in value._fields]


def misfitting(old, new) -> Iterator[str]:
    """Whether calls that were written for the old parameters still fit."""
    if [tuple(each) for each in old] != [tuple(each) for each in new[: len(old)]]:
        yield f"takes {new}, took {old}"
    if any(each[-1] for each in new[len(old) :]):
        yield f"needs more than {old}"


def test_every_adapter_that_was_written_for_the_release_understands_a_call():
    old, new = released("protocol")["$defs"], json.loads(schema_text("protocol"))["$defs"]

    for name, schema in old.items():
        if name.startswith(("Arguments.", "Reply.", "Effect.", "Answer.")):
            assert list(lost(in_order(schema), in_order(new[name]), name)) == []
            assert new[name].get("required") == schema.get("required")


def in_order(schema):
    """A schema whose alternatives stand in one order, whatever it was."""
    if isinstance(schema, dict):
        return {key: in_order(value) for key, value in schema.items()}
    return sorted(map(in_order, schema), key=json.dumps) if isinstance(schema, list) else schema


NOT_INSTALLED = f"""
import runpy, sys
for name in [each for each in sys.modules if each.startswith("malachi_model")]:
    del sys.modules[name]
sys.meta_path[:] = [each for each in sys.meta_path if type(each).__name__ != "Finder"]
sys.path[:] = [{str(DATA.parents[2])!r}, *(each for each in sys.path if not each.endswith("src"))]
runpy.run_path(sys.argv[1], run_name="__main__")
"""
"""Runs a program where the checkout is on the path, and nothing of it is installed."""


@pytest.mark.parametrize("first", [(), ("-c", NOT_INSTALLED)], ids=["installed", "on the path"])
def test_a_program_that_was_written_against_the_release_prints_the_same(first, tmp_path):
    done = subprocess.run(
        [sys.executable, *first, DATA / "uses_reference.py"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )

    assert (done.stdout, done.stderr) == ((DATA / "uses_reference.out").read_text("utf-8"), "")


@pytest.mark.parametrize("command", ["defects", "findings"])
def test_every_fault_and_finding_is_told_as_it_was(command, capsys):
    run([command, "--format", "json"])

    report = json.loads(capsys.readouterr().out)
    validator(command).validate(report)
    today = by_name(report[command])
    old = by_name(released(command)[command])
    assert unexplained(lost(old, today, f"/{command}")) == []


def test_every_scope_is_as_large_as_it_was(capsys):
    run(["scopes", "--format", "json"])

    today = by_name(json.loads(capsys.readouterr().out)["scopes"])
    old = by_name(released("scopes")["scopes"])
    for name, row in old.items():
        if {row["level"], today[name]["level"]} == {"quick", "deep"}:  # `--deep` searches both
            del row["level"], row["default"]
    assert unexplained(lost(old, today, "/scopes")) == []


def test_every_saved_case_and_recording_runs_as_it_says(tmp_path, capsys):
    with tarfile.open(fileobj=io.BytesIO((DATA / "cases.tgz").read_bytes())) as archive:
        archive.extractall(tmp_path, filter="data")

    assert run(["run", str(tmp_path)]) == Exit.OK, capsys.readouterr().out
    assert run(["replay", str(tmp_path)]) == Exit.OK, capsys.readouterr().out


@pytest.mark.parametrize("commit", ["b3ba119", "64bebea"])
def test_every_wording_of_an_outcome_that_a_version_wrote_is_played(commit, tmp_path, capsys):
    """That commit wrote these walks, chosen so that each wording that it came to occurs in one.

    Those of 64bebea are of splits and merges, which it worded otherwise.
    """
    for number, text in enumerate(released("walks")[commit]):
        (tmp_path / f"{number}.toml").write_text(text, "utf-8")

    assert run(["run", str(tmp_path)]) == Exit.OK, capsys.readouterr().out


def test_every_module_of_the_checker_is_found_under_its_released_name():
    released_names = (DATA / "modules.txt").read_text("utf-8").split()
    code = "import importlib, sys; [importlib.import_module(name) for name in sys.argv[1:]]"

    ended = subprocess.run(
        [sys.executable, "-c", code, *(n for n in released_names if not n.endswith("__main__"))],
        capture_output=True,
        text=True,
        check=False,
    )

    assert (ended.returncode, ended.stderr) == (0, "")
