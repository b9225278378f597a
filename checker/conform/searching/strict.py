"""Turns the calls of a search into scenarios, which compare them with the specification.

A scenario leads a frontend to a state by the calls that first led there, and gives each request the
answer that it got in the search. So it is a real execution, even if the search merged too much.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.calls import Kind
from malachi_model.checker.calls.environment import ANSWERS, Injected
from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.calls.wire_values import LoggedView, as_view
from malachi_model.checker.conform.frontend.checking.logged_views import command_log
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Fork, Step
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.searching.frontend import ForeignFrontend
from malachi_model.checker.conform.searching.process import Call, Process
from malachi_model.checker.conform.transport import messages
from malachi_model.checker.rules.repairs import decide_command
from malachi_model.checker.support.values import grouped
from malachi_model.reference import vnodes
from malachi_model.reference.vnodes import View

BASE, COPY = "f1", "f2"
OF_STORES: dict[str, Kind] = {"replicate": "replicate", "read": "read"}
BACKEND = environment.new_backend("raft")


@dataclass
class Scenarios:
    """Makes the scenarios for the calls of one adapter."""

    process: Process
    repairs: frozenset[str]
    """Those of the protocol that was searched."""
    _steps: dict[Call, BrokerCall | None] = field(default_factory=dict)
    _views: dict[LoggedView, View] = field(default_factory=dict)

    def covering(self, calls: Sequence[Call]) -> Iterator[list[tuple[Call | None, Step]]]:
        """Yield runs that together make each call, except those for which `step_of` has none."""
        following = grouped((it.before, it) for it in calls if self.step_of(it))
        starts = [*following.get(None, ())]
        for start in starts:  # it grows meanwhile
            run: list[tuple[Call | None, Step]] = [self._made(it, BASE) for it in start.history()]
            state: Call | None = start
            while state is not None:
                after = following.get(state, [])
                run += (self._made(it, BASE) for it in after if it.is_query)
                changes = sorted(
                    (it for it in after if not it.is_query), key=following.__contains__
                )
                state = changes.pop() if changes else None
                for call in changes:
                    if call in following or not self.process.forks:
                        starts.append(call)
                    else:
                        run += ((None, Fork(COPY, BASE)), self._made(call, COPY))
                run += [self._made(state, BASE)] if state else []
            yield run

    def _made(self, call: Call, broker: str) -> tuple[Call, Step]:
        step = self.step_of(call)
        assert step is not None, "the caller has left out such calls"
        return call, replace(step, broker=broker)

    def step_of(self, call: Call) -> BrokerCall | None:
        """Return a call as a step; None if it has a view that a scenario cannot send."""
        if call not in self._steps:
            self._steps[call] = self._converted(call)
        return self._steps[call]

    def _converted(self, call: Call) -> BrokerCall | None:
        args = WIRE_OPERATIONS[call.op].decode(call.args)
        views = []
        if "view" in args:
            views.append(self._view_of(args["view"]))
            args["view"] = views[-1]
        faults: list[Injected] = []
        counts: Counter[str] = Counter()
        for request, term in call.exchanges:
            if request.kind == "command":
                answer = ANSWERS["command"].decode(term, "answer")
                faults.append(
                    Injected("command", counts["command"], answer.reply, view=answer.view)
                )
            elif kind := OF_STORES.get(request.kind):
                faults.append(Injected(kind, counts[kind], ANSWERS[kind].decode(term, "answer")))
            elif request.kind == messages.FETCH and (
                told := messages.FETCHED.decode(term, "answer")
            ):
                views.append(self._view_of(told))
                at = max(at for at, it in enumerate(faults) if it.kind == "command")
                faults[at] = replace(faults[at], authority=views[-1])
            counts[request.kind] += 1
        if self.process.welcome.capabilities.view == "log" and None in map(command_log, views):
            return None
        return BrokerCall(BASE, call.op, args, tuple(faults))

    def _view_of(self, told: View | LoggedView) -> View:
        if isinstance(told, View):
            return told
        if told not in self._views:
            view = as_view(replace(told, commands=()))
            for command, now in told.commands:
                decide = partial(vnodes.submit, now=now)
                view, _ = decide_command(self.repairs, decide, view, command)
            self._views[told] = view
        return self._views[told]


def first_mismatch(
    adapter: AdapterSpec, process: Process, frontend: ForeignFrontend
) -> CallMismatch | None:
    """Return the first call of a replay that the specification does not allow, if any."""
    bench = process.bench
    bench.protocol = adapter.declared
    of_release = adapter.today.of_plane if adapter.today else frozenset[str]()
    scenarios = Scenarios(process, of_release.union(adapter.repairs))
    level = max(process.welcome.level, "L2")  # every adapter shows its requests
    found = {}
    for run in scenarios.covering([it.call for it in frontend.made]):
        scenario = Scenario("", BACKEND, tuple(step for _, step in run))
        mismatch = bench.play(scenario, scenario.steps, level).mismatch
        if mismatch and mismatch.step < len(run) and (call := run[mismatch.step][0]):
            found[call.number] = mismatch
    return found[min(found)] if found else None
