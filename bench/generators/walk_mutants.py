"""Finds the scenarios that kill the mutants of a frontend's functions, and some narrower ones.

Only the frontend under test is mutated, and the harness judges it, with all freedoms. To save time,
a scenario is played only if the mutant changes what one of its calls does on the reference's state.
"""

import ast
import signal
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from importlib import import_module
from itertools import islice
from pathlib import Path
from types import CodeType
from typing import Any, NoReturn

from malachi_model import reference
from malachi_model.checker.calls.calls import (
    Answered,
    Arguments,
    Effects,
    Forwarder,
    Run,
)
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.checking.behaviours import run_on_reference
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.stand_ins.serving import CrashError, reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.search.report import collector_paused
from malachi_model.extensions.tools.mutants.mutants import Mutant, mutants_of
from malachi_model.extensions.tools.mutants.operators import Edit, Module, executed_nodes
from malachi_model.extensions.tools.mutants.patches import REFERENCE
from malachi_model.reference.frontend import Frontend
from testbed.mutants.mutant_watch import mutated_code
from testbed.walks.conditions import OF_FRONTEND, module_named
from testbed.walks.walk_draft import Draft, MadeCall

PLAYS = 4
"""How many scenarios are played for a mutant while walks are built.

One that passes them probably takes a freedom.
"""
CUTS = (":1", "-1:", ":2", "-2:", ":4")
"""The slices to which a narrow mutant cuts a list."""
PATIENCE = 0.5
"""After how many CPU seconds a call counts as endless."""
JUDGED_PATIENCE = 3
"""The same while the harness judges the call's requests, of which there may be dozens."""


def frontend_mutants() -> list[Mutant]:
    """Return the mutants of the functions that only a frontend runs, also the ill-typed ones."""
    every = [*mutants_of(Path(reference.__file__).parent), *narrow_mutants()]
    return [each for each in every if each.page.name in OF_FRONTEND and code_of(each) is not None]


def narrow_mutants() -> Iterator[Mutant]:
    """Yield mutants that are right in the simplest cases, as the mistakes of people often are."""
    for page in map(module_named, OF_FRONTEND):
        for name, function in page.functions:
            nodes = executed_nodes(function)
            edits = (edit for node in nodes for edit in narrow_edits(page, function, node))
            for number, edit in enumerate(edits, 1):
                yield Mutant(f"{page.name}:{name}:narrowed:{number}", page, function, edit)


def narrow_edits(page: Module, function: ast.FunctionDef, node: ast.AST) -> Iterator[Edit]:
    """Yield edits after which a list is cut, or a condition also asks what the frontend holds."""
    takes = {each.arg: ast.unparse(each.annotation or each) for each in function.args.args}
    if isinstance(node, ast.For | ast.comprehension):
        items = page.text(node.iter)
        yield from (page.replacement(node.iter, f"[*({items})][{cut}]") for cut in CUTS)
    elif isinstance(node, ast.Name) and takes.get(node.id, "").startswith("Iterable"):
        yield from (page.replacement(node, f"[*{node.id}][{cut}]") for cut in CUTS)
    elif isinstance(node, ast.If | ast.IfExp) and "front" in takes:
        test = page.text(node.test)
        for held in ("heads", "rolling", "fencing", "unrecovered"):
            asked = f"range_id in front.{held}" if "range_id" in takes else f"front.{held}"
            yield page.replacement(node.test, f"(({test}) and not {asked})")
            yield page.replacement(node.test, f"(({test}) or {asked})")
    elif isinstance(node, ast.Compare) and ast.unparse(node).endswith(".topic == topic"):
        yield page.replacement(node, f"{page.text(node.left)}.startswith(topic)")


def code_of(mutant: Mutant) -> CodeType | None:
    """Return the code of a mutated function; None for a constant, or if it does not compile."""
    if mutant.function is None:
        return None
    try:
        return mutated_code(mutant)
    except SyntaxError:
        return None


def _give_up(*_: object) -> NoReturn:
    raise TimeoutError


class MutatedFrontend:
    """A frontend with one mutant. The reference has the mutant only while this frontend runs."""

    def __init__(self, mutant: Mutant) -> None:
        module, name, *_ = mutant.name.split(":")
        self.function = f"{module}.{name}"
        self._real = getattr(import_module(f"{REFERENCE}.{module}"), name)
        self._right, self._wrong = self._real.__code__, code_of(mutant)

    @contextmanager
    def _mutated(self, patience: float = PATIENCE) -> Iterator[None]:
        """Put the mutant in place for a while. An endless loop raises TimeoutError."""
        signal.signal(signal.SIGVTALRM, _give_up)
        # With all scenarios in memory, one garbage collection can outlast the timer. A postponed
        # one begins as soon as the pause ends, so the timer has to stop before that.
        with collector_paused():
            signal.setitimer(signal.ITIMER_VIRTUAL, patience)
            self._real.__code__ = self._wrong
            try:
                yield
            finally:
                self._real.__code__ = self._right
                signal.setitimer(signal.ITIMER_VIRTUAL, 0)

    def changes(self, call: MadeCall) -> bool:
        """Return whether the mutant does anything else in a call than the reference did."""
        try:
            with self._mutated():
                did = run_on_reference(*call.asked, call.front, call.backend)
        except Exception:  # noqa: BLE001 - whatever the mutant raises
            return True
        sent, due = ([it.effect for it in each.exchanges] for each in (did, call.did))
        return (did.reply, did.front, sent) != (call.did.reply, call.did.front, due)

    def fails(self, scenario: Scenario) -> bool:
        """Return whether the harness finds a mismatch in a scenario."""
        calls = {op: replace(it, run=partial(self._run, it.run)) for op, it in OPERATIONS.items()}
        adapter = reference_adapter(calls)
        bench = Bench(lambda: InProcess(adapter), Limits())
        try:
            return bench.play(scenario, scenario.steps, "L3").mismatch is not None
        except Exception:  # noqa: BLE001 - an ill-typed mutant has made what cannot be encoded
            return True

    def _run(self, run: Run, front: Frontend, args: Arguments, effects: Effects) -> Answered:
        """Make a call with the mutant. The harness answers its requests without it."""
        kinds = ("command", "replicate", "read")
        asking = {kind: partial(self._unmutated, getattr(effects, kind)) for kind in kinds}
        try:
            with self._mutated(JUDGED_PATIENCE):
                return run(front, args, Forwarder(effects, **asking))
        except Exception as error:
            raise CrashError(type(error).__name__, str(error)) from error

    def _unmutated(self, function: Callable[..., Any], *given: object) -> object:
        self._real.__code__ = self._right
        try:
            return function(*given)
        finally:
            self._real.__code__ = self._wrong


class Killers:
    """Calls of drafts, in the order in which they are tried on a mutant."""

    def __init__(self, calls: Iterable[tuple[Draft, MadeCall]], most: int | None = None) -> None:
        self._most = most
        """How many calls are tried on one mutant."""
        self._calls: dict[str, list[tuple[Draft, MadeCall]]] = defaultdict(list)
        for draft, call in calls:
            for function in call.functions:
                self._calls[function].append((draft, call))

    def killer_of(self, mutant: Mutant, plays: int = PLAYS) -> Draft | None:
        """Return the first draft that a mutant fails; None once it has passed `plays`, or all."""
        frontend, passed = MutatedFrontend(mutant), set[Draft]()
        for draft, call in islice(self._calls[frontend.function], self._most):
            if draft not in passed and frontend.changes(call):
                if frontend.fails(draft.as_scenario()):
                    return draft
                passed.add(draft)
                if len(passed) == plays:
                    break
        return None


def survivors_of(
    mutants: Iterable[Mutant], drafts: Iterable[Draft], plays: int = PLAYS
) -> list[Mutant]:
    """Return the mutants that pass the first `plays` drafts in which they change a call."""
    killers = Killers((draft, call) for draft in drafts for call in draft.calls)
    return [each for each in mutants if killers.killer_of(each, plays) is None]
