"""Mistakes in the settings of `scopes.toml`. Those in scripts are in `test_scripts.py`."""

from functools import cache

import pytest

from malachi_model.checker.model.malachi.scopes import naming
from malachi_model.checker.model.malachi.scopes.malachi_settings import read_entries
from malachi_model.checker.model.scopes import scopes
from malachi_model.checker.model.scopes.own_scopes import mistakes_in
from malachi_model.checker.scope_files import scopes_file
from malachi_model.checker.support.wording import DataFileError
from malachi_model.extensions.archive.scopes import naming as archived
from malachi_model.extensions.target.scopes import target_scopes

CACHED = (
    (naming, "settings_by_name"),
    (naming, "_names_of_small_models"),
    (archived, "settings_by_name"),
)


@pytest.mark.parametrize(
    "line",
    [
        "size = [1, 2]",
        "beyond.faults = []",
        "needs.faults = 1",
        'world.faults = "1"',
        "world.faults = -1",
        'world.is_sure = "false"',
        "world.batches = [1, 1]",
        "world.segments = 0",
        "world.refreshes = [1, 1, 1]",
        'world.sweepers = ["f3"]',
        "world.restarts.f2 = true",
        "world.future.roll = 1",
        'world.like = "rol"',
        'world.settles = "write"',
        '[other]\nsentence = "none"',
        '["mine:fault=2"]\nsentence = "none"',
    ],
)
def test_a_mistake_is_one_line_with_its_place(tmp_path, monkeypatch, line, golden):
    """The bad line is line 4 of a scopes file. The patches make the loaders read it, uncached."""
    file = tmp_path / "scopes.toml"
    file.write_text(f'[mine]\nsentence = "first"\nworld.bits = 1\n{line}\n', "utf-8")
    monkeypatch.setattr(scopes_file, "_file", lambda: file)
    for module, name in CACHED:
        monkeypatch.setattr(module, name, cache(getattr(module, name).__wrapped__))
    monkeypatch.setattr(naming, "_entries_for_models", read_entries)
    for module in (naming, archived, scopes):
        monkeypatch.setattr(module, "scope_entries", read_entries)

    with golden.raises("check", DataFileError, "scopes.toml:4"):
        [each.build() for each in scopes.listed_scopes()]


def test_a_scope_is_not_left_out_of_the_check_for_lack_of_a_sentence():
    """An entry with a level and no description is an error. Item 1 of a mistake is its message."""
    assert "`sentence`" in next(mistakes_in({"level": "quick"}))[1]


def test_a_mistake_in_a_listed_scope_of_the_target_has_its_place(tmp_path, monkeypatch):
    file = tmp_path / "scopes.toml"
    file.write_text('[mine]\nsentence = "first"\nnetwork.brokers = 0\n', "utf-8")
    monkeypatch.setattr(scopes_file, "_file", lambda: file)
    monkeypatch.setattr(target_scopes, "listed_entries", read_entries)
    target_scopes.target_entries.cache_clear()

    with pytest.raises(DataFileError, match=r"scopes\.toml:3: in mine, `brokers`"):
        list(scopes.listed_scopes(is_target=True))
