"""One search of the machine shares its work among threads, and finds the same with any number."""

import threading
from dataclasses import replace

import pytest

from malachi_model.checker.search.compiled import scouts, tree_tables
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.explore.options import Options
from malachi_model.checker.support import processes
from tests.support.machine.sources import Machine

pytestmark = pytest.mark.slow
BUDGET = {"produce": 2, "roll": 1, "refresh": 1}


@pytest.fixture
def machine(monkeypatch):
    """The machine on four cores, with scouts from the first state on. It keeps each search."""
    machine = Machine()
    machine.searches, plain = [], machine.passes.Passes.search

    def keeping(passes):
        machine.searches.append(passes)
        return plain(passes)

    monkeypatch.setattr(machine.passes.Passes, "search", keeping)
    monkeypatch.setattr(machine.passes, "LONELY_STATES", 0)
    monkeypatch.setattr(processes, "cores", lambda: 4)
    monkeypatch.setattr(scouts, "PAUSE", 50)
    monkeypatch.setattr(tree_tables, "FIRST_SLOTS", 16)  # so that the tables move often
    return machine


def with_jobs(machine, model, jobs, max_states=None, **options):
    """Return a search's report, its stored states in their order, and how many the scouts took."""
    options = Options("compiled", jobs, **options)
    report = search(model, max_states=max_states, options=options)
    passes = machine.searches[-1]
    tables = passes.trees.tables
    stored = []
    for number in range(1, passes.stored + 1):
        vector, mail, idle, *parent_and_budget = tables[k.VISITS].row(number)
        variables = tables[k.VECTORS].row(vector)[: passes.fields[k.VARIABLES]]
        messages = ([*passes.trees.messages_in(it)] for it in (mail, idle))
        stored.append((variables, *messages, parent_and_budget))
    return replace(report, seconds=0), stored, passes.fields[k.REPORTED]


def with_scouts(machine, model, jobs, max_states=None):
    """Yield searches until the scouts take part in one. A small one can end before they wake."""
    for _ in range(100):
        report, stored, reported = with_jobs(machine, model, jobs, max_states)
        yield report, stored
        if reported:
            return
    pytest.fail("the scouts never report on a state")


@pytest.mark.parametrize(
    ("protocol", "exact_states", "max_states", "verdict"),
    [
        pytest.param("repaired", 10**6, None, "holds", id="exact"),
        pytest.param("repaired", 3000, None, "holds", id="reduced"),
        pytest.param("repaired", 10**6, 20_000, "unfinished", id="cut short"),
        pytest.param("documented", 10**6, None, "broken", id="broken"),
    ],
)
def test_the_report_and_the_order_of_the_states_do_not_depend_on_the_jobs(
    machine, monkeypatch, protocol, exact_states, max_states, verdict
):
    monkeypatch.setattr(machine.passes, "EXACT_STATES", exact_states)
    model = machine.model_of(BUDGET, protocol)
    threads = threading.active_count()

    report, stored, reported = with_jobs(machine, model, 1, max_states)

    assert (report.verdict, report.is_reduced, reported) == (verdict, exact_states < 10**6, 0)
    for jobs in (2, 4):
        for shared_report, shared_stored in with_scouts(machine, model, jobs, max_states):
            assert shared_report == report
            assert shared_stored == stored
    assert threading.active_count() == threads


def test_a_search_resumes_with_another_number_of_jobs(machine, tmp_path):
    model = machine.model_of(BUDGET, "repaired")
    whole, stored, _ = with_jobs(machine, model, 1)

    part, _, reported = with_jobs(
        machine, model, 4, whole.states // 2, checkpoint=tmp_path, checkpoint_seconds=0.2
    )
    resumed, resumed_stored, _ = with_jobs(machine, model, 1, checkpoint=tmp_path, resume=True)

    assert (part.verdict, reported > 0) == ("unfinished", True)
    assert replace(resumed, rule_calls=0) == replace(whole, rule_calls=0)
    assert resumed_stored == stored


def test_a_search_goes_on_alone_if_the_system_grants_no_thread(machine, monkeypatch):
    def refuse(_thread):
        raise RuntimeError("can't start new thread")

    model = machine.model_of({"produce": 1, "refresh": 1})
    alone = with_jobs(machine, model, 1)
    monkeypatch.setattr(scouts.Thread, "start", refuse)

    assert with_jobs(machine, model, 2) == alone


def test_a_worker_leaves_the_other_cores_to_its_siblings(monkeypatch):
    monkeypatch.setattr(processes, "cores", lambda: 4)
    monkeypatch.setattr(processes, "_can_fork", lambda: True)

    in_workers = processes.map_in_order(lambda _: processes.spare_cores(), range(2), 2)

    assert ([*in_workers], processes.spare_cores()) == ([0, 0], 3)
