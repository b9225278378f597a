"""Measures what the suite covers: rules, functions, error names, and answers to effects.

A rule is covered if a scenario cites it. Everything else is taken from the messages exchanged
when the reference plays the scenarios, so nothing counts as covered merely because its name appears
somewhere.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from textwrap import wrap
from typing import Any

from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.wire_values import BOOK
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits, Message
from malachi_model.spec.clauses import TARGET, TODAY, clauses

WIDTH = 95


@dataclass(frozen=True, slots=True)
class SuiteCoverage:
    """Which items of one kind (such as rules) exist, and which of them the scenarios test."""

    kind: str
    wanted: tuple[str, ...]
    found: frozenset[str]

    @property
    def missing(self) -> tuple[str, ...]:
        """The items that no scenario covers, in the order in which `wanted` lists them."""
        return tuple(each for each in self.wanted if each not in self.found)

    def lines(self) -> Iterator[str]:
        """Yield a line such as `functions: 43 of 43`, and lines that list the missing items."""
        yield f"{self.kind}: {len(self.wanted) - len(self.missing)} of {len(self.wanted)}"
        for line in wrap(", ".join(self.missing), WIDTH, break_on_hyphens=False):
            yield f"  missing: {line.removesuffix(',')}"


def measure_coverage(scenarios: Iterable[Scenario]) -> tuple[SuiteCoverage, ...]:
    """Play scenarios on the reference; return the rules, calls, errors and answers covered."""
    played = tuple(scenarios)
    cited = frozenset(rule_id for scenario in played for rule_id in scenario.rule_ids)
    ops = frozenset(op for scenario in played for op in scenario.ops)
    seen = frozenset(
        name for scenario in played for name in answer_names(exchanged_messages(scenario))
    )
    wanted = (
        *(f"command {tag}" for tag in schema_tags("CommandReply")),
        *(f"view {tag}" for tag in ("keep", "apply", "set")),
        *(f"replicate {tag}" for tag in schema_tags("ReplicateReply")),
        *(f"read {tag}" for tag in schema_tags("ReadReply")),
        *("policy none", "policy some"),
    )
    return (
        SuiteCoverage(
            "clauses", tuple(it.id for it in clauses() if it.chapter not in {TODAY, TARGET}), cited
        ),
        SuiteCoverage("functions", tuple(OPERATIONS), ops),
        SuiteCoverage("errors", schema_tags("Refusal"), seen),
        SuiteCoverage("answers of effects", wanted, seen),
    )


def exchanged_messages(scenario: Scenario) -> Iterator[Message]:
    """Play a scenario on the reference, and yield the messages that were exchanged."""
    adapter = reference_adapter()
    bench = Bench(lambda: InProcess(adapter), Limits(), keep_lines=True)
    for _, message in bench.play(scenario, scenario.steps, "L2").lines:
        yield message


def schema_tags(name: str) -> tuple[str, ...]:
    """Return the tags of a variant type in the published schema."""
    definition: Any = BOOK[name]
    return tuple(each["properties"]["tag"]["const"] for each in definition["oneOf"])


def answer_names(messages: Iterable[Message]) -> Iterator[str]:
    """Yield a name for each error in a reply, and for each kind of answer to an adapter.

    Examples are `no_such_topic` and `read eof`.
    """
    kind = ""
    for message in messages:
        match message:
            case {"type": "reply", "value": {"tag": "error", "value": {"tag": str(name)}}}:
                yield name
            case {"type": "effect", "kind": str(asked)}:
                kind = asked
            case {"type": "answer", "value": {"reply": {"tag": reply}, "view": {"tag": view}}}:
                yield from (f"command {reply}", f"view {view}")
            case {"type": "answer", "value": {"tag": tag}}:
                yield f"{kind} {tag}"
            case _:
                pass
