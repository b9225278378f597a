"""The three runs that test the durability of a store or a vnode, and what they report.

A program of revision 1 or 2 was never told to sync or to use checksums. For it, a loss of data in a
power loss or through damage is a warning. It always had to write before it answers, so a loss in a
kill is a failure in every revision.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path

from malachi_model.checker.conform.channel import Line
from malachi_model.checker.conform.messages import Limits
from malachi_model.checker.conform.roles.durability import power_losses, successors
from malachi_model.checker.conform.roles.durability.damage import (
    FileDamage,
    choose_damage,
    fullest_moment,
)
from malachi_model.checker.conform.roles.durability.damaged_stores import DamagedStore
from malachi_model.checker.conform.roles.durability.file_system import FileSystem, Image, Loss
from malachi_model.checker.conform.roles.durability.histories import History, Moment
from malachi_model.checker.conform.roles.durability.operations import UnseenError
from malachi_model.checker.conform.roles.durability.power_losses import Crash
from malachi_model.checker.conform.roles.durability.recordings import Recording, Tracer, record
from malachi_model.checker.conform.roles.durability.recovery import Harm, Recovery, install
from malachi_model.checker.conform.roles.durability.tracing import why_no_tracing
from malachi_model.checker.conform.roles.durability.workloads import OWN, WORKLOADS, Step, Workload
from malachi_model.checker.conform.roles.monitors import ClauseError
from malachi_model.checker.conform.roles.programs import (
    Process,
    ProgramError,
    Programs,
    event_text,
)
from malachi_model.checker.conform.roles.trials import LINES, for_revision
from malachi_model.checker.model.network.playing.stage import small_layout
from malachi_model.checker.support.wording import counted
from malachi_model.reference.target.events import Start

POWER_LOSS, DAMAGED_FILES, KILLS = "power-loss", "damaged-files", "kill-after-answers"
NAMES = (POWER_LOSS, DAMAGED_FILES, KILLS)
"""The power losses come first, because their trace can name the file operation at fault."""
FIRST_DURABLE_REVISION = 3
MOST_REFUSALS = 60
"""A program that exits on damaged files has to be started again, which may take a second."""

SYNC_RULE = '"Sync before you send" (spec/target/model.md)'
CRASH_RULE = '"A step is atomic" or "A crash is not damage" (spec/target/model.md)'
DAMAGE_RULE = '"Damaged files" (spec/target/store.md)'


@dataclass(frozen=True, slots=True)
class Problem:
    """A crash or a damage after which the node has not kept its promises."""

    story: Sequence[str]
    rule: str
    harm: Harm
    fault: str = ""
    """The file operation that is to blame, if the trace shows one."""
    excuse: str = ""
    """Why this is only a warning. It is a failure if there is no such reason."""
    folder: Image | None = None
    """What the node was restarted on."""
    transcript: Sequence[Line] = ()
    log: bytes = b""

    @property
    def title(self) -> str:
        """What is broken, and how, in one line."""
        return f"This violates {self.rule}: {self.harm.text}."

    def lines(self) -> Iterator[str]:
        """Yield what happened, the harm, and its cause."""
        yield from self.story
        yield self.title
        yield from (f"  {each}" for each in self.harm.details)
        if self.fault:
            yield f"At fault: {self.fault}."


@dataclass(slots=True)
class Outcome:
    """The result of one run for one role."""

    name: str
    role: str
    tried: int = 0
    """How many crashes or damaged folders the node has got through."""
    problem: Problem | None = None
    notes: list[str] = field(default_factory=list)
    untested: str = ""
    """Why the run could not test anything."""

    @property
    def has_failed(self) -> bool:
        """Whether the run has found a problem that is more than a warning."""
        return self.problem is not None and not self.problem.excuse

    def note(self, text: str) -> None:
        """Add a remark, unless the run has made it already."""
        if text not in self.notes:
            self.notes.append(text)


@dataclass(frozen=True, slots=True)
class Subject:
    """A program whose durability is tested."""

    role: str
    revision: int
    start: Callable[[], Process]
    argv: Sequence[str]
    limits: Limits
    is_over_tcp: bool = False


class DurabilityTest:
    """Runs one node of a program. The runs share their recordings."""

    def __init__(self, subject: Subject, root: Path, seed: int, *, is_strict: bool) -> None:
        """With `is_strict`, each warning is a failure."""
        root.mkdir()
        self._subject = subject
        self._root = root.resolve()  # strace shows the real paths.
        self._seed = seed
        self._is_strict = is_strict
        self._programs = Programs({subject.role: subject.start}, self._root)
        self._programs.revision = subject.revision
        layout = small_layout()
        settings = replace(layout.settings, first_disks=(OWN, *layout.settings.first_disks[1:]))
        self._layout = for_revision(replace(layout, settings=settings), subject.revision)
        self._recordings: dict[Workload, Recording] = {}
        self._unseen = ""

    def close(self) -> None:
        """Kill the process that is left."""
        self._programs.close()

    def play(self, name: str, advance: Callable[[float], None]) -> Outcome:
        """Play one of the runs in `NAMES`, up to a failure. `advance` gets the share done."""
        workloads = WORKLOADS[self._subject.role]
        outcome = Outcome(name, self._subject.role)
        runs = {POWER_LOSS: self._cut_power, DAMAGED_FILES: self._damage, KILLS: self._kill}
        try:
            for done, workload in enumerate(workloads):
                advance(done / len(workloads))
                runs[name](workload, outcome)
                if outcome.has_failed:
                    break
        except UnseenError as error:
            outcome.untested = self._unseen = str(error)
        return outcome

    def _old_revision(self) -> str:
        """Return the excuse of a program whose revision demanded less, or else nothing."""
        if self._is_strict or self._subject.revision >= FIRST_DURABLE_REVISION:
            return ""
        return f"revision {self._subject.revision} did not demand this"

    def _found(self, problem: Problem) -> Problem:
        """Return a problem with the lines and the log of the restart that has just shown it."""
        log = b"".join(self._programs.logs().values())
        return replace(problem, transcript=list(self._programs.lines), log=log)

    # Recordings.

    def _recording(self, workload: Workload) -> Recording:
        """Return the recording of a workload. Raises UnseenError."""
        subject = self._subject
        if subject.is_over_tcp:
            raise UnseenError("the harness does not trace a program that it reaches over TCP")
        if workload not in self._recordings:
            if reason := self._unseen or why_no_tracing():
                raise UnseenError(reason)
            recording = record(self._tracer(), self._layout, workload)
            self._refuse_state_elsewhere(recording)
            self._recordings[workload] = recording
        return self._recordings[workload]

    def _tracer(self) -> Tracer:
        # The traced process gets the same folder as the one that recovers.
        self._programs.close()
        return Tracer(self._subject.role, self._subject.argv, self._subject.limits, self._root)

    def _refuse_state_elsewhere(self, recording: Recording) -> None:
        """Raise UnseenError if the node's first folder is enough to bring its last state back."""
        history = recording.history
        if recording.error is None:
            first = recording.image_until(lambda turn: turn.before.step > 0)
            if self._recover(history, first, history.now, goes_on=False) is None:
                raise UnseenError("it keeps its state outside its folder")

    def _recover(
        self, history: History, folder: Image, moment: Moment, *, goes_on: bool = True
    ) -> Harm | None:
        install(self._programs, history, folder)
        return Recovery(self._programs, history, moment).check(goes_on=goes_on)

    # Power losses.

    def _cut_power(self, workload: Workload, outcome: Outcome) -> None:
        recording = self._recording(workload)
        for path in recording.mapped:
            outcome.note(
                f"{path} is mapped and never synced, so the test discarded it at each crash. That"
                " is harmless if the program rebuilds the file"
            )
        if recording.asked_for_ring:
            outcome.note("io_uring was switched off, because strace cannot show its writes")
        crashes = power_losses.choose_crashes(recording, self._seed)
        kills = successors.choose_kills(recording, self._seed)
        # A node that does not even survive one of these kills gets the simpler report.
        crashes += [kill for kill in kills if kill not in crashes]
        for crash, folder, files in power_losses.with_folders(recording, crashes):
            problem = self._try_crash(recording, crash, folder, files, outcome.problem is not None)
            outcome.tried += problem is None
            outcome.problem = problem or outcome.problem
            if outcome.has_failed:
                return
        if recording.error is not None:
            outcome.problem = _wrong_answer(recording.history, recording.error)
        elif kills and not (outcome.problem is not None and self._old_revision()):
            self._cut_power_after_kills(recording, kills, outcome)

    def _cut_power_after_kills(
        self, recording: Recording, kills: Sequence[Crash], outcome: Outcome
    ) -> None:
        try:
            successions = successors.record_successors(self._tracer(), recording, kills)
        except UnseenError as error:
            outcome.note(f"a power loss after a kill and a restart was NOT TESTED: {error}")
            return
        for succession in successions:
            files = succession.files()
            for crash in succession.crashes(files):
                if outcome.problem is not None and self._excuse(recording, crash):
                    continue
                problem = self._try_succession(recording, succession, crash, files)
                outcome.tried += problem is None
                outcome.problem = problem or outcome.problem
                if outcome.has_failed:
                    return

    def _try_succession(
        self,
        recording: Recording,
        succession: successors.Succession,
        crash: Crash,
        files: FileSystem,
    ) -> Problem | None:
        """Return the problem of a power loss at a successor, with the smallest loss that has it."""
        history = recording.history

        def problem_of(loss: Loss) -> Problem | None:
            folder = files.image(loss)
            if (harm := self._recover(history, folder, crash.moment, goes_on=False)) is None:
                return None
            story = [_step_line(history, crash.moment.step), *succession.story(recording, loss)]
            fault, excuse = succession.fault(loss), self._excuse(recording, crash)
            return self._found(Problem(story, SYNC_RULE, harm, fault, excuse, folder))

        if (problem := problem_of(crash.loss)) is None:
            return None
        smaller = map(problem_of, power_losses.smaller_losses(crash.loss, files))
        return next(filter(None, smaller), problem)

    def _try_crash(
        self, recording: Recording, crash: Crash, folder: Image, files: FileSystem, is_warned: bool
    ) -> Problem | None:
        """Return the problem of a crash, if it has one. One warning is enough for a run."""
        variants = [crash]
        if crash.undoes_deletion:
            # Nothing excuses a deletion whose loss does more than take back the latest commit.
            lenient = recording.history.without_last_promise(crash.moment)
            variants.insert(0, replace(crash, moment=lenient, undoes_deletion=False))
        for variant in variants:
            if is_warned and self._excuse(recording, variant):
                continue
            if (harm := self._recover(recording.history, folder, variant.moment)) is not None:
                return self._smallest(recording, variant, files, harm)
        return None

    def _excuse(self, recording: Recording, crash: Crash) -> str:
        if crash.is_at_promise and crash.loss == Loss() and not recording.mapped:
            return ""  # A kill does the same.
        if crash.undoes_deletion and not self._is_strict:
            return "it commits by a deletion that it does not sync"
        return self._old_revision()

    def _smallest(
        self, recording: Recording, crash: Crash, files: FileSystem, harm: Harm
    ) -> Problem:
        """Return the problem of a crash, or that of a smaller loss which is enough for one."""
        problem = self._crash_problem(recording, crash, files, harm)
        smaller = power_losses.smaller_losses(crash.loss, files)
        for loss in [Loss(), *smaller] if crash.loss != Loss() else ():
            found = self._recover(recording.history, files.image(loss), crash.moment)
            if found is not None:
                is_mild = crash.undoes_deletion and bool(loss.positions)
                simpler = replace(crash, loss=loss, undoes_deletion=is_mild)
                return self._crash_problem(recording, simpler, files, found)
        return problem

    def _crash_problem(
        self, recording: Recording, crash: Crash, files: FileSystem, harm: Harm
    ) -> Problem:
        history = recording.history
        is_kill = crash.loss == Loss() and not recording.mapped
        story = [
            _step_line(history, crash.moment.step),
            *power_losses.story(recording, crash),
            "Then its process is killed." if is_kill else "Then the power fails.",
        ]
        rule = SYNC_RULE if crash.is_at_promise else CRASH_RULE
        fault, excuse = power_losses.fault(recording, crash), self._excuse(recording, crash)
        return self._found(Problem(story, rule, harm, fault, excuse, files.image(crash.loss)))

    # Damaged files.

    def _damage(self, workload: Workload, outcome: Outcome) -> None:
        if not workload.damages or outcome.problem is not None:
            return
        recording = self._recording(workload)
        history = recording.history
        if recording.error is not None:
            outcome.problem = _wrong_answer(history, recording.error)
            return
        moment = fullest_moment(recording)
        intact = recording.image_after(moment.step)
        if self._recover(history, intact, moment, goes_on=False) is not None:
            outcome.untested = "it does not recover from undamaged files either"
            return
        refusals = 0
        for damage in choose_damage(recording, moment.step, intact, self._seed):
            folder = damage.applied_to(intact)
            harm, has_lost = self._start_damaged(history, moment, folder, damage)
            if harm is not None and not harm.has_exited:
                outcome.problem = self._damage_problem(history, moment, damage, folder, harm)
                return
            outcome.tried += 1
            if has_lost and not outcome.notes:
                outcome.note(
                    f"when {damage}, it loses data unnoticed. That is allowed, because it looks"
                    " like a torn write; spec/target/store.md says how to notice it"
                )
            refusals += harm is not None
            if refusals >= (MOST_REFUSALS // 4 if workload.is_long else MOST_REFUSALS):
                return

    def _start_damaged(
        self, history: History, moment: Moment, folder: Image, damage: FileDamage
    ) -> tuple[Harm | None, bool]:
        """Return what is wrong, and whether the node has lost data in a way that is allowed."""
        if self._subject.role == "store":
            install(self._programs, history, folder)
            store = DamagedStore(self._programs, history, moment.step)
            return store.check(looks_torn=damage.looks_torn)
        harm = self._recover(history, folder, moment, goes_on=False)
        # Each of a vnode's files may go back in time by itself, so no state can be demanded.
        if harm is not None and harm.details and damage.looks_torn:
            return None, True
        return harm, False

    def _damage_problem(
        self, history: History, moment: Moment, damage: FileDamage, folder: Image, harm: Harm
    ) -> Problem:
        story = [f"{history.name} takes {counted(moment.step + 1, 'step')}. Then {damage}."]
        fault = f"the reading of {damage.path}, which does not notice the damage"
        if damage.written is not None:
            step, write = damage.written
            story.append(f"That is inside the {write}, for {_events_text(history.steps[step])}.")
        return self._found(Problem(story, DAMAGE_RULE, harm, fault, self._old_revision(), folder))

    # Kills.

    def _kill(self, workload: Workload, outcome: Outcome) -> None:
        """Kill the process once in each step of a short workload, each time in a new run."""
        if workload.is_long:
            return
        for last in count():
            history = History(self._programs, self._layout, workload)
            install(self._programs, history, {})
            try:
                if not _kill_in_step(history, last):
                    return
            except (ClauseError, ProgramError) as error:
                outcome.problem = _wrong_answer(history, error)
                return
            harm = Recovery(self._programs, history, history.now).check()
            if harm is not None:
                story = [_step_line(history, last), "Directly after its answer, it is killed."]
                outcome.problem = self._found(Problem(story, SYNC_RULE, harm))
                return
            outcome.tried += 1


def _kill_in_step(history: History, last: int) -> bool:
    """Play a workload up to a kill in some step. Return whether it has that step."""
    for place, step in enumerate(history.script()):
        if place == last:
            history.take_and_kill(step)
            return True
        history.take(step)
    return False


def _events_text(step: Step) -> str:
    return "; ".join("a start" if isinstance(it, Start) else event_text(it) for it in step)


def _step_line(history: History, step: int) -> str:
    return f"In step {step + 1}, {history.name} handles {_events_text(history.steps[step])}."


def _wrong_answer(history: History, error: ClauseError | ProgramError) -> Problem:
    """Return the problem of a node that goes wrong in its workload, before any fault."""
    story = [_step_line(history, len(history.steps) - 1)] if history.steps else []
    programs = history.programs
    if isinstance(error, ClauseError):
        rule, harm = error.clauses, Harm(str(error), error.details)
    else:
        rule, harm = LINES, Harm(str(error))
    log = b"".join(programs.logs().values())
    return Problem(story, rule, harm, transcript=list(programs.lines), log=log)
