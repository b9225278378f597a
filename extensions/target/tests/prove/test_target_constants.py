"""The proof's guard finds a large constant in the source, however it is spelt, on every Python."""

from importlib.util import module_from_spec, spec_from_file_location

import pytest

from malachi_model.checker.prove.engine.constants import FEW, constants_of
from malachi_model.extensions.target.prove.bounds.constants import untested_constants
from malachi_model.reference.target.store import SMALL_TAIL_BYTES
from testbed.defects.target_edits import edited


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kept", "number"),
    # Byte code keeps neither of the first two among its constants.
    [("kept[:100]", 100), ("kept[: len(kept) % 9]", 9), ("kept[-1000:]", -1000)],
)
def test_a_large_constant_that_no_unknown_was_compared_with_is_reported(kept, number):
    """Plant a limit on the segments that `expire` keeps.

    `untested_constants` gets the numbers with which the proof has compared an unknown, and reports
    the other large constants. A neighbouring number counts too. `SMALL_TAIL_BYTES` is the one large
    constant of the unedited code.
    """
    assert untested_constants({SMALL_TAIL_BYTES}) == []
    with edited("topics", "last.seal.end, kept,", f"last.seal.end, {kept},"):
        (said,) = untested_constants({SMALL_TAIL_BYTES})
        assert f"topics.expire has the constant {number:,}," in said
        assert untested_constants({SMALL_TAIL_BYTES, abs(number) - 1}) == []


@pytest.mark.parametrize(
    ("source", "numbers"),
    [
        ("def rule(a): return a[1:200:7]", {200, 7}),
        ("def rule(a): return a > 64 * 1024", {65536}),
        ("def rule(a): return a > 2 * 2 * 2 or a < -(1 << 40)", {8, -(2**40)}),
        ("def rule(a): return a > 1e3", {1000}),
        ("def rule(a): return a in {5, 6}", {5, 6}),
        ("def rule(a): return [lambda: b + 50 for b in a]", {50}),
        ("def rule(a):\n match a:\n  case 77: pass", {77}),
        ("def rule(a, most=int('30'), *, least=20): pass", {30, 20}),
        ("FOUR = 4\ndef rule(a): return a > FOUR * FOUR", {16}),
        ("MOST = 10\ndef rule(a): return a > MOST * 3", {10, 30}),
        ("MOST = {'a': (90, 91)}\ndef rule(a): return MOST[a]", {90, 91}),
        ("import errno\ndef rule(a): return a > errno.EINVAL", {22}),
        ("class Box:\n MOST = 12\n def rule(self): return self.MOST", {12}),
        ("class Box:\n @staticmethod\n def rule(a): return a[:13]", {13}),
        ("from functools import cache\n@cache\ndef rule(a): return a[:14]", {14}),
        ("RULES = {'a': lambda a: a[:15]}", {15}),
        ("def rule(a): return a > 9**9999 or a > 8 // 0", {9, 9999, 8}),
        ("UNUSED = 99\nclass Box:\n size: int = 98\ndef rule(a): return a is True", set()),
    ],
)
def test_each_spelling_of_a_constant_is_found(source, numbers, tmp_path):
    """Load each source as a module. Numbers up to `FEW`, which is 4, do not count as large."""
    (tmp_path / "toy.py").write_text(source, "utf-8")
    spec = spec_from_file_location("malachi_model.reference.target.toy", tmp_path / "toy.py")
    module = module_from_spec(spec)
    spec.loader.exec_module(module)

    assert {number for _, number in constants_of(module) if abs(number) > FEW} == numbers
