"""What the last recorded proof was about, from which follows what an edit touches.

An obligation that called no edited function would take the same paths again. Any other edit, as of
a class or of the proof itself, touches all obligations.
"""

import ast
import builtins
import json
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from math import ceil, sqrt
from pathlib import Path
from typing import Any

from malachi_model.checker.prove.target.sampling import Sample
from malachi_model.checker.prove.target.uniformity import bounded_parts
from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.versions.definitions import definitions, hash_of_tree, parse_stripped
from malachi_model.checker.versions.recorded_rules import TARGET, current_sources
from malachi_model.checker.versions.rule_copies import PACKAGE, module_of
from malachi_model.checker.versions.rule_edits import used_by_modules

PATH = Path(__file__).with_suffix(".json")
_FILES = (
    "checker/prove/target/*.py",
    *(f"checker/model/network/{name}.py" for name in ("guarantees", "history")),
    *(f"spec/{name}.py" for name in ("commands", "maps", "replies", "values", "vocabulary")),
)
"""What the proof depends on, beside the rules and the solver."""
SAMPLED_PATHS = 3000
"""So many paths with wider bounds are drawn after an edit, in all."""
MOST_TIMES = 3
"""The sample of a small obligation has at most so many times the paths of its proof."""
NEW_PATHS, FEW_PATHS = 500, 150
"""What a new obligation is taken to have, and any at least."""


def current_code() -> dict[str, tuple[str, ast.AST]]:
    """Return each definition that the roles use, and each file of `_FILES`, with its hash."""
    sources = current_sources()
    used = used_by_modules(sources, f"{PACKAGE}.target.")
    found: dict[str, tuple[str, ast.AST]] = {}
    for file, source in sources.items():
        tree = parse_stripped(source.decode("utf-8-sig"), is_typed=True)
        for name, definition in definitions(tree.body):
            full, node = f"{module_of(file)}.{name}", definition.node
            if file.startswith(TARGET) or full in used:
                is_header = isinstance(node, ast.ClassDef | ast.Import | ast.ImportFrom)
                its_hash = hash_of_tree(ast.Constant(definition.declared) if is_header else node)
                found[full.removeprefix(f"{PACKAGE}.")] = its_hash, node
    for path in sorted(path for pattern in _FILES for path in INSTALLED.glob(pattern)):
        tree = parse_stripped(path.read_text("utf-8-sig"), is_typed=True)
        found[path.relative_to(INSTALLED).as_posix()] = hash_of_tree(tree), tree
    return found


def _hashes_of_uses(code: Mapping[str, tuple[str, ast.AST]]) -> dict[str, str]:
    """Return the hashes of the parts of each function that depend on the bounds."""
    found = {
        name: " ".join(hash_of_tree(part) for part, _, _ in bounded_parts(node))
        for name, (_, node) in code.items()
    }
    return {name: hashes for name, hashes in found.items() if hashes}


def record(results: Sequence[Mapping[str, Any]]) -> None:
    """Record a whole proof that holds. Raises CommandError if the file cannot be written."""
    cheapest_first = sorted(results, key=lambda result: result["paths"])
    code = current_code()
    content = {
        "calls": {result["step"]: " ".join(result["called"]) for result in cheapest_first},
        "paths": {result["step"]: result["paths"] for result in cheapest_first},
        "code": {name: its_hash for name, (its_hash, _) in code.items()},
        "uniform": _hashes_of_uses(code),
    }
    try:
        PATH.write_text(json.dumps(content, indent=0) + "\n", "utf-8")
    except OSError as error:
        raise CommandError(f"{PATH} cannot be written: {error.strerror or error}") from None


class LastProof:
    """The recorded proof, compared with the code as it is. Without a record, all is touched."""

    def __init__(self) -> None:
        try:
            content = json.loads(PATH.read_bytes())
            self.calls = {name: set(text.split()) for name, text in content["calls"].items()}
            """The functions that each obligation has called."""
            self._paths = {name: max(1, int(count)) for name, count in content["paths"].items()}
            hashes = dict(content["code"])
            self._uniform = {name: text.split() for name, text in content["uniform"].items()}
        except (OSError, ValueError, LookupError, TypeError, AttributeError):
            self.calls, self._paths, hashes, self._uniform = {}, {}, {}, {}
        self._code = code = current_code()
        self.edited = {name for name in code if code[name][0] != hashes.get(name)}
        self.edited |= hashes.keys() - code.keys()
        self._touches_all = not all(
            name in code and _shows_in_calls(name, code[name][1], is_new=name not in hashes)
            for name in self.edited
        )

    def running(self, obligations: Collection[str]) -> list[str]:
        """Return the obligations that are new or call an edited function, the cheapest first."""
        new = [name for name in obligations if name not in self.calls]
        known = [name for name in self.calls if name in obligations]
        return new + [name for name in known if self.calls[name] & self.edited]

    def touched(self, obligations: Collection[str]) -> list[str]:
        """Return the obligations that the edit touches, those that run edited code first."""
        known = [name for name in self.calls if name in obligations]
        return list(dict.fromkeys(self.running(obligations) + (known if self._touches_all else [])))

    def samples(self, obligations: Collection[str]) -> list[str]:
        """Name the samples with wider bounds for an edit of the rules, among some obligations."""
        if not self.calls or all(name.startswith("checker/") for name in self.edited):
            return []
        steps = [name for name in obligations if " gets " in name]
        paths = {
            it: max(FEW_PATHS, self._paths.get(it, NEW_PATHS))
            for it in self.running(steps) or self.touched(steps)
        }
        # An edited function that few obligations call counts for more than one that all call.
        calls = {name: self.calls.get(name, set()) & self.edited for name in paths}
        callers = Counter(function for called in calls.values() for function in called)
        weights = {
            name: sqrt(count) * (sum(1 / callers[it] for it in calls[name]) or 1)
            for name, count in paths.items()
        }
        share = SAMPLED_PATHS / (sum(weights.values()) or 1)
        return [
            Sample(name, min(ceil(share * weights[name]), MOST_TIMES * paths[name])).name
            for name in sorted(paths, key=lambda name: -weights[name])
        ]

    def new_bounded_uses(self) -> Iterator[str]:
        """Describe each edited function that depends on the bounds, or did before the edit."""
        for name, (_, node) in self._code.items():
            if name not in self.edited:
                continue
            accepted = self._uniform.get(name, ())
            parts = {hash_of_tree(part): (line, why) for part, line, why in bounded_parts(node)}
            if new := [use for its_hash, use in parts.items() if its_hash not in accepted]:
                line, reason = new[0]
                yield f"{name} is new or edited, and has {reason} in line {line}"
            elif not parts.keys() >= {*accepted}:
                yield f"{name} has lost a loop, or a use of a collection or a narrowed input"

    def called_outside(self, touched: Collection[str]) -> set[str]:
        """Return the functions that the other obligations have called."""
        return {call for name in self.calls if name not in touched for call in self.calls[name]}


def _shows_in_calls(name: str, node: ast.AST, *, is_new: bool) -> bool:
    """Whether an edited definition matters only to obligations that call an edited function."""
    word = name.rpartition(".")[2]
    if not name.startswith("target.") or word.startswith("__") or hasattr(builtins, word):
        return False  # a cache hides some calls outside the roles, and Python makes others
    if isinstance(node, ast.FunctionDef):
        return all(ast.unparse(each) == "property" for each in node.decorator_list)
    return is_new and word.isidentifier() and isinstance(node, ast.Assign | ast.ImportFrom)
