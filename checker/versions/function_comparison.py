"""Compares each edited function with its recorded version, on arguments that no run has had.

Suppose that an edit applies only the last commit of each consumer group in a journal. If no run has
two commits in one journal, the edit looks like a refactoring. But take a real journal, add a near
copy of its commit, and the two versions return different views. This is differential fuzzing:
`real_calls` supplies the first inputs, and `mutated_values` makes up further ones.

A made-up input may be one that cannot occur, so a difference is no proof of harm. The search
therefore goes on until a differing input looks like a real one, or else shows the least strange. A
range that is its own parent would only persuade the user to accept a harmful edit.

All budgets count *work*: the steps of the rules, and the nodes of the values that were handled.
"""

from collections import Counter, defaultdict, namedtuple
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from random import Random
from typing import NamedTuple

from malachi_model.checker.support.differences import Names, PathChange, differences, shown
from malachi_model.checker.versions.edits import Edit
from malachi_model.checker.versions.mutated_values import (
    Mutator,
    Node,
    Value,
    field_names,
    members_of,
    orders_in,
    with_members,
)
from malachi_model.checker.versions.real_calls import Outcome, RealCalls
from malachi_model.checker.versions.shared_guards import Run

WORK_OF_AN_INPUT, WORK_OF_A_NODE = 150, 6
"""What it costs to build an input, and to list one of its nodes, in steps of the rules."""
WORK_OF_A_REAL_CALL = 20_000
"""A search begins with one real call for so much of its budget, within the next two bounds."""
FEWEST_REAL_CALLS, MOST_REAL_CALLS = 20, 200
SHRINKING_WORK = 3_000_000
MOST_SHARES = 8
"""The edited functions share the budget, but each gets at least an eighth of it."""
MUTANTS = 30
"""How many mutants of one input are tried in a row, since listing its nodes is costly."""
LEAST_WEIGHT = 0.02
"""The weight of a field whose mutation has never changed a result. The highest is about 1."""
NAMED_FACTOR = 6
"""A field is mutated so many times more often if the edited code names it."""
KEPT_WITH_EFFECT, KEPT_WITHOUT_EFFECT = 0.1, 0.01
"""The share of the mutants that are mutated further, although they took no new path."""
TURNED_INPUTS = 100
"""On how many real inputs, and as many mutants, `shared_guards` tries a guard's other side."""
MOST_CHANGES = 4
"""How many differing parts of two values are reported."""


class DifferingInput(NamedTuple):
    """Arguments on which the two versions of a function differ, in words."""

    arguments: dict[str, str]
    mutated: list[str]
    """Some paths at which it differed from a real call before shrinking. Empty for a real call."""
    before: list[str]
    after: list[str]


@dataclass(slots=True)
class Compared:
    """The result for one function that both versions have."""

    function: Edit
    inputs: int = 0
    """How many inputs have run edited code, and were compared. Some may be equal."""
    taken: set[str] = field(default_factory=set)
    """The probes that those inputs have passed."""
    difference: DifferingInput | None = None


class Comparison(NamedTuple):
    """The result for a whole edit."""

    compared: Sequence[Compared] = ()
    through_callers: Sequence[Edit] = ()
    """The edited functions that ran only as a part of the compared ones."""
    untested: Sequence[Edit] = ()


def compare_functions(calls: RealCalls, work: int, seed: int, names: Names) -> Comparison:
    """Compare each edited function, or else its nearest callers that can be compared."""
    calls.is_listening = False
    edit = calls.edit
    edited = edit.edited_functions()
    searches: dict[str, _Search] = {}
    waiting, seen = list(edited), set(edited)
    while waiting:
        name = waiting.pop(0)
        if (parameters := calls.parameters_of(name)) is not None:
            search = _Search(calls, name, parameters, names, seed)
            # If a real call differs although no step did, its edited caller may make up for that.
            has_new_contract = search.differs_on_a_real_call() and edit.has_edited_caller(name)
            if search.real and not has_new_contract:
                searches[name] = search
                continue
        waiting += sorted(edit.users_of(name) - seen)
        seen.update(waiting)
    compared = [search.run(work // min(len(searches), MOST_SHARES)) for search in searches.values()]
    taken = {label for result in compared for label in result.taken}
    if compared and not any(result.difference for result in compared):
        runs = [run for search in searches.values() for run in search.agreeing_runs()]
        compared[0].taken |= edit.guards.confirmed(taken, runs)
    reached = {(probe.path, probe.function) for probe in edit.probes if probe.name in taken}
    indirect = [function for name, function in edited.items() if name not in searches]
    return Comparison(
        compared,
        through_callers=[it for it in indirect if (it.path, it.name) in reached],
        untested=[it for it in edited.values() if (it.path, it.name) not in reached],
    )


class _Input(NamedTuple):
    call: Value
    """A named tuple of the arguments."""
    origin: Value
    """The real call from which it is made."""
    outcome: Outcome
    """What the recorded function does with it."""


class _Unread:
    """Stands for a part of an input that does not matter. It can only be passed on."""

    def __eq__(self, other: object) -> bool:
        return other is self or bool(self)

    def __hash__(self) -> int:
        raise TypeError

    def __bool__(self) -> bool:
        raise TypeError

    def __repr__(self) -> str:
        return "..."


class _Search:
    """The search for an input on which the two versions of one function differ."""

    def __init__(
        self, calls: RealCalls, name: str, parameters: Sequence[str], names: Names, seed: int
    ) -> None:
        self._calls, self._name, self._parameters, self._names = calls, name, parameters, names
        self._dice = Random(f"{seed} {name}")  # noqa: S311 - it has to repeat
        self._own_work = 0
        self._result = Compared(calls.edit.place_of(name))
        self._mutator = Mutator((), (), self._dice)
        self._found: dict[int, _Input] = {}
        """The first differing input of each strangeness."""
        self._usual: set[Hashable] | None = None
        self.real: list[_Input] = []
        self._mutants: list[_Input] = []
        make_class: Callable[..., Value] = namedtuple  # noqa: PYI024 - `rename` allows `_copy`
        call_class = make_class("Call", parameters, rename=True)
        for arguments in islice(calls.calls_of(name), MOST_REAL_CALLS):
            call = call_class(*arguments)
            if tried := self._try(call, call):
                self.real.append(tried)

    def differs_on_a_real_call(self) -> bool:
        return any(found.call is found.origin for found in self._found.values())

    @property
    def _work(self) -> int:
        return self._own_work + self._calls.counter.steps

    def run(self, work: int) -> Compared:
        """Search until the work is spent, and return the result with any input shrunk."""
        del self.real[max(FEWEST_REAL_CALLS, work // WORK_OF_A_REAL_CALL) :]
        real_calls = [real.call for real in self.real]
        self._mutator = Mutator(real_calls, self._calls.edit.numbers(), self._dice)
        if self._parameters and not self._found:
            self._mutate_until(self._work + work)
        if self._found:
            self._result.difference = self._described(self._found[min(self._found)])
        return self._result

    def agreeing_runs(self) -> list[Run]:
        """Return functions that compare the versions again, on some of the tried inputs."""
        inputs = self.real[:TURNED_INPUTS] + self._mutants[:TURNED_INPUTS]
        return [partial(self._agrees_on, tried.call) for tried in inputs]

    def _agrees_on(self, call: Value) -> bool | None:
        if (outcomes := self._calls.outcomes(self._name, call)) is None:
            return None
        return outcomes[0] == outcomes[1] or not self._changes(call)

    def _nodes_in(self, call: Value) -> list[Node]:
        nodes = self._mutator.nodes_in(call)
        self._own_work += WORK_OF_A_NODE * len(nodes)
        return nodes

    def _try(self, call: Value, origin: Value) -> _Input | None:
        """Compare the versions on one input. Return None if that is not possible."""
        taken = self._calls.edit.taken
        taken.clear()
        outcomes = self._calls.outcomes(self._name, call)
        if outcomes is None or not taken:
            return None
        old, new = outcomes
        tried = _Input(call, origin, old)
        if old != new and self._changes(call):
            again = self._calls.outcomes(self._name, call)
            if again is None or again[0] != old:
                return None  # the recorded function differs from itself, so an argument has state
            self._found.setdefault(0 if call is origin else self._strangeness(call), tried)
        self._result.inputs += 1
        self._result.taken |= taken
        return tried

    def _changes(self, call: Value) -> list[PathChange]:
        """Return where the outcomes of the two versions differ."""
        self._own_work += WORK_OF_AN_INPUT
        if (outcomes := self._calls.outcomes(self._name, call)) is None:
            return []
        old, new = outcomes
        if "failure" in new:
            return [PathChange("", "returns", new["failure"])]
        return [
            change
            for part in old
            if old[part] != new[part]
            for change in differences(old[part], new[part], part, self._names)
            # Each copy of the rules has functions of its own, which only print alike.
            if not callable(change.before) or shown(change.before) != shown(change.after)
        ]

    def _mutate_until(self, end: int) -> None:
        """Try mutants, most often in the fields whose mutation has changed a result before."""
        dice, corpus = self._dice, list(self.real)
        kinds: set[Hashable] = set()
        tries: Counter[str] = Counter()
        effects: Counter[str] = Counter()
        words = self._calls.edit.words()

        def weight(name: str) -> float:
            is_named = name.partition(".")[2].partition("[")[0] in words
            success = LEAST_WEIGHT + (1 + effects[name]) / (1 + tries[name])
            return success * (NAMED_FACTOR if is_named else 1)

        while self._work < end and 0 not in self._found:
            parent = dice.choice(corpus)
            by_field: dict[str, list[Node]] = defaultdict(list)
            by_type: dict[type, list[Value]] = defaultdict(list)
            for node in self._nodes_in(parent.call):
                by_field[node.field].append(node)
                by_type[type(node.value)].append(node.value)
            weights = [weight(name) for name in by_field]
            for chosen in dice.choices(list(by_field), weights, k=MUTANTS):
                tries[chosen] += 1
                self._own_work += WORK_OF_AN_INPUT
                node = dice.choice(by_field[chosen])
                try:
                    value = self._mutator.mutated(node, by_type)
                    call = node.replaced(value)
                except Exception:  # noqa: BLE001, S112 - a class refuses this value
                    continue
                if self._work >= end:
                    return
                if value == node.value or (mutant := self._try(call, parent.origin)) is None:
                    continue
                has_effect = mutant.outcome != parent.outcome
                effects[chosen] += has_effect
                kind = chosen, has_effect, frozenset(self._calls.edit.taken)
                share = KEPT_WITH_EFFECT if has_effect else KEPT_WITHOUT_EFFECT
                if kind not in kinds or dice.random() < share:
                    kinds.add(kind)
                    if not self._found or self._strangeness(call) < min(self._found):
                        corpus.append(mutant)
                        self._mutants.append(mutant)

    def _strangeness(self, call: Value) -> int:
        """Count the facts about an input that are true of no real one."""
        if self._usual is None:
            self._usual = {fact for real in self.real for fact in self._facts_of(real.call)}
        return len(self._facts_of(call) - self._usual)

    def _facts_of(self, call: Value) -> set[Hashable]:
        nodes = self._nodes_in(call)
        self._own_work += WORK_OF_A_NODE * len(nodes)
        return orders_in(nodes, self._names)

    def _described(self, found: _Input) -> DifferingInput:
        names = self._names
        call = self._reverted(found.call, found.origin, lambda whole: whole)
        mutations = differences(found.origin, call, names=names)[:MOST_CHANGES]
        call = self._shrunk(call)
        changes = self._changes(call)[:MOST_CHANGES]

        def line(path: str, value: Value) -> str:
            return f"{path} is {_text_of(value, names)}" if path else str(value)

        return DifferingInput(
            {name: _text_of(it, names) for name, it in zip(self._parameters, call, strict=True)},
            [change.path for change in mutations],
            [line(change.path, change.before) for change in changes],
            [line(change.path, change.after) for change in changes],
        )

    def _reverted(self, value: Value, real: Value, as_call: Callable[[Value], Value]) -> Value:
        """Undo the mutations within a value that the difference does not need.

        They could make an input look impossible. `as_call` puts a value into the whole input.
        """
        with suppress(Exception):  # a class refuses the mixture
            if value == real:
                return real
            call = as_call(real)
            if self._changes(call) and self._strangeness(call) <= min(self._found):
                return real
        members, real_members = members_of(value) or [], members_of(real) or []
        if type(value) is not type(real) or not members or len(members) != len(real_members):
            return value

        def with_member(at: int, member: Value) -> Value:
            return as_call(with_members(value, [*members[:at], member, *members[at + 1 :]]))

        for at, real_member in enumerate(real_members):
            members[at] = self._reverted(members[at], real_member, partial(with_member, at))
        return with_members(value, members)

    def _shrunk(self, call: Value) -> Value:
        """Drop members, and blank what is not read, while the shown differences stay."""

        def changed_values(arguments: Value) -> list[tuple[object, object]]:
            return [(it.before, it.after) for it in self._changes(arguments)[:MOST_CHANGES]]

        wanted, end = changed_values(call), self._work + SHRINKING_WORK

        def still_differs(node: Node, simpler: Value) -> bool:
            with suppress(Exception):  # a class refuses the value, or it is read after all
                changed = changed_values(node.replaced(simpler))
                return bool(changed) and changed == wanted[: len(changed)]
            return False

        nodes, done = self._nodes_in(call), 0
        while done < len(nodes) and self._work < end:
            node = nodes[done]
            for simpler in self._simpler_values(node):
                # A test such as `is None` reads a value without touching it.
                tried = (simpler, None) if isinstance(simpler, _Unread) else (simpler,)
                if self._work < end and all(still_differs(node, value) for value in tried):
                    call = node.replaced(simpler)
                    nodes = self._nodes_in(call)
                    break
            else:
                done += 1
        return call

    def _simpler_values(self, node: Node) -> Iterator[Value]:
        is_in_an_id = node.parent is not None and type(node.parent.value) in self._names
        if is_in_an_id or isinstance(node.value, _Unread):
            return
        yield _Unread()
        members = node.members or []
        size = len(members) if node.is_collection else 0
        if size and not self._mutator.may_be_empty(node.field):
            size //= 2  # a segment without replicas, say, would make the input look impossible
        while size:
            for at in range(0, len(members), size):
                yield with_members(node.value, members[:at] + members[at + size :])
            size //= 2


def _text_of(value: Value, names: Names) -> str:
    """Format a value as `shown` does, but without the fields that were not read."""
    kind: type = type(value)
    members = members_of(value)
    if kind in names or members is None:
        return shown(value, names=names)
    if isinstance(value, Mapping):
        pairs = (f"{_text_of(key, names)}: {_text_of(item, names)}" for key, item in members)
        return f"{{{', '.join(pairs)}}}"
    texts = [_text_of(member, names) for member in members]
    if labels := field_names(kind):
        read = [f"{label}={it}" for label, it in zip(labels, texts, strict=True) if it != "..."]
        texts = read if len(read) == len(texts) else [*read, "..."]
    return f"{'' if kind in {tuple, list} else kind.__name__}({', '.join(texts)})"
