"""What `conform run` reports as the cause of a defective broker, and what its defect cites."""

import re
import tempfile
from collections.abc import Sequence
from datetime import date
from pathlib import Path

from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult, run_scenario
from malachi_model.checker.conform.frontend.results.causes import (
    group_by_cause,
)
from malachi_model.checker.conform.frontend.results.known_failures import (
    compare_with_known,
    index_entries,
    known_failures_toml,
    read_known,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.conform.frontend.stand_ins.defective import PLAYED_AS, FaultyBroker
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME

TODAY = date(2027, 1, 1)
OTHER = {"D02": "ROL-3 ROL-36", "P1": "RDG-9", "P2": "RDG-5", "P5": "RDG-23", "P6": "RDG-36 PRD-30"}
"""The rules of the brokers that have no seeded defect, and of a seal without a fence."""


def rule_ids_of(broker: FaultyBroker) -> list[str]:
    """Return the rules that a broker's defect cites."""
    fault = DEFECTS_BY_NAME.get(PLAYED_AS.get(broker.name, broker.name))
    cited = OTHER.get(broker.name) or (fault and fault.function.__doc__) or ""
    return re.findall(r"[A-Z]{3}-\d+", cited.partition("]")[0])


def results_of(broker: FaultyBroker) -> list[ScenarioResult]:
    """Play the fixed scenarios that make a defective call of a broker."""
    adapter = broker.adapter()
    bench = Bench(lambda: InProcess(adapter), Limits())
    telling = (each for each in shipped_scenarios() if each.ops & broker.calls.keys())
    return [run_scenario(bench, each, "L3", shrink=False) for each in telling]


def first_rule_id(results: Sequence[ScenarioResult]) -> str:
    """Return the rule of the first cause in the report."""
    weighed = [compare_with_known(each, {}, TODAY) for each in results]
    return group_by_cause(weighed, {})[0].rule_id


def passes(first: Sequence[ScenarioResult], second: Sequence[ScenarioResult]) -> bool:
    """Return whether the list of one run puts up with the failures of another."""
    text = known_failures_toml([compare_with_known(each, {}, TODAY) for each in first], (), TODAY)
    with tempfile.TemporaryDirectory() as folder:
        (path := Path(folder) / "known.toml").write_text(text, "utf-8")
        known = index_entries(read_known(path))
    return all(
        compare_with_known(each, known, TODAY).is_expected for each in second if each.mismatch
    )
