"""Which definitions differ between two versions of a file, and in which line."""

import ast

import pytest

from malachi_model.checker.versions.definitions import hash_of_tree
from malachi_model.checker.versions.edits import edits_between

OLD = '''import os
LIMIT = 1
def first(a):
    """Words."""
    b = a + 1
    return b
class Box:
    def size(self):
        return 0
'''


@pytest.mark.parametrize(
    ("old", "new", "found"),
    [
        ("a + 1", "a + 2", [("first", 5)]),
        ("LIMIT = 1", "\n\nLIMIT = 2", [("LIMIT", 4)]),
        ("return 0", "return 1", [("Box.size", 9)]),
        ("def first", "@wrapped\ndef first", [("first", 3)]),
        ("def first", "def second", [("first", 3), ("second", 3)]),
        ("Words.", "Other words.", []),
        ("(a):", "(a: int) -> int:  # a comment", []),
        ("import os", "import sys", []),
    ],
)
def test_an_edit_is_a_change_of_code_and_has_its_first_line(old, new, found):
    edits = edits_between("file.py", OLD, OLD.replace(old, new))

    assert [(each.name, each.line) for each in edits] == found


@pytest.mark.parametrize("words", ['"""Other words."""', '"""More\n    words."""', "# A comment."])
def test_a_reworded_docstring_is_not_the_line_of_an_edit(words):
    new = OLD.replace('"""Words."""', words).replace("return b", "return -b")

    (edit,) = edits_between("file.py", OLD, new)

    assert new.splitlines()[edit.line - 1] == "    return -b"


def test_the_hash_of_code_is_the_same_on_every_python():
    source = """
from math import pi
def rule(n, *, more=None):
    match n:
        case None | 0: return f"{n:>{more}} {'a'!r}"
    return [each for each in (u"\\U0001fae8", 0, False, "") if each]
"""

    assert hash_of_tree(ast.parse(source)) == "f0973d4499dd"
