"""The recorded rules: a copy of the modules of `reference` as `check --record` last accepted them.

They are the one baseline of the rules: *edited* always means "differs from the recorded rules",
whether `check`, `prove` or a report of a failure says so. For example, an edit stays an edit after
it is committed, and ceases to be one when `check --record` accepts it.

A merge never combines two records (see `record_format`). If two branches each record an edit, their
merge has to keep one of the two records, and the other branch's edit counts as an edit again.

The copy ships with the package, because a wheel has no git history, and in CI the edit is already
committed.
"""

import json
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import cache

from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.checkouts import (
    INSTALLED,
    TARGET_GENERATED,
    module_name,
)
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import write_file
from malachi_model.checker.versions.definitions import form_of, parse_stripped
from malachi_model.checker.versions.loading import Importer, Source
from malachi_model.checker.versions.own_rules import OWN
from malachi_model.checker.versions.record_format import RulesRecord, decode_record, encode_record

FILE = "checker/generated/recorded_rules.txt"
PATH = INSTALLED / FILE
TARGET = "target/"
_IMPORTED: dict[str, Source] = {}
"""The recorded modules that this process imports in place of the current ones, by name."""


def current_sources() -> dict[str, bytes]:
    """Return the modules of all protocols, by their paths in `reference`."""
    folder = INSTALLED / "reference"
    files = sorted(each for each in folder.rglob("[!.]*.py") if each.stem != "__init__")
    return {each.relative_to(folder).as_posix(): each.read_bytes() for each in files}


def recorded_sources() -> Mapping[str, bytes]:
    """Return the recorded modules, by file name. Raises CommandError if they cannot be read."""
    return _read_record().sources


def sources_before_last_edit() -> Mapping[str, bytes]:
    """Return the recorded modules as they were before the last edit was accepted.

    The proof usually comes after `check --record`, and has to know which edit that accepted.
    """
    record = _read_record()
    return {**record.sources, **record.replaced}


def lack_a_proof() -> bool:
    """Return whether the recorded rules were accepted without a proof, and have none since."""
    unproved = _read_record().unproved
    # Every check asks this, and the prover's own reader takes seconds to import.
    with suppress(OSError, ValueError, LookupError, TypeError):
        proof = json.loads((TARGET_GENERATED / "last_proof.json").read_bytes())
        if proof["source"]["reference/"] == unproved:
            return False
    return bool(unproved)


def _read_record() -> RulesRecord:
    """Read the record. Raises CommandError."""
    try:
        return decode_record(PATH.read_bytes())
    except (OSError, ValueError) as error:
        raise CommandError(
            f"{PATH} cannot be read ({error}): restore the whole file from one commit, or accept"
            " today's rules unchecked with `malachi-model check --record-rules`"
        ) from None


def differing_texts() -> dict[str, tuple[str, str]]:
    """Return the recorded and the current text of each module whose bytes differ at all.

    A version that lacks the module has an empty text.
    """
    current, recorded = current_sources(), recorded_sources()
    return {
        name: (_decoded(recorded.get(name, b"")), _decoded(current.get(name, b"")))
        for name in sorted({*current, *recorded})
        if current.get(name) != recorded.get(name)
    }


def edited_files() -> list[str]:
    """Return the modules that differ from the recorded ones in more than comments and types."""
    return [name for name, (old, new) in differing_texts().items() if _form(old) != _form(new)]


def recorded_text(path: str) -> str:
    """Return the recorded text of a file such as `reference/store.py`; "" if there is none."""
    return _decoded(recorded_sources().get(path.removeprefix("reference/"), b""))


def are_rules_edited() -> bool:
    """Return whether Malachi's rules are edited, or a user's file replaces some."""
    return bool(OWN.files) or is_reference_edited()


@cache
def is_reference_edited() -> bool:
    """Return whether a module of `reference` outside the target's folder is edited."""
    if _IMPORTED:
        return False  # this process runs the recorded rules
    return any(not name.startswith(TARGET) for name in edited_files())


def _decoded(source: bytes) -> str:
    """Decode a source file, without a byte order mark, and without failing on invalid bytes."""
    return source.decode("utf-8-sig", "replace")


def _form(text: str, *, is_typed: bool = False) -> str:
    """Return a text for comparing a module's code, without comments, docstrings and layout."""
    return form_of(parse_stripped(text, is_typed=is_typed))


def record_rules(sources: Mapping[str, bytes], unproved: str = "") -> None:
    """Make some rules the recorded ones: see `RulesRecord`. Raises CommandError if that fails."""
    with locked(PATH):
        replaced: dict[str, bytes] = {}
        with suppress(CommandError):  # a damaged record is overwritten
            if recorded_sources() == sources:
                return
            replaced = _replaced_by(sources)
        write_file(PATH, encode_record(RulesRecord(sources, replaced, unproved)))
    is_reference_edited.cache_clear()


def _replaced_by(sources: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the old text of each module whose code changes if these rules are recorded."""
    recorded, replaced = recorded_sources(), {}
    for name in sorted({*recorded, *sources}):
        old, new = recorded.get(name, b""), sources.get(name, b"")
        if old == new:
            continue
        # Annotations count here, because the proof reads them.
        if _form(_decoded(old), is_typed=True) != _form(_decoded(new), is_typed=True):
            replaced[name] = old
    # If only comments have changed, the last accepted edit is still the same one.
    return replaced or dict(_read_record().replaced)


def import_recorded_rules(*, is_whole: bool = False) -> None:
    """Let this process, which has not yet imported any rule, import the recorded ones instead.

    A module that the record lacks cannot be imported, since otherwise the edit would be compared
    with itself.

    Unless `is_whole`, the target's modules and the hash function stay the current ones. An
    implementation may choose any hash function (PLC-21). But under another one the replicas would
    be placed elsewhere, so the same faults would hit other copies, and the runs could not be
    compared.
    """
    kept = () if is_whole else (TARGET, "hashing.py")
    recorded = recorded_sources()
    for file in {*recorded, *current_sources()}:
        if file.startswith(kept):
            continue
        name = module_name(f"reference/{file}")
        if file in recorded:
            _IMPORTED[name] = Source(name, PATH / file, recorded[file])
        else:
            # None in `sys.modules` makes the import of that name fail.
            sys.modules[name] = None  # type: ignore[assignment] # Python allows it
    sys.meta_path.insert(0, Importer(_IMPORTED.get))
