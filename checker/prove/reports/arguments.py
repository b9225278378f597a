"""Validates the invariants, repairs and seeded defects that `prove` is given by name."""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME, defect_named
from malachi_model.checker.prove.contracts.claims import CLAIMS, READING
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.checker.report.malachi.bugs.explanations import (
    searched_invariants as known_invariants,
)
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, unknown_name
from malachi_model.checker.support.wording import unknown
from malachi_model.reference.repair_table import REPAIRS


def _is_contract(name: str) -> bool:
    return (
        name == READING or name.upper() in properties() or name in CLAIMS["documented"].invariants
    )


def contract_named(name: str) -> str:
    """Return the exact name of a property or an invariant. Raises CommandError if there is none."""
    if name.upper() in properties():
        return name.upper()
    if not (_is_contract(name) or name in known_invariants()):
        raise CommandError(not_proved_message(name))
    return name


def repairs_without(repairs: Sequence[str], without: Sequence[str]) -> tuple[str, ...]:
    """Return `repairs` except those in `without`. Raises CommandError if one is not among them."""
    for name in without:
        if name not in REPAIRS:
            raise CommandError(unknown("repair", name, REPAIRS, "malachi-model spec repairs"))
        if name not in repairs:
            raise CommandError(f"--without {name} leaves out nothing: add --repaired")
    return tuple(each for each in repairs if each not in without)


def prepare_smtlib_folder(path: Path | None) -> str | None:
    """Prepare the folder for SMT-LIB scripts, if given. It must not hold unrelated files."""
    return None if path is None else str(output.claim_folder(path, "smtlib"))


def not_proved_message(name: str) -> str:
    """Return the error message for a name that is not an invariant of the proof.

    The invariant may be checked only by searches, or may not exist.
    """
    if _is_contract(name):
        return (
            f"{name} belongs to the proof of contracts: run `malachi-model prove {name}` by itself"
        )
    if re.fullmatch(r"[SP]\d+", name.upper()):
        return unknown("property", name, (), "malachi-model spec --properties")
    if name not in known_invariants():
        names = sorted({*known_invariants(), *CLAIMS["documented"].invariants})
        return unknown("invariant", name, names, "malachi-model prove --list")
    return f"{name} is not proved, only searched: `malachi-model explain {name}` says where"


def exact_defect_name(defect: str) -> str:
    """Return a defect's exact name; raise CommandError if it is unknown or changes no rule."""
    found = defect_named(defect)
    if found is None:
        raise unknown_name("defect", defect.upper(), [], "malachi-model defects")
    if found.name not in DEFECTS_BY_NAME or not DEFECTS_BY_NAME[found.name].changes:
        raise CommandError(
            f"{found.name} changes nothing that is proved: see its scope with malachi-model defects"
            f" {found.name}"
        )
    return found.name


class TargetOptions(NamedTuple):
    """The options that only the target's proof has."""

    is_edited: bool = False
    records: bool = False
    is_uniform: bool = False
    runs: int = 0
    is_verbose: bool = False
