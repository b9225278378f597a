"""An edited function is compared with its recorded version on mutated real arguments."""

import pytest

from malachi_model.checker.versions.function_comparison import compare_functions
from malachi_model.checker.versions.real_calls import RealCalls
from malachi_model.checker.versions.rule_copies import module_of
from malachi_model.checker.versions.rule_edits import RuleEdit


def compared(before, after, *real_calls):
    """Compare two sources of the function `rule`, starting from these sample arguments."""
    calls = RealCalls(RuleEdit({"toy.py": before.encode()}, {"toy.py": after.encode()}))
    for arguments in real_calls:
        calls.edit.current.evaluate(module_of("toy.py"), "rule")(*arguments)
    return compare_functions(calls, work=60_000, seed=0, names={})


def difference(before, after, *arguments):
    """The difference found between two bodies of `rule(x, y)`, or None."""
    texts = (f"def rule(x, y):\n {body}" for body in (before, after))
    (result,) = compared(*texts, arguments).compared
    assert result.inputs > 1
    return result.difference


def names(functions):
    return [function.name for function in functions]


@pytest.mark.parametrize(
    ("before", "after", "arguments"),
    [
        ("return 2 * x > len(y)", "return x > len(y) // 2", (1, (1, 2))),
        ("return 1 << x", "return 2 ** x", (3, 10**12)),
        ("return sum(range(x))", "return x * (x - 1) // 2", (3, 10**12)),
        ("while x != y: x += 1\n return x", "return y", (3, 5)),
        ("return x[0]", "a, _ = x\n return a", ((1, "a"), 0)),
        ("yield from x", "return list(x)", ((1, 2), 0)),
        ("return [y(it) for it in x]", "return [*map(y, x)]", ((1, 2), lambda it: it + 1)),
    ],
    ids=["quorum", "huge power", "huge range", "endless before", "pair", "generator", "callback"],
)
def test_equivalent_functions_do_not_differ(before, after, arguments):
    assert difference(before, after, *arguments) is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "after", "arguments", "outcome"),
    [
        ("return min(x, 5000)", "return min(x, 9000)", (1, 0), "result is"),
        ("return x", "return x[:100]", ((1,), 0), "result[100] is nothing"),
        ("return max(x, default=0)", "return max(x)", ((1,), 0), "raises ValueError"),
        ("return y", "while x != y: x += 1\n return x", (3, 5), "does not return"),
        ("y(x)", "y(min(x, 7))", (1, lambda _: None), "calls of argument 2[0][0] is 7"),
        ("y.append(x)", "y.append(min(x, 7))", (1, []), "argument 2[0] is 7"),
    ],
    ids=["limit", "length", "error", "endless", "callback", "changed argument"],
)
def test_a_difference_that_no_real_call_shows_is_found(before, after, arguments, outcome):
    """Both bodies agree on `arguments`, and differ only on variations of them.

    `outcome` is how the report describes what the edited body does there.
    """
    assert difference(before, after, *arguments).after[0].startswith(outcome)


def test_the_input_is_shrunk_to_what_matters():
    """Two elements are enough to tell the largest from the last.

    The unused `y` is shown as "...".
    """
    found = difference("return max(x)", "return x[-1]", (1, 2, 3, 4, 5), (7, 8))

    assert (found.arguments["x"].count(","), found.arguments["y"]) == (1, "...")
    assert all(path.startswith("x") for path in found.mutated)


@pytest.mark.parametrize(
    ("helper", "call", "differs"),
    [
        ("(a, b, c=0): return a - b", "helper(x, 1)", False),
        ("(a, b, c=9): return min(a - b, c)", "helper(x, 1)", True),
        ("(b, a): return a - b", "helper(1, x)", False),
        ("(a, b): return b - a", "-helper(x, 1)", False),
    ],
    ids=["new parameter", "new limit", "swapped parameters", "new meaning"],
)
def test_a_function_with_a_new_contract_is_compared_through_its_caller(helper, call, differs):
    """The helper's parameters or meaning change, so only the results of its caller `rule` can be
    compared.
    """
    before = "def helper(a, b): return a - b\ndef rule(x): return helper(x, 1)"

    result = compared(before, f"def helper{helper}\ndef rule(x): return {call}", (3,))

    assert [(it.function.name, bool(it.difference)) for it in result.compared] == [
        ("rule", differs)
    ]
    assert (names(result.through_callers), result.untested) == (["helper"], [])


def test_a_function_that_nothing_comparable_calls_is_named_as_untested():
    """The new parameter rules out a direct comparison, and the function has no caller to
    compare.
    """
    result = compared("def rule(x): return x", "def rule(x, y=0): return x + y", (3,))

    assert (result.compared, names(result.untested)) == ([], ["rule"])
