"""Turns the random run in which a surviving mutant does harm into a default test."""

import json
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Protocol

from bench.generators.role_runs import SURVIVORS, update
from bench.generators.selected_walks import Builder, closing_steps
from bench.generators.walk_mutants import MutatedFrontend, frontend_mutants
from bench.generators.walk_openings import openings_of, scenario_of_scope
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.selected_walks import (
    FILE,
    PREFIX,
    decode_walk,
    selected_walk_names,
)
from malachi_model.checker.model.cases.case_files import StepError
from malachi_model.checker.model.cases.transcripts import RecordingError
from malachi_model.checker.model.malachi.random.shrinking import script_of
from malachi_model.checker.model.malachi.scopes.naming import name_of_run
from malachi_model.checker.model.parallel.campaign import ClusterSampler
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.random.random_runs import Run, play_seed
from malachi_model.extensions.target.model.random.simplifying import (
    MOST_STEPS,
    Simplifier,
    Variant,
    variant_of,
)
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.report.target_runs import save_run
from malachi_model.extensions.target.roles.default_runs import CASES, SELECTED, plays_named
from malachi_model.extensions.target.roles.trials import Play, Trial, play_saved
from malachi_model.extensions.tools.mutants.mutants import Mutant
from testbed.checkouts import ROOT
from testbed.mutants.mutant_watch import function_of, mutated_code, with_code
from testbed.mutants.role_mutants import ROLES, InMemory, MutatedRole, case_name_of, target_mutants
from testbed.walks.walk_checks import UNCOVERED, without_reads_below_a_copy
from testbed.walks.walk_lines import encode_walk


class Gaps(Protocol):
    """The surviving mutants of one protocol, its random runs, and its default tests."""

    def survivors(self) -> list[Mutant]:
        """Return the listed survivors that today's source still has."""

    def broken_in(self, seed: int) -> frozenset[str]:
        """Return the invariants that the run of a seed breaks. Raises ModelError."""

    def close(self, mutant: Mutant, seed: int) -> bool:
        """Make a default test of a mutant's failing run. Return whether that kills it."""


class DocumentedGaps:
    """Those of the documented frontend. A new test is a selected walk."""

    def __init__(self) -> None:
        self._sampler = ClusterSampler(frozenset())
        self._listed: list[str] = json.loads(UNCOVERED.read_text("utf-8"))["mutants"]
        self._shipped = sum(name.removeprefix(PREFIX).isdigit() for name in selected_walk_names())
        self._added: list[Scenario] = []

    def survivors(self) -> list[Mutant]:
        """See `Gaps`."""
        return [each for each in frontend_mutants() if each.name in self._listed]

    def broken_in(self, seed: int) -> frozenset[str]:
        """See `Gaps`."""
        return self._sampler.new_violations(self._sampler.play(seed))

    def close(self, mutant: Mutant, seed: int) -> bool:
        """See `Gaps`."""
        frontend = MutatedFrontend(mutant)
        if not any(map(frontend.fails, self._added)):
            walk = next(filter(frontend.fails, self._walks(mutant, seed)), None)
            if walk is None:
                return False
            self._added.append(walk)
            with (ROOT / "checker/generated" / FILE).open("a", encoding="utf-8") as file:
                for line in encode_walk(walk):
                    print(json.dumps(line, separators=(",", ":")), file=file)
        self._listed.remove(mutant.name)
        update(UNCOVERED, "mutants", self._listed)
        return True

    def _walks(self, mutant: Mutant, seed: int) -> Iterator[Scenario]:
        """Yield the failing run as each of its frontends sees it."""
        about = f"calls from a run that the mutant {mutant.name} breaks"
        try:
            run = self._calls_in(mutant, seed, about)
        except RecordingError:
            return
        name, replay = f"{PREFIX}{self._shipped + len(self._added) + 1}", Builder([]).replay
        for seen in openings_of(run, replay):
            walk = replace(seen, id=name, steps=(*seen.steps, *closing_steps(replay(seen))))
            yield decode_walk(encode_walk(without_reads_below_a_copy(walk)))

    def _calls_in(self, mutant: Mutant, seed: int, about: str) -> Scenario:
        try:
            # Only a run that fails in the final audit has the calls of that audit.
            with with_code(function_of(mutant), mutated_code(mutant)):
                return scenario_of_scope(name_of_run(self._sampler.shrink_run(seed), ()), about)
        except Exception:  # noqa: BLE001 - whatever the mutant raises
            return scenario_of_scope(name_of_run(script_of(self._sampler.play(seed)), ()), about)


class TargetGaps:
    """Those of the target's roles. A new test is a stored counterexample."""

    def __init__(self) -> None:
        self._listed: dict[str, str] = json.loads(SURVIVORS.read_text("utf-8"))
        self._added: list[tuple[str, str]] = []
        """Each is a role and the name of a run."""

    def survivors(self) -> list[Mutant]:
        """See `Gaps`."""
        return [each for each in target_mutants() if each.name in self._listed]

    def broken_in(self, seed: int) -> frozenset[str]:
        """See `Gaps`."""
        return play_seed(seed).broken

    def close(self, mutant: Mutant, seed: int) -> bool:
        """See `Gaps`."""
        if not any(_stored_run_kills(mutant, *each) for each in self._added):
            run = short_run_that_kills(mutant, _run_with(mutant, seed))
            if run is None:
                return False
            name = case_name_of(mutant)
            about = f"A role has the mistake `{mutant.change}` (mutant {mutant.name})."
            save_run(CASES, run, name, about)
            for role in (it for it in ROLES if _stored_run_kills(mutant, it, name)):
                self._added.append((role, name))
                update(SELECTED, role, [*json.loads(SELECTED.read_text("utf-8"))[role], name])
        del self._listed[mutant.name]
        SURVIVORS.write_text(json.dumps(self._listed, indent=1) + "\n", "utf-8")
        return True


def _run_with(mutant: Mutant, seed: int) -> Run:
    """Return the run of a seed with a mutant, or without the mutant if that raises an error."""
    try:
        with with_code(function_of(mutant), mutated_code(mutant)):
            return play_seed(seed)
    except Exception:  # noqa: BLE001 - whatever the mutant raises
        return play_seed(seed)


def short_run_that_kills(mutant: Mutant, run: Run) -> Run | None:
    """Shrink a run for as long as some role with a mutant fails it, or return None if none does.

    The shrinker plays its candidates as `conform run --role` does, and not as `check` does. There,
    the first wrong message or exception already fails the role, which is often hundreds of steps
    before an invariant is violated.
    """
    for role in ROLES:
        mutated = MutatedRole(mutant, role)
        if (failed := _up_to_failure(mutated, variant_of(run))) is not None:
            return _simplified(mutated, failed)
    return None


def _simplified(mutated: MutatedRole, failed: Run) -> Run:
    budget = MOST_STEPS

    def attempt(variant: Variant) -> Run | None:
        nonlocal budget
        budget -= len(variant.moves)
        return _up_to_failure(mutated, variant)

    return Simplifier(failed, attempt, lambda: budget > 0).simplify()


def _up_to_failure(mutated: MutatedRole, variant: Variant) -> Run | None:
    """Return a variant's run up to the step at which a mutant fails, if that makes a valid test."""
    trial = Trial(InMemory([mutated.role], mutated.step), variant.layout, kills=False)
    player = Player(variant.layout, trial.roles)
    try:
        trial.cast.form()
        variant.take(player)
    except Exception:  # noqa: BLE001 - a violation, or whatever the mutant raises
        run = Run.of(player)
        return run if _kills(mutated, partial(play_saved, variant.layout, run.script)) else None
    return None


def _stored_run_kills(mutant: Mutant, role: str, name: str) -> bool:
    return _kills(MutatedRole(mutant, role), plays_named([role], [name])[name])


def _kills(mutated: MutatedRole, play: Play) -> bool:
    """Whether a role fails a run with a mutant, and passes it without."""
    try:
        return mutated.fails(play) and not play(InMemory([mutated.role], Roles().step)).failure
    except StepError:
        # Shrinking can give a request a number that its client has used, which no case may do.
        return False
