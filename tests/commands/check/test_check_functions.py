"""The report of the comparison of edited functions with their recorded versions."""

from types import SimpleNamespace

from malachi_model.checker.check.edit_functions import comparison_lines
from malachi_model.checker.versions.function_comparison import Compared, Comparison


def test_three_differences_are_shown_in_full_and_the_others_are_named():
    difference = SimpleNamespace(arguments={"end": "1"}, before=["1"], after=["2"], mutated=())
    functions = [SimpleNamespace(name=f"rule{line}", path="a.py", line=line) for line in range(5)]
    comparison = Comparison([Compared(function, difference=difference) for function in functions])

    lines = list(comparison_lines(comparison))

    assert lines.count("  end = 1") == 3
    assert "rule3 (a.py:3) and rule4 (a.py:4)" in lines[-1]
