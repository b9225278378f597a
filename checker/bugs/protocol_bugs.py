"""Groups counterexamples by the protocol bug or broken assumption behind them: see `known/`."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Literal

from malachi_model.checker.bugs.bug_files import (
    bug_files,
    bugs_not_in,
    remainders_in,
)
from malachi_model.checker.bugs.repair_order import (
    in_plan_order,
    repairs_needed_by,
)
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.today_table import OF_TODAY
from malachi_model.reference.variants import CHANGES
from malachi_model.spec.clauses import sentence_of

Likelihood = Literal["likely", "possible", "unlikely", "not in production"]


@dataclass(frozen=True, slots=True)
class ProtocolBug:
    """One bug of the protocol, with the counterexamples that show it."""

    name: str
    title: str
    way: str
    """The most likely way in which the bug is triggered in production."""
    seen_as: str
    likelihood: Likelihood
    because: str
    closed_by: str
    """The rules of the bug's repairs, in one paragraph."""
    variants: Mapping[str, str]
    """For each counterexample of this bug, by name, what distinguishes it from the others."""
    repairs: tuple[str, ...] = ()
    breaks: tuple[str, ...] = ()
    """The invariants of harm (the promises to users) that the bug is known to break."""


def repair_in_words(name: str) -> str:
    """Return a description of a repair: its rule, and the repairs that it needs."""
    repair = REPAIRS[name]
    needs = " and ".join(repairs_needed_by(name))
    said = f"{name} ({repair.rule_id}): {sentence_of(repair.rule_id)}"
    return f"{said} Adopt it only with {needs}." if needs else said


def _protocol_bugs() -> Iterator[ProtocolBug]:
    files = {name: file for name, file in bug_files().items() if "design" in file}
    for name, file in sorted(files.items(), key=lambda pair: pair[1]["design"]["rank"]):
        design = file["design"]
        repairs = in_plan_order(design["repairs"])
        yield ProtocolBug(
            name,
            file["title"],
            **{key: design[key] for key in ("way", "seen_as", "likelihood", "because")},
            closed_by=" ".join(map(repair_in_words, repairs)),
            variants={case: entry["variant"] for case, entry in file["counterexamples"].items()},
            repairs=repairs,
            breaks=tuple(design["breaks"]),
        )


OVERVIEW = shipped_toml("malachi_model.checker.bugs", "overview.toml")
PROTOCOL_BUGS: tuple[ProtocolBug, ...] = tuple(_protocol_bugs())
"""All known bugs of the protocol, the most important first."""
ASSUMED: Mapping[str, str] = OVERVIEW["assumed"]
"""For each counterexample that needs a broken assumption, the name of that assumption."""


def protocol_bug_of(counterexample: str) -> ProtocolBug | None:
    """Return the bug that causes a counterexample, or None if a broken assumption causes it."""
    return next((bug for bug in PROTOCOL_BUGS if counterexample in bug.variants), None)


def bugs_with_invariants(bugs: Collection[str]) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return each known bug named in `bugs`, with the invariants that it breaks."""
    return tuple((each.name, each.breaks) for each in PROTOCOL_BUGS if each.name in bugs)


def open_bugs(repairs: Collection[str]) -> list[ProtocolBug]:
    """Return the bugs that these repairs do not close."""
    return [it for it in PROTOCOL_BUGS if not (it.repairs and {*it.repairs} <= {*repairs})]


def bugs_left_in(rules: Rules) -> tuple[str, ...]:
    """Return the names of the bugs that some rules have: of the protocol, and of Malachi's code."""
    owners = (it.owner for it in remainders_in(rules.release) if not {*it.repairs} <= rules.repairs)
    of_design = (bug.name for bug in open_bugs(rules.repairs))
    unrepaired = dict.fromkeys((*of_design, *owners, *sorted(rules.code_bugs)))
    return tuple(bug for bug in unrepaired if bug not in bugs_not_in(rules.release))


def fixes_of(bug: str, release: str = "") -> frozenset[str]:
    """Return the changes of the rules that close a bug: its repairs, or else its local fix.

    In a release, they also close what the bug has taken over from a closed one.
    """
    owned = [it for left in remainders_in(release) if left.owner == bug for it in left.repairs]
    repairs = [repair for known in PROTOCOL_BUGS if known.name == bug for repair in known.repairs]
    if "model_run" in (entry := bug_files().get(bug, {})):
        repairs += entry.get("repairs", [])
    if owned:
        repairs = [*(it for it in repairs if it not in OF_TODAY), *owned]
    return frozenset(with_dependencies(repairs) or CHANGES & {bug})
