"""Prints a long counterexample in part, and saves it whole."""

import re
from collections.abc import Iterable
from itertools import groupby, pairwise
from pathlib import Path

from malachi_model.checker.search import cache, verdict_cache
from malachi_model.checker.search.fingerprints import digest
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import replace_file
from malachi_model.checker.support.wording import counted

STEP = re.compile(r" *\d+(-\d+)?\. ")
FULL_MARK = re.compile(r" *\^ [A-Z]")
MOST_STEPS = 100
FIRST, MARKED, LAST = 15, 5, 30
"""How many steps of a longer run are printed: its first, its first marked ones, and its last."""


def abridged(report: Iterable[str], folder: Path | None) -> list[str]:
    """Return a report without the middle of a long run, if the whole report can be saved."""
    lines = list(report)
    starts = [at for at, line in enumerate(lines) if STEP.match(line)]
    if len(starts) <= MOST_STEPS:
        return lines
    try:
        path = _save("\n".join(lines) + "\n", folder)
    except OSError, UnicodeError, CommandError:
        return lines
    middle = [lines[start:end] for start, end in pairwise(starts[FIRST : 1 - LAST])]
    marked = [step for step in middle if any(map(FULL_MARK.match, step))][:MARKED]
    kept = lines[: starts[FIRST]]
    for is_shown, steps in groupby(middle, marked.__contains__):
        stretch = [line for step in steps for line in step]
        kept += stretch if is_shown else [f"     ... {counted(len(stretch), 'line')} left out"]
    return [*kept, *lines[starts[-LAST] :], f"The whole run is in {path}"]


def _save(text: str, folder: Path | None) -> Path:
    """Write a report to the user's folder, or else to the part of the cache that is pruned."""
    name = f"run-{digest(text)[:12]}.txt"
    if folder is not None:
        replace_file(folder / name, text)
        return folder / name
    cache.write_file(f"{verdict_cache.FOLDER}/{name}", text)
    return cache.cache_folder() / verdict_cache.FOLDER / name
