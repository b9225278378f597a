"""The two copies of an edit, and the probes in its edited parts.

A `RuleEdit` loads the rules twice: `recorded` from before the edit, and `current` from after it.
*Probes* note which edited lines ran, and which way each condition went. They add up over all calls,
and the edit is *exercised* once nothing is missing. `declarations()` lists the constants and
defaults whose values differ.
"""

from types import SimpleNamespace

import pytest

from malachi_model.checker.versions.probes import unexercised
from malachi_model.checker.versions.recorded_rules import current_sources
from malachi_model.checker.versions.rule_edits import RuleEdit
from malachi_model.reference.target import closing, store, vnode
from malachi_model.reference.target.values import Disk, Segment
from malachi_model.spec.maps import Map

RULE = SimpleNamespace(
    __module__="malachi_model.reference.toy", __name__="rule", __qualname__="rule"
)
PLAIN = "def rule(n):\n    return n\n"
GUARDED = "def rule(n):\n    if n > 5:\n        return 0\n    return n\n"


def toy_edit(before, after):
    """An edit that changes the source of toy.py from `before` to `after`."""
    return RuleEdit({"toy.py": before.encode()}, {"toy.py": after.encode()})


def results(edit, value):
    """What the rule returns for `value` before and after the edit."""
    return [copy.counterpart(RULE)(value) for copy in (edit.recorded, edit.current)]


def missing(edit, *values):
    """Call the rule with each value, and return (line, outcome) for what was not exercised."""
    for value in values:
        results(edit, value)
    return [(each.line, each.missing) for each in unexercised(edit.probes, edit.taken)]


@pytest.mark.parametrize("versions", [(PLAIN, GUARDED), (GUARDED, PLAIN)], ids=["new", "removed"])
def test_a_guard_is_exercised_once_it_has_been_true_and_false(versions):
    edit = toy_edit(*versions)

    assert missing(edit) == [(1, "never called")]
    assert missing(edit, 1) == [(2, "`n > 5` was never true"), (3, "this line never ran")]
    assert missing(edit, 6) == []


@pytest.mark.parametrize(
    "body",
    [
        "return 0 if n == 9 else n",
        "return n < 0 or n == 9",
        "return [n for _ in 'a' if n == 9]",
        "match n:\n        case int() if n == 9: return 0",
        "while n == 9: n = 0",
    ],
)
def test_each_kind_of_condition_is_probed(body):
    edit = toy_edit(PLAIN, f"def rule(n):\n    {body}\n")

    assert "`n == 9` was never true" in [what for _, what in missing(edit, -1, 1)]
    assert missing(edit, 9) == []


@pytest.mark.parametrize(
    "statement",
    [
        "for each in range(8, n): sends.append(each)",
        "sends += [each for each in range(8, n)]",
        "sends += {each for each in range(8, n)}",
        "sends += {each: 0 for each in range(8, n)}",
        "sends.extend(each for each in range(8, n))",
        "sends += [each for _ in 'a' for each in range(8, n)]",
        "sends += [[each for each in range(8, n)] for _ in 'a'][0]",
        "sends += map(lambda each: each, range(8, n))",
        "sends += map(abs, range(8, n))",
        "sends += filter(abs, range(8, n))",
        "sends += sorted(range(8, n), key=abs)",
        "range(8, n) and sends.append(n)",
        "sends += [n] if range(8, n) else []",
        "def later():\n        sends.append(n)\n    [later, int][min(9 - n, 1)]()",
        "try: 1 // (9 - n)\n    except ZeroDivisionError: sends.append(n)",
    ],
)
def test_new_code_that_never_ran_is_not_exercised_however_it_is_spelt(statement):
    """Each new statement does nothing for n = 1, and adds to `sends` for n = 9."""
    before = "def rule(n):\n    sends = []\n    return sends\n"
    edit = toy_edit(before, before.replace("    return", f"    {statement}\n    return"))

    assert results(edit, 1) == [[], []]
    assert missing(edit, 1) != []
    assert results(edit, 9)[1] != []
    assert missing(edit, 9) == []


@pytest.mark.parametrize(
    ("body", "old", "new"),
    [
        ("for each in range(7, n):\n        return each", "7", "8"),
        ("if n > 0:\n        if n == 9:\n            return 0", "n > 0", "n >= 1"),
        ("return 0 if any(each > 7 for each in (n,)) else 1", "> 7", ">= 8"),
        ("return n > 7", "> 7", ">= 8"),
    ],
    ids=[
        "a loop's collection",
        "an outer condition",
        "an inner condition",
        "a returned comparison",
    ],
)
def test_unedited_code_has_to_run_if_the_edit_decides_when_it_runs(body, old, new):
    """The inputs 0 and 1 evaluate the edited expression, but only 9 reaches the outcome that it
    guards.
    """
    before = f"def rule(n):\n    {body}\n"
    edit = toy_edit(before, before.replace(old, new))

    assert missing(edit, 0, 1) != []
    assert missing(edit, 9) == []


def test_no_run_has_to_take_the_other_side_of_an_expression_than_the_edited_one():
    """The input 0 takes only the unedited `else`, which is not enough.

    The input 1 alone is enough.
    """
    before = "def rule(n):\n    return n + 1 if n else 0\n"
    edit = toy_edit(before, before.replace("n + 1", "1 + n"))

    assert missing(edit, 0) != []
    assert missing(toy_edit(before, before.replace("n + 1", "1 + n")), 1) == []


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "from builtins import max as min\n"),
        ("LIMIT = 1\nLIMIT = LIMIT + 1\n", "LIMIT = 2\nLIMIT = LIMIT + 1\n"),
        (
            "class Toy(Enum):\n A = auto()\n B = auto()\n",
            "class Toy(Enum):\n B = auto()\n A = auto()\n",
        ),
        ("class Toy(frozen=True): ...\n", "class Toy(frozen=False): ...\n"),
    ],
    ids=["a builtin's name", "a name defined twice", "the order of an enum", "a class's keyword"],
)
def test_an_edit_outside_all_functions_is_found(before, after):
    assert toy_edit(before + PLAIN, after + PLAIN).edits


def test_no_run_has_to_reach_an_unedited_branch_or_a_raise():
    """The input 1 reaches the edited `return`, but neither the old guard's body nor the new
    `raise`.
    """
    after = GUARDED.replace(
        "    return n", "    if n < 0:\n        raise ValueError\n    return +n"
    )

    assert missing(toy_edit(GUARDED, after), 1) == []


def test_comments_and_types_are_no_edit():
    assert not toy_edit(PLAIN, 'def rule(n: int):\n    """Why."""\n    return n  # so\n').edits


@pytest.mark.parametrize(
    ("before", "after"),
    [("LIMIT = 1", "LIMIT = 2"), ("from math import e as LIMIT", "from math import pi as LIMIT")],
)
def test_an_edited_constant_or_import_shows_in_its_users(before, after):
    """The text of `rule` is unchanged, but it reads `LIMIT`.

    So it counts as affected, its two copies return different values, and the edit names the rule
    that its docstring cites.
    """
    user = "\ndef rule(n):\n    '''[TGT-3]'''\n    return LIMIT\n"
    edit = toy_edit(before + user, after + user)

    assert edit.affects(RULE)
    assert not edit.is_all_probed
    assert len(set(results(edit, 0))) == 2
    assert edit.rule_ids() == ["TGT-3"]


def test_a_changed_default_is_a_difference_and_a_new_field_is_none_yet():
    before = "class Toy:\n    size: int = 1\n"

    assert [it[1:] for it in toy_edit(before, before.replace("1", "2")).declarations] == [
        ("1", "2")
    ]
    assert toy_edit(before, before + "    more: int = 0\n").declarations == []


@pytest.mark.parametrize(
    ("source", "old", "new"),
    [
        ("LIMIT = 64", "64", "65"),
        ("LIMIT: int = 64", "64", "64.0"),
        ("LIMITS = {'a': (1, 64)}", "64", "65"),
        ("LOW, HIGH = 1, 64", "64", "65"),
        ("LIMIT = 1\nLIMIT += 64", "64", "65"),
        ("def limit():\n    return 64\nLIMIT = limit()", "64", "65"),
        ("from math import e as LIMIT", " e ", " pi "),
        ("fits = lambda size: size < 64", "64", "65"),
        ("def fits(size, limit=64): ...", "64", "65"),
        ("LOW, HIGH = 1, 2\ndef fits(*, limit=LOW): ...", "=LOW", "=HIGH"),
    ],
)
def test_another_value_of_a_constant_or_a_default_is_a_difference(source, old, new):
    assert toy_edit(source, source.replace(old, new)).declarations


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("LIMIT = 64", "LIMIT = 1 << 6"),
        ("Size = int | None", "Size = int | float | None"),
        ("def fits(limit=64): ...", "LIMIT = 64\ndef fits(limit=LIMIT): ..."),
        ("def one(): return 1\nRULES = [one]", "def one(): return +1\nRULES = [one]"),
    ],
)
def test_the_same_value_in_other_words_is_no_difference(before, after):
    edit = toy_edit(before, after)

    assert edit.edits
    assert edit.declarations == []


@pytest.mark.slow
def test_each_copy_runs_its_own_property_on_the_shared_class():
    """The edit lowers the property `Segment.majority` from 2 of 3 to 1 of 3.

    One of three disks has reported the end 0, so only the edited copy sees agreement, although all
    get the same object.
    """
    sources = current_sources()
    values = sources["target/values.py"].replace(b"// 2 + 1", b"// 2")
    edit = RuleEdit(sources, {**sources, "target/values.py": values})
    disks = tuple(Disk(name, 0) for name in "abc")
    heard = closing.Closing(Segment(None, 0, disks, 0), Map({disks[0]: 0}))

    assert edit.current.counterpart(closing.is_agreed)(heard, 0)
    assert not edit.recorded.counterpart(closing.is_agreed)(heard, 0)
    assert not closing.is_agreed(heard, 0)
    assert edit.affects(store.step)
    assert not edit.affects(vnode.first_state)
