"""Finds the evidence in a history that its faults really happened, and put records at risk.

A fault's command can succeed and do nothing, for example if it kills the wrong process. So the
clients must have noticed the fault, by their calls (`disturbances`) or by a probe of the nodes
(`node_probes`), or something else must have confirmed it.
"""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.support.verdicts import Item, Passed, Untested
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.live.clients import MARKER
from malachi_model.extensions.observe.live.disturbances import (
    Call,
    NodeCalls,
    effect_ends,
    is_noticed,
)
from malachi_model.extensions.observe.live.frames import Fields
from malachi_model.extensions.observe.live.timeline import FaultSpan, note_fault, recorded_lines


class Injection(NamedTuple):
    """One occurrence of a fault, and the load while it lasted."""

    node: str
    since: float
    until: float
    is_confirmed: bool
    calls_began: int
    calls_acknowledged: int
    """How many of those calls also succeeded before the fault ended."""
    writes_acknowledged: int
    at_risk: int
    """How many records had been acknowledged before it."""


@dataclass(slots=True)
class FaultEvidence:
    """What shows that the faults with one name have tested something."""

    name: str
    witness: str
    """What has confirmed each of them, such as `verify`; empty if only the clients can."""
    is_required: bool
    """Whether the run cannot pass without evidence."""
    injections: list[Injection] = field(default_factory=list)

    @property
    def at_risk(self) -> int:
        """How many records had been acknowledged before the last confirmed one."""
        return max((each.at_risk for each in self.injections if each.is_confirmed), default=0)

    @property
    def confirmed(self) -> int:
        """How many of them were verified, or noticed by the clients."""
        return sum(each.is_confirmed for each in self.injections)

    @property
    def summary(self) -> str:
        """A line for the report."""
        how = f"confirmed by {self.witness}" if self.witness else "noticed by the clients"
        began = sum(each.calls_began for each in self.injections)
        acknowledged = sum(each.calls_acknowledged for each in self.injections)
        writes = sum(each.writes_acknowledged for each in self.injections)
        return (
            f"fault {self.name}: {self.confirmed:,} of {len(self.injections):,} {how}; meanwhile"
            f" {counted(began, 'call')} began, {acknowledged:,} acknowledged"
            f" ({counted(writes, 'write')})"
        )

    @property
    def gap(self) -> str:
        """Why the fault is untested; empty if the evidence is sufficient."""
        return _gap_of(self.injections)

    @property
    def items(self) -> Iterator[Item]:
        """Yield the fault's entries in the checklist of the run, one for each node that it hit."""
        if self.gap:
            yield Untested(f"the fault {self.name}", self.gap, is_optional=not self.is_required)
            return
        for node in sorted({each.node for each in self.injections}):
            name = f"{self.name} on {node}"
            injections = [each for each in self.injections if each.node == node]
            if gap := _gap_of(injections):
                # The command works elsewhere, and clients need not notice the loss of a follower.
                yield Untested(name, gap, is_optional=True)
            else:
                yield Passed(name, sum(each.is_confirmed for each in injections), "confirmed fault")


def _gap_of(injections: Sequence[Injection]) -> str:
    """Return why some injections have tested nothing, or an empty string if one of them has."""
    confirmed = [each for each in injections if each.is_confirmed]
    if not confirmed:
        return "nothing shows that it happened, since no failed or stalled calls stood out"
    if not any(each.at_risk for each in confirmed):
        return "no record was acknowledged before it: give more --seconds"
    return ""


class Traffic:
    """The faults and the workload's calls in a history that `HistoryRecorder` wrote."""

    def __init__(self, history: Path) -> None:
        self.faults: list[FaultSpan] = []
        self.calls_by_node: defaultdict[str, list[Call]] = defaultdict(list)
        self.acknowledged: list[float] = []
        """When each record was acknowledged."""
        self._starts: list[float] = []
        """When each call began, including those that an interrupt left without an end."""
        self._successes: list[Call] = []
        """The successful calls, in the order of their ends."""
        for line, call in recorded_lines(history):
            if line.get("client") == MARKER:
                break  # the final reads are no fair comparison, because their pages are larger
            if call:
                self._note_end(call, line)
            elif "invoke" in line:
                self._starts.append(line["time"] / 1000)
            elif "fault" in line:
                note_fault(self.faults, line)

    def _note_end(self, asked: Fields, answer: Fields) -> None:
        """Record a finished call, given the history's lines for its start and for its end."""
        is_write = asked["op"] == "produce"
        call = Call(asked["time"] / 1000, answer["time"] / 1000, "ok" in answer, is_write)
        self.calls_by_node[asked["node"]].append(call)
        if call.is_ok:
            self._successes.append(call)
            if is_write:
                self.acknowledged += [call.ended] * len(asked["records"])

    def injection(self, fault: FaultSpan, until: float, *, is_confirmed: bool) -> Injection:
        """Return a fault with the load that there was while it was on, up to `until`."""
        since = fault.in_effect
        began = bisect_left(self._starts, until) - bisect_left(self._starts, since)
        first = bisect_left(self._successes, since, key=lambda call: call.ended)
        last = bisect_left(self._successes, until, key=lambda call: call.ended)
        served = [call for call in self._successes[first:last] if call.began >= since]
        writes = sum(call.is_write for call in served)
        at_risk = bisect_left(self.acknowledged, fault.began)
        return Injection(
            fault.node, since, until, is_confirmed, began, len(served), writes, at_risk
        )


def find_evidence(
    history: Path, witnesses: Mapping[str, str], *, is_required: bool
) -> list[FaultEvidence]:
    """Return the evidence for each fault whose command succeeded in a history of a live run."""
    traffic = Traffic(history)
    faults = traffic.faults
    nodes = [NodeCalls(calls, faults) for calls in traffic.calls_by_node.values()]
    tries = Counter(fault.name for fault in faults if not fault.error)
    found = {name: FaultEvidence(name, witnesses.get(name, ""), is_required) for name in tries}
    for at, fault in enumerate(faults):
        if fault.error:
            continue
        evidence = found[fault.name]
        until = effect_ends(fault, faults[at + 1].began if at + 1 < len(faults) else inf)
        is_certain = bool(evidence.witness) or fault.has_stopped_node
        is_confirmed = is_certain or is_noticed(fault, until, nodes, tries[fault.name])
        evidence.injections.append(traffic.injection(fault, until, is_confirmed=is_confirmed))
        at_risk = evidence.injections[-1].at_risk
        # A one-time action, such as a change of leader, may disturb too few calls to stand out.
        is_one_time = fault.undo_began is None
        if is_one_time and at_risk and any(node.is_disturbed(fault, until) for node in nodes):
            evidence.is_required = False
    return list(found.values())
