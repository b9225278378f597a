"""Build the selected walks of `conform run`, and write them with what they leave uncovered.

    python -m bench.generators.selected_walks [--survivors [--record]]

A walk begins with calls of a script or a random run of the cluster, or in a drawn cluster. Then it
grows move by move: of several drawn moves, it takes the one that covers most for its time
(`conditions.py`, `circumstances.py`). At last each mutant that survives is tried on the openings
and moves that were not taken, and one that kills it becomes a walk too. The last
walks have real values (`real_walks.py`).

`--survivors` builds nothing, and prints the mutants that pass the shipped scenarios and walks.
`--record` also makes them the list that the tests expect. Each form takes minutes.
"""

import json
import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from random import Random

from bench.arguments import new_parser
from bench.generators.porting_walks import porting_walks
from bench.generators.real_walks import real_walks
from bench.generators.role_runs import update
from bench.generators.walk_moves import Mover, drawn_moves
from bench.generators.walk_mutants import Killers, MutatedFrontend, frontend_mutants, survivors_of
from bench.generators.walk_openings import cluster_scenarios, openings_of
from bench.generators.walk_surroundings import TOPICS
from malachi_model.checker.calls.calls import PROFILES, Mode
from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    Scenario,
    of_text,
    shipped_scenarios,
)
from malachi_model.checker.conform.frontend.scenarios.selected_walks import (
    FILE,
    PREFIX,
    decode_walk,
    selected_walk,
    selected_walk_names,
)
from malachi_model.checker.conform.frontend.scenarios.walks import (
    POLICIES,
    VNODES,
    profiles_of_walk,
)
from malachi_model.checker.rules.rules import Profile
from malachi_model.extensions.tools.mutants.mutants import Mutant
from malachi_model.reference import refreshing
from malachi_model.reference.today import keep_unlisted_heads
from malachi_model.spec.commands import CreateTopic
from testbed.checkouts import ROOT
from testbed.walks.conditions import OF_FRONTEND, OF_VIEW, Visit, watching
from testbed.walks.walk_checks import (
    UNCOVERED,
    one_sided_conditions,
    without_reads_below_a_copy,
)
from testbed.walks.walk_draft import Coverage, Draft, MadeCall
from testbed.walks.walk_lines import encode_walk

WALKS, COST = 33, 75
"""How many walks of all profiles grow, and to which `Draft.cost`.

They decide how long the scenarios of the default `conform run` take.
"""
TRIES, MOVES, LEAST_WORTH = 120, 32, 1.5
"""How often a walk may grow, of how many moves the best is taken, and what that has to add."""
RUNS, OPENING = 40, 24
"""How many random runs of the cluster are converted, and how many calls of one begin a walk."""
SPARE_CALLS = 1_200
"""How many calls that were not taken are tried on a mutant that survives."""
MODES: tuple[Mode, ...] = ("raft", "raft", "authoritative")
PLAIN_EXPIRY = """
format = "malachi-case/1"
name = "plain-expiry"
plane = {mode = "raft"}
steps = [
  {frontend = "f1", call = "open", args = {brokers = ["b1"]}},
  {frontend = "f1", call = "create_topic", args = {name = "v", bits = 1}},
  {frontend = "f1", call = "produce", args = {topic = "v", records = [{value = "v"}]}},
  {frontend = "f1", call = "authority_command", args = {command = [
    "seal_segment", [["v", 0], 0], 1, 40, 7
  ]}},
  {frontend = "f1", call = "authority_command", args = {command = [
    "register_segment", ["v", 0], [["v", 0], 1], ["b1"], 1
  ]}},
  {frontend = "f1", call = "authority_command", args = {command = [
    "delete_segment", [["v", 0], 0]
  ]}},
  {frontend = "f1", call = "put_cache"},
  {frontend = "f1", call = "drop_stale_active_segments"},
]
"""
"""The plainest case of a head that has expired: it shows whether a frontend has that safeguard."""


class Builder:
    """Builds walks on the instrumented reference. Each adds most to what is covered by then."""

    def __init__(self, visits: list[Visit]) -> None:
        self._visits, self._chance = visits, Random(0)  # noqa: S311 - the same walks each time
        self.coverage = Coverage()
        self.spare: list[tuple[Draft, MadeCall]] = []
        """Calls of openings and moves, taken or not."""

    def replay(self, scenario: Scenario) -> Draft:
        """Return a draft with the steps of a scenario."""
        draft = Draft(self._chance, scenario.backend, self._visits, self.coverage)
        for step in scenario.steps:
            draft.add_step(step)
        return draft

    def cover(self, scenario: Scenario) -> Draft:
        """Count what a scenario covers, and return it as a draft."""
        draft = self.replay(scenario)
        self.coverage.add(mark for call in draft.calls for mark in call.marks)
        return draft

    def gain(self, calls: Iterable[MadeCall]) -> float:
        """Return what calls add to the coverage."""
        return self.coverage.gain(mark for call in calls for mark in call.marks)

    def grow_walks(self, openings: Sequence[Scenario]) -> Iterator[Scenario]:
        """Yield the walks: some with the best opening that is left, and some of one profile."""
        whole = [self.replay(without_idle_calls(self.replay(each))) for each in openings]
        self.spare += [(draft, call) for draft in whole for call in draft.calls]
        left = dict(zip(whole, openings, strict=True))
        for profile in PROFILES[2:]:
            alone = self._drawn_cluster(profiles_of_walk(profile))
            yield self._grow(alone, f"drawn calls of the profile {profile}")
        for number in range(WALKS):
            if number % 5:
                yield self._grow(self._drawn_cluster(frozenset(PROFILES)), "drawn calls")
                continue
            best = max(left, key=lambda each: self.gain(each.calls[:OPENING]))
            steps = tuple(best.steps[: best.calls[:OPENING][-1].steps])
            opening = replace(left.pop(best), steps=steps)
            yield self._grow(self.replay(opening), f"calls from {opening.about}, then drawn ones")

    def _drawn_cluster(self, profiles: frozenset[Profile]) -> Draft:
        """Return a draft whose frontend opens in a cluster with a drawn past."""
        chance = self._chance
        ring = VNODES if chance.randrange(4) == 0 else VNODES[:1]
        begun = new_backend(chance.choice(MODES), ring, POLICIES)
        mover = Mover(Draft(chance, begun, self._visits, self.coverage))
        mover.draft.profiles = profiles
        mover.draft.clock = chance.choice((100, 1_700_000_000_000))
        for topic in TOPICS[: chance.choice((1, 2, 2, 3))]:
            mover.send(CreateTopic(topic, chance.choice((2, 3, 8, 32))))
        for _ in range(chance.choice((0, 1, 2))):
            mover.split_or_merge(chance.choice(mover.draft.active_ranges()))
        for _ in range(chance.choice((0, 1, 3))):
            mover.let_others_act()
        mover.open()
        return mover.draft

    def _best_of(self, moves: Iterable[Draft], draft: Draft) -> Draft:
        """Return the move that adds most for its cost, or the draft if none adds enough."""
        done = len(draft.calls)
        worths = {it: self.gain(it.calls[done:]) / (it.cost - draft.cost) for it in moves}
        return max([draft, *worths], key=lambda each: worths.get(each, LEAST_WORTH))

    def _grow(self, draft: Draft, about: str) -> Scenario:
        """Add the best moves to a draft until its time is used up, and return it as a walk."""
        idle, done = set[int](), 0
        for _ in range(TRIES):
            for call in draft.calls[done:]:
                if is_idle(call) and not self.gain([call]):
                    idle.add(call.steps - 1)
                self.coverage.add(call.marks)
            done = len(draft.calls)
            if draft.cost - len(idle) >= COST:
                break
            moves = drawn_moves(draft, MOVES)
            self.spare += [(each, each.calls[-1]) for each in moves[::3]]
            draft = self._best_of(moves, draft)
        steps = [step for at, step in enumerate(draft.steps) if at not in idle]
        return Scenario("", draft.begun, (*steps, *closing_steps(draft)), (), about)


def is_idle(call: MadeCall) -> bool:
    """Return whether a call changes neither the frontend nor the cluster."""
    backends = (each.backend for each in call.did.exchanges)
    return call.did.front == call.front and all(each is call.backend for each in backends)


def without_idle_calls(draft: Draft) -> Scenario:
    """Return a draft without each idle call that repeats what an earlier one covers."""
    seen, idle = set[object](), set[int]()
    for call in draft.calls:
        if is_idle(call) and seen.issuperset(call.marks):
            idle.add(call.steps - 1)
        seen.update(call.marks)
    steps = (step for at, step in enumerate(draft.steps) if at not in idle)
    return replace(draft.as_scenario(), steps=tuple(steps))


def closing_steps(draft: Draft) -> tuple[Step, ...]:
    """Return `PLAIN_EXPIRY` if a head has expired in the draft: only both together show a bug."""
    drop = refreshing.drop_stale_active_segments
    fronts = (each.front for each in draft.calls if each.asked.operation.name == drop.__name__)
    has_expiry = any(keep_unlisted_heads(drop, each) != drop(each) for each in fronts)
    return of_text("plain-expiry", PLAIN_EXPIRY).steps if has_expiry else ()


def killing_drafts(builder: Builder, mutants: Iterable[Mutant]) -> dict[Draft, Mutant]:
    """Find a short draft for each mutant that a spare call kills, unless an earlier one does."""
    spare = Killers(sorted(builder.spare, key=lambda each: each[0].cost), SPARE_CALLS)
    taken: dict[Draft, Mutant] = {}
    for mutant in mutants:
        if survivors_of([mutant], taken) and (draft := spare.killer_of(mutant)) is not None:
            taken[draft] = mutant
    return taken


def shortest_killer(draft: Draft, mutant: Mutant) -> Scenario:
    """Return a draft as a walk, without its idle calls if it still kills a mutant then."""
    walk = draft.as_scenario(about=f"calls that kill the mutant {mutant.name}")
    frontend = MutatedFrontend(mutant)
    idle = {call.steps - 1 for call in draft.calls[:-1] if is_idle(call)}
    steps = tuple(step for at, step in enumerate(walk.steps) if at not in idle)
    return next(each for each in (replace(walk, steps=steps), walk) if frontend.fails(each))


def build() -> None:
    """Build the walks, and write them."""
    openings = [*cluster_scenarios(RUNS)]
    with watching((*OF_FRONTEND, *OF_VIEW)) as visits:
        builder = Builder(visits)
        drafts = [*map(builder.cover, shipped_scenarios())]
        print(f"the handwritten scenarios cover {builder.coverage.pairs:,} pairs", flush=True)
        seen = [each for run in openings for each in openings_of(run, builder.replay)]
        found = [*builder.grow_walks(seen)]
        print(f"with the walks, {builder.coverage.pairs:,}", flush=True)
        drafts += map(builder.replay, found)
    every = frontend_mutants()
    mutants = survivors_of(every, drafts)
    killers = killing_drafts(builder, mutants)
    found += (shortest_killer(draft, mutant) for draft, mutant in killers.items())
    found = [*map(without_reads_below_a_copy, found), *real_walks()]
    named = [replace(each, id=f"{PREFIX}{number}") for number, each in enumerate(found, 1)]
    lines = [json.dumps(line, separators=(",", ":")) for it in named for line in encode_walk(it)]
    (ROOT / "checker/generated" / FILE).write_text("\n".join(lines) + "\n", "utf-8")
    walks = (decode_walk(encode_walk(each)) for each in (*named, *porting_walks()))
    stored = [*shipped_scenarios(), *walks]
    survivors = [each.name for each in surviving_mutants(stored, mutants)]
    uncovered = {"conditions": one_sided_conditions(stored), "mutants": survivors}
    UNCOVERED.write_text(json.dumps(uncovered, indent=1) + "\n", "utf-8")
    calls = sum(isinstance(step, BrokerCall) for each in named for step in each.steps)
    left = f"{len(survivors)} of {len(every):,} mutants survive"
    print(f"{len(named)} walks with {calls:,} calls; {left}")


def surviving_mutants(scenarios: Iterable[Scenario], mutants: Iterable[Mutant]) -> list[Mutant]:
    """Return the mutants that pass all these scenarios."""
    with watching(OF_FRONTEND, has_circumstances=False) as visits:
        drafts = [*map(Builder(visits).replay, scenarios)]
    return survivors_of(mutants, drafts, plays=len(drafts))


def main() -> None:
    """Build the walks, or print their survivors."""
    parser = new_parser(__doc__)
    parser.add_argument("--survivors", action="store_true")
    parser.add_argument("--record", action="store_true")
    options = parser.parse_args()
    # A mutant may look at only some entries of a map, and their order depends on the hash seed.
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.execve(sys.executable, sys.orig_argv, os.environ | {"PYTHONHASHSEED": "0"})  # noqa: S606 - this program
    if not options.survivors:
        build()
        return
    scenarios = [*shipped_scenarios(), *map(selected_walk, selected_walk_names())]
    names = [mutant.name for mutant in surviving_mutants(scenarios, frontend_mutants())]
    print(*names, sep="\n")
    if options.record:
        update(UNCOVERED, "mutants", names)


if __name__ == "__main__":
    main()
