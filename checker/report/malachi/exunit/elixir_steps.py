"""Translates a run of the cluster to Elixir: calls of `holes_helper.exs` and one assertion."""

import json
import re
from collections.abc import Iterator, Sequence

from malachi_model.checker.model.malachi.cluster.state import TOPIC, Task, range_named
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.report.malachi.exunit.todays_runs import HarmfulRun, ScriptStep
from malachi_model.spec.answers import Consumed, Lookup
from malachi_model.spec.vocabulary import RangeId, SegmentId
from malachi_model.spec.vocabulary import Sequence as Seq

FAILURES = ("no_request_fails_without_a_cause", "no_batch_goes_back_to_a_sealed_segment")
"""The invariants for which a generated test asserts that a produce request succeeds."""
PLAIN = {
    "restart": "restart",
    "heal": "heal",
    "seal_orphans": "seal_fenced_heads",
    "probes_are_answered": "recover",
}
"""Maps a script's simple actions to the functions of `holes_helper.exs` that perform them.

Each of these actions is a single call, whose argument is the acting node.
"""
FAULTY = frozenset({"produce", "refresh", "sweep_and_fence", "fail_over"})
"""The script actions whose function in `holes_helper.exs` has an option to inject a fault."""
SILENT = frozenset({"look_up", "fence_arrives", "demand_service"})
"""The script actions that get no line in a generated test.

An earlier action's line, or the final assertion, already covers them.
"""


class NoHelperError(Exception):
    """Raised if `holes_helper.exs` has no function that performs a step of a run."""

    def __init__(self, task: Task) -> None:
        super().__init__(f"holes_helper.exs has no call for {task.words or task.name!r} here")


def node_atom(name: str) -> str:
    """Return the Elixir atom of a frontend's or broker's node: `:node1` for `f1` or `b1`."""
    return f":node{name[1:]}"


def elixir_term(value: object) -> str:
    """Return a string, an integer or None as an Elixir term."""
    return "nil" if value is None else json.dumps(value).replace("#{", r"\#{")


def helper_call(function: str, *arguments: str) -> str:
    """Return the Elixir call `function(cluster, ...)` with those arguments that are not empty."""
    return f"{function}({', '.join(('cluster', *filter(None, arguments)))})"


def node_list(names: Sequence[str]) -> str:
    """Return the Elixir list of the nodes of some frontends or brokers: `[:node1, :node2]`."""
    return f"[{', '.join(map(node_atom, names))}]"


def body_lines(run: HarmfulRun, protocol_bug: str) -> Iterator[str]:
    """Yield the Elixir body of a test, which starts a cluster and replays a run.

    The test ends by asserting the promise to clients that the run breaks.
    """
    yield f"cluster = start_cluster({', '.join(_cluster_options(run))})"
    yield ""
    facts_at = ((at, each) for at, moment in enumerate(run.moments) for each in moment.facts)
    openings = [(at, each.name) for at, each in facts_at if isinstance(each, facts.BugTriggered)]
    # `first` is the first step that triggers any known bug, and `marked` that of this test's bug.
    first = min((at for at, _ in openings), default=0)
    marked = min((at for at, name in openings if name == protocol_bug), default=first)
    for at, moment in enumerate(run.moments[:-1]):
        lines = list(_step_lines(run, at))
        if any(isinstance(each, facts.Acknowledged) for each in moment.facts):
            # Once a bug is open, a fix may refuse the first try of a produce that succeeds today.
            function = "produce" if at < first else "produce_with_retry"
            lines = [f":ok = {function}{each.removeprefix('produce')}" for each in lines]
        yield from (
            ("", "# This step triggers the bug.", *lines) if at == marked and lines else lines
        )
    yield from _assertion_lines(run, list(_step_lines(run, len(run.moments) - 1)))


def _cluster_options(run: HarmfulRun) -> Iterator[str]:
    """Yield the Elixir options with which the test starts its cluster."""
    script = run.script
    yield f"nodes: {max(script.frontends, script.brokers)}"
    if script.brokers > 1:
        yield f"stores: {script.brokers}"
    if script.replicas > 1:
        yield f"replicas: {script.replicas}"
    # For each segment up to the last that a batch was aimed at, the test has to choose the same
    # primary as the model: the broker with the highest rank.
    aimed = [one for each in run.moments for one in each.facts if isinstance(one, facts.Aimed)]
    if script.brokers > 1:
        rank, root = script.setup.options.rank_fun, RangeId(TOPIC, Seq(0))
        count = 1 + max((each.segment_id.seq for each in aimed), default=0)
        segments = [SegmentId(root, Seq(seq)) for seq in range(count)]
        leaders = [max(script.broker_names, key=lambda it: rank(each, it)) for each in segments]
        yield f"leaders: {node_list(leaders)}"


def _step_lines(run: HarmfulRun, at: int) -> Iterator[str]:
    """Yield the Elixir lines for a run's step `at`; raise NoHelperError if it cannot be written.

    A control plane command that is late or unanswered is written as a timeout.
    """
    task = run.moments[at].task
    fault = re.fullmatch(r"(\w+) (is late|gets no answer)", task.fault)
    if fault is None:
        if task.fault and task.name not in FAULTY:
            raise NoHelperError(task)
        yield from _action_lines(run, at, task)
        return
    (line,) = _action_lines(run, at, task._replace(fault=""))
    # `fault[1]` is the command. `[:-1]` drops the parenthesis, which `end)` puts back.
    yield from ("", "late =", f"  {helper_call('time_out', f':{fault[1]}', 'fn ->')[:-1]}")
    yield from (f"    {line}", "  end)", "")
    if fault[2] == "gets no answer":
        yield helper_call("land", "late")


def _action_lines(run: HarmfulRun, at: int, task: Task) -> Iterator[str]:  # noqa: C901, PLR0912 - one case for each task
    """Yield the Elixir lines, if any, that perform a task. Raise NoHelperError if no helper can."""
    later = [each.task for each in run.moments[at + 1 :]]
    own = node_atom(task.front)
    # `given` has the arguments of the script's line, with None for one that is left out. A task
    # `is_whole` if it happens in one step, with all its messages.
    match task.name, *task.given:
        case (name, *_) if name in PLAIN:
            yield helper_call(PLAIN[name], own)
        case "produce", str(record), None if task.is_whole and " " not in record:
            # A record's name ends with its key, as in `a0`.
            key = "" if record[-1] == "0" else f"key: {record[-1]}"
            yield helper_call(
                "produce", own, elixir_term(record[:-1]), key, _reaches_option(run, task)
            )
        case "consume", "the consumer", None, None, None:
            yield helper_call("consume", own)
        case "consume_anew", None, None if not any(it.task.name == "consume" for it in run.moments):
            yield helper_call("consume", own)
        case ("refresh",) if task.is_whole and task.fault in {"", "v3 does not answer"}:
            yield helper_call("catch_up", own, "silent: [:new_vnode]" if task.fault else "")
        case ("refresh" | "recover",) if not task.is_whole and _is_answered_next(task, later):
            pass  # the line is that of its answer
        case "install", _, _:
            yield helper_call("refresh", own)
        case ("settle",):
            yield helper_call("settle")
        case ("sweep_and_fence",):
            yield from _roll_lines(run, task, later)
        case "fence_is_answered", *_:
            if at == 0 or run.moments[at - 1].task.name != "fence_arrives":
                yield helper_call("finish_roll", own, "answers")
        case "reshape", str(parent), None:
            yield helper_call("split", own, f"range: {range_named(parent).seq}")
        case "expire", "expires", None, "0", _:
            yield helper_call("expire", own)
        case "fail_over", suspected if task.is_whole:
            primary = f"from: {node_atom(suspected or 'b1')}"
            yield helper_call("fail_over", own, primary, _reaches_option(run, task))
        case "command_lands", _, _:
            yield helper_call("land", "late")
        case (name, *_) if name in SILENT:
            pass
        case _:
            yield from _operator_lines(task)


def _operator_lines(task: Task) -> Iterator[str]:
    """Yield the Elixir lines for an operator's action or a store event, or raise NoHelperError."""
    own = node_atom(task.front)
    match task.name, *task.given:
        case "create", "t", bits:
            yield helper_call("create_topic", own, f"bits: {bits}" if bits else "")
        case "end_topic", "deletes", "t":
            yield helper_call("delete_topic", own)
        case "create_again", "t":
            yield from (helper_call("delete_topic", own), helper_call("create_topic", own))
        case "bind", "t", str(policy):
            yield helper_call("bind_policy", own, elixir_term(policy))
        case "commit", str(said), "g" if at := re.fullmatch(r"r0 at (\d+)\.(\d+)", said):
            yield helper_call("commit", own, f"{{{at[1]}, {at[2]}}}")
        case "hear_of_brokers", str(brokers):
            yield helper_call("set_brokers", own, node_list(brokers.split()))
        case "move_topic", "t", "begins to move" | "moves" as stage, None:
            yield from [helper_call("move_topic_to_new_vnode")] if stage == "moves" else ()
        case "stop" | "come_back" as name, str(broker):
            yield helper_call("stop_store" if name == "stop" else "start_store", node_atom(broker))
        case _:
            raise NoHelperError(task)


def _is_answered_next(task: Task, later: Sequence[Task]) -> bool:
    """Return whether the next task in `later` answers a node's request `task`.

    Consumers' reads in `later` are ignored. It is also true if the request is the last step.
    """
    others = (each for each in later if each.name != "consume")
    answer = next(others, None)
    # A task without words is a message, and no line of the script.
    return answer is None or (answer.front == task.front and not answer.words)


def _roll_lines(run: HarmfulRun, task: Task, later: Sequence[Task]) -> Iterator[str]:
    """Yield the Elixir lines for a segment's roll. Raises NoHelperError if no helper fits.

    It is one call of `roll`, unless the fence's answer arrives after other steps, or twice; then
    the line only starts the roll.
    """
    given = node_atom(task.front), "unseen: true" if run.script.vnodes > 1 else ""
    following = [each.name for each in later[:2]]
    if task.fault == "the fence is answered twice":
        yield f"answers = {helper_call('start_roll', *given)}"
        yield helper_call("finish_roll", given[0], "answers")
    elif task.fault or not (task.is_whole or following[:1] == ["fence_arrives"]):
        raise NoHelperError(task)
    elif task.is_whole or following[1:] == ["fence_is_answered"]:
        yield helper_call("roll", *given)
    else:
        yield f"answers = {helper_call('start_roll', *given)}"


def _reaches_option(run: HarmfulRun, task: Task) -> str:
    """Return the Elixir option that lists the followers reached despite a task's fault, if any."""
    if not task.fault:
        return ""
    if task.fault == "it misses every follower":
        return "reaches: []"
    missed = re.fullmatch(r"(?:it misses|the fence does not reach) (b\d)", task.fault)
    if missed is None:
        raise NoHelperError(task)
    return f"reaches: {node_list([it for it in run.script.broker_names[1:] if it != missed[1]])}"


def _assertion_lines(run: HarmfulRun, lines: Sequence[str]) -> Iterator[str]:
    """Yield the end of a test: its last step and the assertion of the promise that it breaks.

    `lines` is the Elixir code of that step. Raises NoHelperError if no assertion fits.
    """
    last = run.moments[-1]
    if last.task.name == "produce" and any(each in run.broken for each in FAILURES):
        yield from ("", f"assert {lines[-1]} == :ok")
    elif last.task.name == "look_up":
        yield from ("", f"assert {_setting_comparison(last)}")
    elif consumed := [each for each in last.answers if isinstance(each, Consumed)]:
        is_false = "no_loss_is_told_that_did_not_happen" in run.broken and not consumed[0].expired
        check = helper_call("skips" if is_false else "undelivered")
        yield from (*lines, "", f"assert {check} == []")
    else:
        raise NoHelperError(last.task)


def _setting_comparison(moment: ScriptStep) -> str:
    """Return the Elixir condition that a node's first wrong answer to a lookup fails to meet."""
    (shown,) = (each for each in moment.facts if isinstance(each, facts.Shown))
    lookups = (each for each in moment.answers if isinstance(each, Lookup))
    # The shown values and the lookups are in the same order. Only the former name their setting.
    setting, allowed = next(
        (setting, lookup.allowed)
        for ((_, setting), _), lookup in zip(shown.values, lookups, strict=False)
        if lookup.answer not in lookup.allowed
    )
    own = node_atom(moment.task.front)
    if setting not in {"keys", "policy"}:  # a fix may refuse a commit that succeeds today
        return f"{helper_call('committed', own)} == {helper_call('last_confirmed')}"
    values = [0 if each is None and setting == "keys" else each for each in allowed]
    terms = [*dict.fromkeys(map(elixir_term, values))]
    expected = f"in [{', '.join(terms)}]" if terms[1:] else f"== {terms[0]}"
    return f"{helper_call('keys_served' if setting == 'keys' else 'policy', own)} {expected}"
