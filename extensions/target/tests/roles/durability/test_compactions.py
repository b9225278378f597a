"""Only a step that discards a good part of the older data counts as a compaction."""

import pytest

from malachi_model.extensions.target.roles.durability.compactions import has_compaction, summary
from malachi_model.extensions.target.roles.durability.file_system import (
    ROOT,
    Entry,
    Inode,
    Naming,
    Resize,
    Write,
)


def created(file, name, size):
    return [
        Naming(Inode(file), None, Entry(ROOT, name), name),
        Write(file, name, 0, b"x" * size, 0),
    ]


def replaced(file, name, size):
    rename = Naming(Inode(file), Entry(ROOT, "draft"), Entry(ROOT, name), name, "draft")
    return [*created(file, "draft", size), rename]


def deletion(file, name):
    return Naming(Inode(file), Entry(ROOT, name), None, name)


FIRST = [*created(1, "1.log", 1000), *replaced(2, "manifest", 20)]


@pytest.mark.parametrize(
    ("step", "is_compaction"),
    [
        pytest.param([], False, id="nothing"),
        pytest.param(created(3, "2.log", 1000), False, id="a rotation"),
        pytest.param(replaced(3, "manifest", 20), False, id="a new manifest"),
        pytest.param([*created(3, "undo", 900), deletion(3, "undo")], False, id="a journal"),
        pytest.param(replaced(3, "1.log", 1000), True, id="a rewritten log"),
        pytest.param([*created(3, "all", 1000), deletion(1, "1.log")], True, id="a deleted log"),
        pytest.param([*created(3, "all", 1000), Resize(1, "1.log", 0)], True, id="an emptied log"),
    ],
)
def test_a_compaction_discards_older_data(step, is_compaction):
    assert has_compaction([FIRST, step]) == is_compaction


def test_the_summary_counts_and_names_the_files():
    steps = [FIRST, created(3, "2.log", 1), created(4, "3.log", 1)]

    assert summary([steps]) == "2 rotations (#.log), 1 rename (manifest) and no deletions"
