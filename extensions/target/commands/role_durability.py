"""Plays the runs of durability for `conform run --role`, and words their results."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import count
from pathlib import Path

from malachi_model.checker.conform.frontend.formats.terminal import last_lines
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import listed
from malachi_model.extensions.target.roles.durability import compactions
from malachi_model.extensions.target.roles.durability.fault_injection import (
    DAMAGED_FILES,
    KILLS,
    POWER_LOSS,
    DurabilityTest,
    Outcome,
    Subject,
)
from malachi_model.extensions.target.roles.durability.file_system import write_image

STRICT = "--require-durability"
LOG_LINES = 10
FAULTS = {
    KILLS: ("kill directly after an answer", "kills directly after an answer"),
    POWER_LOSS: ("power loss", "power losses"),
    DAMAGED_FILES: ("damaged file", "damaged files"),
}
"""What each run tries, in singular and plural."""
NO_COMPACTION = (
    "none was seen: if it compacts its files, lower its thresholds to a few kB for this test"
)
COSTS = {POWER_LOSS: 35, DAMAGED_FILES: 15, KILLS: 15}
"""Each run takes about as long as so many runs of a cluster."""


def play_durability(
    subjects: Sequence[Subject],
    names: Sequence[str],
    root: Path,
    seed: int,
    show: Callable[[int, str], None],
    *,
    is_strict: bool,
) -> list[Outcome]:
    """Play some runs with each program, up to the first failure.

    Before each run, `show` gets the number of these runs that have passed, and the run's name.
    """
    outcomes: list[Outcome] = []
    with METER.running():
        for subject in subjects:
            folder = root / f"durability-of-{subject.role}"
            with closing(DurabilityTest(subject, folder, seed, is_strict=is_strict)) as test:
                for name in names:
                    show(sum(not it.untested for it in outcomes), f"{name} of the {subject.role}")
                    advance = partial(METER.advance, (subject.role, name))
                    outcomes.append(test.play(name, advance))
                    advance(1)
                    if outcomes[-1].has_failed:
                        return outcomes
    return outcomes


def outcome_lines(outcome: Outcome, save: Path | None, again: str) -> Iterator[str]:
    """Yield the notes of a run, and its warning or failure."""
    if not outcome.has_failed:
        yield from (f"note on the {outcome.role}: {note}" for note in outcome.notes)
    if (problem := outcome.problem) is None:
        return
    if problem.excuse:
        why = f"{problem.excuse}; {STRICT} makes it a failure"
        yield f"WARNING {outcome.name}: the {outcome.role} can lose data ({why})"
    else:
        yield f"FAILED {outcome.name}"
    yield from problem.lines()
    if problem.log and outcome.has_failed:
        yield f"the {outcome.role} last wrote on standard error:"
        yield from (f"  {line}" for line in last_lines(problem.log)[-LOG_LINES:])
    if save is not None and problem.folder is not None:
        yield f"the folder before the restart: {_save_folder(save, outcome)}"
    yield f"again: {again}"


def _save_folder(save: Path, outcome: Outcome) -> Path:
    """Write the folder that has shown a problem, under a name that is still free."""
    assert outcome.problem is not None
    assert outcome.problem.folder is not None
    stem = f"{outcome.role}-{outcome.name}"
    paths = (save / (stem if number == 1 else f"{stem}-{number}") for number in count(1))
    path = next(each for each in paths if not each.exists() and not each.is_symlink())
    try:
        save.mkdir(parents=True, exist_ok=True)
        write_image(outcome.problem.folder, path)
    except OSError as error:
        raise CommandError(f"{path} cannot be written: {error.strerror}") from None
    return path


def coverage_lines(role: str, outcomes: Sequence[Outcome]) -> Iterator[str]:
    """Yield which faults of its disk a role has survived."""
    own = {each.name: each for each in outcomes if each.role == role}
    survived, lost = [], []
    for name, (one, many) in FAULTS.items():
        if (outcome := own.get(name)) is None:
            continue
        if outcome.problem is not None:
            lost.append(many)
        elif not outcome.untested:
            survived.append(f"{outcome.tried:,} {one if outcome.tried == 1 else many}")
    parts = [f"survived {listed(survived)}"] if survived else []
    parts += [f"has a warning for {listed(lost)}"] if lost else []
    if parts:
        yield f"durability: the {role} {', and '.join(parts)}"
    if traces := _traces_in(own.values()):
        yield f"files: the {role} made {compactions.summary(traces)}"


def _traces_in(outcomes: Iterable[Outcome]) -> list[compactions.Steps]:
    return [trace for outcome in outcomes if not outcome.untested for trace in outcome.traces]


def durability_items(role: str, outcomes: Sequence[Outcome], *, is_strict: bool) -> Iterator[Item]:
    """Yield what became of a role's durability, given the outcomes of all its selected runs."""
    against = f"the {role}'s durability against"
    faults_by_reason: dict[str, list[str]] = {}
    for outcome in outcomes:
        faults = FAULTS[outcome.name][1]
        # A fault that gave only a warning was tried too.
        tried = outcome.tried + (outcome.problem is not None)
        if outcome.untested or not tried:
            reason = outcome.untested or "the run found no place for such a fault"
            faults_by_reason.setdefault(reason, []).append(faults)
            continue
        yield Passed(f"{against} {faults}", tried, "storage fault")
        for part, reason in outcome.untested_parts.items():
            faults_by_reason.setdefault(reason, []).append(part)
    for reason, untried in faults_by_reason.items():
        yield Untested(f"{against} {listed(untried)}", reason, is_optional=not is_strict)
    traces = _traces_in(outcomes)
    if traces and not any(map(compactions.has_compaction, traces)):
        # It is never required, because a correct program need not compact at all.
        yield Untested(f"the {role}'s compaction", NO_COMPACTION, is_optional=True)

    # Whoever picks among these runs with `--only` requires just those.
    selected = {outcome.name for outcome in outcomes}
    if others := [many for name, (_, many) in FAULTS.items() if name not in selected]:
        yield Untested(f"{against} {listed(others)}", "not selected", is_optional=True)


def failed_item(outcome: Outcome) -> Failed:
    """Return the item of a run that has failed."""
    assert outcome.problem is not None
    return Failed(f"the {outcome.role}", f"in the run {outcome.name}, {outcome.problem.harm.text}")
