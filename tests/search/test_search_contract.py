"""An invalid model gets a clear error, instead of a crash or a vacuous pass.

Most tests spoil `counters()`, a toy model whose state variables are `left` and `right`. A
`Step` takes its name, its rule's name, the variables that it reads, those that it writes, and the
rule.
"""

import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.search.audit import audit
from malachi_model.checker.search.breadth_first import search as plain_search
from malachi_model.checker.search.contract import check_contract
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import (
    Accepting,
    Goal,
    Law,
    Model,
    Outcome,
    ProgressGoal,
    Step,
    StepLaw,
)
from malachi_model.checker.search.simulation import simulate
from malachi_model.checker.search.state_graph import build_graph
from malachi_model.checker.support.errors import ModelError
from tests.support.searches.search_models import below, counters
from tests.support.searches.toy_models import relay

ROOT = Path(__file__).resolve().parents[2]
ENTRIES: dict[str, Callable[[Model], object]] = {
    "search": search,
    "plain search": plain_search,
    "compiled search": partial(search, options=Options(engine="compiled")),
    "walks": simulate,
    "graph": build_graph,
}


def always(*_values: object) -> bool:
    """A predicate that is always true."""
    return True


def never(*_values: object) -> bool:
    """A predicate that is always false."""
    return False


def still(*_values: object) -> list[Outcome]:
    """A rule that is never enabled."""
    return []


GOAL = Goal("g", ("left",), always)
PROGRESS_GOAL = ProgressGoal("p", "T-1", "It comes.", "possible", ("left",), always)
INVARIANT = Law("l", "T-1", "It holds.", ("left",), always)
STEP_INVARIANT = StepLaw("l", "T-1", "It holds.", frozenset({"swap"}), never)
MISDECLARED: dict[str, tuple[Model, str]] = {
    "a rule that a step invariant misspells": (
        counters(step_laws=(replace(STEP_INVARIANT, rule_names=frozenset({"swap", "typo"})),)),
        "the step invariant l checks the rule 'typo', which is not there; the rules are swap, up",
    ),
    "a dead rule": (
        counters(expected_dead=frozenset({"typo"})),
        "counters: no rule is called 'typo', yet it is expected to be dead",
    ),
    "a fair step": (
        counters(fair=frozenset({"swap", "typo"})),
        "counters: no step and no rule is called 'typo', yet it is fair",
    ),
    "two invariants": (
        counters(laws=(INVARIANT, INVARIANT)),
        "counters: two of its invariants are called 'l'",
    ),
    "two step invariants": (
        counters(step_laws=(STEP_INVARIANT, STEP_INVARIANT)),
        "counters: two of its invariants are called 'l'",
    ),
    "an invariant and a step invariant": (
        counters(laws=(INVARIANT,), step_laws=(STEP_INVARIANT,)),
        "counters: two of its invariants are called 'l'",
    ),
    "two goals": (counters(goals=(GOAL, GOAL)), "counters: two of its goals are called 'g'"),
    "two progress goals": (
        counters(progress=(PROGRESS_GOAL, PROGRESS_GOAL)),
        "counters: two of its invariants are called 'p'",
    ),
    "two steps": (
        counters(steps=counters().steps[:1] * 2),
        "counters: two of its steps are called 'left up'",
    ),
    "a variable written twice": (
        counters(steps=(Step("s", "r", (), ("left", "left"), still),)),
        "step s writes the variable 'left' twice",
    ),
    "a variable that a step reads": (
        counters(steps=(Step("s", "r", ("middle",), (), still),)),
        "step s: the model has no variable 'middle'",
    ),
    "a variable that a step writes": (
        counters(steps=(Step("s", "r", (), ("middle",), still),)),
        "step s: the model has no variable 'middle'",
    ),
    "a variable that an invariant reads": (
        counters(laws=(replace(INVARIANT, reads=("middle",)),)),
        "invariant l: the model has no variable 'middle'",
    ),
    "a variable that a goal reads": (
        counters(goals=(replace(GOAL, reads=("middle",)),)),
        "goal g: the model has no variable 'middle'",
    ),
    "a variable that a progress goal reads": (
        counters(progress=(replace(PROGRESS_GOAL, reads=("middle",)),)),
        "progress goal p: the model has no variable 'middle'",
    ),
    "a variable of the accepting states": (
        counters(accepting=Accepting("T-1", "It rests.", ("middle",), always)),
        "the accepting states: the model has no variable 'middle'",
    ),
    "a kind of progress": (
        counters(progress=(replace(PROGRESS_GOAL, kind="likely"),)),
        "progress goal p: its kind is 'likely', not possible or inevitable",
    ),
    "no variables": (
        Model("nothing", {}, (Step("s", "r", (), (), still),)),
        "nothing: the initial state has no variables",
    ),
}


@pytest.mark.parametrize("what", list(MISDECLARED))
def test_a_model_with_a_wrong_name_is_refused_and_told_by_the_audit(what: str) -> None:
    model, text = MISDECLARED[what]

    with pytest.raises(ModelError) as refused:
        check_contract(model)

    assert str(refused.value).startswith(text)
    assert ("names", text) in {(each.kind, each.text[: len(text)]) for each in audit(model)}


@pytest.mark.parametrize("entry", list(ENTRIES))
def test_every_entry_point_validates_the_names_in_a_model_first(entry: str) -> None:
    model, text = MISDECLARED["a rule that a step invariant misspells"]

    with pytest.raises(ModelError, match=text):
        ENTRIES[entry](model)


def test_the_audit_tells_every_wrong_name_at_once() -> None:
    invariants = (
        replace(INVARIANT, reads=("middle",)),
        replace(INVARIANT, name="m", reads=("nowhere",)),
    )

    found = audit(counters(laws=invariants, expected_dead=frozenset({"typo"})))

    assert [each.who for each in found] == ["invariant l", "invariant m", "counters"]


@pytest.mark.slow_except(every=5)
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("scope", SCOPES, ids=lambda scope: scope.name)
def test_a_known_scope_keeps_the_contract(scope: Scope) -> None:
    check_contract(scope.build())


class Sore:
    """A value that fails when it is hashed or compared."""

    def __init__(self, where: str) -> None:
        self.where = where

    def __hash__(self) -> int:
        """Raise, if told to."""
        if self.where == "hash":
            raise LookupError("no hash")
        return 7

    def __eq__(self, _other: object) -> bool:
        """Raise, if told to."""
        if self.where == "eq":
            raise LookupError("no comparison")
        return True


def leaving(*_values: object) -> bool:
    """A predicate that raises `SystemExit`."""
    raise SystemExit(3)


def with_rule(rule: Callable[..., Sequence[Outcome]]) -> Model:
    """The toy model of two counters, plus a step `s` that applies `rule` to the left one."""
    return counters(steps=(*counters().steps, Step("s", "r", ("left",), ("left",), rule)))


def bare(_left: int) -> list[Outcome]:
    """Return an outcome whose value is in no tuple."""
    return [Outcome("bare", 5)]


def listed(_left: int) -> list[Outcome]:
    """Return an outcome whose values stand in a list."""
    return [Outcome("listed", [5])]


def unhashed(_left: int) -> list[Outcome]:
    """Return a value that cannot be hashed."""
    return [Outcome("sore", (Sore("hash"),))]


def uncompared(_left: int) -> list[Outcome]:
    """Return a value that cannot be compared."""
    return [Outcome("sore", (Sore("eq"),))]


MISBEHAVING: dict[str, tuple[Model, str, str]] = {
    "a bare value": (
        with_rule(bare),
        "step s",
        "returns an Outcome whose values are 5, not a tuple",
    ),
    "a list": (
        with_rule(listed),
        "step s",
        "returns an Outcome whose values are \\[5\\], not a tuple",
    ),
    "a hash": (with_rule(unhashed), "(step )?s", "the value of left .*LookupError: no hash"),
    "an equality": (with_rule(uncompared), "(step )?s", "the value of left .*LookupError: no comp"),
    "an initial value": (
        counters(initial={"left": 0, "right": Sore("eq")}, steps=counters().steps[:1]),
        "the initial state",
        "the value of right .*LookupError: no comparison",
    ),
    "an invariant": (
        counters(laws=(replace(INVARIANT, holds=leaving),)),
        "the invariant l",
        "raises SystemExit: 3",
    ),
    "a rule": (with_rule(leaving), "step s", "raises SystemExit: 3"),
    "a step invariant": (
        counters(step_laws=(replace(STEP_INVARIANT, holds=leaving),)),
        "the step invariant l",
        "raises SystemExit on swap: 3",
    ),
    "a goal": (counters(goals=(replace(GOAL, reached=leaving),)), "the goal g", "SystemExit: 3"),
    "a progress goal": (
        counters(progress=(replace(PROGRESS_GOAL, reached=leaving),)),
        "the progress goal p",
        "raises SystemExit: 3",
    ),
    "the accepting states": (
        counters(accepting=Accepting("T-1", "It rests.", ("left",), leaving)),
        "the accepting states",
        "raises SystemExit: 3",
    ),
}


@pytest.mark.parametrize("what", list(MISBEHAVING))
def test_an_exception_in_a_model_is_blamed_on_the_function_that_raised_it(what: str) -> None:
    model, who, text = MISBEHAVING[what]

    with pytest.raises(ModelError, match=f"^{who}.*{text}"):
        search(model)


@pytest.mark.parametrize("what", list(MISBEHAVING))
def test_the_audit_complains_of_what_a_model_raises_and_raises_nothing(what: str) -> None:
    model, _, _ = MISBEHAVING[what]

    kinds = {each.kind for each in audit(model)}

    assert kinds & {"fails", "wrong shape"}


def test_a_value_that_raises_in_a_comparison_does_not_crash_the_audit() -> None:
    """Two values have the same hash, and raise only when they are compared with each other."""

    class Touchy(Sore):
        __hash__ = Sore.__hash__

        def __eq__(self, other: object) -> bool:
            if self is other:
                return True
            raise LookupError("not with that one")

        def __ne__(self, other: object) -> bool:
            return not self == other

    def rule(left: object) -> list[Outcome]:
        return [] if isinstance(left, Touchy) else both()

    def both() -> list[Outcome]:
        return [Outcome(label, (Touchy("never"),)) for label in ("one", "another")]

    model = counters(steps=(Step("s", "r", ("left",), ("left",), rule),))

    assert "fails" in {each.kind for each in audit(model)}
    with pytest.raises(ModelError, match="LookupError: not with that one"):
        search(model)


def test_a_keyboard_interrupt_is_not_reported_as_a_model_error() -> None:
    def interrupted(_left: int) -> bool:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        search(counters(laws=(replace(INVARIANT, holds=interrupted),)))


def hungry(most: int, left: int) -> list[Outcome]:
    """A rule that counts up, and raises `MemoryError` at `most`."""
    if left >= most:
        raise MemoryError
    return [Outcome("up", (left + 1,))]


@pytest.mark.parametrize(
    ("options", "most"),
    [
        (Options(engine="plain"), 9),
        (Options(engine="compiled", plain_states=20), 9),
        (Options(engine="compiled", plain_states=20), 0),
    ],
    ids=["plain", "compiled", "at once"],
)
def test_a_search_that_uses_up_the_memory_is_unfinished(options: Options, most: int) -> None:
    """The added rule raises `MemoryError` at left = `most`. At 0, that is the initial state."""
    steps = (*counters(40).steps, Step("s", "r", ("left",), ("left",), partial(hungry, most)))

    report = search(counters(40, steps=steps, laws=(below(99),)), options=options)

    assert (report.verdict, report.stopped_by) == ("unfinished", "memory")
    assert [invariant.verdict for invariant in report.laws] == ["unfinished"]
    assert (report.states > 1) == (most > 0)


def searched_with_address_space(beyond: int) -> str:
    """Search 23,867 states where the system grants so many bytes more than a small search has."""
    script = (
        "import resource\n"
        "from pathlib import Path\n"
        "from malachi_model.checker.model.scopes.fencecore import fencecore\n"
        "from malachi_model.checker.search.explore import Options, search\n"
        "options = Options(engine='compiled', plain_states=9)\n"
        "search(fencecore(2, 1, 1), options=options)\n"
        "held = int(Path('/proc/self/statm').read_text().split()[0]) * resource.getpagesize()\n"
        f"resource.setrlimit(resource.RLIMIT_AS, (held + {beyond},) * 2)\n"
        "report = search(fencecore(2, 2, 1), options=options)\n"
        "print(report.verdict, report.stopped_by, report.states)\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], check=True, capture_output=True, text=True, cwd=ROOT
    )
    return done.stdout


@pytest.mark.slow
@pytest.mark.linux("a limit on the address space")
def test_a_search_takes_no_more_address_space_than_it_needs() -> None:
    """With 200 MB to spare, the search finishes."""
    assert searched_with_address_space(200 << 20) == "holds None 23867\n"


@pytest.mark.slow
@pytest.mark.linux("a limit on the address space")
def test_a_system_that_grants_no_more_memory_ends_a_search_unfinished() -> None:
    assert searched_with_address_space(1 << 20).startswith("unfinished memory ")


def test_an_invariant_that_uses_up_the_memory_late_ends_either_engine_unfinished() -> None:
    invariant = replace(INVARIANT, holds=lambda left: bool(hungry(30, left)))
    reports = [
        search(counters(40, laws=(invariant,)), options=Options(engine=engine, plain_states=20))
        for engine in ("plain", "compiled")
    ]

    assert {each.verdict for each in reports} == {"unfinished"}
    assert {each.stopped_by for each in reports} == {"memory"}


def test_an_invariant_that_is_broken_before_the_memory_is_used_up_stays_broken() -> None:
    """The first swap breaks the invariant, one step before a rule raises `MemoryError`."""
    steps = (*counters().steps, Step("s", "r", ("left",), ("left",), partial(hungry, 1)))

    report = search(counters(steps=steps, step_laws=(replace(STEP_INVARIANT, holds=never),)))

    assert report.verdict == "broken"
    assert report.trace is not None
    assert [move.step for move in report.trace.moves] == ["swap"]


def test_a_progress_goal_that_uses_up_the_memory_leaves_the_search_unfinished() -> None:
    def starving(_receiver: str) -> bool:
        raise MemoryError

    model = relay()
    goal = replace(model.progress[0], reached=starving)

    report = search(replace(model, progress=(goal,)))

    assert (report.verdict, report.stopped_by) == ("unfinished", "memory")
    assert {each.verdict for each in report.laws} == {"unfinished"}


def test_a_limit_of_states_ends_a_search_that_has_more_of_them() -> None:
    """A limit equal to the number of states is enough, and one less is not."""
    whole = search(counters(40))

    cut = search(counters(40), max_states=whole.states - 1)
    exact = search(counters(40), max_states=whole.states)

    assert (cut.verdict, exact.verdict) == ("unfinished", "holds")
    assert cut.states >= whole.states
