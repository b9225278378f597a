"""Asks Z3 whether the assumptions on an execution path imply the invariants to be proved."""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any

import z3

from malachi_model.checker.prove.engine.integers import formula_of
from malachi_model.checker.prove.engine.paths import CodePath
from malachi_model.checker.prove.engine.solving import NO_LIMIT, Hearer, UndecidedError
from malachi_model.checker.support.formulas import Formula, all_of, any_of, negation, smtlib

_CACHE_IGNORES = ("ClaimSolver", "time")  # the key has this text and the version of Z3

NEVER_TAKEN = "no state takes this step, so nothing is proved of it"

Valuation = Callable[[str], int]
"""A function that returns the value of an SMT-LIB term in a counterexample.

For a formula, the value is 0 or 1.
"""


def unknowns_in(texts: Iterable[str]) -> list[str]:
    """Return the sorted names of the unknowns, written as `|name|`, in some SMT-LIB terms."""
    return sorted({name for text in texts for name in re.findall(r"\|[^|]*\|", text)})


def as_facts(formulas: Iterable[Formula]) -> dict[str, None]:
    """Return formulas as an ordered set of SMT-LIB texts, without those that are plainly true."""
    return dict.fromkeys(smtlib(each) for each in formulas if each is not True)


def path_facts(
    path: CodePath[Any], assumed: Iterable[Formula], hints: Collection[Formula] = ()
) -> dict[str, None]:
    """Return some assumptions, and what a path assumes and has decided.

    A *hint* only prunes paths. It is left out, because it is also a claim that has to be proved.
    """
    narrowed = (any_of(*(all_of(*map(formula_of, one)) for one in each)) for each in path.assumed)
    decided = map(formula_of, (*path.domain, *path.condition))
    return as_facts((*assumed, *(each for each in narrowed if each not in hints), *decided))


def obligation_json(
    name: str, shapes: int, paths: int, seconds: float, judging: float
) -> dict[str, object]:
    """Return the part of an obligation's result that says how much work it was.

    A *shape* is one combination of discrete choices, whatever the integers are. `judging` is the
    part of the `seconds` that went into checking claims, and "drawing" went into finding the paths.
    """
    return {
        "step": name,
        "shapes": shapes,
        "paths": paths,
        "seconds": round(seconds, 3),
        "drawing": round(max(0.0, seconds - judging), 3),
    }


def condition_json(
    name: str, rule_id: str | None, paths: int, seconds: float, unknown: str | None, refuted: object
) -> dict[str, object]:
    """Return the result for one invariant. A counterexample counts even if a path is `unknown`."""
    return {
        "law": name,
        "clause": rule_id,
        "verdict": "refuted" if refuted else "unknown" if unknown else "proved",
        "paths": paths,
        "seconds": round(seconds, 3),
        "unknown": None if refuted else unknown,
        "refuted": refuted,
    }


def _smt_script(formulas: Collection[str]) -> str:
    """Return an SMT-LIB script that declares the unknowns of some formulas, and asserts each."""
    constants = (f"(declare-fun {name} () Int)" for name in unknowns_in(formulas))
    # A function is written as `(name/arity ...)`. It is boolean if its name has "is_" or "has_".
    used = sorted({each for text in formulas for each in re.findall(r"\((\w+)/(\d) ", text)})
    functions = (
        f"(declare-fun {name}/{arity} ({' '.join(['Int'] * int(arity))}) {sort})"
        for name, arity in used
        for sort in ["Bool" if "is_" in name or "has_" in name else "Int"]
    )
    return "\n".join((*functions, *constants, *(f"(assert {each})" for each in formulas)))


class ClaimSolver:
    """Asks Z3 whether formulas (claims) follow from assumed facts.

    It remembers which facts each claim needed. Most execution paths share those facts, so the
    solver need not be asked again.
    """

    def __init__(
        self, timeout: float, hear: Hearer | None = None, options: Iterable[tuple[str, int]] = ()
    ) -> None:
        self._context = z3.Context()  # so that no earlier step changes how Z3 searches
        self._solver = z3.SimpleSolver(self._context)
        self._solver.set("timeout", round(min(max(1, timeout * 1000), NO_LIMIT)))
        for option, value in options:
            self._solver.set(option, value)
        self._hear = hear
        self._parsed: dict[str, z3.BoolRef] = {}
        self._cores: defaultdict[Formula, list[frozenset[str]]] = defaultdict(list)

    def counterexample(self, facts: dict[str, None], claims: Iterable[Formula]) -> Valuation | None:
        """Return values that satisfy all `facts` but break one of `claims`, or None if none exist.

        Raises UndecidedError if the solver gives up.
        """
        # Skip a claim if these facts include an unsat core that has proved it before.
        left = [
            claim
            for claim in dict.fromkeys(claims)
            if claim is not True and claim not in facts
            if not any(core <= facts.keys() for core in self._cores[claim])
        ]
        if not left:
            return None
        # The claims follow if their negation contradicts the facts.
        doubt = smtlib(negation(all_of(*left)))
        terms = [*map(self._parsed_term, facts)]
        given = {term.ast.value: text for term, text in zip(terms, facts, strict=True)}
        self._solver.push()
        try:
            self._solver.add(self._parsed_term(doubt))
            answer = self._check(terms)
            if self._hear is not None:
                self._hear(_smt_script((*facts, doubt)) + "\n(check-sat)", str(answer))
            if answer == z3.unknown:
                raise UndecidedError(f"the solver gave up: {self._solver.reason_unknown()}")
            if answer == z3.sat:
                return self._evaluator_for(self._solver.model())
            core = frozenset(given[each.ast.value] for each in self._solver.unsat_core())
        finally:
            self._solver.pop()
        for claim in left:
            self._cores[claim].append(core)
        return None

    def is_satisfiable(self, facts: dict[str, None]) -> bool:
        """Return whether some values satisfy all `facts`. Any such values refute `False`."""
        return self.counterexample(facts, [False]) is not None

    def _check(self, assumed: Sequence[z3.BoolRef]) -> z3.CheckSatResult:
        """Act like `Solver.check`, but without its slow check of each argument."""
        array = (z3.Ast * len(assumed))(*(term.ast for term in assumed))
        context, solver = self._context.ref(), self._solver.solver
        return z3.CheckSatResult(z3.Z3_solver_check_assumptions(context, solver, len(array), array))

    def _parsed_term(self, text: str) -> z3.BoolRef:
        if text not in self._parsed:
            self._parsed[text] = z3.parse_smt2_string(_smt_script((text,)), ctx=self._context)[0]
        return self._parsed[text]

    def _evaluator_for(self, model: z3.ModelRef) -> Valuation:
        """Return a function that evaluates an SMT-LIB term in `model`; a formula gives 0 or 1."""

        def value_of(text: str) -> int:
            # Z3 parses only formulas, so wrap the term in an equation and take its left side.
            value = model.eval(
                self._parsed_term(f"(= {text} {text})").arg(0), model_completion=True
            )
            return int(z3.is_true(value)) if z3.is_bool(value) else int(value.as_long())

        return value_of
