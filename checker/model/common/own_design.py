"""Says in a verdict what became of a user's invariants, and how they changed what was checked."""

# ruff: noqa: PLC0415 - a user's invariants are slow to read, and most users have none

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from malachi_model.checker.registry import OWN_DESIGNS
from malachi_model.checker.support.verdicts import Checklist, Item, Passed, Untested, conclude
from malachi_model.checker.support.wording import counted, listed
from malachi_model.checker.versions.evidence import Evidence
from malachi_model.checker.versions.watched_edits import WatchedEdits

if TYPE_CHECKING:
    from malachi_model.checker.versions.probed_invariants import Failure

NO_REST = (
    "no cluster came to rest: a scope needs `must_succeed` without faults or losses, or"
    " `service_samples`"
)
NO_DEADLINE = "it gave no request a deadline in a liveness phase"


def limits_of_own_design() -> Iterator[str]:
    """Yield a sentence on the replaced invariants and on the new requests, if there are any."""
    for design in OWN_DESIGNS.parts():
        yield from design.limits()


def overruled(evidence: Evidence) -> str:
    """Return a phrase that counts the violations which replacements have hidden, if any."""
    if not evidence:
        return ""
    from malachi_model.checker.model.common.own_file import OVERRULED

    counts = [
        f"{counted(count, 'violation')} of {label.split()[0]}"
        for label, count in sorted(evidence.items())
        if label.endswith(f" {OVERRULED}")
    ]
    return f"your replacements overruled {listed(counts)}" if counts else ""


def with_overruled(checklist: Checklist, evidence: Evidence) -> Checklist:
    """Return a checklist whose verdict counts the violations that replacements have hidden."""
    if not (phrase := overruled(evidence)):
        return checklist
    if conclude(checklist).verdict == "PASS":  # only a pass shows its claim
        return replace(checklist, claim=f"{checklist.claim}, but {phrase}")
    return replace(checklist, limits=f"{checklist.limits} In all, {phrase}.".lstrip())


def with_own_code(
    checklist: Checklist, evidence: Evidence, edits: WatchedEdits | None = None, *, ran_target: bool
) -> Checklist:
    """Add the user's invariants and edits to the checklist of some chosen runs, as optional."""
    if conclude(checklist).verdict == "PASS":
        own = [
            *own_items(evidence, ran_target=ran_target),
            *(edits.untested(evidence) if edits else ()),
        ]
        checklist = replace(checklist, items=[*checklist.items, *own])
    return with_overruled(checklist, evidence)


def has_own_invariants() -> bool:
    """Return whether `spec/own_invariants.py` defines or imports anything."""
    from malachi_model.spec import own_invariants

    return not all(name.startswith("_") for name in vars(own_invariants))


def refuse_unusable_invariants() -> None:
    """Raise RuleError if `spec/own_invariants.py` has a function that no protocol would check."""
    from malachi_model.checker.model.common.own_invariants import OWN

    if OWN.others:
        OWN_DESIGNS.part("target")


def own_items(
    evidence: Evidence,
    *,
    ran_target: bool,
    is_optional: bool = True,
    has_searched_malachi: bool = False,
) -> Iterator[Item]:
    """Yield what became of each invariant in `spec/own_invariants.py`.

    Those of Malachi's protocols have to apply if all its default scopes were searched.
    """
    if not has_own_invariants():
        return
    from malachi_model.checker.model.common.own_invariants import OWN
    from malachi_model.checker.versions.probed_invariants import items_of_invariant

    refuse_unusable_invariants()
    of_malachi = {invariant.__name__ for invariant in OWN.of_malachi}
    for name, ways in OWN.failures.items():
        if name in of_malachi:
            yield from items_of_invariant(
                name, ways, evidence, is_optional=not has_searched_malachi
            )
        elif ran_target:
            yield from items_of_invariants({name: ways}, evidence, is_optional=is_optional)
        else:
            yield Untested(name, "only for the target protocol", is_optional=True)
    for name in sorted(of_malachi):
        yield Untested(f"{name} in random runs", "only scopes check it", is_optional=True)
    for name in OWN.helpers:
        reason = "a rule, or an import that the file calls, is taken for a helper"
        yield Untested(f"{name} by itself", reason, is_optional=True)


def items_of_invariants(
    failures: Mapping[str, list[Failure] | None], evidence: Evidence, *, is_optional: bool
) -> Iterator[Item]:
    """Yield what became of some invariants, given the ways in which each can fail."""
    from malachi_model.checker.model.common.own_file import TIMED
    from malachi_model.checker.versions.probed_invariants import UNIT, items_of_invariant

    designs = OWN_DESIGNS.parts()
    subjects = {name: subject for it in designs for name, subject in it.subjects().items()}
    replaced = {name for design in designs for name in design.replaced()}
    for name, ways in failures.items():
        if timed := evidence[f"{name} {TIMED}"]:
            yield Passed(name, timed, UNIT)
        elif subjects.get(name) == "operation":
            yield Untested(name, NO_DEADLINE, kind="not exercised", is_optional=is_optional)
        elif subjects.get(name) == "rest" and not evidence[name]:
            yield Untested(name, NO_REST, kind="not exercised", is_optional=is_optional)
        elif name in replaced and ways == []:
            yield Untested(name, "your replacement turns it off", is_optional=True)
        else:
            yield from items_of_invariant(name, ways, evidence, is_optional=is_optional)
