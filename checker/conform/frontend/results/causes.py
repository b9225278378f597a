"""Groups the failures of a run by their cause.

One mistake fails many scenarios. Failures have one cause if their first wrong call is the same,
or breaks the same rule in the same field, or if further plays have traced them to a wrong hash.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from malachi_model.checker.conform.frontend.checking import mismatches
from malachi_model.checker.conform.frontend.checking.mismatches import (
    DIFFERENCES,
    CallMismatch,
    CauseKey,
    Outcome,
)
from malachi_model.checker.conform.frontend.playing.suite_run import WALK, ShrunkFailure
from malachi_model.checker.conform.frontend.results.known_failures import CheckedResult
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.support.values import grouped
from malachi_model.checker.support.wording import counted
from malachi_model.spec.clauses import sentence_of

PLACES = 2
"""The maximum number of differing fields that are printed for one failure cause."""
CRASHES = 3
"""The maximum number of distinct exceptions that are printed for one failure cause."""
MENDED = "Take the entry off the list, or let --write-known write the list again."
"""The advice to print for a known failure that no longer occurs."""
UNDETERMINED: frozenset[Outcome] = frozenset({"unsupported", "inconclusive"})
"""The outcomes that are neither a pass nor a failure of the frontend."""


@dataclass(frozen=True, slots=True)
class SharedDefect:
    """A wrong use of the hash, which explains failures in several calls."""

    name: str
    text: str
    """A one-sentence description of the defect."""
    rule_id: str
    cure: str


Mistakes = Mapping[CauseKey, SharedDefect]
"""Maps failure causes to defects. Each of these defects explains several failures."""


@dataclass(frozen=True, slots=True)
class FailingScenario:
    """The result of one scenario in which a failure cause occurs."""

    weighed: CheckedResult
    failure: ShrunkFailure | None = None

    @property
    def id(self) -> str:
        """The id of the scenario."""
        return self.weighed.result.scenario.id

    @property
    def step_count(self) -> int:
        """The number of steps of the failing run, or of the whole scenario if there is none."""
        steps = () if self.failure is None else self.failure.steps
        return len(steps or self.weighed.result.scenario.steps)

    @property
    def is_random(self) -> bool:
        """Whether the scenario was generated at random."""
        return self.id.startswith(WALK)

    @property
    def is_behind(self) -> bool:
        """Whether the scenario had already failed in an earlier step."""
        return any(self.failure is later for later in self.weighed.unknown[1:])

    @property
    def rule_id(self) -> str:
        """The rule that the first wrong call breaks; empty if there is none."""
        return self.failure.mismatch.first.rule_id if self.failure else ""

    @property
    def complaint(self) -> str:
        """What the list of known failures has against the result; empty for a new failure."""
        return "" if self.weighed.is_new else self.weighed.complaint


@dataclass(frozen=True, slots=True)
class FailureGroup:
    """All failing scenarios that share one cause."""

    title: str
    """A one-sentence description of the cause."""
    shown: tuple[FailingScenario, ...]
    """The scenarios in which the cause occurs, the one that shows it best first."""
    mistake: SharedDefect | None = None

    @property
    def first(self) -> FailingScenario:
        """The failing scenario that shows the cause best."""
        return self.shown[0]

    @property
    def mismatch(self) -> CallMismatch | None:
        """The mismatch in that scenario, or None."""
        return None if self.first.failure is None else self.first.failure.mismatch.first

    @property
    def rule_id(self) -> str:
        """The rule of the known mistake, else the one that most failures break, else empty."""
        return self.mistake.rule_id if self.mistake else self.first.rule_id

    @property
    def advice(self) -> str:
        """Advice on how to fix this failure cause; empty if there is none."""
        return "" if self.mistake is None else self.mistake.cure

    @property
    def scenario_count_text(self) -> str:
        """The number of scenarios as a phrase, such as `7 scenarios`."""
        count = counted(len(self.shown), "scenario")
        return f"later in {count}" if self.first.is_behind else count

    @property
    def crash_messages(self) -> tuple[str, ...]:
        """The frontend's first few distinct exception texts, then a count of the rest."""
        mismatches = (each.failure.mismatch for each in self.shown if each.failure is not None)
        texts = dict.fromkeys(each.text for each in mismatches if each.outcome == "fail/crash")
        more = len(texts) - CRASHES
        rest = [f"and {counted(more, 'other exception')}"] if more > 0 else []
        return (*list(texts)[:CRASHES], *rest)

    @property
    def is_change(self) -> bool:
        """Whether calls only differ, so that `--accept` can accept them."""
        checked, failure = self.first.weighed, self.first.failure
        if failure is None:
            return not checked.result.is_as_accepted
        return failure.mismatch.outcome in DIFFERENCES and is_ordinary_failure(checked)

    def lines(self, rerun: Rerun) -> Iterator[str]:
        """Yield lines with the rule, the observed behaviour and the command to reproduce it."""
        mismatch = self.mismatch
        known = self.first.weighed.known
        if mismatch is None and known is not None:
            yield f"It was known as `{known.signature}`. {MENDED}"
        if self.rule_id:
            yield f"{self.rule_id}: {sentence_of(self.rule_id)}"
        if self.advice:
            yield self.advice
        if self.first.weighed.result.note:
            yield self.first.weighed.result.note
        if mismatch is not None and not self.title.startswith(
            text := mismatches.summarise(mismatch)
        ):
            yield f"here: {text}"
        yield from self.crash_messages
        if mismatch is not None:
            yield from map(mismatches.difference_in_words, mismatch.places[:PLACES])
        if others := {one.rule_id for one in self.shown} - {"", self.rule_id, self.first.rule_id}:
            yield f"its other scenarios break {', '.join(sorted(others))}"
        yield f"See it again: {rerun.command_for(self.first.id)}"


def group_by_cause(checked: Iterable[CheckedResult], defects: Mistakes) -> tuple[FailureGroup, ...]:
    """Group the unexpected results by cause, the cause with the most scenarios first."""
    failing = [
        FailingScenario(result, failure)
        for result in checked
        if is_failure(result)
        for failure in result.unknown or (None,)
    ]
    traits = [{(one.complaint, it) for it in _traits(one, defects)} for one in failing]
    causes = grouped(zip(mismatches.common_causes(traits), failing, strict=True))
    groups = (_as_group(scenarios, defects) for scenarios in causes.values())
    return tuple(sorted(groups, key=lambda group: (group.first.is_behind, -len(group.shown))))


def _traits(scenario: FailingScenario, defects: Mistakes) -> set[object]:
    """Return the traits of a failure. Failures that share one have the same cause."""
    if scenario.failure is None:  # such as a known failure that passes
        return {scenario.weighed.known and scenario.weighed.known.key}
    if defect := defects.get(scenario.failure.mismatch.key):
        return {defect}
    return mismatches.traits_of(scenario.failure.mismatch.first)


def _as_group(failing: list[FailingScenario], defects: Mistakes) -> FailureGroup:
    """Describe one cause by its shortest failure of the rule that it breaks most often."""
    # A scenario counts only for its first failure, unless that would hide a cause.
    counting = [one for one in failing if not one.is_behind] or failing
    rules = Counter(one.rule_id for one in counting)
    counting.sort(key=lambda one: (-rules[one.rule_id], one.step_count, one.is_random))
    shown = tuple(alike[0] for alike in grouped((one.id, one) for one in counting).values())
    first = shown[0]
    defect = defects.get(first.failure.mismatch.key) if first.failure else None
    if defect is not None:
        title = f"{defect.text} ({first.complaint})" if first.complaint else defect.text
    else:
        title = result_title(first.weighed, first.failure)
    return FailureGroup(title, shown, defect)


def is_failure(checked: CheckedResult) -> bool:
    """Return whether a result makes the run fail."""
    return not checked.is_expected and checked.result.outcome not in UNDETERMINED


def is_ordinary_failure(checked: CheckedResult) -> bool:
    """Return whether a result is an ordinary failure: neither listed as known nor flaky."""
    return checked.is_new and checked.result.outcome != "flaky"


def result_title(checked: CheckedResult, failure: ShrunkFailure | None) -> str:
    """Return a one-sentence title for an unexpected result."""
    if failure is None:
        is_known = checked.known is not None
        return (
            f"{checked.result.scenario.id} {checked.complaint}" if is_known else checked.complaint
        )
    text = mismatches.summarise(failure.mismatch.first)
    return text if is_ordinary_failure(checked) else f"{text} ({checked.complaint})"
