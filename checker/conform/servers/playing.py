"""Plays one schedule: the nodes boot, the moves are made, and then the cluster has to recover."""

import hashlib
import json
from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from itertools import groupby
from typing import Any

from malachi_model.checker.conform.servers import judging
from malachi_model.checker.conform.servers.clients import Clients
from malachi_model.checker.conform.servers.cluster import Cluster
from malachi_model.checker.conform.servers.history import (
    Consumer,
    History,
    Record,
    Segment,
    Settings,
    Violation,
    segments_of,
)
from malachi_model.checker.conform.servers.schedules import (
    CONTROL_PLANE,
    FAULTS,
    KEYS,
    REQUESTS,
    Move,
    Schedule,
    Setup,
    scrub_round_ms,
)
from malachi_model.checker.conform.servers.vm import Fields, UndecidedError, Vm
from malachi_model.reference.machine import invariants
from malachi_model.reference.machine.optional import groups
from malachi_model.reference.machine.state import State

REFRESH_MS = 1_100
"""A little more than the time between two refreshes of a node."""
PASS_MS = 6_000
"""A little more than the time between two passes of healing."""
PATIENCE = 5
"""For how many more passes a run waits at rest, in all, before it calls something lasting."""
TOLERATES_A_LOSS = 3
"""With so many replicas, the cluster has to work without one of them."""


class Run:
    """A cluster that has booted and has a topic. A traced run also records messages and disks."""

    def __init__(self, vm: Vm, setup: Setup, *, is_traced: bool = False) -> None:
        self.history = History(setup)
        self.violations: list[Violation] = []
        self._is_traced, self._is_at_rest = is_traced, False
        self._completed = 0
        self._lasting: dict[tuple[str, str], set[tuple[str, str]]] = {}
        """What each invariant had found for each consumer, when it was last checked."""
        self._patience = PATIENCE
        self._changes_judged = 0
        self._bad_disk: str | None = None
        self.unsupported: set[str] = set()
        """The requests that the code lacks."""
        self.cluster = Cluster(vm, setup, self._observe, is_traced=is_traced)
        self.clients = Clients(self.cluster, self.history, self._judge_answers)
        self._boot(setup)

    @property
    def schedule(self) -> Schedule:
        """The schedule that repeats this run."""
        return Schedule(self.history.setup, tuple(move for _, move in self.history.moves))

    @property
    def digest(self) -> str:
        """A hash of all that has happened, by which two runs can be compared."""
        text = json.dumps([self.cluster.steps, self.history.events], sort_keys=True)
        return hashlib.sha256(text.encode()).hexdigest()[:16]

    @property
    def subjects(self) -> list[tuple[str, str]]:
        """The subject of each violation."""
        return [violation.subject for violation in self.violations]

    def _boot(self, setup: Setup) -> None:
        for node in setup.names:
            self.cluster.start(node)
            self.cluster.run(setup.stagger)
        self.cluster.run(REFRESH_MS)
        for _ in range(PATIENCE):
            answers = self._ask("n1", "create")
            self.cluster.run(REFRESH_MS)
            if answers and "error" not in answers[-1]:
                return
        failures = [it for it in self.history.events if it.get("reason") or it.get("error")]
        reason = failures[0].get("reason") or failures[0]["error"] if failures else "no answer"
        raise UndecidedError(f"the nodes do not start, or cannot create a topic: {reason}")

    def _observe(self, event: Fields) -> None:
        kind = event["kind"]
        if kind == "audit":
            self.history.note_audit(event)
        self.history.events.append(event)
        if kind == "command":
            self.history.note_command(event)
        elif kind == "answer":
            self._observe_answer(event)
        elif kind == "crashed" and event["name"]:  # a task may fail, if its server deals with that
            harm = f"{event['name']} of {event['node']} crashed: {event['reason']}"
            about = {"node": event["node"], "server": event["name"], "error": event["reason"]}
            self._fail(judging.SERVERS_STAY_UP, harm, **about)

    def _observe_answer(self, answer: Fields) -> None:
        pages = self.clients.consumer.pages
        count = len(pages)
        self.clients.note_answer(answer)
        for invariant, harm in judging.harms_of_answer(answer, self.history):
            about = {"node": answer["node"], "error": answer.get("error")}
            if len(pages) > count:  # the answer is a page of the consumer
                moved = (it for it in pages[::-1] if it.values and it.range == pages[-1].range)
                about["cursor_page"] = next(moved, None)
            self._fail(invariant, harm, view=segments_of(answer), **about)

    # Moves

    def make(self, move: Move) -> None:
        """Make a move, and add it to the run's schedule."""
        self._note_move(move, self.cluster.time, len(self.history.events))
        if move[0] in FAULTS:
            if self._is_traced:
                self.cluster.ask("audit")
            self._make_fault(move)
        elif not self._make_request(move):
            self._make_progress(move)
        self._end_move(move)

    def aim(self, seed: int, skipped: Collection[str], ms: int) -> list[str]:
        """Run until a rare message is about to arrive, and note the move that repeats this.

        Return the message's sender and receiver, or nothing if none has come in time.
        """
        time, position = self.cluster.time, len(self.history.events)
        stop = self.cluster.run(ms, ["rare", seed, [*skipped]])["stop"]
        move = ("until", *stop[2:]) if stop else ("wait", ms)
        self._note_move(move, time, position)
        self._end_move(move)
        return [*stop[:2]] if stop else []

    def _end_move(self, move: Move) -> None:
        if move[0] == "wait":
            self._judge_changed_disks()
        self._complete_violations()

    def _note_move(self, move: Move, time: int, position: int) -> None:
        self.history.moves.append((time, move))
        self.history.events.insert(position, {"kind": "move", "time": time, "move": move})

    def _make_progress(self, move: Move) -> None:
        cluster = self.cluster
        match move:
            case "wait", ms:
                cluster.run(ms)
            case "step", count:
                cluster.run(REFRESH_MS, ["steps", count])
            case "until", label, *count:
                cluster.run(2 * PASS_MS, ["label", label, *(count or [1])])
            case "priorities", seed:
                cluster.priorities = seed
            case "resume", node, server:
                cluster.ask("resume", node, server)
            case "start", node:
                cluster.start(node)
            case "release", sender, receiver:
                cluster.release(sender, receiver)
            case "thaw", node:
                cluster.thaw(node)
            case _:
                cluster.mend()

    def _make_request(self, move: Move) -> bool:
        clients = self.clients
        match move:
            case "produce", *arguments:
                clients.produce(*arguments)
            case "produce-ttl", node:
                clients.produce(node, has_ttl=True)
            case "append", *arguments:
                clients.produce(*arguments, how="append")
            case "consume", node:
                clients.consume(node, clients.consumer)
            case "commit", node:
                clients.commit(node)
            case "bind", node:
                clients.bind(node)
            case "refresh", node:
                clients.ask(node, {"do": "refresh"}, partial(self._judge_refresh, self._settings()))
            case "split", node:
                self._ask(node, "split", None)
            case name, node, *key if name in REQUESTS:
                self._ask(node, name, *key)
            case _:
                return False
        return True

    def _ask(self, node: str, name: str, key: str | None = KEYS[0]) -> list[Fields]:
        """Send a request that needs no client's state. Return the list that gets its answer."""
        answers: list[Fields] = []

        def note(answer: Fields) -> None:
            answers.append(answer)
            if answer.get("error") == "unsupported":
                self.unsupported.add(name)

        self.clients.ask(node, {"do": name, "key": key}, note)
        return answers

    def _make_fault(self, move: Move) -> None:  # noqa: C901, PLR0912 - one case for each fault
        cluster = self.cluster
        match move:
            case "hold", sender, receiver:
                cluster.hold(sender, receiver)
            case "mute", node:
                for other in cluster.others(node):
                    cluster.hold(node, other)
            case "drop", one, other:
                cluster.drop(one, other)
            case "blip", node:
                for other in (*cluster.others(node), CONTROL_PLANE):
                    cluster.drop(node, other)
            case "cut", one, other:
                cluster.cut(one, other)
            case "isolate", node:
                for other in cluster.others(node):
                    cluster.cut(node, other)
            case "crash", node:
                cluster.crash(node)
            case "restart", node:
                cluster.crash(node)
                cluster.start(node)
            case "blackout", node:
                cluster.crash(node)
                cluster.ask("lose_power", node)
            case ("outage",):
                for node in cluster.nodes:
                    self._make_fault(("blackout", node))
                for node in cluster.nodes:
                    cluster.start(node)
            case "freeze", node:
                cluster.freeze(node)
            case ("stall" | "kill") as name, node, server:
                cluster.ask(name, node, server)
            case "damage", node, number if self.is_sealed(f"rec-{number}") and self._spoil(node):
                cluster.ask("damage", node, f"rec-{number}")
            case "damage-active", node, number if self._spoil(node):
                cluster.ask("damage", node, f"rec-{number}")
            case "wipe", node if self._spoil(node):
                cluster.crash(node)
                cluster.ask("wipe", node)
                cluster.start(node)

    def is_sealed(self, value: str) -> bool:
        """Return whether a record is known to be in a sealed segment."""
        record = self.history.records.get(value)
        place = record and record.place
        listed = (it for command in self.history.commands for it in command.changed)
        return bool(place and any(it.end is not None and it.covers(place) for it in listed))

    def _spoil(self, node: str) -> bool:
        """Note what a disk holds before it goes bad. Only one may, and only among enough copies."""
        if self._bad_disk not in {None, node} or self.history.replicas < TOLERATES_A_LOSS:
            return False
        self._bad_disk = node
        self.cluster.ask("audit")
        for segment in self.history.audit:
            if node in segment.copies:
                self.history.spoiled += (replace(segment, copies={node: segment.copies[node]}),)
        return True

    # Rest

    def finish(self) -> None:
        """End the faults, and check that the cluster recovers."""
        cluster = self.cluster
        self.history.events.append({"kind": "rest", "time": cluster.time})
        self._judge_disks()
        cluster.mend()
        # A cluster has to work without a minority, so one node stays down if it is the only loss.
        may_stay_down = self.history.replicas >= TOLERATES_A_LOSS and self._bad_disk is None
        down = [node for node in cluster.nodes if node not in cluster.up]
        for node in down[1:] if may_stay_down else down:
            cluster.start(node)
        cluster.run(2 * PASS_MS if self.history.has_move() else REFRESH_MS)
        self._is_at_rest = True

        if self.history.deleted and not self.history.ranges:
            self._ask(min(cluster.up), "create")
            cluster.run(REFRESH_MS)

        # Reading comes first, because a write can bring hidden records to light.
        self.clients.consumer.asking.clear()
        checks = self._check_reads, self._check_writes, self._check_healing, self._check_rolls
        for check in (*checks, self._check_split):
            check()
            if any(it.invariant not in judging.PASSING for it in self.violations):
                break  # more requests would only add consequences of what has gone wrong
        self._judge_disks()
        for change, harm in judging.undone_changes(self.history):
            self._fail(groups.confirmed_settings_stay.__name__, harm, change=change)

    def _check_reads(self) -> None:
        nodes = sorted(self.cluster.up)
        self._catch_up(invariants.consumer_catches_up.__name__, self.clients.consumer, nodes)
        for node in nodes:
            anew = Consumer(f"new consumer at {node}")
            self._catch_up(invariants.new_consumer_catches_up.__name__, anew, [node])

    def _check_writes(self) -> None:
        nodes = sorted(self.cluster.up)
        for node in nodes:
            if not self._write(node):
                return
        self._catch_up(invariants.new_record_is_read.__name__, self.clients.consumer, nodes)

    def _eventually(self, attempt: Callable[[], bool]) -> bool:
        """Try something a few times within seconds, and then for as long as the patience lasts."""
        for pause in (REFRESH_MS, REFRESH_MS, PASS_MS):
            if attempt():
                return True
            self.cluster.run(pause)
        while not attempt():
            if not self._patience:
                return False
            self._patience -= 1
            self.cluster.run(PASS_MS)
        return True

    def _catch_up(self, invariant: str, consumer: Consumer, nodes: list[str]) -> None:
        def has_everything() -> bool:
            for node in nodes:
                cursors = None
                while cursors != consumer.cursors and judging.undelivered(self.history, consumer):
                    cursors = dict(consumer.cursors)
                    self.clients.consume(node, consumer)
                    self.cluster.run(0)
                    self._complete_violations()
            return not judging.undelivered(self.history, consumer)

        if not self._eventually(has_everything):
            # A range is read in order, so its first missing record explains the others.
            missing = judging.undelivered(self.history, consumer)
            for record in {it.place and it.place.range: it for it in reversed(missing)}.values():
                self._fail_to_read(invariant, consumer, record)

    def _fail_to_read(self, invariant: str, consumer: Consumer, record: Record) -> None:
        page = consumer.pages[-1] if consumer.pages else None
        node, error = (page.node, page.error) if page else (None, "no_answer")
        harm = f"{record.value} was acknowledged, but cannot be read"
        harm += f": {node or 'the node'} answers {error or 'that there is no more'}"
        self._fail(invariant, harm, record, node=node, error=error, pages=tuple(consumer.pages))
        self._complete_violations()

    def _write(self, node: str) -> bool:
        answers: list[Fields] = []

        def is_acknowledged() -> bool:
            self.clients.produce(node, answered=answers.append)
            self.cluster.run(20)  # a group commit waits for its timer
            return any("offset" in answer for answer in answers)

        if not self._eventually(is_acknowledged):
            error = answers[-1].get("error", "moved") if answers else "no_answer"
            harm = f"a producer cannot store a record at {node}: it gets {error}"
            last = answers[-1]["node"] if answers else node
            self._fail(invariants.produce_succeeds.__name__, harm, node=last, error=error)
        self._complete_violations()
        return any("offset" in answer for answer in answers)

    def _check_healing(self) -> None:
        self.cluster.ask("audit")
        # Retention may go on sealing segments, which have had no time to heal.
        sealed = {segment.id for segment in self.history.audit if segment.end is not None}

        def short() -> list[tuple[Segment, str]]:
            found = judging.short_of_copies(self.history, self.clients.look())
            return [(segment, harm) for segment, harm in found if segment.id in sealed]

        def is_healed() -> bool:
            self.cluster.ask("audit")
            return not short()

        def is_healed_by_a_scrub() -> bool:
            if not any(move[0] == "damage" for _, move in self.history.moves):
                return False
            self.cluster.run(scrub_round_ms(self.history.setup, len(sealed)) + PASS_MS)
            return is_healed()

        if short() and not self._eventually(is_healed) and not is_healed_by_a_scrub():
            for segment, harm in short():
                self._fail(judging.HEALING_RESTORES_COPIES, harm, segment=segment)
        for segment, harm in judging.unheld_segments(self.history):
            self._fail(invariants.sealed_records_are_held.__name__, harm, segment=segment)
        self._complete_violations()

    def _check_rolls(self) -> None:
        for node, look in self.clients.look().items():
            active = {it.id for it in self.history.listed.values() if it.end is None}
            if look.rolls and not self._eventually(partial(self._closes, node, active)):
                harm = f"{node} has a pending roll that never ends, and can close no segment"
                self._fail(invariants.owed_roll_blocks_nothing.__name__, harm, node=node)
        self._complete_violations()

    def _closes(self, node: str, segments: set[tuple[int, int]]) -> bool:
        self._ask(node, "roll")
        self.cluster.run(0)
        return not any(it.end is None and it.id in segments for it in self.history.listed.values())

    def _check_split(self) -> None:
        """A topic can be split only once, so the seed picks the node."""
        nodes = sorted(self.cluster.up)
        node = nodes[self.history.setup.seed % len(nodes)]
        answers: list[Fields] = []

        def is_split() -> bool:
            answer = self._ask(node, "split")
            self.cluster.run(0)
            answers.extend(answer)
            return len(self.history.ranges) > 1 or "split" in self.unsupported

        if len(self.history.ranges) == 1 and not self._eventually(is_split):
            error = answers[-1].get("error") if answers else "no_answer"
            harm = f"an operator cannot split the topic at {node}: it gets {error}"
            self._fail(invariants.split_succeeds.__name__, harm, node=node, error=error)
            self._complete_violations()

    # Violations

    def _judge_answers(self, consumer: Consumer, withheld: list[str]) -> None:
        state = judging.state_of(self.history, consumer, withheld)
        for invariant in judging.OF_ANSWERS:
            self._judge(invariant, state, consumer)

    def _judge(self, invariant: judging.Invariant, state: State, consumer: Consumer) -> None:
        """A violation that lasts counts once. One that comes back, or changes, counts again."""
        check = invariant.__name__, consumer.name
        before, self._lasting[check] = self._lasting.get(check, set()), set()
        for record, harm in judging.violations(invariant, state, self.history):
            self._lasting[check].add((record.value, harm))
            if (record.value, harm) not in before:
                self._fail(invariant.__name__, harm, record, pages=tuple(consumer.pages))

    def _settings(self) -> list[Settings]:
        """Return the values that the control plane has had, one after the other."""
        return [settings for settings, _ in groupby(it.settings for it in self.history.commands)]

    def _judge_refresh(self, before: list[Settings], answer: Fields) -> None:
        # After a fault the refresh may have failed, and a new change may have overtaken it.
        if (
            "settings" in answer
            and not self.history.has_move((*FAULTS, "split-vnode"))
            and self._settings() == before
        ):
            outdated = [answer["node"]] if answer["settings"] != before[-1] else []
            if harm := judging.harm_of_outdated(outdated):
                self._fail(groups.a_refresh_brings_the_settings.__name__, harm, node=answer["node"])

    def _judge_changed_disks(self) -> None:
        """Judge the disks if a fault or a command may have done harm that would pass by itself."""
        faults = sum(move[0] in FAULTS for _, move in self.history.moves)
        changes = faults + len(self.history.commands)
        if faults and changes != self._changes_judged:
            self._changes_judged = changes
            self._judge_disks()

    def _judge_disks(self) -> None:
        self.cluster.ask("audit")
        consumer = self.clients.consumer
        state = judging.with_disks(judging.state_of(self.history, consumer), self.history)
        for invariant in judging.OF_DISKS:
            self._judge(invariant, state, consumer)
        self._complete_violations()

    def _fail(self, invariant: str, harm: str, record: Record | None = None, **about: Any) -> None:  # noqa: ANN401 - fields
        where = (record and record.place) or about.get("segment")
        time = self.history.events[-1]["time"]
        number = where.range if where else self.history.root
        violation = Violation(invariant, harm, time, number, record, **about)
        self.violations.append(violation)
        self.history.events.append({"kind": "violation", "time": time, "harm": harm})

    def _complete_violations(self) -> None:
        """Add the disks and the nodes' beliefs to new violations. Neither changes the run."""
        new, self._completed = range(self._completed, len(self.violations)), len(self.violations)
        if new and self._is_traced:
            self.cluster.ask("audit")
            looks = self.clients.look() if self._is_at_rest else {}
            for at in new:
                found = self.violations[at]
                self.violations[at] = replace(found, audit=self.history.audit, looks=looks)


def play(vm: Vm, schedule: Schedule, *, is_traced: bool = False) -> Run:
    """Play a schedule to its end. Raises UndecidedError."""
    run = Run(vm, schedule.setup, is_traced=is_traced)
    for move in schedule.moves:
        run.make(move)
    run.finish()
    return run
