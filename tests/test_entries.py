"""Mistakes in the settings of `scopes.toml`. Those in scripts are in `test_scripts.py`."""

import re
from functools import cache

import pytest

from malachi_model.checker.wording import MistakeError
from malachi_model.checker.world import entries, scopes
from malachi_model.checker.world.behaviours import worlds


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("size = [1, 2]", "[states, transitions, depth]"),
        ("beyond.faults = []", "[settings, states]"),
        ("needs.faults = 1", "a string"),
        ('world.faults = "1"', "a natural number"),
        ("world.faults = -1", "a natural number"),
        ('world.is_sure = "false"', "a boolean"),
        ("world.batches = [1, 1]", "lists of natural numbers or strings"),
        ("world.segments = 0", "1 or more"),
        ("world.refreshes = [1, 1, 1]", "for each frontend"),
        ('world.sweepers = ["f3"]', "no frontend 'f3'"),
        ("world.restarts.f2 = true", "a natural number"),
        ("world.future.roll = 1", "did you mean rolls"),
        ('world.like = "rol"', "no world 'rol'"),
        ('world.settles = "write"', "did you mean writes"),
        ('[other]\nsentence = "none"', "means no world"),
        ('["mine:fault=2"]\nsentence = "none"', "means no world"),
    ],
)
def test_a_mistake_is_one_line_with_its_place(tmp_path, monkeypatch, line, said):
    file = tmp_path / "scopes.toml"
    file.write_text(f'[mine]\nsentence = "first"\nworld.bits = 1\n{line}\n', "utf-8")
    monkeypatch.setattr(entries, "_file", lambda: file)
    monkeypatch.setattr(worlds, "worlds", cache(worlds.worlds.__wrapped__))
    monkeypatch.setattr(worlds, "_unsized", entries.read_entries)
    for module in (worlds, scopes):
        monkeypatch.setattr(module, "listed", entries.read_entries)

    with pytest.raises(MistakeError, match=f"scopes.toml:4: .*{re.escape(said)}"):
        [each.build() for each in scopes.listed_scopes()]


def test_a_scope_is_not_left_out_of_the_check_for_lack_of_a_sentence():
    assert "`sentence`" in next(entries.mistakes_in({"level": "quick"}))[1]
