"""Names the edits of the rules that a command has not run.

A whole `check` aims runs at an edit. Other commands only run what they were asked for. For example,
a scope without faults passes whatever has become of `store.heal`. So the edited lines get probes
for the time of such a command, and its verdict lists those that never reported.
"""

import ast
import re
from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from importlib import import_module
from pathlib import PurePath

from malachi_model.checker.support.checkouts import MACHINE, module_name
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import listed
from malachi_model.checker.versions.branches import OUTCOMES, edited_branches
from malachi_model.checker.versions.definitions import stripped_definitions
from malachi_model.checker.versions.edits import Edit, edits_of_rules
from malachi_model.checker.versions.evidence import Evidence, Noting
from malachi_model.checker.versions.patching import code_patches, patched
from malachi_model.checker.versions.probes import (
    Probe,
    ProbedModules,
    probes_for,
    unexercised,
)
from malachi_model.checker.versions.recorded_rules import differing_texts

TARGET = "reference/target/"
NOT_EXERCISED = "not exercised"
"""The kind of an item for code that is known not to have run."""


def edits_of_other_protocols(*, is_target: bool) -> Iterator[Untested]:
    """Yield the edits in the files of Malachi's protocols if `is_target`, and else the target's."""
    for edit in _edits_of_behaviour():
        if edit.path.startswith(TARGET) != is_target:
            yield _untested(edit, "it belongs to another protocol")


def _edits_of_behaviour() -> list[Edit]:
    """Return the edited functions and values. Types and new values act only through those."""
    edits, found = list(edits_of_rules()), []
    texts = differing_texts() if edits else {}
    for edit in edits:
        old, new = map(stripped_definitions, texts[edit.path.removeprefix("reference/")])
        if edit.name not in new:
            continue
        is_type = re.fullmatch(r"[A-Z][a-z]\w*", edit.name) is not None
        if isinstance(new[edit.name].node, ast.FunctionDef) or (edit.name in old and not is_type):
            found.append(edit)
    return found or edits


def _title(edit: Edit) -> str:
    return f"{PurePath(edit.path).stem}.{edit.name}"


def _untested(edit: Edit, reason: str) -> Untested:
    return Untested(f"the edit of {_title(edit)}", reason, is_optional=True)


class WatchedEdits:
    """The edits since the rules were recorded, with probes if the command `can_probe` its runs."""

    def __init__(self, *, can_probe: bool = True, folder: str = "") -> None:
        self._edits = [edit for edit in _edits_of_behaviour() if edit.path.startswith(folder)]
        self._texts = differing_texts() if self._edits else {}
        paths = dict.fromkeys(edit.path for edit in self._edits if can_probe)
        probed = ProbedModules(map(import_module, map(module_name, paths)), self._choose)
        self._codes = probed.codes(Noting())
        running = {(it.__module__, it.__qualname__) for it in self._codes}
        self._probes = {
            edit: [it for it in probed.points if (it.path, it.function) == (edit.path, edit.name)]
            for edit in self._edits
            if (module_name(edit.path), edit.name) in running
        }

    def _choose(self, call: Probe, _definition: ast.FunctionDef) -> dict[int, Probe]:
        texts = self._texts[call.path.removeprefix("reference/")]
        old, new = (stripped_definitions(text).get(call.function) for text in texts)
        if not (new and isinstance(new.node, ast.FunctionDef)) or (old and old.form == new.form):
            return {}
        branches = edited_branches(new.node, old.node if old else None)
        return probes_for(
            [it for it in branches if not (it.is_failure or it.kind in OUTCOMES)], call
        )

    @property
    def functions_of_machine(self) -> list[str]:
        """The names of the edited definitions in the machine's own files."""
        return [edit.name for edit in self._edits if edit.path.startswith(MACHINE)]

    def probing(self) -> AbstractContextManager[None]:
        """Let the edited lines note that they run, within a block."""
        return patched(code_patches(self._codes)) if self._codes else nullcontext()

    def untested(self, evidence: Evidence) -> Iterator[Untested]:
        """Yield each edit that is not known to have run in full."""
        unseen = [edit for edit in self._edits if edit not in self._probes]
        # The machine's lists act only through their functions, and a whole check shows no more.
        unseen = [it for it in unseen if not (it.path.startswith(MACHINE) and it.name.isupper())]
        if unseen:
            names = listed([_title(edit) for edit in unseen])
            reason = "only a whole `malachi-model check` shows that"
            yield Untested(f"whether the edit of {names} has an effect", reason, is_optional=True)
        for edit, probes in self._probes.items():
            missed = unexercised(probes, evidence)
            kind = "" if edit.path.startswith(TARGET) else NOT_EXERCISED
            if missed and missed[0].within is None:
                yield replace(_untested(edit, "no run called it"), kind=kind)
            # An invariant that holds never gets to the lines that describe a violation.
            elif missed and edit.path != f"{MACHINE}invariants.py":
                reason = f"{edit.path}:{missed[0].line}: {missed[0].missing}"
                name = f"part of the edit of {_title(edit)}"
                yield Untested(name, reason, kind=kind, is_optional=True)
