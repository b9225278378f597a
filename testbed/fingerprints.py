"""Stores the hashes of Malachi's functions in each release: `python -m testbed.fingerprints CLONE`.

The clone needs the commit of each release, and does not have to be compiled.
"""

import json
import sys
from pathlib import Path, PurePath

from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.conform.source import changes
from malachi_model.checker.conform.source.changes import Record, Source
from malachi_model.reference.releases import RELEASES

STORED = Path(__file__).parents[1] / "checker/generated/fingerprints.json"


def record_for(source: Source) -> Record:
    """Return the hashes of all places and their callees, and the commands."""
    of_calls = [place for call in WIRE_OPERATIONS for place in changes.places_of(call)]
    places = (*changes.rules_by_place(), *of_calls, *changes.SHARED)
    names = {name for place in places for name in source.behind(place)} & source.functions.keys()
    hashes = {name: source.functions[name].hash for name in sorted(names)}
    return Record(hashes, sorted(source.commands))


def source_at(clone: Path, commit: str) -> Source:
    """Return the watched files of a commit."""
    names = changes.git(clone, "ls-tree", "-r", "--name-only", commit, str(changes.LIBRARY))
    if not names:
        raise SystemExit(f"{clone} lacks the commit {commit}: name a whole clone of Malachi")
    paths = filter(changes.is_watched, map(PurePath, names.splitlines()))
    texts = {path: changes.git(clone, "show", f"{commit}:{path}") or "" for path in paths}
    return changes.source_of(texts)


if __name__ == "__main__":
    sources = {it.version: source_at(Path(sys.argv[1]), it.commit) for it in RELEASES}
    records = {version: record_for(source)._asdict() for version, source in sources.items()}
    STORED.write_text(json.dumps(records, indent=1) + "\n", "utf-8")
