"""Each node suffers each fault, for long enough to fail over. All runs are in simulated time."""

import json
from itertools import islice

import pytest

from extensions.observe.tests.support.live_clusters import live
from extensions.observe.tests.support.simulated_programs import NODES, REFUSED, Broker, serving
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.live import fault_commands, live_run
from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.fault_commands import FaultError

NAMES = ["n1", "n2", "n3"]
COMMANDS = "do = 'on'\nundo = 'off'"


class _Replicated(Broker):
    """Takes no writes while its leader is down, until an election that may lose a record."""

    def __init__(self, leader="n3", election=1, *, is_lossy=False, key="key", lease=0):
        super().__init__()
        self.leader, self.election, self.is_lossy = leader, election, is_lossy
        self.key, self.lease = key, lease
        self.down = None

    async def command(self, text, _, variables):
        self.down = variables["NODE"] if text == "on" else None
        await super().command(text)

    async def call(self, request):
        if NAMES[NODES.index(request["node"])] == self.down:
            return REFUSED
        if self.down == self.leader and request.get("key", "").startswith(self.key):
            silence = monotonic() - self.on_since
            if silence > self.election:
                self.leader = NAMES[NAMES.index(self.leader) - 1]
                if self.is_lossy:
                    return {}
            elif silence > self.lease:
                return REFUSED
        return await super().call(request)


@pytest.fixture
def against(capsys, tmp_path):
    """Tests a broker under kills, and returns the JSON report and its verdict's first line."""

    def run(broker, *options, nodes=NAMES, addresses=NODES, lasts="", more=""):
        path = tmp_path / "faults.toml"
        path.write_text(f"nodes = {nodes}\nevery = 6\n{lasts}\n[kill]\n{COMMANDS}\n{more}")
        given = "--client=any", "--rate=20", "--patience=1", "--format=json", f"--faults={path}"
        with serving(broker):
            report = json.loads(live(capsys, tmp_path, *addresses, *given, *options)[1])
        return report, report["conclusion"]["lines"][0]

    return run


@pytest.mark.long_except("n3", "a slow election", "one partition of several")
@pytest.mark.slow
@pytest.mark.parametrize(
    "design",
    [
        *({"leader": name} for name in NAMES),
        {"election": 9},
        {"election": 9, "key": "key 3"},
    ],
    ids=[*NAMES, "a slow election", "one partition of several"],
)
def test_a_loss_at_a_failover_is_found_with_the_default_durations(design, against):
    report, _ = against(_Replicated(**design, is_lossy=True))

    assert report["conclusion"]["exit_code"] == Exit.BROKEN


@pytest.mark.slow
def test_a_correct_broker_passes_with_an_item_for_each_node(against):
    report, headline = against(_Replicated(election=9))

    passed = {it["name"] for it in report["conclusion"]["items"] if it["status"] == "passed"}
    assert passed >= {f"kill on {name}" for name in NAMES}
    assert headline.startswith("PASS")
    assert "kill" not in headline


@pytest.mark.slow
def test_a_run_of_a_set_length_names_the_nodes_that_it_has_missed(against):
    report, headline = against(_Replicated(election=0), "--seconds=8")

    (injection,) = report["evidence"]["kill"]["injections"]
    assert headline.startswith("PASS")
    assert {it for it in NAMES if f"kill on {it}" in headline} == {*NAMES} - {injection["node"]}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "lasts", "lease", "advice"),
    [
        ([], "", 0, "within 3 s"),
        (["--seconds=8"], "", 0, "--seconds"),
        ([], "lasts = 20", 4, "`lasts`"),
    ],
    ids=["the bound", "a set length", "writes only at first"],
)
def test_a_fault_that_ends_before_the_failover_is_named(
    options, lasts, lease, advice, against, monkeypatch
):
    monkeypatch.setattr(live_run, "FAILOVER_SECONDS", 3)

    _, headline = against(
        _Replicated(election=99, lease=lease), *options, nodes=["n3"], lasts=lasts
    )

    assert headline.startswith("PASS")
    assert advice in headline.partition("a failover during kill on n3 (")[2]
    assert "the fault file names 1 of 3 nodes" in headline


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nodes", "options", "left_out"),
    [
        (NAMES, [], "kill on n2 and kill on n3 (not among the fault's `nodes`)"),
        (["n1"], ["--seconds=25"], "kill on the other nodes (the fault file names 1 of 3 nodes"),
    ],
    ids=["known by name", "known by address"],
)
def test_another_fault_does_not_hide_the_nodes_that_one_spares(nodes, options, left_out, against):
    more = f"nodes = ['n1']\n[pause]\n{COMMANDS}\nnodes = {NAMES}"

    _, headline = against(_Replicated(election=0), *options, nodes=nodes, more=more)

    assert headline.startswith("PASS")
    assert left_out in headline


@pytest.mark.slow
def test_a_single_node_is_not_expected_to_fail_over(against):
    report, headline = against(_Replicated("n1"), nodes=["n1"], addresses=NODES[:1])

    assert max(it["to"] - it["from"] for it in report["evidence"]["kill"]["injections"]) < 8
    assert headline.startswith("PASS")
    assert "failover" not in headline


@pytest.mark.slow
@pytest.mark.parametrize(("fails", "reason"), [(True, "it failed there"), (False, "nothing shows")])
def test_a_node_that_the_command_does_not_reach_is_named(fails, reason, against):
    class Unreachable(_Replicated):
        async def command(self, text, _, variables):
            if variables["NODE"] != "n3":
                await super().command(text, _, variables)
            elif fails and text == "on":
                raise FaultError("exit code 1")

    _, headline = against(Unreachable(is_lossy=True))

    assert f"Not tested: kill on n3 ({reason}" in headline


@pytest.mark.parametrize("may_end_early", [False, True])
def test_a_round_has_each_pair_once(may_end_early):
    faults = [
        fault_commands.LiveFault(name, None, nodes=NAMES, hits_each_node=True) for name in "ab"
    ]
    plan = fault_commands.FaultPlan(faults, NAMES, 10, 5)
    for seed in range(20):
        turns = fault_commands.schedule_faults(plan, seed, may_end_early=may_end_early)
        pairs = [(turn.fault.name, turn.node) for turn in islice(turns, 6)]

        assert sorted(pairs) == [(name, node) for name in "ab" for node in NAMES]
        assert len({name for name, _ in pairs[:3]}) == (2 if may_end_early else 1)
