"""The stored byte code of dataclasses changes nothing but the time of a start."""

import dataclasses
from unittest.mock import Mock

import pytest

from malachi_model.checker.commands import bytecode
from malachi_model.checker.search.cache import FOLDER_VARIABLE


@pytest.fixture
def compiles(tmp_path, monkeypatch):
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path))
    counting = Mock(wraps=compile)
    monkeypatch.setattr(bytecode, "compile", counting, raising=False)
    return counting


def point(*fields):
    with bytecode.kept_bytecode():
        return dataclasses.make_dataclass("Point", fields, frozen=True, slots=True)


def test_a_class_is_compiled_once_and_keeps_its_own_fields_and_defaults(compiles):
    first = point("x", ("y", int, 1))
    at_first = compiles.call_count

    second = point("x", ("y", int, 2))

    assert compiles.call_count == at_first > 0
    assert [repr(each(0)) for each in (first, second, point("z"))] == [
        "Point(x=0, y=1)",
        "Point(x=0, y=2)",
        "Point(z=0)",
    ]
    assert "exec" not in vars(dataclasses)


@pytest.mark.parametrize(
    "damage", [lambda text: text[:-2], lambda text: text.replace("78", "79"), lambda _: "0\n"]
)
def test_a_damaged_file_is_written_anew(damage, compiles, tmp_path):
    point("x")
    at_first, path = compiles.call_count, tmp_path / bytecode.FILE
    path.write_text(damage(path.read_text()))

    assert [repr(point("x")(1)) for _ in range(2)] == ["Point(x=1)"] * 2
    assert compiles.call_count == 2 * at_first


def test_a_folder_that_takes_no_file_is_no_error(tmp_path, monkeypatch):
    (tmp_path / "file").touch()
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path / "file" / "below"))

    assert repr(point("x")(1)) == "Point(x=1)"
