"""The recorded results of the proof, and which of them are stale.

The record has a hash of each definition of the rules and the invariants. For each obligation, it
has the functions that ran and the invariants that were proved. For example, after an edit of
`forget_fence`, only the obligations that called it are stale. An edit of a class, of a table of
variants or of the prover makes all of them stale.
"""

import ast
import builtins
import json
import sys
from collections.abc import Collection, Mapping, Sequence
from functools import cache
from types import ModuleType
from typing import Any

from malachi_model.checker.prove.contracts.claims import CLAIMS, Claims
from malachi_model.checker.support.checkouts import GENERATED, INSTALLED
from malachi_model.checker.support.output import write_file
from malachi_model.checker.versions.definitions import (
    Definition,
    hash_of_text,
    hash_of_tree,
    is_plain_name,
    parse_stripped,
    stripped_definitions,
)

FOLDER = GENERATED / "contracts"
OF_INVARIANTS = "laws."
"""How the name of a definition in `spec/laws` begins. One in `reference` is `rolling.owe_roll`."""
TABLES = ("variants", "repair_table", "today_table", "releases/listing")
"""The modules that put a protocol together, before any obligation runs."""
_UNUSED = {
    "documented": ("local_fixes", "repairs", "today", *TABLES),
    "today": ("local_fixes",),
    "repaired": ("local_fixes", "today", "today_table"),
}
_OF_PROOF = "arbitrary calls judging learning obligations pages services streams"
PROVER_FILES = tuple(
    f"{folder}/{name}.py"
    for folder, names in {
        "spec": "commands ideal maps replies truth values vocabulary",
        "checker/calls": "calls event_recorder events",
        "checker/rules": "rules",
        "checker/invariants": "bindings projection queries single_commands subjects table",
        "checker/prove/engine": "integers loops paths proxies solving stand_ins",
        "checker/prove/contracts": _OF_PROOF,
    }.items()
    for name in names.split()
)
"""What every result depends on."""


@cache
def _hash_of_prover() -> str:
    texts = ((INSTALLED / file).read_text("utf-8-sig") for file in PROVER_FILES)
    return hash_of_text(" ".join(hash_of_tree(parse_stripped(it, is_typed=True)) for it in texts))


def module_named(name: str) -> ModuleType | None:
    """Return a module such as `rolling`, `laws.rolling` or `releases/v0_30_0/topics`, if loaded."""
    package = "spec" if name.startswith(OF_INVARIANTS) else "reference"
    dotted = name.removesuffix("/__init__").replace("/", ".")
    return sys.modules.get(f"malachi_model.{package}.{dotted}")


def name_of_module(module: ModuleType) -> str:
    """Return the name that `module_named` takes for a module of `reference`."""
    return module.__name__.removeprefix("malachi_model.reference.").replace(".", "/")


class Record:
    """The recorded proof of one protocol, compared with today's source."""

    def __init__(self, claims: Claims) -> None:
        self.claims, self._path = claims, FOLDER / f"{claims.protocol}.json"
        files = {it.stem: it for it in INSTALLED.glob("reference/[!.]*.py")}
        if claims.protocol == "today":
            for file in INSTALLED.glob("reference/releases/**/[!.]*.py"):
                files[file.relative_to(INSTALLED / "reference").with_suffix("").as_posix()] = file
        files |= {OF_INVARIANTS + it.stem: it for it in INSTALLED.glob("spec/laws/[!._]*.py")}
        self.modules = sorted(files.keys() - {*_UNUSED[claims.protocol], "laws.harm"})
        self.definitions: dict[str, Definition] = {
            f"{module}.{name}": definition
            for module in self.modules
            for name, definition in stripped_definitions(
                files[module].read_text("utf-8-sig"), is_typed=True
            ).items()
        }
        self._hashes = {name: hash_of_text(it.form) for name, it in self.definitions.items()}
        claimed = claims.invariants, sorted(claims.premises or ())
        self._prover = hash_of_text(f"{_hash_of_prover()} {claimed}")

        saved = self._read()
        self.known: Mapping[str, str] = saved.get("definitions", {})
        self.accepted: Mapping[str, str] = saved.get("accepted", {})
        """For each function that depends on the bounds, a hash of how it does: see `guards`."""
        self.assumed: Sequence[str] = saved.get("assumed", ())
        """The definitions whose edits were recorded only thanks to `--assume-uniform`."""
        self.obligations: Mapping[str, Mapping[str, Any]] = saved.get("obligations", {})
        self.edited = {name for name, _ in self._hashes.items() ^ self.known.items()}
        """The definitions that are changed, new or gone."""
        self.edited_rules = {name for name in self.edited if not name.startswith(OF_INVARIANTS)}
        self._is_same_prover = saved.get("prover") == self._prover
        self._is_all_edited = not all(map(self.shows_in_calls, self.edited))

    def _read(self) -> dict[str, Any]:
        """Return the record; an empty one if the file is missing, or is not as a proof wrote it."""
        try:
            saved: dict[str, Any] = json.loads(self._path.read_bytes())
            return saved if saved.pop("seal") == hash_of_text(json.dumps(saved)) else {}
        except OSError, ValueError, LookupError, TypeError, AttributeError:
            return {}

    def shows_in_calls(self, name: str) -> bool:
        """Whether an edited definition matters only to obligations that call an edited function."""
        word = name.rpartition(".")[2]
        is_special = word.startswith("__") or hasattr(builtins, word) or not is_plain_name(name)
        if is_special or name.partition(".")[0] in TABLES:
            return False
        if name not in self.definitions or name not in self.known:
            return True  # whoever uses it has been edited too
        return isinstance(self.definitions[name].node, ast.FunctionDef)

    def functions_outside(self, called: Collection[str]) -> set[str]:
        """Return the functions of the rules that are not `called`, and that build no protocol."""
        return {
            name
            for name, definition in self.definitions.items()
            if isinstance(definition.node, ast.FunctionDef)
            and not name.startswith(OF_INVARIANTS)
            and name.partition(".")[0] not in TABLES
            and name not in called
        }

    def _unused_constants(self, covered: Collection[str]) -> set[str]:
        """Return the constants that none of some definitions reads, so no result needs them."""
        read = set[str]()
        for node in (node for name in covered for node in ast.walk(self.definitions[name].node)):
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load):
                read.add(node.id)
            elif isinstance(node, ast.Attribute):
                read.add(node.attr)
        words = {name: name.rpartition(".")[2] for name in covered}
        return {name for name, word in words.items() if word.isupper() and word not in read}

    def running_edits(self) -> list[str]:
        """Return the obligations that an edit touches, cheapest first."""
        return [
            name
            for name, result in sorted(self.obligations.items(), key=lambda it: it[1]["paths"])
            if self._is_all_edited or not self.edited.isdisjoint(result["called"].split())
        ]

    def stale(self, names: Collection[str]) -> list[str]:
        """Return those of some obligations whose recorded result does not count."""
        fresh = self.obligations.keys() - self.running_edits() if self._is_same_prover else ()
        return [name for name in names if name not in fresh]

    @property
    def is_current(self) -> bool:
        """Whether the recorded proof is of these very rules, and all its results count."""
        return self._is_same_prover and not self.edited_rules and not self.running_edits()

    def proved_in(self, name: str) -> list[str]:
        """Return the invariants whose precondition a recorded obligation has met."""
        return str(self.obligations[name]["proved"]).split()

    def write(
        self,
        names: Collection[str],
        results: Sequence[Any],
        accepted: Mapping[str, str],
        assumed: Collection[str],
    ) -> None:
        """Record a proof that holds. Obligations without a new result keep their old one."""
        new = {
            result["step"]: {
                "paths": result["paths"],
                "proved": " ".join(sorted(verdict["law"] for verdict in result["laws"])),
                "called": " ".join(result["functions"]),
            }
            for result in results
        }
        obligations = {name: new.get(name) or self.obligations[name] for name in names}
        called = {name for result in obligations.values() for name in result["called"].split()}
        covered = self.definitions.keys() - self.functions_outside(called)
        covered -= self._unused_constants(covered)
        saved = {
            "prover": self._prover,
            "obligations": obligations,
            "accepted": accepted,
            "assumed": sorted({*self.assumed, *assumed} & covered),
            "definitions": self._hashes,
        }
        sealed = {"seal": hash_of_text(json.dumps(saved)), **saved}
        write_file(self._path, json.dumps(sealed, indent=0) + "\n")


def recorded_claims(protocol: str) -> Claims | None:
    """Return the claims about a protocol if their proof is recorded for today's rules, else None.

    The `conditional` ones among its `invariants` say nothing about the protocol as it is.
    """
    return CLAIMS[protocol] if Record(CLAIMS[protocol]).is_current else None
