"""The report of `conform live` divides the losses, names their cause, and marks them.

An *auditor* is a reader that reads the whole topic again when the run ends.
"""

from itertools import count

import orjson
import pytest
import tinyhtml5

from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.native import FORMAT, read_events
from malachi_model.extensions.observe.live import live_page, live_report
from malachi_model.extensions.observe.live.diagnosis import GONE, SKIPPED, UNDELIVERED, Diagnosis
from malachi_model.extensions.observe.live.live_run import RunFacts


class Run:
    """Writes a history in which each call and each fault takes a second. A value is a letter."""

    def __init__(self, folder):
        self._path, self._lines, self._seconds = folder / "run.jsonl", [], count()

    def _call(self, asked, outcome="ok", **answer):
        """Add the two lines of a call that takes half a second."""
        at = next(self._seconds)
        self._lines.append({"invoke": at, "topic": "t", "node": "n1", "time": at * 1000, **asked})
        self._lines.append({outcome: at, "time": at * 1000 + 500, **answer})

    def send(self, values, *outcome, client="producer", node="n1", **answer):
        """Produce each value in a call of its own."""
        for each in values:
            asked = {"client": client, "op": "produce", "records": [{"key": "k", "value": each}]}
            self._call(asked | {"node": node}, *outcome, **answer)

    def read(self, client, values, *, final=False):
        """Read these values from the beginning, and with `final` an empty page after them."""
        asked = {"client": client, "op": "consume", "stream": "s", "final": final}
        records = [{"key": "k", "value": each} for each in values]
        self._call(asked | {"from": "start"}, records=records, cursor=client)
        if final:
            self._call(asked | {"from": client}, records=[], cursor=client)

    def fault(self, name):
        """Apply a fault and undo it."""
        at = next(self._seconds) * 1000
        for phase, time in (("begin", at), ("end", at + 500)):
            self._lines.append({"fault": name, "node": "n1", "phase": phase, "time": time})

    def result(self):
        """Judge the history as a run of 20 seconds."""
        lines = {"format": FORMAT}, *self._lines, {"footer": {"events": len(self._lines)}}
        self._path.write_bytes(b"".join(orjson.dumps(each) + b"\n" for each in lines))
        verdict, ran = judge_history(read_events(self._path)), RunFacts("t", "G1", ["n1"], 1, 20)
        diagnosis = Diagnosis(self._path, verdict.anomalies)
        return live_report.LiveResult(ran, verdict, diagnosis, self._path, self._path)


@pytest.fixture
def run(tmp_path):
    return Run(tmp_path)


@pytest.mark.parametrize(
    ("reads", "symptom"),
    [
        ({"consumer 1": "ac", "auditor": "ac"}, UNDELIVERED),
        ({"consumer 1": "ac", "auditor": "abc"}, SKIPPED),
        ({"consumer 1": "abc", "consumer 2": "ac", "auditor": "abc"}, SKIPPED),
        ({"consumer 1": "abc", "consumer 2": "ac"}, SKIPPED),
        ({"auditor 1": "abc", "auditor 2": "ac"}, SKIPPED),
        ({"auditor": "ac", "consumer 1": "abc"}, SKIPPED),
        ({"consumer 1": "abc", "auditor": "ac"}, GONE),
        ({"consumer 1": "ac", "consumer 2": "abc", "auditor": "ac"}, GONE),
    ],
)
def test_a_record_is_gone_only_if_the_auditors_lack_it_after_its_last_delivery(reads, symptom, run):
    run.send("abc")
    for client, values in reads.items():
        run.read(client, values)

    assert [(each.anomaly.value, each.symptom) for each in run.result().diagnosis.incidents] == [
        ("b", symptom)
    ]


@pytest.fixture
def mixed(run):
    """A run in which `b` is never delivered, `c` is skipped, and `d` and `e` vanish at a kill."""
    run.fault("pause")
    run.send("abcdef")
    run.read("consumer 1", "adef")
    run.fault("kill")
    run.read("auditor", "acf", final=True)
    run.send("g")
    return run.result()


def test_the_report_begins_with_the_cause_and_its_figures_add_up(mixed):
    first, *others = live_report.report_lines(mixed)

    assert first == (
        "likeliest cause: records that were stored are dropped or hidden later (2 gone after it"
        " was read, from second 7.5 on); faults at the time: kill for 2 of the 2"
    )
    assert any(each.startswith("checked: 5 of 7 acknowledged records delivered") for each in others)
    assert "2 acknowledged and not delivered: 1 lost, 1 undecided or in reported skips" in others
    assert "4 lost: 1 never delivered, 1 skipped by a reader, 2 gone after it was read" in others
    assert "```\n\n- likeliest cause: " in live_report.markdown_report(mixed)


def test_the_timeline_marks_each_kind_of_loss_at_its_time(mixed):
    html = tinyhtml5.parse(
        live_page.html_report(mixed, mixed.conclusion), namespace_html_elements=False
    )
    marks = {
        lane.get("aria-label"): [each.get("x1") for each in lane.findall("{*}line[@class='mark']")]
        for lane in html.findall(".//{*}svg[@class='lane']")
    }

    assert html.find(".//p").text == mixed.cause
    assert marks == {
        "1 never delivered, marked when sent": ["10.00%"],
        "1 skipped by a reader, marked when skipped": ["37.50%"],
        "2 gone after it was read, marked when last read": ["37.50%"],
    }
    # Text inside a viewBox would shrink with the screen.
    assert not html.findall(".//{*}svg[@viewBox]//{*}text")


@pytest.mark.parametrize("recovers", [False, True])
def test_a_topic_counts_as_forgotten_only_if_it_does_not_come_back(recovers, run):
    run.send("x", "fail", node="n2", error="no_such_topic")  # the topic is new
    run.send("ab")
    run.fault("kill")
    run.send("cd", "fail", client="marker", error="no_such_topic")
    run.send("y", "fail", client="marker", node="n2", error="no_such_topic")
    for value, node in zip("ef" * recovers, ("n1", "n2"), strict=False):
        run.send(value, client="marker", node=node)
    run.read("auditor", "ef" * recovers, final=True)

    assert run.result().cause.startswith(
        "likeliest cause: writes are acknowledged"
        if recovers
        else "likeliest cause: the topic was forgotten by n1, n2: the answer is no_such_topic from"
        " second 4.5 (line 11) to the end; the last fault before that is kill n1"
    )


def test_a_run_that_passes_has_no_cause(run):
    run.send("a")
    run.read("auditor", "a", final=True)
    result = run.result()

    assert next(live_report.report_lines(result)) == result.setting
    assert live_report.json_report(result)["cause"] is None
