"""Finds the bugs and the known counterexamples that the user has named."""

from collections.abc import Sequence

from malachi_model.checker.bugs.bugs import (
    BUGS,
    RANKED_PROTOCOL_BUGS,
    Bug,
    bug_shown_by,
)
from malachi_model.checker.bugs.protocol_bugs import (
    protocol_bug_of,
)
from malachi_model.checker.bugs.today import STATUSES, Status, status_of
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
    counterexample_named,
)
from malachi_model.checker.model.malachi.defects.defects import CORRECTED
from malachi_model.checker.model.malachi.fixes.fix_options import (
    cases_of,
    scripts_of,
)
from malachi_model.checker.report.malachi.bugs.bug_overview import (
    SUBJECTS,
)
from malachi_model.checker.support.exits import CommandError, Exit, unknown_name


def select_counterexamples(names: Sequence[str]) -> tuple[KnownCounterexample, ...]:
    """Return the counterexamples that are named, and those of the named bugs;
    all if there is no name.
    """
    for name in sorted(CORRECTED.keys() & map(str.upper, names)):
        said = f"{name} was a bug in the reference, and is corrected"
        raise CommandError(f"{said}: `malachi-model defects {CORRECTED[name]}` shows its run")
    variants = {bug.name: [bug.finding] if bug.finding else [] for bug in BUGS.values()}
    variants |= {
        protocol_bug.name: [*protocol_bug.variants] for protocol_bug in RANKED_PROTOCOL_BUGS
    }
    wanted = [each for name in names for each in variants.get(name.lower(), (name,))]
    for name in (each for each in wanted if counterexample_named(each) is None):
        forbid_script_name(name)
        known = [*SUBJECTS, *(word for each in COUNTEREXAMPLES for word in (each.name, each.title))]
        spelled = name.upper() if name[1:].isdecimal() else name
        raise unknown_name("bug or counterexample", spelled, known, "malachi-model findings --all")
    found = (counterexample_named(each) for each in wanted)
    return (
        tuple({each.name: each for each in found if each}.values())
        if names
        else tuple(COUNTEREXAMPLES)
    )


def forbid_script_name(name: str) -> None:
    """Raise CommandError with the command that shows it, if `name` is a case of some bug."""
    for bug in BUGS.values():
        for case, script in scripts_of(bug).items():
            if script == name.lower().removeprefix("client-"):
                said = f"{name} is a script that triggers the bug {bug.name}"
                command = f"malachi-model check {cases_of(bug)[case]}"
                raise CommandError(f"{said}: `{command}` shows its run")


def bug_named(name: str) -> Bug:
    """Return one of Malachi's bugs, or raise CommandError that says what else the name is."""
    if (bug := BUGS.get(name.lower())) is not None:
        return bug
    first = select_counterexamples([name])[0].name
    if (shown := bug_shown_by(first)) is not None:
        raise CommandError(f"{first} is a counterexample: name its bug, {shown.name}")
    protocol_bug = protocol_bug_of(first)
    why = status_of(protocol_bug).in_words if protocol_bug else "the result of a broken assumption"
    raise CommandError(f"{name} needs no report: it is {why}", Exit.NOTHING)


def statuses_of(chosen: Sequence[KnownCounterexample]) -> list[Status]:
    """Return what the bugs' files say about these counterexamples."""
    return [STATUSES[each.name] for each in chosen if each.name in STATUSES]
