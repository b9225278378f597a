"""Formats a comparison as terminal text, as Markdown for a pull request, or as JSON."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from itertools import groupby
from typing import Literal

from malachi_model.checker.support.ci_formats import code_block, escape
from malachi_model.checker.support.verdicts import Conclusion
from malachi_model.checker.support.wording import counted, printable
from malachi_model.extensions.tools.compare import results

FEW = 5
"""The number of items that each list in the report shows without `--verbose`."""
FUNCTIONS = 20
WIDTH = 200
COMMENT = 65_000
"""The approximate number of characters that fit in a comment on a pull request."""
KINDS: Mapping[results.Kind, str] = {
    "replaced": "a step ends otherwise",
    "added": "a step is newly allowed",
    "removed": "a step is no longer allowed",
    "raises": "a step raises an exception",
    "law": "an invariant holds in one version alone",
    "reply": "a step has the same effect and another reply",
    "free": "a call goes otherwise, and no verdict of a scenario changes",
}
DIRECTIONS = {
    "stricter": "The new version is stricter: it forbids runs, and allows no new one.",
    "looser": "The new version is looser: it allows new runs, and forbids none.",
    "neither": "The new version is neither stricter nor looser: it forbids some runs and allows"
    " others.",
}
SUBJECTS: Mapping[results.Subject, str] = {
    "code": "Changed code that the scopes and scenarios do not cover:",
    "declaration": "Signatures, fields and constants, beyond what the runs used of them:",
    "label": "Steps with the same effect and other labels (saved cases may quote them):",
    "scope": "Scopes:",
    "finding": "Known counterexamples:",
    "scenario": "Scenarios:",
    "law": "What the invariants require, and where (use `check` and `defects` to test these"
    " changes):",
    "suite": "What the conformance suite accepts from brokers other than these two:",
    "clause": "The text of the rules:",
}
ALLOWED = ("no longer allowed", "newly allowed")
Block = tuple[Literal["heading", "line", "list", "run"], Sequence[str]]


@dataclass(frozen=True, slots=True)
class ComparisonReport:
    """The result of a comparison, with the names and rule texts needed to print it."""

    old: str
    new: str
    result: results.Comparison
    conclusion: Conclusion
    sentences: Mapping[str, str]
    """The sentence of each rule, by rule id."""
    is_identical: bool = False
    is_verbose: bool = False
    invariant_rule_ids: Mapping[str, str] = field(default_factory=dict)
    """The rule of each broken invariant, by the invariant's name."""

    def as_json(self) -> dict[str, object]:
        """Return the whole report as a JSON object."""
        found = asdict(self.result)
        return {
            "old": self.old,
            "new": self.new,
            "verdict": self.result.verdict,
            "conclusion": self.conclusion.as_json(),
            "direction": self.result.direction,
            "identical": self.is_identical,
            "differences": found["differences"],
            "scenarios": found["verdicts"],
            "findings": found["changed_counterexamples"],
            "compared": {
                "scopes": found["scopes"],
                "scenarios": found["scenarios"],
                "findings": found["counterexamples"],
                "functions": found["functions"],
            },
            "not_compared": found["gaps"],
        }

    def text(self) -> str:
        """Return the report as text for a terminal."""
        before = {"heading": "\n", "line": "", "list": "  ", "run": "  "}
        lines = (before[kind] + printable(x) for kind, lines in self._blocks() for x in lines)
        return "\n".join([*lines, "", self.conclusion.text()])

    def markdown(self) -> str:
        """Return the report as Markdown; unless verbose, cut it to fit a pull request comment."""
        before = {"heading": "### ", "line": "", "list": "- ", "run": "    "}
        page = f"{code_block(*self.conclusion.lines)}\n\n"
        for kind, lines in self._blocks():
            plain = printable if kind == "run" else escape
            block = "".join(f"{before[kind]}{plain(each)}\n" for each in lines)
            if len(page) + len(block) > COMMENT and not self.is_verbose:
                return f"{page}The rest is left out: `--verbose` prints all of it."
            page += f"{block}\n" if block else ""
        return page.rstrip()

    def _abridged(self, lines: Sequence[str]) -> list[str]:
        """Return the first few lines, shortened, and a count of the rest; if verbose, all lines."""
        if self.is_verbose:
            return [*lines]
        shown = [cut_at_word(each) for each in lines[: FEW + 1]]
        return shown if len(shown) == len(lines) else [*shown[:FEW], f"and {len(lines) - FEW} more"]

    def _blocks(self) -> Iterator[Block]:
        """Yield the report as blocks, such as headings and lists, for any format."""
        result = self.result
        for line in self._summary_lines():
            yield "line", [line]
        numbered = enumerate(result.differences, 1)
        for cited, members in groupby(numbered, lambda each: each[1].cause.clauses):
            group = list(members)
            invariants = (invariant for _, each in group for invariant in each.broken)
            broken = filter(None, map(self.invariant_rule_ids.get, invariants))
            rule_ids = dict.fromkeys((*cited, *broken))
            yield "heading", [", ".join(rule_ids) or "Without a rule"]
            known = [each for each in rule_ids if each in self.sentences]
            yield "list", self._abridged([f"{each}: {self.sentences[each]}" for each in known])
            for number, each in group:
                place = f" ({each.cause.place})" if each.cause.place else ""
                said = f"Difference {number}, in {each.cause.function}{place}: {KINDS[each.kind]}"
                yield "line", [said]
                yield "run", [*self._difference_lines(each)]
        if result.verdicts:
            yield "heading", ["Scenarios whose verdict changes (old broker -> new broker)"]
            rows = [f"{x.name}, {x.suite} suite: {x.old} -> {x.new}" for x in result.verdicts]
            yield "list", self._abridged(rows)
        if result.changed_counterexamples:
            yield "heading", ["Known counterexamples that appear or disappear"]
            yield "list", [f"{x.name}: {x.old} -> {x.new}" for x in result.changed_counterexamples]
        if result.gaps:
            yield "heading", ["Not compared"]
        for subject, title in SUBJECTS.items():
            if rows := [f"{x.name}: {x.reason}" for x in result.gaps if x.subject == subject]:
                yield "line", [title]
                yield "list", self._abridged(rows)

    def _summary_lines(self) -> Iterator[str]:
        """Yield the first lines of the report: what was found, and what was compared."""
        result = self.result
        counts = (
            (result.differences, "difference"),
            (result.changed_counterexamples, "changed counterexample"),
            ({each.name for each in result.verdicts}, "changed scenario"),
        )
        found = ", ".join(counted(len(some), noun) for some, noun in counts if some)
        yield f"From {self.old} to {self.new}: {found or 'no difference found'}."
        if self.is_identical:
            return
        if result.direction is not None:
            is_partial = result.gaps and result.direction != "neither"
            yield DIRECTIONS[result.direction] + " That is, as far as compared." * bool(is_partial)
        for broker, suite in (results.SIDES, results.SIDES[::-1]):
            if failing := result.failed_by(broker):
                said = f"{counted(len(failing), 'scenario')} of the {suite} suite"
                yield f"A frontend that behaves like the {broker} version fails {said}."
        if result.differences and result.scenarios and not result.verdicts:
            yield "No scenario that was run changes its verdict."
        names = [each.name for each in result.scopes]
        listed = f"{', '.join(names)}; " if names and (len(names) <= FEW or self.is_verbose) else ""
        states = counted(sum(each.states for each in result.scopes), "state")
        yield (
            f"Compared: {counted(len(names), 'scope')} ({listed}{states}),"
            f" {counted(len(result.scenarios), 'scenario')},"
            f" {counted(len(result.counterexamples), 'counterexample')}."
        )
        if result.functions:
            many = len(result.functions) > FUNCTIONS
            listed = ", ".join(self._abridged(result.functions) if many else result.functions)
            yield f"Edited and run, without a difference of their own: {listed}."

    def _difference_lines(self, found: results.VersionDifference) -> Iterator[str]:
        """Yield a difference's steps, each version's ending, and where the difference shows."""
        yield from (f"{at}. {label}" for at, label in enumerate(found.run, 1))
        last = len(found.run) + 1
        if found.old.outcome == found.new.outcome:
            yield from [f"{last}. {found.new.outcome}"] if found.new.outcome else []
        else:
            words = results.SIDES if found.kind == "raises" else ALLOWED
            for word, ending in zip(words, (found.old, found.new), strict=True):
                yield from [f"{last}. {word}: {ending.outcome}"] if ending.outcome else []
        values = [f"{each.name}: old {each.old} | new {each.new}" for each in found.values]
        yield from (f"     {each}" for each in self._abridged(values))
        for side, ending in zip(results.SIDES, (found.old, found.new), strict=True):
            if ending.breaks:
                invariants = ", ".join(map(self._with_spec_rule, ending.breaks))
                yield f"In the {side} version this run breaks {invariants}."
        for invariant, scope in found.also_breaks:
            yield f"Its run in {scope} breaks {self._with_spec_rule(invariant)} in the new version."
        for noun, names in (("scope", found.scopes), ("scenario", found.scenarios)):
            if names:
                yield f"Shows in {counted(len(names), noun)}: {', '.join(self._abridged(names))}"

    def _with_spec_rule(self, invariant: str) -> str:
        """Return the name of an invariant, followed by its rule if that is known."""
        rule_id = self.invariant_rule_ids.get(invariant)
        return f"{invariant} [{rule_id}]" if rule_id else invariant


def cut_at_word(line: str) -> str:
    """Shorten a long line to `WIDTH` characters, after a whole word unless that loses too much."""
    if len(line) <= WIDTH:
        return line
    end = line.rfind(" ", WIDTH // 2, WIDTH + 1)
    return f"{line[:WIDTH]}..." if end < 0 else f"{line[:end]} ..."
