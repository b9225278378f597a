"""The short form of a counterexample, with which a failed check ends."""

from collections.abc import Iterator

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.search.report import InvariantReport, Trace
from malachi_model.checker.support.wording import counted, wrapped
from malachi_model.spec.clauses import clauses
from malachi_model.spec.premises import contract_sentence, laws_read

WIDTH = 100
"""The line width for sentences and lists of names, in characters."""
MOST = 4
"""The most items that the summary lists of each kind, such as other broken invariants.

It also applies to differences from recorded results.
"""


def heading_line(scope: Scope, trace: Trace, which: str = "", source: str = "") -> str:
    """Return the line above a counterexample's steps.

    `which` follows the word `run`. `source` names the scope whose counterexample was shrunk to it.
    """
    count = counted(len(trace.moves), "step")
    if scope.script is not None and scope.script.steps:
        return f"The run{which} has {count}{source and f', shrunk from one in {source}'}:"
    # A script has acts that do not matter, and the run to a progress goal is only a short one.
    model = scope.build()
    is_progress = any(each.name == trace.law.name for each in model.liveness)
    is_shortest = not (scope.script or scope.again or is_progress or model.reduced_search)
    return f"The {'shortest ' * is_shortest}run{which} has {count}, in {scope.name}:"


def broken_lines(scope: Scope, invariant: InvariantReport, harm_done: str) -> Iterator[str]:
    """Yield the lines that name a broken invariant, with its sentence and the harm."""
    yield f"broken: {invariant.name} [{invariant.clause}]"
    sentence = rule_sentence(invariant)
    # The rule of a promise is only one way to keep it.
    contract = None if scope.extension else laws_read().get(invariant.name)
    is_promise = scope.extension or (not contract if scope.machine else is_of_harm(invariant.name))
    yield wrap_sentence(
        f"Violated property: {invariant.sentence}" if is_promise else f"Rule: {sentence}", "  "
    )
    if contract and not is_promise:  # a rule may say much more than its first sentence
        yield wrap_sentence(f"Contract: {contract_sentence(contract)}", "  ")
    yield wrap_sentence(f"Harm: {harm_done}", "  ")


def is_of_harm(invariant: str) -> bool:
    """Return whether an invariant of the larger models is about what clients are told."""
    from malachi_model.checker.invariants.of_harm import INVARIANTS  # noqa: PLC0415 - a run of the machine needs none of it

    return invariant in INVARIANTS


def rule_sentence(invariant: InvariantReport) -> str:
    """Return the sentence of an invariant's rule, or else the invariant's own."""
    return next(
        (each.sentence for each in clauses() if each.id == invariant.clause), invariant.sentence
    )


def wrap_sentence(text: str, indent: str = "") -> str:
    """Wrap a sentence with a hanging indent, keeping a command at its end on one line."""
    first, command, rest = text.partition("malachi-model ")
    glued = first + f"{command}{rest}".replace(" ", "\0")
    return "\n".join(wrapped(indent + glued, f"{indent}  ", WIDTH)).replace("\0", " ")
