"""`conform run --protocol today` on the Elixir stand-in, as Malachi's maintainer would change it.

A fix that is made has to pass, and one that is only declared has to fail. So does an old bug of
Malachi that is put back. The stand-in makes the changes that the variable `REPAIRS` names.
"""

import json
import re
import shutil

import pytest

from malachi_model.checker.bugs.plan import FIX_ORDER
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.repair_table import REPAIRS
from testbed.elixir import (
    ELIXIRC,
    compiled,
    compiled_with_adapter,
    judged,
    sources_of,
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(ELIXIRC is None, reason="elixir is not installed: apt-get install elixir"),
]

SOURCES = {file.name: file for file in sources_of("malachi", "today", "production")}
STEP_OF = {change: step for step in FIX_ORDER for change in step.changes}
PLANNED = {
    "gap-before-empty": "history-a-hole-before-an-empty-segment-stops-nobody",
    "stale-head": "today-a-cached-segment-expires",
    "refusal-horizon": "today-a-planned-batch-is-refused",
    "fetch-topic": "repair-fetch-topic-refused-command",
    "no-replay": "repair-no-replay",
    "keep-edge": "repair-keep-edge",
    "known-ends": "repair-known-ends",
    "read-horizon": "today-a-record-is-not-acknowledged",
    "open-at-edge": "repair-open-at-edge",
    "pass-closed": "repair-pass-closed",
    "steady-horizon": "repair-steady-horizon",
    "commit-upward": "repair-commit-upward",
    "keep-topics": "today-a-topic-leaves-a-silent-vnode",
    "expired-fence": "today-a-fenced-segment-expires",
    "refused-cursor": "today-a-cursor-starts-the-only-segment",
}
"""The changes of the plan that a frontend can show, each with a scenario that shows it."""
SMALL = {
    "refused-command": "roll-a-refused-head-is-believed-in-raft",
    "counter-off-edge": "recover-an-end-above-the-last-edge",
    "uncommitted-read": "roll-a-conflict-converges-raft",
    "mute-ancestor": "cross-a-consumer-waits-for-an-unrecovered-ancestor",
    "late-message": "roll-a-second-seal-behind-an-open-head",
    "split-ids": "roll-a-refused-head-is-believed-in-raft",
    "partial-view": "roll-a-conflict-converges-raft",
}
"""The same for the small fixes, which are option A of their bugs."""
OLD_BUGS = {
    "consumers read unacknowledged records": (
        "today-a-record-is-not-acknowledged",
        ("streams.ex", "horizon(durable_end(", "horizon(counter("),
    ),
    "an active segment is read beyond the known end": (
        "today-a-store-is-ahead-of-the-counter",
        ("replicas.ex", "else: known", "else: from + page"),
    ),
    "a cached head keeps its old replicas": (
        "today-another-node-moves-a-head",
        ("replicas.ex", "%{head | replica_set: listed}", "listed && head"),
    ),
    "a refused move changes the cached head": (
        "today-a-move-is-refused",
        ("replicas.ex", "(reply), do: reply == :ok", "(_reply), do: true"),
    ),
    "a refused commit reaches the cache": (
        "today-a-commit-is-refused",
        ("replicated_metadata.ex", "== :commit_offset", "== :no_command"),
    ),
    "a mark is set before the end is known": (
        "today-a-mark-is-recovered-late",
        ("streams.ex", "if Choices.unrecovered?", "if false and Choices.unrecovered?"),
    ),
}
"""Bugs that Malachi's comments and tests describe, each with a scenario and the edit."""
BY_JOURNAL = (
    ("broker.ex", "journal: nil", "journal: nil, newer: []"),
    ("control.ex", "dsrsm != broker.dsrsm", "(dsrsm != broker.dsrsm or reply == :ok)"),
    ("refreshing.ex", "| journal: []}", "| journal: [], newer: broker.journal}"),
    ("refreshing.ex", 'Repairs.on?("no-replay")', "true"),
    (
        "refreshing.ex",
        "read = Repairs.keeping_topics(dsrsm, broker.dsrsm, unreachable)",
        """read =
          for command <- broker.newer, topic = topic_of(command), reduce: dsrsm do
            read ->
              keep = &{Repairs.with_topic(&1, Control.view(broker, topic), topic), :ok}
              elem(DSRSM.update_vnode(read, topic, keep), 0)
          end

        broker = %{broker | newer: []}""",
    ),
)
"""The edits for no-replay as the plan has it. The stand-in's own counts each topic's commands."""


@pytest.fixture(scope="module")
def malachi(tmp_path_factory):
    return compiled_with_adapter(tmp_path_factory.mktemp("ebin"), *SOURCES.values())


def edited(modules, folder, edits):
    """Return a copy of the modules, in whose sources some texts are replaced."""
    texts = {file: SOURCES[file].read_text("utf-8") for file, _, _ in edits}
    for file, before, after in edits:
        assert texts[file].count(before) == 1
        texts[file] = texts[file].replace(before, after)
    (folder / "edited.ex").write_text("\n".join(texts.values()), "utf-8")
    return compiled(shutil.copytree(modules, folder / "ebin"), folder / "edited.ex")


@pytest.fixture
def expect(malachi, tmp_path, monkeypatch, capsys):
    """Run some scenarios or all, assert the exit code, and return the report."""

    def run(expected, *scenarios, made=(), fixed=(), edits=()):
        monkeypatch.setenv("REPAIRS", ",".join(made))
        config = tmp_path / "malachi-conform.toml"
        config.write_text(f'protocol = "today"\nfixed = {json.dumps(fixed)}\n', "utf-8")
        modules = edited(malachi, tmp_path, edits) if edits else malachi
        only = (f"--only={name}" for name in scenarios)

        code = judged(modules, "--config", str(config), "--no-shrink", *only)

        said = "".join(capsys.readouterr())
        assert code == expected, said
        assert "fail/crash" not in said
        return said

    return run


@pytest.mark.long
def test_todays_malachi_passes_every_scenario(expect):
    expect(Exit.OK)


@pytest.mark.long_except("3")
@pytest.mark.parametrize("step", FIX_ORDER, ids=lambda step: str(step.number))
def test_each_step_of_the_plan_passes_when_it_is_made(step, expect):
    own = (PLANNED[change] for change in step.changes if change in PLANNED)

    expect(Exit.OK, "today-*", *own, made=step.after, fixed=step.fixed)


@pytest.mark.long
@pytest.mark.parametrize("number", [3, len(FIX_ORDER)])
def test_the_plan_passes_every_scenario_and_the_verdict_names_what_none_shows(number, expect):
    step = FIX_ORDER[number - 1]

    said = expect(Exit.OK, made=step.after, fixed=step.fixed)

    untested = said.partition("Not tested:")[2]
    assert {name for name in step.after if name in untested} == step.after - PLANNED.keys()


@pytest.mark.long_except("stale-head")
@pytest.mark.parametrize("change", PLANNED)
def test_a_step_fails_if_one_of_its_changes_is_only_declared(change, expect):
    step = STEP_OF[change]
    built_on_it = {name for name in REPAIRS if change in with_dependencies((name,))}

    expect(Exit.BROKEN, PLANNED[change], made=step.after - {change, *built_on_it}, fixed=step.fixed)


@pytest.mark.long
@pytest.mark.parametrize("bug", SMALL)
def test_a_small_fix_passes_when_it_is_made_and_fails_when_it_is_only_declared(bug, expect):
    expect(Exit.OK, SMALL[bug], "today-*", "walk-selected-1[0-3]", made=[bug], fixed=[f"{bug}:A"])
    expect(Exit.BROKEN, SMALL[bug], fixed=[f"{bug}:A"])


@pytest.mark.long_except("refused-command")
@pytest.mark.parametrize("bug", sorted(SMALL.keys() - {"mute-ancestor", "partial-view"}))
def test_a_small_fix_that_is_not_declared_is_named_with_its_line(bug, expect):
    """A probe finds that of mute-ancestor, and that of partial-view is that of split-ids."""
    first = "gap-before-empty"

    said = expect(Exit.BROKEN, *SMALL.values(), made=[first, bug], fixed=[first])

    assert f'fixed = ["{first}", "{bug}:A"]' in " ".join(said.split())


@pytest.mark.long_except("3")
@pytest.mark.parametrize("step", FIX_ORDER[2:5], ids=lambda step: str(step.number))
def test_a_step_that_is_not_declared_passes_with_the_advised_line(step, expect):
    """These steps have option B of the leading bugs."""
    earlier = FIX_ORDER[step.number - 2].fixed

    own = [PLANNED[change] for change in step.changes if change in PLANNED]
    written = ["today-a-plan-finds-*", *(name for name in own if not name.startswith("repair-"))]

    said = expect(Exit.BROKEN, *written, made=step.after, fixed=earlier)

    entries = json.loads(re.search(r"(?s)fixed = (\[.*?\])", said)[1])
    expect(Exit.OK, *written, *own, made=step.after, fixed=entries)


@pytest.mark.long
def test_no_replay_may_keep_the_topics_that_the_journal_names(expect):
    scenarios = ("today-*", "repair-*", "cache-*", "walk-cache-*", "walk-selected-?")

    expect(Exit.OK, *scenarios, made=["fetch-topic"], fixed=["stale-replay"], edits=BY_JOURNAL)


@pytest.mark.long
def test_no_replay_fails_if_it_keeps_no_newer_topic(expect):
    scenario = "today-a-command-overtakes-a-refresh"
    edit = ("refreshing.ex", 'Repairs.on?("no-replay")', "true")

    expect(Exit.BROKEN, scenario, made=["fetch-topic"], fixed=["stale-replay"], edits=[edit])


def test_the_fix_of_gap_before_empty_fails_if_it_reports_no_skip(expect):
    fix = ["gap-before-empty"]
    edit = ("gaps.ex", "Choices.readable(listed)", "Choices.readable(listed) && listed")

    expect(Exit.BROKEN, "today-an-ancestor-ends-in-a-gap", made=fix, fixed=fix, edits=[edit])


@pytest.mark.long_except("consumers read unacknowledged records")
@pytest.mark.parametrize("bug", OLD_BUGS)
def test_an_old_bug_of_malachi_fails_when_it_is_put_back(bug, expect):
    scenario, edit = OLD_BUGS[bug]

    assert "declare `" not in expect(Exit.BROKEN, scenario, edits=[edit])


SERVING_MISTAKES = {
    "a consumer does not wait for the horizon": (
        "today-a-recovery-ends-the-wait",
        "TDY-13",
        ("if range in view.horizon_pending", "if range in view.unrecovered"),
    ),
    "any offset is accepted": (
        "today-a-cursor-passes-the-counter",
        "TDY-4",
        ("offset <= last", "offset + last >= 0"),
    ),
    "a stream forgets the head that it has opened": (
        "today-a-stream-opens-at-its-second-try",
        "TDY-1",
        ("{opened, {:ok,", "{broker, {:ok,"),
    ),
    "an append asks only its first range": (
        "today-an-append-spans-two-ranges",
        "PRD-10",
        ("-> {:cont,", "-> {:halt,"),
    ),
    "a follower leads": (
        "today-a-leader-changes",
        "TDY-3",
        ("hd(head.replica_set)", "List.last(head.replica_set)"),
    ),
    "one key in the range is enough": (
        "today-a-key-is-outside-a-stream",
        "PRD-3",
        ("[{^range, _}]", "[{^range, _} | _]"),
    ),
    "the mark trusts the primary": (
        "today-a-majority-is-behind-the-primary",
        "TDY-13",
        ("min(offset, counter(broker, range))", "max(offset, counter(broker, range))"),
    ),
    "the mark passes the counter": (
        "today-a-majority-is-ahead-of-the-counter",
        "TDY-13",
        ("min(offset, counter(broker, range))", "offset"),
    ),
    "a counter counts as a mark": (
        "today-only-a-majority-gives-a-mark",
        "TDY-11",
        ("Map.keys(broker.durable)", "Map.keys(broker.offsets)"),
    ),
    "a consumer is woken at the horizon": (
        "today-a-consumer-is-woken",
        "TDY-5",
        ("position < latest", "position <= latest"),
    ),
}


@pytest.mark.long_except(
    "a consumer does not wait for the horizon",
    "any offset is accepted",
    "the mark trusts the primary",
)
@pytest.mark.parametrize("mistake", SERVING_MISTAKES)
def test_a_mistake_on_the_serving_path_fails_with_its_rule(mistake, expect):
    scenario, rule_id, edit = SERVING_MISTAKES[mistake]

    said = expect(Exit.BROKEN, scenario, edits=[("streams.ex", *edit)])

    assert f" {rule_id}: " in said


@pytest.mark.long_except("True")
@pytest.mark.parametrize("is_repaired", [False, True])
def test_a_recovered_end_may_become_the_mark_only_with_read_horizon(is_repaired, expect):
    step = STEP_OF["read-horizon"]
    repaired = {"made": step.after, "fixed": step.fixed} if is_repaired else {}
    counter = "| offsets: Producing.raise_to(broker.offsets, range, next),"
    mark = "durable: Producing.raise_to(broker.durable, range, next),"
    edit = ("refreshing.ex", counter, f"{counter} {mark}")
    scenarios = ("today-a-majority-*", "today-*-gives-a-mark")

    expect(Exit.OK if is_repaired else Exit.BROKEN, *scenarios, edits=[edit], **repaired)


def test_the_verdict_names_the_exported_functions_that_no_selected_scenario_ran(expect):
    line = "defdelegate due_rolls(broker), to: Rolling"
    added = """def due_rolls(broker), do: owed_rolls(broker)
      def owed_rolls(broker), do: Rolling.due_rolls(broker)
      def purge(broker), do: broker"""

    said = expect(Exit.OK, "walk-roll-0", edits=[("broker.ex", line, added)])

    unrun = said.partition("no scenario: ")[2].partition("\n")[0].split(", ")
    assert {"purge", "commit_offset"} <= {*unrun}
    assert {"open", "due_rolls", "owed_rolls"}.isdisjoint(unrun)


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ("Enum.drop(Rolling.due_rolls(broker), 1)", "ran in no scenario"),
        ("broker && System.halt(1)", "ran in no scenario that the adapter survived"),
    ],
)
def test_a_function_that_has_failed_is_not_said_to_have_never_run(body, words, expect):
    line = "defdelegate due_rolls(broker), to: Rolling"
    # The adapter's own probe has to get through.
    rolls = "Map.keys(broker.rolling)"
    added = f"""def due_rolls(broker),
      do: if({rolls} in [[], [{{"probe", 0}}]], do: Rolling.due_rolls(broker), else: {body})"""

    said = expect(Exit.BROKEN, "roll-a-tally-that-reaches-*", edits=[("broker.ex", line, added)])

    assert f"{words}: " in said
    assert ("due_rolls" in said.partition(f"{words}: ")[2].partition("\n")[0]) == ("halt" in body)


def test_the_call_read_consume_runs_read_consume_view_instead(expect):
    said = expect(Exit.OK, "history-a-consumer-tails-its-range")

    unrun = said.partition("no scenario: ")[2].partition("\n")[0].split(", ")
    assert {"read_consume", "read_consume_view"}.isdisjoint(unrun)
    assert "the adapter answers the call read_consume with other functions" in said
