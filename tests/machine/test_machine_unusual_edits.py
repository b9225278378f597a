"""Edits that once misled the search of the machine. Each is compared with a plain walk."""

from dataclasses import replace

import pytest

from malachi_model.checker.machine.steps import plumbing
from malachi_model.checker.support.errors import ModelError
from malachi_model.reference import calling
from tests.support.machine.comparing import compared, searched
from tests.support.machine.sources import Machine, Sources

pytestmark = pytest.mark.slow
PRODUCE = {"produce": 1}
DURABLE = "acknowledged_is_durable"
EXTRAS = """
from malachi_model.spec.maps import Map

def erase(state):
    state.disks = Map()

def count_views(state):
    return len(set(state.frontends.values()))
"""


@pytest.fixture
def sources():
    sources = Sources()
    sources.append("extras", EXTRAS)
    for module in ("actions", "invariants"):
        sources.append(module, "from dataclasses import replace")
        sources.append(module, "from malachi_model.reference.machine import extras")
    return sources


@pytest.fixture
def check(sources, tmp_path):
    """Return a function that searches the edited machine, and compares it with a plain walk."""

    def check(budget, *, is_followed=True):
        with sources.imported(tmp_path) as machine:
            found = compared(machine, budget)
        assert bool(found.fallbacks) != is_followed, found.fallbacks
        return found

    return check


def test_the_plumbing_is_that_which_the_traced_search_knows():
    assert plumbing.edited_plumbing() == ()
    assert not plumbing.is_replaced()


# Reads and writes


@pytest.mark.parametrize(
    "body",
    [
        "extras.erase(state)",
        "for name in ('disks', 'holders'):\n    setattr(state, name, extras.Map())",
    ],
    ids=["another module", "setattr"],
)
def test_an_action_that_erases_every_disk_loses_a_record(sources, check, body):
    sources.add_action("power_cut", body)

    found = check({"produce": 1, "power_cut": 1})

    assert (found.report.verdict, found.broken) == ("broken", {DURABLE})


@pytest.mark.parametrize(
    "body",
    [
        "match state:\n    case State(produced=1):\n        return 'one was'",
        "return extras.count_views(state) == 1",
        "return not any(getattr(state, it) for it in state.__slots__ if it == 'acknowledged')",
    ],
    ids=["match", "another module", "slots"],
)
def test_an_invariant_sees_each_variable_however_it_reads_it(sources, check, body):
    sources.add_invariant("nothing_happens", body)

    found = check(PRODUCE)

    assert (found.report.verdict, found.broken) == ("broken", {"nothing_happens"})


def test_a_new_method_runs_even_if_the_traced_state_has_one_of_its_name(sources, check):
    sources.add_member("def flush(self):\n    self.disks = Map()")
    sources.begin_with("actions.replicate", "if state.acknowledged:\n    state.flush()")

    assert check(PRODUCE, is_followed=False).broken == {DURABLE}


@pytest.mark.parametrize("name", ["read", "recording"])
def test_a_new_variable_may_have_any_name(sources, tmp_path, name):
    sources.add_member(f"{name}: int = 0")
    sources.begin_with("actions.acknowledge", f"state.{name} = 1")
    sources.add_invariant("stays_zero", f"return state.{name} == 0")

    with sources.imported(tmp_path) as machine:
        assert compared(machine, PRODUCE).broken == {"stays_zero"}


def test_equal_values_of_two_classes_are_told_apart(sources, check):
    classes = "class Open(NamedTuple):\n    pass\n\nclass Done(NamedTuple):\n    pass\n\n"
    sources.replace("state", "class Ack(", f"{classes}class Ack(")
    sources.add_member("phase: object = Open()")
    sources.append("actions", "from malachi_model.reference.machine.state import Done")
    sources.begin_with("actions.acknowledge", "state.phase = Done()")
    sources.add_invariant("stays_open", "return not isinstance(state.phase, actions.Done)")

    assert check(PRODUCE).broken == {"stays_open"}


def test_the_methods_of_a_subclass_of_the_state_run(sources, check):
    subclass = """
        class Forgetful(State):
            def store(self, segment_id, broker, log):
                if not self.acknowledged:
                    super().store(segment_id, broker, log)
                else:
                    self.disks = Map()
        """
    sources.append("state", subclass)
    sources.replace("state", "return State(rules,", "return Forgetful(rules,")

    assert DURABLE in check(PRODUCE).broken


def test_a_function_that_is_assigned_to_a_method_of_the_plumbing_runs(sources, check):
    sources.append("state", "def cancel(self, action):\n    self.disks = Map()")
    sources.append("state", "State.cancel = cancel")

    found = check(PRODUCE, is_followed=False)

    assert DURABLE in found.broken
    assert "was replaced" in found.fallbacks[0]


def test_a_model_with_another_initial_state_is_searched_from_there():
    model = Machine().model_of(PRODUCE)
    without_brokers = replace(model, initial={**model.initial, "live": ()})

    assert searched(model).report.verdict == "holds"
    assert "produce_succeeds" in searched(without_brokers).broken


# Functions with trees of their own


def test_run_returns_the_same_state_if_its_action_is_disabled(sources, check):
    body = """
        is_disabled = run(state, state.constants.frontends, actions.notice) is state
        return not (is_disabled and state.acknowledged)
        """
    sources.add_invariant("notice_is_possible", body)

    assert check(PRODUCE).broken == {"notice_is_possible"}


def test_run_calls_a_closure_each_time(sources, check):
    body = """
        seen = []
        run(state, state.constants.frontends, lambda inner: seen.append(inner.acknowledged))
        return not any(seen)
        """
    sources.add_invariant("nothing_is_acknowledged", body)

    assert check(PRODUCE).broken == {"nothing_is_acknowledged"}


def test_a_helper_calls_a_closure_each_time_also_after_many_other_arguments(sources, check):
    helper = """
        def confirm_end(state, *arguments):
            if callable(arguments[0]):
                arguments[0](state.acknowledged)
        """
    body = """
        for number in range(20):
            variants.confirm_end(state, number)
        seen = []
        variants.confirm_end(state, lambda found: seen.append(found))
        return not any(seen)
        """
    sources.append("variants", helper)
    sources.add_invariant("nothing_is_acknowledged", body)

    assert check(PRODUCE).broken == {"nothing_is_acknowledged"}


def test_a_generator_that_a_helper_returns_is_new_each_time(sources, check):
    helper = """
        def confirm_end(state, first, *_):
            if first == "values":
                return (ack.value for ack in state.acknowledged)
            return first
        """
    body = """
        for number in range(20):
            variants.confirm_end(state, number)
        return not list(variants.confirm_end(state, "values"))
        """
    sources.append("variants", helper)
    sources.add_invariant("nothing_is_acknowledged", body)

    assert check(PRODUCE).broken == {"nothing_is_acknowledged"}


# Edits of the plumbing


def test_harmless_edits_keep_the_trees(sources, check):
    sources.add_member("def __repr__(self):\n    return f'<{self.produced} produced>'")
    sources.add_member("def __getitem__(self, name):\n    return getattr(self, name)")
    sources.replace("state", "@dataclass(slots=True)", "@dataclass(slots=True, repr=False)")
    method = "    def name(self):\n        return self.action.__name__\n\n\nclass Ack("
    sources.replace("state", "\nclass Ack(", method)
    sources.replace("state", "cancel(self, action: Action) -> None:", "cancel(self, action):")
    sources.texts["actions"] = sources.texts["actions"].replace("under_way", "own_messages")

    assert check(PRODUCE).report.verdict == "holds"


@pytest.mark.parametrize("harm", ["pass", "extras.erase(state)"], ids=["holds", "violated"])
def test_the_search_without_trees_reports_what_the_ordinary_one_does(sources, tmp_path, harm):
    sources.begin_with("actions.take", "assert step")
    sources.begin_with("actions.acknowledge", harm)

    with sources.imported(tmp_path) as machine:
        model = machine.model_of({"produce": 1, "lose": 1})
        found, ordinary = searched(model), searched(model, engine="plain").report

    assert len(found.fallbacks) == 1
    assert found.report.rule_calls < ordinary.rule_calls
    for name in ("verdict", "states", "transitions", "layers", "laws", "trace", "fired"):
        assert getattr(found.report, name) == getattr(ordinary, name)


def test_a_message_that_may_arrive_without_being_under_way_is_searched(sources, check):
    sources.add_message("echo", "if state.acknowledged:\n    extras.erase(state)")
    steps = "if action is echo:\n    yield take(state, Step(echo, (), frontend, 0))"
    sources.begin_with("actions.outcomes", steps)

    assert check(PRODUCE, is_followed=False).broken == {DURABLE}


def test_a_frontend_that_hears_nothing_loses_nothing(monkeypatch):
    monkeypatch.setattr(calling, "is_heard", lambda began, now: began == now == 0)
    machine = Machine()
    monkeypatch.setattr(machine.invariants, "AT_REST", ())

    found = compared(machine, {"produce": 1, "restart": 1, "lose": 1})

    assert (found.report.verdict, len(found.fallbacks)) == ("holds", 1)


def test_a_successor_by_an_action_that_is_not_listed_is_an_error(sources, tmp_path):
    sources.begin_with("actions.successors", "yield take(state, Step(extras.erase, (), 'f1', 0))")

    with sources.imported(tmp_path) as machine, pytest.raises(ModelError, match="erase"):
        searched(machine.model_of(PRODUCE))


# Recovery


@pytest.mark.parametrize("more", [{}, {"restart": 1}], ids=["alone", "with a restart"])
def test_a_seal_that_never_arrives_leaves_the_search_undecided(sources, tmp_path, more):
    sources.begin_with("actions.seal", "require(end < 0)")

    with sources.imported(tmp_path) as machine:
        found = searched(machine.model_of({"produce": 1, "roll": 1, **more}))

    assert found.fallbacks == []
    assert found.broken == set()
    assert found.report.missed_goals == ("a seal that was sent arrives",)


def test_a_seal_that_only_sends_itself_again_never_comes_to_rest(sources, tmp_path):
    sources.begin_with("actions.seal", "return state.send(seal, head, end, size)")

    with sources.imported(tmp_path) as machine:
        model = machine.model_of({"produce": 1, "roll": 1})
        found = [searched(model), searched(model, engine="plain")]

    assert [it.broken for it in found] == [{"runs_come_to_rest"}] * 2


def test_a_message_that_only_waits_for_a_stopped_broker_is_not_stuck(sources, check):
    sources.add_message("farewell", "require(broker in state.live)", "TO_BROKERS", "state, broker")
    sources.begin_with("actions.stop", "state.send(farewell, broker)")

    report = check({"produce": 1, "stop": 1}).report

    assert (report.verdict, report.missed_goals) == ("holds", ())


def test_a_message_that_waits_for_a_stopped_follower_does_not_stop_the_others(sources, check):
    sources.begin_with("actions.replicate", "require(follower in state.live)")

    report = check({"produce": 1, "stop": 1}).report

    assert (report.verdict, report.missed_goals) == ("holds", ())


def test_an_invariant_of_every_state_also_has_to_hold_in_the_settled_one(sources, check):
    sources.begin_with("actions.install", "extras.erase(state)")  # only `settled` refreshes

    found = check(PRODUCE)

    assert (found.report.verdict, found.report.trace.law.name) == ("broken", DURABLE)
    assert found.report.trace.moves[-1].label == "the cluster comes to rest"


@pytest.mark.parametrize(
    "lines",
    ["return state", "state = replace(state, delivered=())"],
    ids=["no step", "replace"],
)
def test_a_failure_at_rest_has_a_run_however_the_state_settles(sources, check, lines):
    sources.begin_with("invariants.settled", lines)
    sources.add_invariant("nothing_is_acknowledged", "return not state.acknowledged", "AT_REST")

    assert "nothing_is_acknowledged" in check(PRODUCE).broken
