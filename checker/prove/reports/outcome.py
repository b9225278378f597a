"""The result of a proof: the verdict of each invariant, summed over all proof obligations."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from malachi_model.checker.prove.proof_run import Plain, ProofSetup
from malachi_model.checker.support.output import write_json
from malachi_model.checker.support.verdicts import Conclusion

JSON_VERDICTS = {"PASS": "proved", "FAIL": "refuted", "UNDECIDED": "unknown"}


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
            "segments": asked.segments,
            "defect": defect,
            **{field: [] for field in ("reached", "searched", "without")},  # of the released schema
        }
        write_json("prove", content | more)
