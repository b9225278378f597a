"""`prove --list`: every invariant, and whether it is proved or only searched."""

from collections.abc import Sequence
from typing import Any

from malachi_model.checker.commands.options import Format
from malachi_model.checker.commands.proofs.arguments import not_proved_message
from malachi_model.checker.prove.documented.obligations import (
    invariant_clause,
    invariant_names,
)
from malachi_model.checker.prove.proof_run import Plain
from malachi_model.checker.report.malachi.bugs.explanations import searched_invariants as known_laws
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import say
from malachi_model.checker.support.wording import counted


def list_invariants(names: Sequence[str], form: Format) -> None:
    """Print each invariant, or the named ones, and whether it is proved, searched or both."""
    for name in names:
        if name not in known_laws() and name not in invariant_names():
            raise CommandError(not_proved_message(name))
    chosen = [law for law in invariant_listing() if not names or law["law"] in names]
    if form == "json":
        output.write_json("laws", {"laws": chosen})
        return
    width = max(len(str(law["law"])) for law in chosen)
    for law in chosen:
        by = ["proved"] if law["is_proved"] else []
        scopes: Any = law["scopes"]
        by += [f"searched in {counted(len(scopes), 'scope')}"] if scopes else []
        say(
            f"{law['law']:<{width}}  {law['clause']:<7}"
            f" {', '.join(by) or 'searched for known bugs'}"
        )
    proved = sum(bool(law["is_proved"]) for law in chosen)
    both = sum(bool(law["is_proved"] and law["scopes"]) for law in chosen)
    say(
        f"{counted(len(chosen), 'invariant')}: {proved} proved, {both} of them searched too,"
        f" {len(chosen) - proved} searched alone"
    )


def invariant_listing() -> list[Plain]:
    """Return a dict for every invariant of the search and of the prover, sorted by name."""
    searched, proved = known_laws(), invariant_names()
    return [
        {
            "law": name,
            "clause": searched[name].clause if name in searched else invariant_clause(name),
            "is_proved": name in proved,
            "scopes": list(searched[name].scopes) if name in searched else [],
        }
        for name in sorted({*searched, *proved})
    ]
