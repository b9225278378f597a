"""Wherever a report or a page lists repairs, it lists them in the order of the plan.

A *repair* is a named change to Malachi's protocol. The *plan* numbers those that Malachi has not
`ADOPTED` yet. A *known counterexample* is a known counterexample.
"""

import json
import re

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.plan import PLAN
from malachi_model.checker.bugs.repair_order import ORDER
from malachi_model.checker.commands.main import run
from malachi_model.checker.explain.known_ids import describe_repair
from malachi_model.checker.findings import reports as command
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.report.malachi.bugs.bug_overview import (
    SUBJECTS,
    facts_of,
)
from malachi_model.checker.report.malachi.bugs.expectations import RecordResults
from malachi_model.checker.report.malachi.bugs.explanations import counterexample_facts
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.today_table import ADOPTED

NAME = rf"(?<![\w-])({'|'.join(REPAIRS)})(?![\w-])"


def assert_in_order(names):
    """Assert that the repairs among `names` are in the order of the repair plan."""
    steps = [PLAN[each].number for each in names if each in PLAN]
    assert steps == sorted(steps), names


def assert_described_in_order(text):
    """Check a text that describes repairs one by one: their order and needs."""
    described = re.findall(rf"{NAME} \(REP-\d+\):", text)
    assert_in_order(described)
    for needs in re.findall(r"Adopt it only with [^.]*", text):
        assert_in_order(re.findall(NAME, needs))
    return len(described)


def test_the_order_has_each_repair_after_those_that_it_needs():
    assert sorted(ORDER) == sorted(REPAIRS)
    assert ORDER[: len(ADOPTED) + len(PLAN)] == (*ADOPTED, *PLAN)
    assert all({*REPAIRS[name].needs} <= {*ORDER[:at]} for at, name in enumerate(ORDER))


def test_the_json_has_the_steps_and_every_list_of_repairs_in_that_order(capsys, monkeypatch):
    """The searches are stubbed out, because only the order in the report matters here."""
    monkeypatch.setattr(expectations, "search_recorded", lambda _: RecordResults((), ()))
    monkeypatch.setattr(command, "search_with_todays_callers", lambda _: ({}, []))
    monkeypatch.setattr(command, "play_model_runs", lambda _: ({}, []))

    assert run(["findings", "--format", "json"]) == 0
    report = json.loads(capsys.readouterr().out)

    assert [(each["number"], each["name"]) for each in report["plan"]] == list(enumerate(PLAN, 1))
    for each in (*report["bugs"], *report["causes"]):
        assert_in_order(each["repairs"])
    assert sum(assert_described_in_order(each["closed_by"]) for each in report["causes"])


def test_explain_and_findings_describe_the_repairs_of_a_bug_or_counterexample_in_that_order():
    """Some text must describe three repairs or more, so that the order is really tested."""
    texts = [" ".join(facts_of(each).values()) for each in SUBJECTS.values()]
    texts += [" ".join(text for _, text in counterexample_facts(each)) for each in COUNTEREXAMPLES]

    assert max(map(assert_described_in_order, texts)) > 2


def test_explain_gives_a_repair_its_change_and_its_needs_in_that_order():
    for name in REPAIRS:
        facts = dict(describe_repair(name))

        assert_in_order([*facts["needs"].split(", "), name])
        assert name not in PLAN or PLAN[name].change in facts["in Malachi"]


def test_a_bug_report_asks_for_its_changes_in_that_order():
    """If a bug has a smaller fix (`instead`), option B lists its repairs and
    then their prerequisites.
    """
    for bug in (each for each in BUGS.values() if each.repairs and each.instead):
        option = facts_of(bug)["Fix B"]
        own, _, before = option.partition("This builds on")

        assert re.findall(rf"The repair `{NAME}`", own) == list(bug.repairs)
        assert_in_order(re.findall(rf"the repair `{NAME}`", before))
