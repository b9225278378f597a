"""The record of the last whole proof, from which follows what `prove --edited` has to repeat.

The record holds no code of its own to compare with. It has one hash of all the rules that were
proved, and for each obligation the functions that it called. There are three cases:

1. The hash is that of the present rules. Nothing has to be repeated.
2. The hash is that of the recorded rules, before or after the last edit that `check --record`
   accepted. Then the edit is known. For example, only `store.locate` is edited. An obligation that
   never called it would take the same paths again, so only "a store gets Locate" is repeated. An
   edit of a class touches all obligations.
3. The hash is that of other rules, as after a merge of two edits that were each proved alone.
   Nobody has proved this combination, so all obligations are repeated.

They are all repeated too if the prover or the types in `spec` have changed. A seal over the whole
record makes git report a conflict between two records, and makes a mix of them count as no record.

A *sample* explores some execution paths of an obligation with wider bounds than the proof has. A
*bounded use* is code, such as a loop, that might treat large inputs unlike the proof's small ones.
A maintainer has to accept each function with such a use, and the record keeps its hash.
"""

import ast
import builtins
import json
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from math import ceil, sqrt
from typing import Any, NamedTuple

from malachi_model.checker.support.checkouts import INSTALLED, TARGET_GENERATED
from malachi_model.checker.support.output import write_file
from malachi_model.checker.versions.definitions import (
    Definition,
    changed_definitions,
    hash_of_text,
    hash_of_tree,
    is_plain_name,
    parse_stripped,
    stripped_definitions,
)
from malachi_model.checker.versions.recorded_rules import (
    TARGET,
    recorded_sources,
    sources_before_last_edit,
)
from malachi_model.checker.versions.rule_copies import PACKAGE, module_of
from malachi_model.checker.versions.rule_edits import used_by_modules
from malachi_model.checker.versions.snapshots import Snapshot
from malachi_model.extensions.target.prove.bounds.sampling import Sample
from malachi_model.extensions.target.prove.induction.obligations import steps_of_roles
from malachi_model.extensions.target.prove.uniformity import bounded_parts

PATH = TARGET_GENERATED / "last_proof.json"
RULES, TYPES, PROVER = "reference/", "spec/", "checker/"
"""The three parts of the source, each of which has one hash in the record."""
_FILES = {
    TYPES: (
        *(f"spec/{name}.py" for name in ("__init__", "commands", "maps", "premises", "replies")),
        *("spec/values.py", "spec/vocabulary.py"),
        *("reference/__init__.py", "reference/target/**/__init__.py"),
    ),
    PROVER: (
        "extensions/target/prove/**/*.py",
        *(f"checker/prove/engine/{name}.py" for name in ("constants", "type_hints", "uniformity")),
        *(
            f"checker/prove/engine/{name}.py"
            for name in ("branches", "edited_branches", "integers")
        ),
        *(f"checker/prove/engine/{name}.py" for name in ("paths", "solving", "stand_ins")),
        *(f"checker/prove/engine/{name}.py" for name in ("formulas", "implication", "proxies")),
        *(f"extensions/target/model/invariants/{name}.py" for name in ("guarantees", "history")),
        "extensions/target/model/invariants/terms.py",
        "extensions/target/model/simulator/nodes.py",
        *(f"checker/versions/{name}.py" for name in ("branches", "patching", "probes", "tracing")),
        "checker/support/formulas.py",
    ),
}
"""What the proof depends on, beside the rules and the solver."""
SAMPLED_PATHS = 3000
"""The total budget of paths with wider bounds that are sampled after an edit."""
MOST_TIMES = 3
"""A sample has at most this many times the paths of its proof, which keeps small ones cheap."""
NEW_PATHS, FEW_PATHS = 500, 150
"""For sharing out the budget: the paths assumed of a new obligation, and the least for any."""


def _used_definitions(sources: Mapping[str, bytes]) -> dict[str, Definition]:
    """Return each definition that the roles may use, by a name such as `target.store.step`."""
    # All of `target/` counts. Of the other modules, only what the target uses counts.
    used = used_by_modules(sources, f"{PACKAGE}.target.")
    found = {}
    for file, source in sources.items():
        module = module_of(file)
        is_imported = any(each.startswith(f"{module}.") for each in used)
        # Annotations count, because they say which values the proof gives to a role.
        own = stripped_definitions(source.decode("utf-8-sig"), is_typed=True)
        for name, definition in own.items():
            # A statement without a name, such as `LIMIT += 1`, runs when its module is imported.
            is_used = f"{module}.{name}" in used if is_plain_name(name) else is_imported
            if is_used or file.startswith(TARGET):
                found[f"{module}.{name}".removeprefix(f"{PACKAGE}.")] = definition
    return found


def _hash_of_rules(rules: Mapping[str, Definition]) -> str:
    """Return one hash of all definitions, which does not depend on their order."""
    # A statement such as `LIMIT += 1` is named by its printed text, which may differ between
    # releases of Python. So only its `form`, a canonical text of its code, goes into the hash.
    lines = (f"{name if is_plain_name(name) else ''} {each.form}" for name, each in rules.items())
    return hash_of_text("\n".join(sorted(lines)))


def _hash_of_files(patterns: Sequence[str]) -> str:
    """Return one hash of the code in the matching files, without comments and docstrings."""
    paths = sorted(path for pattern in patterns for path in INSTALLED.glob(pattern))
    texts = (path.read_text("utf-8-sig") for path in paths if not path.name.startswith("."))
    return hash_of_text(" ".join(hash_of_tree(parse_stripped(it, is_typed=True)) for it in texts))


class _Record(NamedTuple):
    """The content of `last_proof.json`, without the checksum (`seal`) over it."""

    source: dict[str, str]
    """The hash of each part of the source that was proved."""
    calls: dict[str, str]
    """The functions that each obligation has called, the cheapest obligation first."""
    paths: dict[str, int]
    """How many execution paths each obligation had."""
    uniform: dict[str, str]
    """The hashes of the accepted parts of each function that depends on the bounds."""

    @property
    def seal(self) -> str:
        """A hash of all its fields."""
        return hash_of_text(json.dumps(self))


def _read_record() -> _Record:
    """Return the record; an empty one if the file is missing, or is not as a proof wrote it."""
    try:
        content = json.loads(PATH.read_bytes())
        record = _Record(*(content[name] for name in _Record._fields))
        if content["seal"] == record.seal:
            return record
    except OSError, ValueError, LookupError, TypeError:
        pass
    return _Record({}, {}, {}, {})


class LastProof:
    """The recorded proof, compared with the source as it was when this process began."""

    def __init__(self) -> None:
        self.snapshot = Snapshot(["reference/**/*.py", *_FILES[TYPES], *_FILES[PROVER]])
        self._rules = _used_definitions(self.snapshot.rules)
        # `_source` has today's hash of each of the three parts: `RULES`, `TYPES` and `PROVER`.
        self._source = {part: _hash_of_files(patterns) for part, patterns in _FILES.items()}
        self._source[RULES] = _hash_of_rules(self._rules)
        record = _read_record()
        self.calls = {name: set(text.split()) for name, text in record.calls.items()}
        """The functions that each obligation has called."""
        self._paths = record.paths
        self._uniform = {name: text.split() for name, text in record.uniform.items()}
        self.edited = {it for it in self._source if self._source[it] != record.source.get(it)}
        """The edited definitions, and each part of the source that has changed in unknown ways."""
        self._touches_all = bool(self.edited - {RULES})
        """Whether all obligations have to be repeated, as after a change of the prover or types."""
        if RULES in self.edited:
            self._find_edit_of_rules(record.source.get(RULES))

    def _find_edit_of_rules(self, proved: str | None) -> None:
        """Work out which definitions differ from the rules whose hash is `proved`.

        If a recorded version of the rules has that hash, the differences from it go into `edited`.
        Otherwise the proved code is unknown, and all obligations have to be repeated.
        """
        new = self._rules
        suspects: set[str] = set()  # the differences from the newest recorded version that has any
        for read_sources in (recorded_sources, sources_before_last_edit):
            old = _used_definitions(read_sources())
            names = {change.name for change in changed_definitions(old, new)}
            names |= old.keys() ^ new.keys()  # the hash covers new and removed imports too
            if _hash_of_rules(old) == proved:
                self.edited = (self.edited - {RULES}) | names
                self._touches_all |= not all(
                    name in new and _shows_in_calls(name, new[name].node, is_new=name not in old)
                    for name in names
                )
                return
            suspects = suspects or names
        # All is repeated. These names only say where to look for a counterexample first.
        self._touches_all = True
        self.edited |= suspects | {name for name, _ in self.new_bounded_uses()}

    def record(self, results: Sequence[Mapping[str, Any]]) -> None:
        """Record a whole proof that holds. Raises CommandError if the file cannot be written.

        Each result is that of one obligation, whose name is in the field `step`.
        """
        cheapest_first = sorted(results, key=lambda result: result["paths"])
        # Recording accepts today's bounded uses.
        accepted = {
            name: " ".join(hash_of_tree(part.code) for part in bounded_parts(definition.node))
            for name, definition in self._rules.items()
        }
        record = _Record(
            source=self._source,
            calls={result["step"]: " ".join(result["called"]) for result in cheapest_first},
            paths={result["step"]: result["paths"] for result in cheapest_first},
            uniform={name: hashes for name, hashes in accepted.items() if hashes},
        )
        content = {"seal": record.seal, **record._asdict()}
        write_file(PATH, json.dumps(content, indent=0) + "\n")

    def running(self, obligations: Collection[str]) -> list[str]:
        """Return the obligations that are new or call an edited function, the cheapest first."""
        new = [name for name in obligations if name not in self.calls]
        known = [name for name in self.calls if name in obligations]
        return new + [name for name in known if self.calls[name] & self.edited]

    def touched(self, obligations: Collection[str]) -> list[str]:
        """Return the obligations that the edit touches, those that run edited code first."""
        known = [name for name in self.calls if name in obligations]
        return list(dict.fromkeys(self.running(obligations) + (known if self._touches_all else [])))

    def samples(self, obligations: Collection[str]) -> list[Sample]:
        """Share the budget of sampled paths among the obligations that an edit affects.

        Returns one sample per obligation, the largest weight first. There are none without a
        record, or if only the prover has changed.
        """
        if not self.calls or self.edited <= {PROVER}:
            return []
        # Only the steps of roles are sampled, and not the lemmas.
        of_roles = steps_of_roles()
        steps = [name for name in obligations if name in of_roles]
        # Prefer the steps that run edited code. If none does, as after an edit of a class, take all
        # that have to be repeated.
        affected = self.running(steps) or self.touched(steps)
        paths = {name: max(FEW_PATHS, self._paths.get(name, NEW_PATHS)) for name in affected}
        weights = self._weights(paths)
        if not weights:
            return []
        paths_per_weight = SAMPLED_PATHS / sum(weights.values())
        return [
            Sample(name, min(ceil(paths_per_weight * weights[name]), MOST_TIMES * paths[name]))
            for name in sorted(paths, key=lambda name: -weights[name])
        ]

    def _weights(self, paths: Mapping[str, int]) -> dict[str, float]:
        """Return each obligation's weight in the budget, given the number of paths in its proof.

        The weight is a heuristic with two factors. One grows with the obligation's size, but only
        as its square root, so an obligation with 100 times the paths gets 10 times the share. The
        other is its relevance: each edited function has one point, which its callers divide. So a
        function that few obligations call counts for more than one that all call.
        """
        edited_calls = {name: self.calls.get(name, set()) & self.edited for name in paths}
        callers = Counter(function for called in edited_calls.values() for function in called)
        weights = {}
        for name, called in edited_calls.items():
            # An obligation that is not known to call an edited function still needs a share.
            relevance = sum(1 / callers[function] for function in called) if called else 1
            weights[name] = sqrt(paths[name]) * relevance
        return weights

    def new_bounded_uses(self) -> Iterator[tuple[str, str]]:
        """Yield each definition whose dependence on the bounds is not the accepted one, and why.

        `uniformity.bounded_parts` finds the code that may treat large inputs differently. The
        record has the hashes of the parts that a maintainer has accepted.
        """
        for name, definition in self._rules.items():
            accepted = self._uniform.get(name, ())
            parts = {hash_of_tree(part.code): part for part in bounded_parts(definition.node)}
            if new := [part for its_hash, part in parts.items() if its_hash not in accepted]:
                yield name, f"is new or edited, and has {new[0].reason} in line {new[0].line}"
            elif not parts.keys() >= {*accepted}:
                yield name, "has lost a loop, or a use of a collection or a narrowed input"

    def called_outside(self, touched: Collection[str]) -> set[str]:
        """Return the functions that the recorded obligations outside `touched` have called."""
        return {call for name in self.calls if name not in touched for call in self.calls[name]}


def _shows_in_calls(name: str, node: ast.AST, *, is_new: bool) -> bool:
    """Whether an edited definition matters only to obligations that call an edited function.

    If so, the recorded calls tell which obligations to repeat. That is true of a plain function or
    property of a role, and of a new constant or import, which only edited code can use.
    """
    word = name.rpartition(".")[2]
    if not is_plain_name(name):
        return False
    if not name.startswith("target."):
        return False  # outside the roles, some functions cache their results, which hides calls
    if word.startswith("__") or hasattr(builtins, word):
        return False  # a new `__eq__` or `min` affects unedited code, but is in no recorded call
    if isinstance(node, ast.FunctionDef):
        return all(ast.unparse(each) == "property" for each in node.decorator_list)
    return is_new and isinstance(node, ast.Assign | ast.ImportFrom)
