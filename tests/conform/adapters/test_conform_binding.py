"""The binding outlives a change of the Elixir broker: it passes, or says that it is out of date."""

import re
import shutil

import pytest

from malachi_model.checker.support.exits import Exit
from malachi_model.reference.releases import NEWEST
from testbed.elixir import ADAPTER, ELIXIRC, compiled, compiled_with_adapter, judged, sources_of

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(ELIXIRC is None, reason="elixir is not installed: apt-get install elixir"),
]

SOURCES = {file.name: file for file in sources_of("malachi", "today")}
PLAN = "defdelegate produce_plan(broker, topic, records), to: Producing"
LATER_PLAN = (
    "def produce_plan(broker, topic, records, :now), do: produce_now(broker, topic, records)"
)
NOW = (
    "\ndefp produce_now(broker, topic, records), do: Producing.produce_plan(broker, topic, records)"
)
FORGET = "def forget_fence(broker, roll), do: "
MISFITS = {
    "a later arity": (
        ("broker.ex", PLAN, LATER_PLAN + NOW),
        r"line \d+ calls Malachi.Broker.produce_plan/3, but the checkout has produce_plan/4",
    ),
    "a renamed function": (
        ("broker.ex", "defdelegate mark_durable(broker, placements), to: Streams", ""),
        "calls Malachi.Broker.mark_durable/2, which the checkout lacks",
    ),
    "a later arity of apply_command": (
        (
            "replicated_metadata.ex",
            "(server, metadata, command) do",
            "(server, metadata, command, _) do",
        ),
        "but the checkout has apply_command/4",
    ),
    "another function of the replaced server": (
        (
            "replicated_metadata.ex",
            "Server.command(server, command)",
            "Server.command(server, command, 1, 2)",
        ),
        "`create_topic`: function Malachi.Cluster.MetadataServer.command/4 is undefined",
    ),
    "another form of an argument": (
        ("broker.ex", PLAN, "def produce_plan(broker, _, %{}), do: broker"),
        "`produce_plan`: no function clause matching in Malachi.Broker.produce_plan/3",
    ),
    "another callback": (
        ("signatures.ex", "format, do: [:record]", "format, do: [:record, :epoch]"),
        "`produce`: it calls back with 7 arguments",
    ),
    "another answer of a callback": (
        (
            "producing.ex",
            "    spread_by =\n",
            "    {:found, _} = broker.policy_fun.(policy)\nspread_by =",
        ),
        "`produce`: no match of right hand side value: nil, which a callback has answered",
    ),
    "another reply": (
        ("broker.ex", PLAN, "def produce_plan(broker, _, _), do: {broker, {:ok, []}}"),
        r"`produce_plan`: it replies with a broker and \{:ok, \[\]\}",
    ),
    "a reply in place of the broker": (
        ("refreshing.ex", "do: %{broker | journal: broker.journal || []}", "do: {:ok, broker}"),
        r"`journal`: expected a broker, got \{:ok, %Malachi.Broker\{\}\}",
    ),
    "another command": (
        ("control.ex", "{:delete_segment, segment}", "{:delete_segment, segment, :force}"),
        "`delete_segment`: `plain_command` does not translate {:delete_segment",
    ),
    "another refusal": (
        ("metadata.ex", "{:error, :already_exists}", "{:error, {:already_exists, :since_long}}"),
        "`create_topic`: `plain_refusal` and `own_refusal` do not translate {:already_exists",
    ),
    "a clock in a new field": (
        ("rolling.ex", "      fence_sent_at: nil\n", "fence_sent_at: nil, at: System.os_time()"),
        "the same calls leave another `at` each time",
    ),
}
"""Changes of a signature, each with the words that name it."""
JOURNALS = ("cache-a-journal-*", "cache-own-commands-*", "cache-a-replay-sends-nothing")
ADDITIONS = {
    "an argument with a default": (
        [("broker.ex", PLAN, LATER_PLAN.replace(":now", r"_ \\ :now") + NOW)],
        ["plan-a-plan-reserves-offsets"],
    ),
    "a field of a roll that the broker needs back": (
        [
            ("rolling.ex", "      fence_sent_at: nil\n", "fence_sent_at: nil, epoch: 7"),
            ("rolling.ex", FORGET, FORGET + "roll.epoch && "),
        ],
        ["roll-a-fence-that-failed-is-not-awaited"],
    ),
    "an entry of the journal": (
        [
            (
                "control.ex",
                "do: [entry | broker.journal]",
                "do: [{:noted, 1}, entry | broker.journal]",
            ),
            (
                "refreshing.ex",
                "defp replay_entry(",
                "defp replay_entry({:noted, 1}, broker), do: broker\ndefp replay_entry(",
            ),
        ],
        JOURNALS,
    ),
}
"""Changes that no caller can observe, each with scenarios that reach it."""


@pytest.fixture(scope="module")
def modules(tmp_path_factory):
    return compiled_with_adapter(tmp_path_factory.mktemp("ebin"), *SOURCES.values())


@pytest.fixture
def edited(modules, tmp_path):
    """Return a copy of the modules, in whose sources some texts are replaced."""

    def copy(*edits):
        names = dict.fromkeys([*(name for name, _, _ in edits), "broker.ex"])
        texts = {name: SOURCES[name].read_text("utf-8") for name in names}
        for name, before, after in edits:
            assert texts[name].count(before) == 1
            texts[name] = texts[name].replace(before, after)
        (tmp_path / "edited.ex").write_text("\n".join(texts.values()), "utf-8")
        return compiled(shutil.copytree(modules, tmp_path / "ebin"), tmp_path / "edited.ex")

    return copy


@pytest.fixture
def conform(capsys):
    def call(modules, *scenarios):
        code = judged(modules, "--no-shrink", *(f"--only={name}" for name in scenarios))
        return code, capsys.readouterr().out

    return call


@pytest.mark.long_except("another reply", "another answer of a callback")
@pytest.mark.parametrize("misfit", MISFITS)
def test_a_changed_signature_is_out_of_date_before_the_first_scenario(misfit, edited, conform):
    edit, words = MISFITS[misfit]

    code, said = conform(edited(edit), "core-an-opened-broker-is-empty")

    assert code == Exit.UNDETERMINED, said
    assert re.search(f"UNDECIDED: 1 scenario: the adapter is out of date: .*{words}", said), said
    assert f"written for Malachi {NEWEST.version[1:]}, and the checkout is of an unknown" in said


def test_one_edit_of_the_binding_follows_a_new_argument(edited, conform):
    edit, words = MISFITS["a later arity"]
    later = edited(edit)
    code, said = conform(later, "plan-a-plan-reserves-offsets")
    assert (code, bool(re.search(words, said))) == (Exit.UNDETERMINED, True), said

    lines = ADAPTER.read_text("utf-8").splitlines()
    named = int(re.search(r"in line (\d+)", said)[1])
    lines[named - 1] = "def produce_plan(a, b, c), do: Broker.produce_plan(a, b, c, :now)"
    (later / "adapter.exs").write_text("\n".join(lines), "utf-8")

    assert conform(later, "plan-a-plan-reserves-offsets")[0] == Exit.OK


@pytest.mark.long
def test_a_reply_that_only_a_scenario_reaches_leaves_that_one_undecided(edited, conform):
    rare = """def produce_plan(_, _, [_, _ | _]), do: :many
    def produce_plan(broker, topic, records), do: produce_now(broker, topic, records)"""

    code, said = conform(edited(("broker.ex", PLAN, rare + NOW)), "plan-*")

    assert code == Exit.UNDETERMINED, said
    assert re.search(r"\d+ pass, \d+ inconclusive", said)
    assert "out of date: cannot translate `produce_plan`: it replies with :many" in said


@pytest.mark.long_except("a field of a roll that the broker needs back")
@pytest.mark.parametrize("addition", ADDITIONS)
def test_what_no_caller_can_observe_passes_through(addition, edited, conform):
    edits, scenarios = ADDITIONS[addition]

    code, said = conform(edited(*edits), *scenarios)

    assert code == Exit.OK, said


def test_an_unknown_entry_of_the_journal_is_judged_by_its_replay(edited, conform):
    (journaled, (name, before, harmless)), _ = ADDITIONS["an entry of the journal"]
    harmful = harmless.replace("do: broker", "do: %{broker | dsrsm: DSRSM.single()}")

    code, said = conform(edited(journaled, (name, before, harmful)), *JOURNALS)

    assert code == Exit.BROKEN, said
    assert "replay_journal" in said
