"""The Elixir broker in a cluster beside the reference, while the recorder that ships logs it."""

import json
import shutil
from contextlib import closing, redirect_stdout
from io import StringIO

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import start_over_pipes
from malachi_model.extensions.observe.logs.formats.log_format import RECOMMENDED
from testbed.elixir import ADAPTER, ELIXIRC, compiled
from testbed.histories.cluster_logs import judged
from testbed.simulation.implementations import AdapterMember, LocalMember
from testbed.simulation.schedule import Shape, schedule_of
from testbed.simulation.seeded_run import play
from tests.conform.adapters.test_conform_elixir import BROKER, TODAY

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(ELIXIRC is None, reason="elixir is not installed: apt-get install elixir"),
]
CALL = "Calls.make(op, before, Map.put(args, :kept, kept), found.effects)"
SERVE = "Conform.Serve.run()"
EDITS = (
    ("runtime/serve.ex", CALL, f"Recorded.at(name, fn -> {CALL} end)"),
    ("binding.exs", "alias Malachi.Broker", "alias Recorded.Broker"),
    (
        "binding.exs",
        SERVE,
        f"Recorded.start(Path.dirname(__DIR__))\n{SERVE}\nMalachi.Recorder.stop()",
    ),
)
"""Replacements in the adapter's source that pass its calls through the recorder."""
PROXY = """defmodule Recorded.Broker do
  # Without the horizon, the binding calls `read_consume`, which the recorder knows.
  for {name, arity} <- Malachi.Broker.__info__(:functions),
      name not in [:__struct__, :consume_view, :mark_durable] do
    args = Macro.generate_arguments(arity, __MODULE__)

    def unquote(name)(unquote_splicing(args)),
      do: Recorded.called(Malachi.Broker, unquote(name), unquote(args))
  end
end
"""


def printed(*arguments):
    """Run a command, and return its exit code and its output."""
    with redirect_stdout(StringIO()) as out:
        return run(arguments), out.getvalue()


@pytest.fixture(
    scope="module",
    params=[pytest.param(BROKER / TODAY.name, marks=pytest.mark.long), TODAY],
    ids=["document", "today"],
)
def played(request, tmp_path_factory):
    """The folder with the recorder's logs, and the simulated runs, for each signature."""
    folder = tmp_path_factory.mktemp("recorded")
    (folder / "recorder.ex").write_text(printed("judge", "--recorder")[1], "utf-8")
    sources = [each for each in BROKER.glob("*.ex") if each.name != TODAY.name]
    recording = BROKER.parent / "telemetry.ex", folder / "recorder.ex"
    compiled(folder / "ebin", *sources, request.param, *recording)
    (folder / "proxy.ex").write_text(PROXY, "utf-8")
    compiled(folder / "ebin", folder / "proxy.ex")
    adapter = shutil.copytree(ADAPTER.parent, folder / "adapter")
    for name, before, after in EDITS:
        text = (adapter / name).read_text("utf-8")
        assert text.count(before) == 1
        (adapter / name).write_text(text.replace(before, after), "utf-8")
    command = ["env", f"MALACHI_CONFORM_RUNTIME={adapter / 'runtime.exs'}", "elixir"]
    command += ["--erl", "-noinput", "-pa", folder / "ebin", adapter / "binding.exs"]
    limits = Limits(start_ms=120_000, turn_ms=60_000)
    with closing(Bench(lambda: start_over_pipes([*map(str, command)], limits), limits)) as bench:
        members = [*[AdapterMember(bench)] * 3, LocalMember()]
        return folder, [play(schedule_of(seed, Shape(frontends=4)), members) for seed in "123"]


def lines_of(path):
    return [json.loads(line) for line in path.read_text("utf-8").splitlines()]


def test_three_frontends_in_elixir_keep_the_protocol_beside_the_reference(played):
    assert [(each.mismatch, each.unjudged) for each in played[1]] == [(None, set())] * 3
    assert all(each.judged["acknowledged"] for each in played[1])


def test_the_recorder_logs_the_recommended_kinds_so_that_all_are_judged(played):
    path = played[0] / "frontends.jsonl"

    report = judged(lines_of(path))

    assert not report.impossible, list(report.report_lines())
    shares = {each.invariant: each for each in report.coverage()}
    for invariant in (*RECOMMENDED, "continuity"):
        assert shares[invariant].judged == shares[invariant].of > 0, shares[invariant]
    # The adapter may be ended before its footer, and its runs reuse the same offsets.
    assert report.flaws.keys() <= {"open", "passed"}
    assert '"value"' not in path.read_text("utf-8")


def test_the_recorder_logs_the_options_that_placed_a_segment(played):
    header, *events = lines_of(played[0] / "frontends.jsonl")
    placing = next(each for each in events if "options" in each)
    placing["options"]["brokers"] = ["elsewhere"]

    assert judged([header, placing]).impossible[0].invariant == "produce"


def test_the_recorder_counts_the_calls_that_it_does_not_log(played):
    events = [each for each in lines_of(played[0] / "frontends.jsonl") if "event" in each]

    assert events[0]["unlogged"] == {"heal": 0}
    assert any(each["unlogged"]["heal"] > 3 for each in events)


def test_the_recorder_turns_telemetry_into_events_by_its_table(played):
    report = judged(lines_of(played[0] / "stores.jsonl"))

    (found,) = report.impossible
    assert (found.rule_id, found.place.line, found.contradicts[0].name) == ("ROL-3", 6, "fence")
    assert not report.flaws
