"""Search up to symmetry in machine code, held against that in plain Python and the whole one.

In `line(n)`, the interchangeable guests a, b and c each join a queue n times. A guest's variable
counts its rounds. In `fencecore(frontends, segments, batches)`, the frontends are interchangeable.
"""

import random
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.compiled import kernels as k
from malachi_model.checker.search.compiled.layout import layout_for
from malachi_model.checker.search.compiled.machinecode import load_kernels
from malachi_model.checker.search.compiled.memory import load
from malachi_model.checker.search.compiled.partitions import PARTITIONS, Buffers
from malachi_model.checker.search.compiled.symmetry import RenamingTables, SecondBuffers
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Goal, Guard, Law, Limit, Model, Parts, Step, StepLaw
from malachi_model.checker.search.report import Limits, Report
from malachi_model.checker.search.symmetry import SymmetricSearch
from malachi_model.checker.support.errors import CheckpointError, ModelError
from tests.support.searches.search_models import line
from tests.support.searches.spilling import BUDGET, fill_memory

PLAIN = Options(engine="plain", symmetry=True)


def compiled(workers: int = 2, **changes: object) -> Options:
    """Return options that go over to machine code as early as can be."""
    options = Options(engine="compiled", symmetry=True, workers=workers, plain_states=5)
    return replace(options, **changes)


def same(left: Report, right: Report) -> bool:
    """Whether two reports are equal, apart from their duration and engine."""
    keep = {"seconds": 0.0, "engine": ""}
    return replace(left, **keep) == replace(right, **keep)


def far(first: int, second: int) -> bool:
    """An asymmetric goal: the second guest is done before the first has arrived."""
    return (first, second) == (0, 2)


def ordered(served: tuple[str, ...]) -> bool:
    """An asymmetric invariant that fails if the guests were served in the order c, a, b."""
    return served != ("c", "a", "b")


def no_third(_step: Step, before: Parts, _after: Parts) -> bool:
    """An asymmetric step invariant that fails once c, b and c have been served."""
    return before["served"] != ("c", "b", "c")


INVARIANTS = (Law("ordered", "T-1", "Ordered.", ("served",), ordered),)
FAR = (Law("not_far", "T-3", "Not far.", ("a", "c"), lambda a, c: not far(a, c)),)
STEP_INVARIANTS = (StepLaw("no_third", "T-2", "No third.", frozenset({"leave"}), no_third),)
GOALS = (Goal("far", ("c", "b"), far), Goal("never", ("a",), lambda a: a == 9))
BOUNDS = {"rounds": "two rounds"}
LIMITS = (Limit("rounds", ("b",), lambda b: b == 2),)

BROKEN = [
    fencecore(2, 2, 2, has_defect=True),
    line(laws=INVARIANTS),
    line(laws=FAR),
    line(step_laws=STEP_INVARIANTS),
    line(laws=(*INVARIANTS, *FAR), step_laws=STEP_INVARIANTS),
]


@pytest.mark.slow
@pytest.mark.parametrize(
    "model",
    [
        fencecore(2, 2, 1),
        fencecore(2, 3, 1),
        line(3),
        line(goals=GOALS, bounds=BOUNDS, limits=LIMITS),
        *BROKEN,
    ],
    ids=lambda model: f"{model.name}, {len(model.laws)} and {len(model.step_laws)} invariants",
)
def test_both_engines_find_the_same_up_to_symmetry(model: Model) -> None:
    slow = search(model, options=PLAIN)

    for workers in (1, 2):
        fast = search(model, options=compiled(workers))

        assert fast.engine == "compiled, up to symmetry"
        assert fast.is_reduced
        assert same(fast, slow)


@pytest.mark.parametrize("options", [PLAIN, compiled()], ids=["plain", "compiled"])
@pytest.mark.parametrize("model", BROKEN)
def test_what_is_broken_is_shown_by_the_trace_that_the_whole_search_shows(
    model: Model, options: Options
) -> None:
    whole = search(model, options=Options(engine="plain"))

    reduced = search(model, options=options)

    assert reduced.trace is not None
    assert reduced.trace == whole.trace
    assert reduced.states < whole.states


def test_the_defect_of_fencecore_takes_six_steps() -> None:
    report = search(fencecore(2, 2, 2, has_defect=True), options=compiled())

    assert report.trace is not None
    assert len(report.trace.moves) == 6


def test_three_interchangeable_processes_reduce_the_states_almost_sixfold() -> None:
    whole = search(line(3), options=Options(engine="plain"))

    reduced = search(line(3), options=compiled())

    assert whole.states / 6 < reduced.states < whole.states / 5
    assert reduced.depth == whole.depth
    assert reduced.rule_calls == whole.rule_calls


@pytest.mark.parametrize("options", [PLAIN, compiled()], ids=["plain", "compiled"])
def test_a_symmetry_that_fails_late_in_the_search_is_refused(options: Options, golden) -> None:
    # Only the hasty guest may jump the queue, in its last round. The traceback shows which engine
    # noticed.
    with golden.raises("check", ModelError) as caught:
        search(line(3, hasty="c"), options=options)

    folders = {Path(str(entry.path)).parent for entry in caught.traceback}
    came_through = {folder.name for folder in folders - {Path(__file__).parent}}
    assert ("compiled" in came_through) == (options.engine == "compiled")


@pytest.mark.parametrize("options", [PLAIN, compiled()], ids=["plain", "compiled"])
def test_a_guard_that_breaks_the_symmetry_is_refused(options: Options, golden) -> None:
    """The guard of a's step allows two rounds, but those of b and c allow three."""
    model = line()
    tight, loose = (Guard(("a",), lambda rounds, most=most: rounds < most) for most in (2, 3))
    guards = {"a joins": tight, "b joins": replace(loose, reads=("b",))}
    guards["c joins"] = replace(loose, reads=("c",))
    steps = tuple(replace(step, guard=guards.get(step.name)) for step in model.steps)

    with golden.raises("check", ModelError):
        search(replace(model, steps=steps), options=options)


@pytest.mark.slow
def test_a_search_up_to_symmetry_stops_with_a_warning_at_its_memory_budget(tmp_path: Path) -> None:
    said: list[str] = []

    report = search(line(3), options=compiled(memory=1, spill=tmp_path, warn=said.append))

    assert (report.verdict, report.stopped_by) == ("unfinished", "memory")
    assert len(said) == 1


@pytest.mark.slow
def test_rows_that_spill_to_the_disk_are_searched_up_to_symmetry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    plain = search(line(3), options=PLAIN)
    states_in_files = fill_memory(monkeypatch, after_states=plain.states // 2)

    spilled = search(line(3), options=compiled(memory=BUDGET, spill=tmp_path))

    assert same(spilled, plain)
    assert states_in_files() == plain.states


@pytest.mark.slow
def test_a_search_up_to_symmetry_goes_on_from_a_checkpoint(tmp_path: Path) -> None:
    keeping = compiled(plain_states=300, checkpoint=tmp_path, checkpoint_seconds=0.0, resume=True)
    whole = search(fencecore(2, 2, 1), options=PLAIN)

    stops = [search(fencecore(2, 2, 1), max_states=most, options=keeping) for most in (500, 4_000)]
    last = search(fencecore(2, 2, 1), options=keeping)

    assert [each.verdict for each in stops] == ["unfinished"] * 2
    assert same(last, whole)


def test_a_trace_up_to_symmetry_is_the_same_after_a_stop(tmp_path: Path) -> None:
    keeping = compiled(plain_states=3, checkpoint=tmp_path, checkpoint_seconds=0.0, resume=True)
    model = line(3, step_laws=STEP_INVARIANTS)

    stopped = search(model, max_states=4, options=keeping)
    last = search(model, options=keeping)

    assert stopped.verdict == "unfinished"
    assert last.trace == search(model, options=Options(engine="plain")).trace
    assert last.trace is not None


@pytest.mark.slow
def test_a_whole_search_takes_no_checkpoint_of_one_up_to_symmetry(tmp_path: Path, golden) -> None:
    """The full search ignores the reduced one's checkpoint, warns, and finds all states."""
    keeping = compiled(plain_states=300, checkpoint=tmp_path, checkpoint_seconds=0.0)
    said: list[str] = []
    search(fencecore(2, 2, 1), max_states=500, options=keeping)

    whole = replace(keeping, symmetry=False, resume=True, warn=said.append)
    report = search(fencecore(2, 2, 1), options=whole)

    assert report.states == 23_867
    assert len(said) == 1
    golden("check", said[0])


def test_a_checkpoint_of_other_symmetries_is_refused(tmp_path: Path, golden) -> None:
    keeping = compiled(plain_states=3, checkpoint=tmp_path, checkpoint_seconds=0.0, resume=True)
    search(line(3), max_states=4, options=keeping)

    fewer = line(3, symmetries=line(3).symmetries[:1])
    with golden.raises("check", CheckpointError):
        search(fewer, options=keeping)


@pytest.mark.parametrize("kind", ["machine code", "Python"])
def test_the_kernel_maps_each_row_to_its_canonical_representative(kind: str) -> None:
    # Give the kernel a random member of each symmetry class, packed into two words. It writes the
    # representatives to one buffer for each partition, from which they are unpacked again.
    plain_search = SymmetricSearch(line(), Limits())
    plain_search.run()
    layout = layout_for([len(values) for values in plain_search.tables.values], least_words=2)
    assert layout.words == 2
    rows = [
        random.Random(seed).choice(plain_search.tables.symmetric_states(row))
        for seed, row in enumerate(plain_search.rows)
    ]
    renaming, buffers = (
        RenamingTables(plain_search.closed, layout),
        Buffers(layout.words, len(rows), 1),
    )
    further = SecondBuffers(buffers, layout.words)
    renaming.add_new_values()
    renaming.attach(buffers.context)
    for number, row in enumerate(rows):
        further.rows[0].put(number * layout.words, layout.pack_state(row))
    buffers.context.view[k.OUT_COUNT] = len(rows)
    canonicalise = (
        load_kernels(layout.words).canonicalise if kind == "machine code" else k.canonicalise
    )

    canonicalise(buffers.context.address)

    found = [
        layout.unpack_ids(
            range(len(layout.word)), [load(address, 2 * row), load(address, 2 * row + 1)]
        )
        for address, count in map(buffers.successors_for, range(PARTITIONS))
        for row in range(count)
    ]
    assert sorted(found) == sorted(map(plain_search.tables.canonical_state, rows))
