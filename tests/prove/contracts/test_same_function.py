"""Two versions of a function count as the same only if the new one can replace the old one."""

import random
from itertools import permutations, product
from textwrap import indent

import pytest

from malachi_model.checker.prove.contracts.refactoring import is_same_module
from malachi_model.checker.versions.definitions import stripped_definitions

HEAD = """
from collections.abc import Callable, Iterable
from collections import deque
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import islice
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Cursor
@dataclass
class Box:
 n: int
 tell: Callable[[int], int]
def f(a: int, c: Cursor | None, xs: tuple[int, ...], it: Iterable[int], tell: Callable[[int], int]):
"""


def module_of(code):
    """The code is the body of `f`, and then other definitions after an empty line."""
    body, _, rest = code.partition("\n\n")
    source, namespace = f"{HEAD}{indent(body, ' ')}\n{rest}", {}
    exec(source, namespace)  # noqa: S102 - our own source
    return stripped_definitions(source, is_typed=True), namespace


def can_replace(old, new):
    return is_same_module(module_of(old)[0], *module_of(new))


SAME = [
    ("return a > 1 and c is None", "return not (c is not None or a <= 1)"),
    (
        "return c is not None and a > 1 and c.offset > 1",
        "return c is not None and c.offset > 1 and a > 1",
    ),
    (
        "return tuple(x for x in xs if x > a)",
        "r = []\nfor y in xs:\n if y <= a: continue\n r.append(y)\nreturn tuple(r)",
    ),
    ("g = (x for x in xs if x)\nreturn next(g, None)", "for x in xs:\n if x: return x"),
    ("return any(x > a for x in it)", "for x in it:\n if a < x: return True\nreturn False"),
    ("return tell(a) + 1", "return g(tell, n=a)\n\ndef g(h, n): return 1 + h(n)"),
    ("return g(a)\n\ndef g(n): return n + 1", "return a + 1\n\ndef g(n): return n + 1"),
    ("match c:\n case Cursor(_, at): return at", "if isinstance(c, Cursor): return c.offset"),
    (
        "while a > 0: a = tell(a)\nreturn a",
        "while True:\n if a <= 0: break\n a = tell(a)\nreturn a",
    ),
]
DIFFERENT = [
    ("if xs and xs[0]: return 1", "if xs[0] and xs: return 1"),
    ("return c is not None and c.offset > 0", "return c.offset > 0 and c is not None"),
    ("return a", "(x,) = xs\nreturn a"),
    ("return a", "x = 1 // (len(xs) - 5000)\nreturn a"),
    ("return a", "while a > 5000: pass\nreturn a"),
    ("return a", "x = missing\nreturn a"),
    ("return a", "if a: x = 1\ny = x\nreturn a"),
    ("return a", "return a\nyield"),
    ("return len(xs)", "return len(xs)\nlen = 1"),
    ("return len(xs)", "return len(xs)\nimport len"),
    ("return [1 // a for x in xs]", "y = 1 // a\nreturn [y for x in xs]"),
    ("return any(1 // x for x in xs)", "return any([1 // x for x in xs])"),
    ("return tuple(it)", "x = tuple(it)\nreturn tuple(it)"),
    ("return a in it", "return a in it and a in it"),
    ("return [*zip(xs)], [*zip(xs)]", "z = zip(xs)\nreturn [*z], [*z]"),
    ("return tell(1), tell(2)", "x = tell(2)\nreturn tell(1), x"),
    ("x = [tell(x) for x in xs]", "pass"),
    ("r = []\ns = r\nr.append(1)\nreturn s", "r = []\ns = []\nr.append(1)\nreturn s"),
    ("r = list(xs)\nx = r.pop()\nreturn r", "return list(xs)"),
    ("x = [a for a in xs]\nreturn a", "r = []\nfor a in xs: r.append(a)\nreturn a"),
    ("x = [(b := y) for y in xs]\nreturn a", "x = [(a := y) for y in xs]\nreturn a"),
    ("return [x for x in xs for y in xs]", "return [y for x in xs for y in xs]"),
    ("return {a} <= {1}", "return not {1} < {a}"),
    ("return xs + (a,)", "return (a,) + xs"),
    ("return a and xs", "return xs and a"),
    ("return 1", "return True"),
    ("return g()\n\ndef g(): return 1", "return g()\n\ndef g(): return 2"),
    ("return g()\n\ndef g(): return 1", "return g()"),
    ("return N\n\nN = 1", "return N\n\nN = 2"),
]
WITNESSED = [
    # Whether something is raised, what, and after which effects.
    ("x = 1 // a\nreturn a", "return a"),
    ("return 1 // a, xs[0]", "x = xs[0]\nreturn 1 // a, x"),
    ("return 1 // a, tell(1)", "x = tell(1)\nreturn 1 // a, x"),
    ("return c.offset, tell(1)", "x = tell(1)\nreturn c.offset, x"),
    ("return tuple(next(it) for x in 'ab')", "return tuple([next(it) for x in 'ab'])"),
    ("return set([tell(x)] for x in xs)", "return set([[tell(x)] for x in xs])"),
    ("return {[], *xs, tell(1)}", "x = tell(1)\nreturn {[], *xs, x}"),
    # An iterator or a callback that no annotation shows.
    ("return [*xs.__iter__()], [*xs.__iter__()]", "z = xs.__iter__()\nreturn [*z], [*z]"),
    (
        "g = lambda: iter('a')\nreturn [*g()], [*g()]",
        "z = (lambda: iter('a'))()\nreturn [*z], [*z]",
    ),
    (
        "b = replace(Box(a, tell))\nreturn b.tell(1), b.tell(1)",
        "x = replace(Box(a, tell)).tell(1)\nreturn x, x",
    ),
    ("return dict(islice(it, 2) for x in it)", "return dict([islice(it, 2) for x in it])"),
    # A value that changes.
    ("s = {a}\nreturn len(s), s.update(xs)", "s = {a}\nx = s.update(xs)\nreturn len(s), x"),
    (
        "d = deque([a])\nreturn not d, d.popleft()",
        "d = deque([a])\nx = d.popleft()\nreturn not d, x",
    ),
    ("r = [a]\nreturn r == [], heappop(r)", "r = [a]\nx = heappop(r)\nreturn r == [], x"),
    ("r = []\nreturn heappush(r, 1), r", "return heappush([], 1), []"),
    (
        "b = Box(a, tell)\nreturn b.n, setattr(b, 'n', 9)",
        "b = Box(a, tell)\nx = setattr(b, 'n', 9)\nreturn b.n, x",
    ),
    (
        "d = dict()\nreturn dict(**d, k=d.update(n=1))",
        "d = dict()\nx = d.update(n=1)\nreturn dict(**d, k=x)",
    ),
    # A value that is unordered, or equals only itself.
    ("return a <= float('nan')", "return not float('nan') < a"),
    (
        "for x in xs:\n if a <= 9: tell(x)\n a = float('nan')",
        "for x in xs:\n if not 9 < a: tell(x)\n a = float('nan')",
    ),
    ("v = dict().values()\nreturn v == v", "return dict().values() == dict().values()"),
]


@pytest.mark.parametrize(("old", "new"), SAME)
def test_a_refactoring_is_recognised_both_ways(old, new):
    assert can_replace(old, new)
    assert can_replace(new, old)


@pytest.mark.parametrize(("old", "new"), DIFFERENT)
def test_a_new_result_effect_or_exception_is_no_refactoring(old, new):
    assert not can_replace(old, new)


@pytest.mark.parametrize(("old", "new"), WITNESSED)
def test_functions_that_some_input_tells_apart_are_not_the_same(old, new):
    assert behaviour_of(module_of(old)[1]) != behaviour_of(module_of(new)[1])
    assert not can_replace(old, new)


def random_statement(dice, depth=2):
    values = [
        "a",
        "b",
        "a + 1",
        "xs[a]",
        "1 // b",
        "tell(a)",
        "sum(it)",
        "c.offset",
        "any(x > b for x in xs)",
    ]
    if not depth or dice.random() < 0.4:
        return f"{dice.choice(['a =', 'b =', 'z =', 'return'])} {dice.choice(values)}"
    head = dice.choice(["if a > b", "if c is not None", "if xs", "for b in xs", "for z in it"])
    return f"{head}:\n" + indent("\n".join(random_statement(dice, depth - 1) for _ in "12"), " ")


def behaviour_of(namespace):
    found = {}
    for given in product((0, 1, 2), (None, namespace["Cursor"](0, 1)), ((), (0,), (2, 1, 3))):
        told = []
        try:
            result = namespace["f"](
                *given, iter(given[2]), lambda n, told=told: told.append(n) or len(told)
            )
        except Exception as error:  # noqa: BLE001 - its class is the outcome
            result = type(error)
        found[given] = result, told
    return found


@pytest.mark.long
def test_random_functions_that_count_as_the_same_behave_alike():
    accepted = 0
    for seed in range(40):
        dice = random.Random(seed)
        rows = permutations([random_statement(dice) for _ in range(3)], 2)
        modules = [module_of("\n".join(["b = 1", *row, "return a"])) for row in rows]
        for (old, before), (new, after) in permutations(modules, 2):
            if old["f"].form != new["f"].form and is_same_module(old, new, after):
                accepted += 1
                assert behaviour_of(before) == behaviour_of(after), seed

    assert accepted > 50
