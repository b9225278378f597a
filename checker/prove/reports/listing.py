"""`prove --list`: every invariant, and whether it is proved or only searched."""

from collections.abc import Sequence
from typing import Any

from malachi_model.checker.prove.contracts.names import (
    invariant_names,
    invariant_rule_id,
)
from malachi_model.checker.prove.proof_run import Plain
from malachi_model.checker.prove.reports.arguments import not_proved_message
from malachi_model.checker.report.malachi.bugs.explanations import (
    searched_invariants as known_invariants,
)
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import Format, say
from malachi_model.checker.support.wording import counted


def list_invariants(names: Sequence[str], form: Format) -> None:
    """Print each invariant, or the named ones, and whether it is proved, searched or both."""
    for name in names:
        if name not in known_invariants() and name not in invariant_names():
            raise CommandError(not_proved_message(name))
    chosen = [
        invariant for invariant in invariant_listing() if not names or invariant["law"] in names
    ]
    if form == "json":
        output.write_json("laws", {"laws": chosen})
        return
    width = max(len(str(invariant["law"])) for invariant in chosen)
    for invariant in chosen:
        by = ["proved"] if invariant["is_proved"] else []
        scopes: Any = invariant["scopes"]
        by += [f"searched in {counted(len(scopes), 'scope')}"] if scopes else []
        say(
            f"{invariant['law']:<{width}}  {invariant['clause']:<7}"
            f" {', '.join(by) or 'searched for known bugs'}"
        )
    proved = sum(bool(invariant["is_proved"]) for invariant in chosen)
    both = sum(bool(invariant["is_proved"] and invariant["scopes"]) for invariant in chosen)
    say(
        f"{counted(len(chosen), 'invariant')}: {proved} proved, {both} of them searched too,"
        f" {len(chosen) - proved} searched alone"
    )


def invariant_listing() -> list[Plain]:
    """Return a dict for every invariant of the search and of the prover, sorted by name."""
    searched, proved = known_invariants(), invariant_names()
    return [
        {
            "law": name,
            "clause": searched[name].rule_id if name in searched else invariant_rule_id(name),
            "is_proved": name in proved,
            "scopes": list(searched[name].scopes) if name in searched else [],
        }
        for name in sorted({*searched, *proved})
    ]
