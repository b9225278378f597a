"""The result of a proof: the verdict of each invariant, summed over all proof obligations."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from malachi_model.checker.prove.proof_run import Plain, ProofSetup
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.output import write_json
from malachi_model.checker.support.verdicts import Conclusion

JSON_VERDICTS = {"PASS": "proved", "FAIL": "refuted", "UNDECIDED": "unknown"}
MOST_STATES = 20_000
"""The limit on the states of each search for a run that breaks an invariant."""


@dataclass(frozen=True, slots=True)
class Reach:
    """The result of searching for runs that break some invariants."""

    traces: Mapping[str, Trace]
    """For each invariant, a shortest run that breaks it."""
    scopes: tuple[tuple[str, int], ...]
    """The name of each model searched, with the number of states in its longest search."""
    numbers: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    """For each invariant whose run was found symbolically, the concrete integers of that run."""


@dataclass(slots=True)
class InvariantRow:
    """The proof result of one invariant, summed over all steps."""

    invariant: str
    rule_id: str
    steps: int = 0
    paths: int = 0
    seconds: float = 0.0
    verdicts: set[str] = field(default_factory=set)

    @property
    def verdict(self) -> str:
        """The worst verdict of the invariant over all steps."""
        order = ("refuted", "unknown", "proved")
        return next(each for each in order if each in self.verdicts)


class ProofOutcome:
    """The combined result of all proof obligations."""

    def __init__(self, results: Sequence[Plain], wanted: Iterable[str] = ()) -> None:
        self.results: Sequence[Mapping[str, Any]] = results
        self.reach = Reach({}, ())
        """The result of searching for real runs that break the invariants whose proof failed."""
        self.rows: dict[str, InvariantRow] = {}
        self.refuted: list[tuple[str, Mapping[str, Any]]] = []
        self.unknown: list[tuple[str, str]] = []
        for result in results:
            self._add_result(result)
        if not (self.refuted or self.unknown):
            self.unknown += [
                (invariant, "it applied to no step")
                for invariant in wanted
                if invariant not in self.rows
            ]

    def _add_result(self, result: Mapping[str, Any]) -> None:
        """Add one proof obligation's result to `rows`, `refuted` and `unknown`."""
        if result["unknown"] is not None:
            self.unknown.append((result["step"], result["unknown"]))
        # A counterexample ends its obligation, so the other invariants there need no mention.
        is_explained = result["unknown"] or any(
            invariant["refuted"] for invariant in result["laws"]
        )
        for invariant in result["laws"]:
            row = self.rows.setdefault(
                invariant["law"], InvariantRow(invariant["law"], invariant["clause"])
            )
            row.steps += 1
            row.paths += invariant["paths"]
            row.seconds += invariant["seconds"]
            row.verdicts.add(invariant["verdict"])
            if invariant["refuted"] is not None:
                self.refuted.append((result["step"], invariant))
            elif invariant["verdict"] == "unknown" and not is_explained:
                self.unknown.append((f"{invariant['law']}, {result['step']}", invariant["unknown"]))

    def downgrade_dependents(self, everything: ProofOutcome) -> None:
        """Change `proved` to `unknown` for invariants whose proof may assume an unproved invariant.

        `everything` is the result for all invariants, including those that were not requested.
        """
        others = sorted(everything.rows.keys() - self.rows.keys())
        failed = [everything.rows[invariant] for invariant in others]
        failed = [row for row in failed if row.verdict != "proved"]
        for row in self.rows.values():
            if failed and row.verdict == "proved":
                row.verdicts.add("unknown")
                said = ", ".join(f"{each.invariant} is {each.verdict}" for each in failed)
                self.unknown.append(
                    (row.invariant, f"its proof assumes the other invariants, and {said}")
                )

    def write_json(
        self,
        conclusion: Conclusion,
        asked: ProofSetup,
        defect: str | None,
        left_out: Mapping[str, str],
        **more: object,
    ) -> None:
        """Print the JSON report, with `more` fields that only one of the proofs has."""
        content = {
            "verdict": JSON_VERDICTS[conclusion.verdict],
            "conclusion": conclusion.as_json(),
            "steps": list(self.results),
            "cut": [{"step": step, "why": why} for step, why in left_out.items()],
            "reached": [
                {
                    "law": invariant,
                    "moves": [move.label for move in trace.moves],
                    "numbers": dict(self.reach.numbers.get(invariant, {})),
                }
                for invariant, trace in sorted(self.reach.traces.items())
            ],
            "searched": [{"world": scope, "states": states} for scope, states in self.reach.scopes],
            "segments": asked.segments,
            "defect": defect,
            "without": sorted(asked.without),
        }
        write_json("prove", content | more)
