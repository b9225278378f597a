"""The adapter in Elixir, against a small broker in Elixir that was written from the clauses.

That broker has a second form, which behaves as the one in production does.
"""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

import malachi_model.checker.conform.adapters
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.known import read_known
from malachi_model.checker.conform.scenarios import shipped
from malachi_model.checker.exits import Exit
from malachi_model.checker.protocol.operations import OPERATIONS

ADAPTER = Path(malachi_model.checker.conform.adapters.__file__).parent / "malachi.exs"
BROKER = Path(__file__).parent / "elixir" / "malachi"
PRODUCTION = Path(__file__).parent / "elixir" / "production"
WHOLE = "L3 core+plan+roll+reshape+history+heal+recover+cache+policy"
ELIXIRC = shutil.which("elixirc")
MIX = shutil.which("mix") or "mix"
PATIENT = ("--start-ms", "120000", "--turn-ms", "60000")
STARTING = ("checkout = Conform.Checkout.look()", "Conform.Serve.run(checkout)")
"""The lines of the adapter that define no module."""
FAULTS = {
    "history-an-empty-segment-behind-an-expired-one": "RDG-20",
    "cross-a-consumer-waits-for-an-unrecovered-ancestor": "RDG-16",
    "core-a-read-without-replicas-fails": "RDG-36",
    "history-without-replicas-nothing-is-an-end": "RDG-36",
    "heal-a-segment-without-a-replica-takes-nothing": "PRD-30",
    "cross-a-skip-of-unknown-size": "RDG-20",
    "history-a-hole-before-an-empty-segment-stops-nobody": "RDG-3",
    "history-an-ancestor-goes-on-behind-an-empty-segment": "RDG-14",
    "roll-an-answer-for-a-segment-that-is-gone": "ROL-28",
}
"""Where the real faults of production show, and the clauses that they break."""

pytestmark = pytest.mark.skipif(
    ELIXIRC is None, reason="elixir is not installed: apt-get install elixir"
)


def compiled(into: Path, *sources: Path) -> Path:
    """A folder with the modules of sources, beside those that are there already."""
    into.mkdir(exist_ok=True)
    command = [ELIXIRC or "elixirc", "--ignore-module-conflict", "-pa", str(into), "-o", str(into)]
    subprocess.run([*command, *map(str, sources)], check=True, timeout=300)
    return into


@pytest.fixture(scope="module")
def modules(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The compiled broker, and the adapter's modules: as a script it takes seconds to start."""
    folder, lines = tmp_path_factory.mktemp("ebin"), ADAPTER.read_text("utf-8").splitlines()
    for each in STARTING:
        lines.remove(each)
    (folder / "adapter.ex").write_text("\n".join(lines), "utf-8")
    compiled(folder / "adapter", folder / "adapter.ex")
    return compiled(folder, *sorted(BROKER.glob("*.ex")))


@pytest.fixture(scope="module")
def faulty(modules: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The same with a seal that only raises the counter, and with less to see.

    It has no record_fence, and its merged view leaves out which topics are being moved.
    """
    folder = tmp_path_factory.mktemp("faulty")
    rolling = folder / "rolling.ex"
    put, raised = "Map.put(broker.offsets", "Producing.raise_to(broker.offsets"
    rolling.write_text(changed("rolling.ex", put, raised), "utf-8")
    broker = folder / "broker.ex"
    line = "  defdelegate record_fence(broker, roll, end_offset, size, at), to: Rolling\n"
    broker.write_text(changed("broker.ex", line, ""), "utf-8")
    views = folder / "dsrsm.ex"
    marks = "MapSet.union(all.migrating, one.migrating)"
    views.write_text(changed("dsrsm.ex", marks, "all.migrating"), "utf-8")
    shutil.copytree(modules, folder / "ebin")
    return compiled(folder / "ebin", rolling, broker, views)


@pytest.fixture(scope="module")
def production(modules: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The same broker as it behaves in production."""
    folder = tmp_path_factory.mktemp("production") / "ebin"
    shutil.copytree(modules, folder)
    return compiled(folder, *PRODUCTION.glob("*.ex"))


def changed(file: str, before: str, after: str) -> str:
    """A file of the broker with one place written otherwise."""
    text = (BROKER / file).read_text("utf-8")
    assert text.count(before) == 1
    return text.replace(before, after)


def program_of(modules: Path) -> list[str]:
    """The adapter on these modules."""
    return ["elixir", "--erl", "-noinput", "-pa", str(modules), str(ADAPTER)]


def judged(modules: Path, *options: str, is_script: bool = False) -> int:
    """Run scenarios against the adapter on these modules."""
    program = program_of(modules)
    if not is_script:
        program[-1:] = "-pa", str(modules / "adapter"), "-e", "; ".join(STARTING)
    return run(["conform", "run", *PATIENT, *options, "--", *program])


def test_a_broker_in_elixir_conforms_in_every_profile(
    modules: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """An implementation that shares no code with the reference, behind the adapter that ships."""
    code = judged(modules, "--walks", "0", is_script=True)

    said = capsys.readouterr().out
    assert code == Exit.OK, said
    assert f"{len(OPERATIONS)} of {len(OPERATIONS)} functions of the document" in said
    assert f"claim: {WHOLE}" in said
    assert f"{len(shipped())} scenarios" in said


def test_a_broker_as_in_production_fails_for_its_faults_alone(
    production: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """By the default run; once the faults are listed as known, it is green."""
    events, known = tmp_path / "events.jsonl", tmp_path / "known.toml"

    files = ("--events", str(events), "--write-known", str(known))
    code = judged(production, "--no-shrink", *files)

    said = capsys.readouterr().out
    results = [json.loads(line) for line in events.read_text("utf-8").splitlines()[1:-1]]
    failed = {each["id"]: each for each in results if each["outcome"] != "pass"}
    assert code == Exit.BROKEN
    assert {name: each["clause"] for name, each in failed.items()} == FAULTS
    assert "UNTAKEN-HEAL-MOVES-THE-HEAD, closed" in said

    assert "9 failures of 5 causes:" in said
    assert "A segment without replicas makes the call crash (3 scenarios)" in said
    assert "A reader in a hole stays there for ever when the next segment is empty (2 scen" in said
    # Two untold losses differ in the same way, and share one entry.
    shared = {"cross-a-skip-of-unknown-size": "RDG-20"}
    assert {each.id: each.clause for each in read_known(known)} | shared == FAULTS
    only = [each for name in failed for each in ("--only", name)]
    assert judged(production, "--no-shrink", "--known", str(known), *only) == Exit.OK


def test_a_broker_as_in_production_is_put_into_every_state_of_a_scope(
    production: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Also where it holds a set as a map with marks."""
    code = judged(production, "--only", "local-*", "--exhaustive", "overlap")

    captured = capsys.readouterr()
    assert code == Exit.OK, captured.out
    assert "overlap (90db99450db2): 25 of 25 transitions\n" in captured.out
    assert "not compared" not in captured.out + captured.err


@pytest.mark.parametrize(
    ("broker", "complaints"),
    [
        ("production", []),
        (
            "faulty",
            [
                "adapter: the checkout lacks of Malachi.Broker: record_fence/5",
                "adapter: not compared: migrating",
            ],
        ),
    ],
)
def test_the_adapter_compiles_without_a_warning_on_any_checkout(
    broker: str, complaints: list[str], request: pytest.FixtureRequest
) -> None:
    program = program_of(request.getfixturevalue(broker))
    hello = '{"type":"hello","protocol":1}\n'

    done = subprocess.run(
        program, input=hello, capture_output=True, text=True, check=True, timeout=120
    )

    assert done.stdout.startswith('{"type":"welcome"')
    assert done.stderr.splitlines() == complaints


def test_a_broker_in_elixir_that_only_raises_its_counter_is_red_with_the_clause(
    faulty: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """[ROL-6] A seal sets the counter, down as well as up."""
    code = judged(faulty, "--only", "roll-the-counter-is-set-back")

    said = capsys.readouterr().out
    assert code == Exit.BROKEN
    assert "roll-the-counter-is-set-back: fail/state" in said
    assert "ROL-6: " in said
    assert "state.offsets" in said


def test_a_checkout_that_lacks_functions_or_parts_is_told_which(
    faulty: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code = judged(faulty, "--only", "roll-an-answer-is-recorded")

    said, complaints = capsys.readouterr()
    assert code == Exit.UNDETERMINED
    assert complaints == "malachi-model: not compared, as the adapter cannot show it: migrating\n"
    assert "42 of 43 functions" in said
    assert "without record_fence/5; not compared: migrating" in said
    assert "unsupported, as the adapter does not have record_fence: 1 (-v names them)" in said


def test_a_broker_in_elixir_is_reached_over_a_socket(
    modules: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code = judged(modules, "--only", "plan-*", "--walks", "0", "--tcp")

    assert code == Exit.OK
    assert "claim: L3 plan\n" in capsys.readouterr().out


def test_a_broker_in_elixir_is_put_into_every_state_of_a_scope(
    modules: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code = judged(modules, "--only", "local-*", "--exhaustive", "race", "--exhaustive", "overlap")

    said = capsys.readouterr().out
    assert code == Exit.OK, said
    assert "race (4173c3ad1cb6): 641 of 641 transitions\n" in said
    assert "overlap (90db99450db2): 25 of 25 transitions\n" in said


def test_a_checkout_that_hides_a_part_is_brought_into_a_state_from_open(
    faulty: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code = judged(faulty, "--only", "local-*", "--exhaustive", "overlap")

    said = capsys.readouterr().out
    assert code == Exit.OK, said
    assert "25 scenarios" in said
    assert "overlap (90db99450db2): 25 of 25 transitions\n" in said


def test_no_checkout_at_all_is_told_so(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code = judged(tmp_path, "--only", "core-*", is_script=True)

    assert code == Exit.USAGE
    assert "there is no module Malachi.Broker on the code path" in capsys.readouterr().err


def test_the_elixir_files_are_laid_out_as_its_formatter_does() -> None:
    files = [*ADAPTER.parent.glob("*.exs"), *BROKER.parent.rglob("*.ex")]

    subprocess.run([MIX, "format", "--check-formatted", *map(str, files)], check=True, timeout=300)
