"""The compiled search, held against the plain one.

The compiled search packs each state into a *row* of 64-bit words. The models are the benchmark
`fencecore(frontends, segments, batches)`, and `counters(n)`, whose two counters rise from 0 to n.
`below(n)` is the invariant that the right counter stays below n.
"""

import os
import random
import subprocess
import sys
from dataclasses import replace
from itertools import product
from pathlib import Path

import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search import evaluation
from malachi_model.checker.search.cache import FOLDER_VARIABLE
from malachi_model.checker.search.compiled import kernels, machinecode
from malachi_model.checker.search.compiled import search as compiled_search
from malachi_model.checker.search.compiled.memory import Block
from malachi_model.checker.search.compiled.partitions import Partition
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Goal, Law, Model, Outcome, Parts, Step, StepLaw
from malachi_model.checker.search.report import Report
from tests.support.searches.search_models import below, counters

PLAIN = Options(engine="plain")


def compiled(workers: int = 2, **changes: object) -> Options:
    """Return options that go over to machine code as early as can be."""
    options = Options(engine="compiled", workers=workers, plain_states=20)
    return replace(options, **changes)


def same(left: Report, right: Report) -> bool:
    """Whether two reports are equal, apart from their duration and engine."""
    keep = {"seconds": 0.0, "engine": ""}
    return replace(left, **keep) == replace(right, **keep)


def test_an_expensive_goal_is_counted_only_in_the_first_layers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Both engines stop counting at the same depth, and mark the count as partial."""
    # Of the 31 * 31 states, 28 * 31 have left > 2. `MOST_ASKED` limits the goal's evaluations.
    model = counters(30, goals=(Goal("far", ("left", "right"), lambda left, _: left > 2),))
    monkeypatch.setattr(evaluation, "MOST_ASKED", 31 * 31)
    whole = search(model, options=PLAIN).goals

    monkeypatch.setattr(evaluation, "MOST_ASKED", 200)
    plain, other = search(model, options=PLAIN).goals, search(model, options=compiled()).goals

    assert plain == other
    assert [(goal.states, goal.is_all) for goal in whole] == [(28 * 31, True)]
    assert [goal.is_all for goal in plain] == [False]
    assert 0 < (plain[0].states or 0) < 28 * 31


def test_a_goal_that_is_reached_after_counting_ended_has_one_count_in_both_engines(monkeypatch):
    """Counting stops after about 50 evaluations, long before `left` reaches 29."""
    model = counters(30, goals=(Goal("far", ("left", "right"), lambda left, _: left > 28),))
    monkeypatch.setattr(evaluation, "MOST_ASKED", 50)

    assert same(search(model, options=compiled()), search(model, options=PLAIN))


def never_both(_step: Step, before: Parts, _after: Parts) -> bool:
    """A step invariant that fails for a step from a state with both counters at 7."""
    return dict(before) != {"left": 7, "right": 7}


NO_SWAP_AT_SEVEN = StepLaw("never_both", "T-2", "Not both.", frozenset({"swap"}), never_both)
ACK = "AckBelowEnd"


def defective() -> Model:
    """Return FenceCore with its defect, and the invariant that needs ten steps."""
    model = fencecore(2, 2, 2, has_defect=True)
    return replace(
        model, laws=tuple(invariant for invariant in model.laws if invariant.clause == ACK)
    )


@pytest.mark.slow_except(every=8)
@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize(
    "model",
    [
        counters(30),
        counters(30, laws=(below(12),)),
        counters(30, step_laws=(NO_SWAP_AT_SEVEN,)),
        counters(30, laws=(below(14),), step_laws=(NO_SWAP_AT_SEVEN,)),
        counters(30, laws=(replace(below(99), speaks=lambda right: right % 3 == 0),)),
        counters(30, goals=(Goal("far", ("left",), lambda left: left == 30),)),
        fencecore(2, 2, 1),
        fencecore(2, 3, 1),
        fencecore(2, 2, 2, has_defect=True),
        defective(),
    ],
    ids=lambda model: f"{model.name}, {len(model.laws)} and {len(model.step_laws)} invariants",
)
def test_both_engines_find_the_same(model: Model, workers: int) -> None:
    fast = search(model, options=compiled(workers))

    assert fast.engine == "compiled"
    assert same(fast, search(model, options=PLAIN))


@pytest.mark.slow
@pytest.mark.parametrize("workers", [1, 2])
def test_fencecore_has_exactly_the_states_known_of_it(workers: int) -> None:
    options = Options(expected_states=1_759_222, workers=workers)

    report = search(fencecore(2, 2, 2), options=options)

    assert (report.engine, report.verdict) == ("compiled", "holds")
    assert (report.states, report.transitions, report.depth) == (1_759_222, 12_119_282, 36)


def drawn(seed, idle=0):
    """A model with random steps, preceded by `idle` steps that are never enabled."""
    draw, names = random.Random(seed), "abcdef"

    def step(number):
        reads, writes = (tuple(draw.sample(names, draw.randint(1, 2))) for _ in range(2))
        table = {
            values: [
                Outcome("", tuple(draw.randrange(3) for _ in writes))
                for _ in range(draw.choice((0, 0, 1, 2)))
            ]
            for values in product(range(3), repeat=len(reads))
        }
        return Step(str(number), "any", reads, writes, lambda *values: table[values])

    never = (Step(f"idle {number}", "any", (), (), list) for number in range(idle))
    steps = (*never, *map(step, range(16)))
    invariant = Law("not_all_twos", "T-1", "", tuple(names), lambda *values: sum(values) < 12)
    return Model("drawn", dict.fromkeys(names, 0), steps, (invariant,) * (seed % 2))


@pytest.mark.slow_except(every=3)
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("seed", range(20))
def test_regrouping_steps_changes_no_layer_and_no_trace(seed, monkeypatch):
    # Only a large search regroups its steps. Lower the thresholds, so that this one does.
    monkeypatch.setattr(compiled_search, "LARGE", 20)
    monkeypatch.setattr(compiled_search, "SAMPLE", 2)
    model = drawn(seed)

    assert same(search(model, options=compiled(plain_states=1)), search(model, options=PLAIN))


@pytest.mark.slow_except(every=6)
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("idle", [0, 55, 120])
@pytest.mark.parametrize("seed", range(20, 40))
def test_skipping_successors_of_commuting_steps_changes_no_layer_and_no_trace(seed, idle):
    """The engine skips some successors, depending on the step that first reached a state.

    It looks that step up in a mask of two 64-bit words, whose last bit stands for all later steps.
    The idle steps push the 16 real ones across the end of each word.
    """
    model = drawn(seed, idle)

    assert same(search(model, options=compiled(plain_states=1)), search(model, options=PLAIN))


@pytest.mark.slow
def test_most_successors_of_fencecore_never_reach_the_visited_set(monkeypatch):
    """Fewer than 60% of the transitions cost a lookup, and yet all states are found."""
    offered, add_states = [], Partition.add_states

    def counting(partition, machine, rows):
        # `rows` is (address, number of rows).
        offered.append(rows[1])
        add_states(partition, machine, rows)

    monkeypatch.setattr(Partition, "add_states", counting)

    report = search(fencecore(2, 3, 1), options=compiled())

    assert report.states == 79_149 < sum(offered) < 0.6 * report.transitions


def wide(variables: int, most: int) -> Model:
    """A model of `variables` counters that rise to `most` in turn,
    so that a state needs many bits.
    """

    def up(value: int, gate: int) -> list[Outcome]:
        return [Outcome("up", (value + 1, gate))] if value < most else []

    def turn(gate: int) -> list[Outcome]:
        return [Outcome("turn", (gate + 1,))] if gate < variables - 1 else []

    def at(place: int) -> Step:
        def rule(value: int, gate: int) -> list[Outcome]:
            return up(value, gate) if gate == place else []

        variables = (f"c{place}", "gate")
        return Step(f"up {place}", "up", variables, variables, rule)

    return Model(
        name="wide",
        initial={"gate": 0, **{f"c{place}": 0 for place in range(variables)}},
        steps=(*map(at, range(variables)), Step("turn", "turn", ("gate",), ("gate",), turn)),
    )


@pytest.mark.slow
def test_rows_grow_wider_as_more_values_are_met() -> None:
    """The row is laid out after 20 states, before the counters have taken all their 41 values."""
    model = wide(3, 40)

    assert same(search(model, options=compiled()), search(model, options=PLAIN))


@pytest.mark.slow
def test_rows_widen_when_one_step_yields_more_new_values_than_fit() -> None:
    """Each of 21 variables goes from 0 to 1, and then to 40 new values at once.

    Their ids do not fit the current row. The search must widen it, and still find all those states.
    """

    def burst(value: int) -> list[Outcome]:
        afters = {0: [1], 1: range(2, 42)}.get(value, ())
        return [Outcome(f"to {after}", (after,)) for after in afters]

    names = tuple(f"p{number}" for number in range(21))
    steps = tuple(Step(f"{name} goes on", "go on", (name,), (name,), burst) for name in names)
    model = Model("bursts", dict.fromkeys(names, 0), steps)

    report = search(model, max_states=1_000, options=compiled())

    assert (report.engine, report.stopped_by) == ("compiled", "max_states")
    assert report.states >= 1 + 21 + 21 * 40


@pytest.mark.slow
def test_rows_of_three_words_are_searched_as_well() -> None:
    # 140 counters of one bit need three words. Only the last eight rise, to keep the search small.
    model = wide(140, 1)
    limited = replace(model, initial={**model.initial, "gate": 132})

    fast = search(limited, options=compiled())

    assert fast.engine == "compiled"
    assert same(fast, search(limited, options=PLAIN))


def test_a_search_in_machine_code_stops_at_its_limits() -> None:
    by_states = search(fencecore(2, 2, 2), max_states=30_000, options=compiled())
    by_time = search(fencecore(2, 2, 2), max_seconds=0.3, options=compiled())

    assert (by_states.verdict, by_states.stopped_by) == ("unfinished", "max_states")
    assert 30_000 < by_states.states < 200_000
    assert (by_time.verdict, by_time.stopped_by) == ("unfinished", "max_seconds")


PRINT_IMPORTS = """
import sys
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.explore import search
assert search(fencecore(2, 1, 1)).states == 2_857
print(sorted({"numpy", "llvmlite", "networkx"} & sys.modules.keys()))
"""


@pytest.mark.slow
def test_a_small_scope_needs_no_compiler() -> None:
    told = subprocess.run(
        [sys.executable, "-c", PRINT_IMPORTS], capture_output=True, text=True, check=True
    )

    assert told.stdout == "[]\n"


def test_machine_code_is_compiled_once_and_read_from_then_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # There is one version of the code for each number of words in a row.
    compiled_for = []

    def compile_it(_source, constants, _called, **_options):
        compiled_for.append(constants["WORDS"])
        return b"code"

    monkeypatch.setattr(machinecode, "compile_to_object", compile_it)
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path))

    codes = [machinecode.load_or_compile(words) for words in (1, 1, 2, 1)]

    assert codes == [b"code"] * 4
    assert compiled_for == [1, 2]


def test_damaged_machine_code_is_not_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path))
    machinecode.write_code("kernels.txt", b"code")
    good = machinecode.read_code("kernels.txt")
    path = tmp_path / "kernels.txt"
    path.write_text(path.read_text("utf-8").replace(b"code".hex(), b"cold".hex()), "utf-8")

    assert good == b"code"
    assert machinecode.read_code("kernels.txt") is None
    assert machinecode.read_code("none.txt") is None


def test_a_search_says_once_why_its_machine_code_is_not_kept(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """The cache folder lies below a regular file, so both writes fail."""
    (tmp_path / "file").write_text("", "utf-8")
    monkeypatch.setattr(machinecode, "compile_to_object", lambda *_, **__: b"code")
    monkeypatch.setattr(machinecode, "_said", set())
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path / "file" / "below"))
    said: list[str] = []

    codes = [machinecode.load_or_compile(words, said.append) for words in (1, 2)]

    assert codes == [b"code"] * 2
    (line,) = said
    golden("check", line, FOLDER_VARIABLE)


def test_the_search_does_without_the_compiler_when_memory_is_short(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """With no cached code and only 10 MB of address space, the search warns and still finishes."""
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path))
    monkeypatch.setattr(machinecode, "_made", {})
    monkeypatch.setattr(machinecode, "address_space_left", lambda: 10 << 20)
    said: list[str] = []

    report = search(fencecore(2, 1, 1), options=compiled(warn=said.append))

    assert same(report, search(fencecore(2, 1, 1), options=PLAIN))
    golden("check", [line.partition(" MB")[0] for line in said])


def test_a_kernel_does_in_machine_code_what_it_does_in_python() -> None:
    # A kernel takes its arguments from a block of memory, its context: the input rows (IN), a hash
    # table (SEEN), and an array for the new rows (LOG). Build two equal contexts, for rows of two
    # words with duplicates, and give one to each version.
    draw = random.Random(7)
    rows = [1 << 63 | draw.randrange(40), draw.randrange(1 << 64)] * 2
    for _ in range(300):
        rows += [1 << 63 | draw.randrange(8), draw.randrange(40)]
    given, contexts, logs = Block(len(rows)), [], []
    given.put(0, rows)
    for _ in range(2):
        context, seen, log = Block(kernels.CONTEXT_WORDS), Block(2 << 13), Block(2 << 10)
        view = context.view
        view[kernels.IN], view[kernels.IN_COUNT] = given.address, len(rows) // 2
        view[kernels.SEEN], view[kernels.SEEN_SHIFT] = seen.address, 64 - 10
        view[kernels.SEEN_LAST], view[kernels.SEEN_LIMIT] = (1 << 10) - 1, 1 << 9
        view[kernels.HASHES] = seen.address + (8 << 13)
        view[kernels.LOG], view[kernels.PORTION_SHIFT] = log.address, 63
        contexts.append((context, seen))
        logs.append(log)

    machinecode.load_kernels(2).insert_states(contexts[0][0].address)
    kernels.insert_states(contexts[1][0].address)

    assert logs[0].view.tolist() == logs[1].view.tolist()
    assert contexts[0][0].view[kernels.LOG_COUNT] == contexts[1][0].view[kernels.LOG_COUNT] > 100


def test_a_changed_callee_changes_the_hash_of_the_machine_code(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Edit a helper in a copy of the sources. The argument of `code_hash` is the words in a row."""
    for name in machinecode.SOURCES:
        source = Path(machinecode.__file__).with_name(name)
        (tmp_path / name).write_bytes(source.read_bytes())
    monkeypatch.setattr(machinecode, "__file__", str(tmp_path / "machinecode.py"))
    before = machinecode.code_hash(2)
    text = (tmp_path / "memory.py").read_text("utf-8")

    (tmp_path / "memory.py").write_text(text.replace("left * right", "right * left"), "utf-8")

    assert machinecode.code_hash(2) != before
    assert machinecode.code_hash(1) != machinecode.code_hash(2)


PRINT_REPORT = """
import sys
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.compiled.partitions import Partition
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.report.malachi.runs.counterexamples import format_trace
options = Options(engine="compiled", plain_states=20, workers=int(sys.argv[1]))
report = search(fencecore(2, 2, 2, has_defect=True), options=options)
print(report.engine, report.states, report.transitions, report.rule_calls)
print(format_trace(report.trace))
"""


@pytest.mark.slow
def test_counts_and_traces_are_the_same_for_every_hash_seed_and_number_of_workers() -> None:
    told = {
        subprocess.run(
            [sys.executable, "-c", PRINT_REPORT, workers],
            env={**os.environ, "PYTHONHASHSEED": seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for seed, workers in (("0", "1"), ("1", "2"), ("2", "1"))
    }

    assert len(told) == 1
    assert told.pop().startswith("compiled 235 570 ")


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize("expected", [1, 23_867, 10**12])
def test_an_expected_size_changes_nothing_that_is_found(expected):
    """The size is only a hint, here far too low, exact, and far too high."""
    report = search(fencecore(2, 2, 1), options=compiled(expected_states=expected))
    assert (report.states, report.transitions, report.depth) == (23_867, 119_514, 26)


@pytest.mark.parametrize("options", [PLAIN, compiled()], ids=["plain", "compiled"])
@pytest.mark.parametrize("limit", [12, 99])
def test_a_per_variable_invariant_gives_the_same_verdict_with_fewer_evaluations(options, limit):
    """With `is_of_each`, the invariant is evaluated once for each value of each counter.

    Without it, it is evaluated for each pair of values.
    """
    whole = Law("below", "T-1", "", ("left", "right"), lambda *values: max(values) < limit)

    joint, single = (
        search(counters(30, laws=(each,)), options=options)
        for each in (whole, replace(whole, is_of_each=True))
    )

    assert same(replace(single, laws=()), replace(joint, laws=()))
    assert single.laws[0].verdict == joint.laws[0].verdict == ("holds", "broken")[limit < 30]
    assert single.laws[0].cases == 2 * (min(limit, 30) + 1) < joint.laws[0].cases
