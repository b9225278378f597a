"""A run that is open in the explorer: taking steps, comparing rules and saving."""

from contextlib import suppress
from dataclasses import replace
from difflib import SequenceMatcher

from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.model.cases import scope_cases, scope_runs
from malachi_model.checker.model.cases.case_files import case_to_toml
from malachi_model.checker.model.cases.case_types import Breaks, Heading, ScopeCase
from malachi_model.checker.model.cases.migration import callers_of
from malachi_model.checker.model.cases.old_labels import in_old_wording, with_old_records
from malachi_model.checker.scope_files.name_parts import with_release
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.tools.explorer.stepping import stages
from malachi_model.extensions.tools.explorer.stepping.case_stepping import CallStepper
from malachi_model.extensions.tools.explorer.stepping.liveness import mark_endless_run
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import MachineStepper
from malachi_model.extensions.tools.explorer.stepping.searching import ViolationSearch, search_from
from malachi_model.extensions.tools.explorer.stepping.stages import violations_of_run
from malachi_model.extensions.tools.explorer.stepping.subjects import (
    refuse_long_run,
    setup_for,
    subject_of,
)
from malachi_model.extensions.tools.explorer.views.links import (
    ExplorerError,
    Link,
    checksum,
    version,
)
from malachi_model.reference.releases import NAMED, NEWEST, OLDEST


def replays_as_trace(case: ScopeCase, trace: Trace) -> bool:
    """Return whether `malachi-model judge` takes the same steps for a case as the trace has."""
    run = scope_cases.new_scope_run(case)
    with suppress(MalformedError):
        run.result()
    return tuple(run.moves) == trace.moves


def version_warning(link: Link) -> str:
    """Return a warning if a link comes from another version of the rules, else an empty string."""
    if link.version in {"", version()}:
        return ""
    return f"This link was made with version {link.version} of the model, and this is {version()}."


def on_its_release(link: Link) -> Link:
    """Return a link whose scope has the release that `today` was when the link was made."""
    if not link.version or callers_of(link.scope) != "today":
        return link
    release = NAMED.get(link.release or OLDEST.version)
    if release is None:
        raise ExplorerError(f"this link is of Malachi {link.release}: upgrade malachi-model")
    if release == NEWEST:
        return link
    # A bug or a lesson would open today's scope again. Only a user's program has to stay.
    program = link.open if link.open.endswith(".py") else ""
    return replace(link, open=program, scope=with_release(link.scope, release), release="")


class Walk:
    """A run that is open in the explorer, and the position in it that the user is looking at."""

    def __init__(self, link: Link) -> None:
        link = on_its_release(link)
        self.given, self.beside = link, link.beside
        self.subject = subject = subject_of(link)
        self.rule = link.rule or subject.rule
        self.stage = subject.stepper_for(self.rule)
        self.path: list[stages.Visit] = []
        self._arrive_at(self.stage.first)
        self.notices: list[str] = []
        begun = len(subject.lesson.given) if subject.lesson else 0
        recorded = subject.recorded[:begun] if subject.lesson else subject.recorded
        self.extend(recorded if link.steps is None else link.steps)
        if link.steps is None and not subject.lesson:
            failures = (
                [subject.failure] if subject.failure else violations_of_run(self.path).values()
            )
            ends = (at for at, visit in enumerate(self.path) if visit.found)
            begun = max((*(each.step for each in failures), *ends), default=0)
        # Show the step that the link names, or else its last step. Without steps, show where the
        # lesson begins or the run goes wrong.
        wanted = link.at if link.at is not None else len(link.steps) if link.steps else begun
        self.at = min(wanted, len(self.path) - 1)
        self._warn_if_link_differs(wanted)

    def _warn_if_link_differs(self, wanted: int) -> None:
        """Add notices if the scope, state, version or run length differs from the link's."""
        link, notices = self.given, self.notices
        if link.scope not in {"", self.scope}:
            notices.insert(0, f"The scope was {link.scope}, and is {self.scope} now.")
        if wanted > self.at:
            notices.append(f"The link leads to step {wanted}, and the run ends at step {self.at}.")
        elif link.state not in {"", self.link.state}:
            notices.append("The state here is not the one that the link was made in.")
        if other := version_warning(link):
            same = ", and lead to the same state" * bool(link.state)
            fits = "It no longer fits." if notices else f"Its steps can all be taken{same}."
            notices.insert(0, f"{other} {fits}")

    @property
    def scope(self) -> str:
        """The name of the scope that was opened."""
        return self.subject.own_budget or self.subject.scope

    @property
    def past(self) -> stages.Path:
        """The states from the initial one up to the current position."""
        return self.path[: self.at + 1]

    @property
    def tokens(self) -> tuple[str, ...]:
        """The ids of all steps of the run, as a link writes them."""
        return tuple(each.token for each in self.path[1:])

    @property
    def link(self) -> Link:
        """The link to the current position."""
        values = self.stage.values(self.path[self.at])
        if self.subject.scope.startswith("open-"):
            values = {name: with_old_records(text) for name, text in values.items()}
        return replace(
            self.given,
            open="" if self.given.open == self.subject.scope else self.given.open,
            scope=self.scope,
            rule="" if self.rule == self.subject.rule else self.rule,
            beside=self.beside,
            version=version(),
            release=NEWEST.version if callers_of(self.scope) == "today" else "",
            state=checksum(str(sorted((name, in_old_wording(values[name])) for name in values))),
            at=self.at,
            steps=None if self.given.case and self.tokens == self.subject.recorded else self.tokens,
        )

    def as_branch(self) -> tuple[str, str]:
        """Return the link to the run's end, and a description of the run."""
        steps, end = len(self.tokens), stages.readable(self.path[-1].text)
        return str(replace(self.link, at=steps, state="")), f"{counted(steps, 'step')}, to: {end}"

    def left_run(self) -> Walk | None:
        """Return the run with which the subject opens, if this one has branched away from it."""
        if self.subject.lesson or not self.subject.recorded:
            return None
        opened = Walk(replace(self.given, steps=None, rule=""))
        return None if self.path[: len(opened.path)] == opened.path else opened

    def extend(self, tokens: tuple[str, ...]) -> None:
        """Append steps to the run, and stop with a notice at one that cannot be taken."""
        refuse_long_run(len(self.path) - 1 + len(tokens))
        for token in tokens:
            # An id is `step-name~checksum`, where the checksum picks one outcome. If that outcome
            # is gone and the step has only one now, that one is taken.
            step = f"Step {len(self.path)}, “{token.partition('~')[0].replace('-', ' ')}”,"
            try:
                visit = self.stage.take(self.path, token)
            except ExplorerError as error:
                self.notices.append(f"The run stops before {error}")
                return
            if (
                visit is None
                and len(same := stages.matching_choices(self.stage.choices(self.path), token)) == 1
            ):
                visit = self.stage.take(self.path, same[0].token)
                self.notices += [f"{step} has another outcome here: {same[0].label}."] * (
                    "~" in token
                )
            if visit is None:
                self.notices.append(f"{step} cannot be taken here, so the run stops before it.")
                return
            self._arrive_at(visit)

    def _arrive_at(self, visit: stages.Visit) -> None:
        self.path.append(visit)
        if isinstance(self.stage, MachineStepper):
            mark_endless_run(self.stage.model, self.path)

    def take(self, tokens: tuple[str, ...]) -> None:
        """Take the steps with these ids from here; replace the later steps if they differ."""
        if self.tokens[self.at : self.at + len(tokens)] != tokens:
            del self.path[self.at + 1 :]
            self.extend(tokens)
        self.at = min(self.at + len(tokens), len(self.path) - 1)

    def replay_under(self, rule: str) -> tuple[stages.Path, list[str]]:
        """Replay the run so far under other rules; return its states and notes on differences.

        A step that cannot be taken under those rules is skipped, and the state before it is
        repeated.
        """
        stage = self.subject.stepper_for(rule)
        taken, aligned, notes = [stage.first], [stage.first], []
        for number, own in enumerate(self.past[1:], 1):
            same_token = stages.matching_choices(self.stage.choices(self.path[:number]), own.token)
            is_fault = same_token[0].group == stages.FAULTS
            # Of the step's outcomes under the other rules, prefer the same one, and then the most
            # similar label. A fault only stands in for a fault.
            ranked = [
                (
                    each.token == own.token,
                    SequenceMatcher(None, each.label, own.text).ratio(),
                    each,
                )
                for each in stages.matching_choices(stage.choices(taken), own.token)
                if (each.group == stages.FAULTS) == is_fault
            ]
            try:
                visit = stage.take(taken, max(ranked)[2].token) if ranked else None
            except ExplorerError:
                visit = None
            if visit is None:
                notes.append(f"Step {number} cannot happen here: {own.text}.")
            else:
                taken.append(visit)
                notes += [f"Step {number} here: {visit.text}."] * (visit.label != own.label)
            aligned.append(taken[-1])
        return aligned, notes

    def swap_rules(self) -> None:
        """Switch to the rules shown for comparison, and replay the run up to here under them."""
        self.path = list(dict.fromkeys(self.replay_under(self.beside)[0]))
        self.rule, self.beside = self.beside, self.rule
        self.stage, self.at = self.subject.stepper_for(self.rule), len(self.path) - 1

    def search(self, seconds: float) -> ViolationSearch:
        """Search for the nearest new violation."""
        return search_from(self.subject, self.rule, self.path, self.at, seconds)

    def _breaks(self) -> Breaks | None:
        """Return the violation that `judge` will find in the run so far."""
        # A case is judged with the excuses of its scope.
        for each in violations_of_run(self.past).values():
            if each.invariant in self.stage.invariants and not each.excuse:
                return Breaks(each.invariant, each.step)
        # What never comes about is said of a whole run, so only the last state counts.
        last = self.past[-1]
        for each in last.broken:
            if not (each.excuse or (last.found and last.found.name == each.invariant)):
                return Breaks(each.invariant, self.at, last.loops.get(each.invariant))
        return None

    def remark_on_case(self) -> str:
        """Say which of the run's violations its case expects, and which it does not."""
        breaks, found = self._breaks(), self.past[-1].found
        said = [f"It expects step {breaks.step} to violate {breaks.invariant}."] if breaks else []
        kept = {breaks and breaks.invariant, found and found.name}
        said += (
            f"It does not name the violation of {each.invariant} at step {each.step}."
            for each in violations_of_run(self.past).values()
            if each.invariant not in kept
        )
        return " ".join(said)

    def as_case(self) -> str:
        """Return the text of a case file that replays the run so far. Raises ExplorerError."""
        if not self.at:
            raise ExplorerError("a case has at least one step: take one first")
        heading, breaks = Heading(self.subject.title, "Saved from the explorer."), self._breaks()
        if isinstance(self.stage, CallStepper):
            pairs = zip(self.stage.steps(self.past), self.past[1:], strict=True)
            steps = tuple(replace(one, expected={}) if at.notes else one for one, at in pairs)
            return case_to_toml(
                replace(self.stage.case, heading=heading, steps=steps, breaks=breaks)
            )
        trace = stages.trace_of(self.past)
        setup = setup_for(self.subject.scope, self.rule)
        case = scope_runs.case_of(trace, setup, self.stage.show, heading.name, heading.about)
        # A twin is a later outcome with the same label. A case names outcomes by their labels.
        twins = [at for at, each in enumerate(self.past) if each.token.endswith(stages.TWIN)]
        if twins and not replays_as_trace(case, trace):
            raise ExplorerError(
                f"step {twins[0]} has the same words as another outcome, which a case would take"
                " instead: keep this run as a link"
            )
        return case_to_toml(replace(case, breaks=breaks, found=self.past[-1].found))
