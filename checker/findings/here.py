"""`malachi-model findings --here`: which of the known bugs a checkout of Malachi has.

Each bug's stored schedules are played on the checkout's real servers. The bug is *shown* if a
violation has its cause, and *not shown* if each run has reached the bug's trigger and done no harm.
Anything else has tested nothing.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from textwrap import shorten

from malachi_model.checker.bugs.bugs import BUGS, OPEN_BUGS, Bug, open_bugs_in
from malachi_model.checker.conform.servers.builds import Build, find_build
from malachi_model.checker.conform.servers.causes import causes_of
from malachi_model.checker.conform.servers.playing import Run
from malachi_model.checker.conform.servers.schedules import Schedule
from malachi_model.checker.conform.servers.stored_schedules import stored_schedules
from malachi_model.checker.conform.servers.vm import (
    MALACHI_DRIVER,
    UndecidedError,
    Vm,
    compile_scheduler,
)
from malachi_model.checker.findings.checkout_places import (
    Definition,
    find_place,
    read_definitions,
)
from malachi_model.checker.findings.triggers import TRIGGERS, Played
from malachi_model.checker.report.common.endings import end_with_json, end_with_verdict
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import Format, say
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import listed, printable
from malachi_model.reference.releases import NEWEST, release_for

RUNS_TO_GIVE_UP = 3
WIDTH = 100


class Result(StrEnum):
    """What the runs say about a bug. Of several runs, the result that is listed first decides."""

    SHOWN = "shown"
    NOT_TESTED = "not tested"
    NOT_SHOWN = "not shown"


@dataclass(frozen=True, slots=True)
class Tested:
    """The result for one bug."""

    bug: Bug
    result: Result
    reason: str = ""
    """The harm if it is shown, or why it is not tested."""


def has_schedule(bug: Bug) -> bool:
    """Return whether `findings --here` can play a bug."""
    return any(stored.bug == bug.name for stored in stored_schedules())


def play_traced(vm: Vm, schedule: Schedule) -> tuple[Run, Played]:
    """Play a schedule to its end. Raises UndecidedError."""
    run = Run(vm, schedule.setup, is_traced=True)
    for move in schedule.moves:
        run.make(move)
    looks = run.clients.look()
    run.finish()
    return run, Played(run.history, looks, run.clients.consumer.pages)


def judge_run(bug: Bug, run: Run, played: Played) -> Tested:
    """Return what one run of a bug's schedule says about that bug."""
    causes = [(it, causes_of(it, run.history)) for it in run.violations]
    for violation, bugs in causes:
        if bug.name in bugs:
            return Tested(bug, Result.SHOWN, violation.harm)
    # A run ends its checks at the first harm, which may also be this bug's in a new form.
    if causes:
        violation, bugs = causes[0]
        reason = f"its run meets {listed(bugs)}" if bugs else f"in its run, {violation.harm}"
        return Tested(bug, Result.NOT_TESTED, reason)
    if bug.name not in TRIGGERS:
        return Tested(bug, Result.NOT_TESTED, "we cannot tell whether its run reaches the trigger")
    if not TRIGGERS[bug.name](played):
        return Tested(bug, Result.NOT_TESTED, "its schedule does not reach the trigger")
    return Tested(bug, Result.NOT_SHOWN)


class Player(ExitStack):
    """Plays the bugs in one VM, which it replaces after a run that could not go on.

    If the first runs all end like that, for one reason, the others are not played.
    """

    def __init__(self, build: Build, scheduler: Path) -> None:
        super().__init__()
        self._build, self._scheduler = build, scheduler
        self._vm: Vm | None = None
        self._obstacles: list[str] = []
        """Why each run so far could not go on, or an empty string if it could."""

    def try_bug(self, bug: Bug) -> Tested:
        """Play all stored schedules of a bug."""
        runs = [self._try(bug, it.schedule) for it in stored_schedules() if it.bug == bug.name]
        missing = Tested(bug, Result.NOT_TESTED, "it has no stored schedule")
        return min(runs, key=lambda tested: [*Result].index(tested.result), default=missing)

    def _try(self, bug: Bug, schedule: Schedule) -> Tested:
        first = self._obstacles[:RUNS_TO_GIVE_UP]
        if first and first[0] and first.count(first[0]) == RUNS_TO_GIVE_UP:
            return Tested(bug, Result.NOT_TESTED, first[0])
        if self._vm is None:
            self._vm = self.enter_context(Vm(self._build, self._scheduler))
        try:
            run, played = play_traced(self._vm, schedule)
        except UndecidedError as error:
            self.close()
            self._vm = None
            self._obstacles.append(str(error))
            return Tested(bug, Result.NOT_TESTED, str(error))
        self._obstacles.append("")
        return judge_run(bug, run, played)


def show_bugs_here(
    named: Sequence[Bug], checkout: Path, form: Format, driver: Path = MALACHI_DRIVER
) -> Exit:
    """Test the named bugs, or else all open ones, and report. Raises CommandError."""
    build = find_build(checkout)
    release = release_for(build.version) if build.version else NEWEST
    counted = OPEN_BUGS | open_bugs_in(release)
    names = dict.fromkeys(bug.name for bug in named) or [it for it in BUGS if it in counted]
    bugs = [BUGS[name] for name in names]

    results = []
    METER.show("compiling the scheduler")
    with Player(build, compile_scheduler(driver)) as player:
        METER.expect(dict.fromkeys(names, 1))
        for bug in bugs:
            METER.show(f"playing {bug.name}")
            results.append(player.try_bug(bug))
            METER.advance(bug.name)
    definitions = read_definitions(checkout, [place for bug in bugs for place in bug.places])

    checklist = _checklist(results, build, are_named=bool(named))
    if form == "json":
        rows = [_as_json(tested, definitions) for tested in results]
        return end_with_json(checklist, "findings-here", {"version": build.version, "bugs": rows})
    lines = _detailed_lines(results, definitions) if named else _table_lines(results, definitions)
    say("\n".join(map(printable, lines)))
    return end_with_verdict(checklist)


def _checklist(results: Sequence[Tested], build: Build, *, are_named: bool) -> Checklist:
    items: list[Item] = []
    for tested in results:
        name = tested.bug.name
        match tested.result:
            case Result.SHOWN:
                items.append(Failed(name, tested.reason, "shown"))
            case Result.NOT_SHOWN:
                items.append(Passed(name, 1, "bug"))
                if _remainder_of(tested):
                    said = "no schedule reaches what our own fix leaves"
                    items.append(Untested(f"the rest of {name}", said, is_optional=True))
            case Result.NOT_TESTED:
                is_optional = not (are_named or has_schedule(tested.bug))
                items.append(Untested(name, tested.reason, is_optional=is_optional))
    shown = next((it.bug.name for it in results if it.result is Result.SHOWN), None)
    return Checklist(
        protocol="the real servers" + (f" of v{build.version}" if build.version else ""),
        claim="no tested bug shows",
        items=items,
        limits="Raft is a stand-in. A schedule tries one way to its bug, which a partial fix may"
        " close; `conform servers --fixed BUG` also tries variations.",
        next_step=f"`malachi-model findings {shown}` proposes a fix." if shown else "",
    )


def _remainder_of(tested: Tested) -> str:
    """Return the known way to a bug that its schedules have not tried, if they did not show it."""
    fix = tested.bug.tried
    return fix.risk if tested.result is Result.NOT_SHOWN and fix and fix.is_partial else ""


def _places(bug: Bug, definitions: Sequence[Definition]) -> dict[str, Definition | None]:
    return {name: find_place(name, place.atom, definitions) for name, place in bug.places.items()}


def _place_in_words(place: str, found: Definition | None) -> str:
    if found is None:
        return f"{place} is not in this checkout"
    return f"{found.file}:{found.line} {found.name}"


def _table_lines(results: Sequence[Tested], definitions: Sequence[Definition]) -> Iterator[str]:
    """Yield a line for each bug, with its main place or the reason why it was not tested."""
    width = max(len(tested.bug.name) for tested in results)
    for tested in results:
        main = next(iter(_places(tested.bug, definitions).items()))
        said = tested.reason if tested.result is Result.NOT_TESTED else _place_in_words(*main)
        row = f"{tested.bug.name:<{width}}  {tested.result:<10}  "
        # The verdict has the whole reason.
        yield row + shorten(said, WIDTH - len(row), placeholder=" ...")


def _detailed_lines(results: Sequence[Tested], definitions: Sequence[Definition]) -> Iterator[str]:
    """Yield each bug's result, its schedules in words, and all its places."""
    for tested in results:
        yield f"{tested.bug.name}: {tested.result}" + (tested.reason and f" ({tested.reason})")
        yield from (
            f"  Played: {it.about}" for it in stored_schedules() if it.bug == tested.bug.name
        )
        if remainder := _remainder_of(tested):
            yield f"  Our own fix passes this too, and leaves a part of the bug: {remainder}"
        yield "  The functions that its report names:"
        places = _places(tested.bug, definitions).items()
        yield from (f"    {_place_in_words(*it)}" for it in places)


def _as_json(tested: Tested, definitions: Sequence[Definition]) -> dict[str, object]:
    places = [
        {"name": name, "file": found and found.file, "line": found and found.line}
        for name, found in _places(tested.bug, definitions).items()
    ]
    return {
        "name": tested.bug.name,
        "result": tested.result,
        "reason": tested.reason,
        "places": places,
    }
