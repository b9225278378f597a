"""Runs the loops of the traced search, and decides on their reductions.

The search has *passes*. Each begins at the initial state, and keeps the trees of the one before:

1. The first has only symmetry, so its counts are exact.
2. If that stores over `EXACT_STATES` states, the next adds absorption and dominance.
3. If a pass finds that one of its reductions does not apply, the next does without it.
4. After a violation or an error, a pass without reductions finds a shortest run to it.
"""

from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

from malachi_model.checker.machine.searching import growth
from malachi_model.checker.machine.searching.budget_bits import Budget
from malachi_model.checker.machine.searching.numbering import mirror_image
from malachi_model.checker.machine.searching.traced_state import UnfollowedError, calling_trees
from malachi_model.checker.machine.searching.tracer import Tracer
from malachi_model.checker.machine.steps.moves import FAILED
from malachi_model.checker.machine.steps.variables import fields_of, values_of
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.compiled.budget import NEARLY_FULL, disk_full_text, memory_budget
from malachi_model.checker.search.compiled.scouts import Scouts
from malachi_model.checker.search.compiled.tree_checkpoints import TreeKeeper
from malachi_model.checker.search.explore.handover import checkpoint_folder
from malachi_model.checker.search.explore.options import Options
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.search.report import Limits, Progress
from malachi_model.checker.support.errors import NoMachineCodeError
from malachi_model.checker.support.process_memory import resident_bytes
from malachi_model.reference.machine.state import State
from malachi_model.spec.typed import Typed

EXACT_STATES = 1_000_000
INTERPRETED_STATES = 100
"""After so many stored states, it is worth compiling the loops."""
LONELY_STATES = 20_000
"""After so many stored states, it is worth starting the scouts."""
BATCH = 1024
"""The most states that are expanded between two looks at the limits."""
REDUCTIONS = {k.SYMMETRY: "symmetry", k.ABSORPTION: "absorption", k.DOMINANCE: "dominance"}
COUNTERS = (k.NEXT, k.STATES, k.TRANSITIONS, k.ARRIVED, k.BLOCKED, k.PAID)
"""The fields of the loops that say how far a pass has come."""


class Passes:
    """One search of the machine."""

    def __init__(
        self, model: Model, start: State, limits: Limits, options: Options, *, watches_random: bool
    ) -> None:
        self.model, self.limits, self.options = model, limits, options
        self._memory = memory_budget(options.memory, options.spill, options.warn)
        self.tracer = Tracer(start, model.laws, self._memory.folder, watches_random=watches_random)
        self.trees, self.fields = self.tracer.trees, self.tracer.trees.fields
        self.budget = Budget(model, self.trees, self.tracer.numbering)
        self.reductions = {k.SYMMETRY} if _is_symmetric(start) else set()
        self.refuted: set[int] = set()
        """The reductions that do not apply."""
        self.starts = [0]
        """For each depth, the number of states at smaller depths."""
        self._layer_end = 0
        """The number of the first stored state that is deeper than those being expanded."""
        self.stopped_by: str | None = None
        self._may_compile = True
        self._keeper = None
        self._seen_before: list[str] = []
        if folder := checkpoint_folder(model, options):
            self._keeper = TreeKeeper(folder, model, self.trees, options.checkpoint_seconds)

    @property
    def stored(self) -> int:
        """The number of states that this pass has stored."""
        return self.trees.tables[k.VISITS].count

    def search(self) -> int:
        """Search, and return the status with which the last pass has ended."""
        try:
            with calling_trees(self.tracer.numbering.start):
                return self._make_passes()
        except MemoryError:
            self.stopped_by = "memory"
        except OSError as error:
            self._warn(disk_full_text(self._memory.folder or self.options.checkpoint, error))
            self.stopped_by = "disk"
        return 0

    def path_to(self, number: int) -> list[Parts]:
        """Return the states on the way to a stored one, without the initial state."""
        path: list[Parts] = []
        while number > 1:
            vector, mail, _, number, low, high = self.trees.tables[k.VISITS].row(number)
            state = self.tracer.numbering.state(self.trees.tables[k.VECTORS].row(vector), mail)
            path.append({**values_of(state), **self.budget.decode(high << 32 | low), FAILED: ()})
        return path[::-1]

    @property
    def folder(self) -> Path | None:
        """Where large tables go if they are to be in files."""
        return self._memory.folder

    def limit_passed(self, states: int) -> str | None:
        """Return the limit at which a search of so many states has to stop, or None."""
        return self.limits.passed(states) or self._lack_of_memory()

    def seen(self) -> list[str]:
        """Return the evidence of the code whose effect was seen, also before a checkpoint."""
        return sorted(self.tracer.seen().union(self._seen_before))

    def discard_checkpoint(self) -> None:
        """Remove the checkpoint, from which the search of whole states could not resume."""
        if self._keeper is not None:
            self._keeper.discard()

    def _make_passes(self) -> int:
        self._choose_kernels()
        self.tracer.put_start()
        self.trees.put(k.BROKEN, [0] * self.fields[k.INVARIANTS_END])
        status = 0 if self._resume() else self._begin_pass()
        while True:
            with closing(Scouts(self.trees, self.options.workers)) as scouts:
                status = status or self._finish_pass(scouts)
            if status == k.NOT_SYMMETRIC:
                self.refuted.add(k.SYMMETRY)
            elif status == k.NOT_ABSORBING:
                self.refuted.add(k.ABSORPTION)
            elif self.reductions and (status == k.RAISED or self.fields[k.CULPRIT]):
                self.refuted.update(REDUCTIONS)
                # A limit must not hide a violation that is known to be there.
                self.limits = replace(self.limits, max_states=None, max_seconds=None)
            elif status == k.FULL:
                self.reductions |= self._further_reductions()
            else:
                break
            self.reductions -= self.refuted
            status = self._begin_pass()
        if not status:
            self._write_checkpoint()
        return status

    def _further_reductions(self) -> set[int]:
        # Dominance may drop the only runs that use up a budget, so those have to be known.
        is_each_reached = all(map(self.budget.states_reaching, self.budget.goals))
        wanted = {k.ABSORPTION, k.DOMINANCE} if is_each_reached else {k.ABSORPTION}
        return wanted - self.refuted - self.reductions

    def _begin_pass(self) -> int:
        """Store the initial state, and nothing else."""
        fields, trees = self.fields, self.trees
        trees.forget_states()
        for field in (k.NEXT, k.STATES, k.TRANSITIONS, k.CULPRIT, k.FAILS_AT_REST):
            fields[field] = 0
        self._apply_reductions()
        self.budget.count_from([0] * len(self.budget.goals))
        trees.put(k.BROKEN, [0] * fields[k.INVARIANTS_END])
        self.tracer.put_start()
        status = trees.call("visit_first", {k.RESULT: self.budget.initial})
        self.starts, self._layer_end, fields[k.NEXT] = [0], 1, 1
        return status

    def _apply_reductions(self) -> None:
        for reduction in REDUCTIONS:
            self.fields[reduction] = reduction in self.reductions

    def _finish_pass(self, scouts: Scouts) -> int:
        """Expand layer by layer. The status is `FULL` if it is time for more reductions."""
        fields = self.fields
        while fields[k.NEXT] <= self.stored:
            is_layer_done = fields[k.NEXT] == self._layer_end
            if fields[k.CULPRIT] and (is_layer_done or self.reductions):
                break
            if is_layer_done:
                self.starts.append(fields[k.STATES])
                self._layer_end = self.stored + 1
            self.stopped_by = self.limit_passed(fields[k.STATES])
            if self.model.termination and len(self.starts) > growth.STEPS:
                self.stopped_by = growth.ENDLESS
            if self.stopped_by:
                break
            if self.stored > EXACT_STATES and self._further_reductions():
                return k.FULL
            self.limits.report_progress(self._progress)
            self._choose_kernels()
            if self._keeper is not None and self._keeper.is_due():
                scouts.halt()
                self._write_checkpoint()
            if self.stored > LONELY_STATES:
                scouts.start()
            end = min(self._layer_end, fields[k.NEXT] + (BATCH if self.trees.is_compiled else 1))
            if status := self.trees.call("expand_states", {k.END: end}):
                return status
        return 0

    def _choose_kernels(self) -> None:
        is_large = self.stored > INTERPRETED_STATES or self.options.engine == "compiled"
        is_large |= self.options.resume
        if self._may_compile and not self.trees.is_compiled and (is_large or not self.stored):
            try:
                self.trees.use_machine_code(self.options.warn, may_compile=is_large)
            except NoMachineCodeError as error:
                if is_large:
                    self._warn(f"{error}. {self.model.name} is searched in plain Python: slower")
                    self._may_compile = False

    def _lack_of_memory(self) -> str | None:
        most, folder = self._memory.most, self._memory.folder
        if not self.trees.is_compiled and self.stored <= INTERPRETED_STATES:
            return None
        if folder is not None and resident_bytes() > most * NEARLY_FULL:
            self.trees.release_ram()
        if resident_bytes() <= most:
            return None
        advice = "" if folder else ": --memory SIZE keeps what does not fit on the disk"
        self._warn(f"the search needs more than the {most >> 20:,} MB that are there{advice}")
        return "memory"

    def _write_checkpoint(self) -> None:
        if self._keeper is None or self.fields[k.CULPRIT]:
            return
        position = {
            "counters": [self.fields[field] for field in COUNTERS],
            "goals": list(map(self.budget.states_reaching, self.budget.goals)),
            "reductions": sorted(self.reductions),
            "refuted": sorted(self.refuted),
            "starts": self.starts,
            "layer_end": self._layer_end,
            "seen": self.seen(),
        }
        self._keeper.write(position)

    def _resume(self) -> bool:
        """Go on from the checkpoint, if that is asked for and there is one."""
        if self._keeper is None or not self.options.resume:
            return False
        if self._keeper.is_of_another_search():
            raise UnfollowedError("the search that wrote the checkpoint did not trace the code")
        position: dict[str, Any] | None = self._keeper.resume()
        if position is None:
            self._warn(f"no checkpoint in {self._keeper.folder}: the search begins anew")
            return False
        for field, count in zip(COUNTERS, position["counters"], strict=True):
            self.fields[field] = count
        self.budget.count_from(position["goals"])
        self.reductions, self.refuted = set(position["reductions"]), set(position["refuted"])
        self.starts, self._layer_end = position["starts"], position["layer_end"]
        self._seen_before = position.get("seen", [])
        self._apply_reductions()
        return True

    def _progress(self, seconds: float) -> Progress:
        transitions, calls = self.fields[k.TRANSITIONS], self.tracer.calls
        return Progress(
            model=self.model.name,
            layer=len(self.starts) - 2,
            states=self.fields[k.STATES],
            transitions=transitions,
            frontier=self._layer_end - self.fields[k.NEXT],
            rule_calls=calls,
            lookups=transitions + calls,
            misses=calls,
            seconds=seconds,
        )

    def _warn(self, what: str) -> None:
        if self.options.warn is not None:
            self.options.warn(what)


def _is_symmetric(start: State) -> bool:
    """Whether the initial state is its own mirror image."""
    fronts = [start.frontends[name] for name in start.constants.frontends[:2]]
    values = [*fronts, *(getattr(start, name) for name in fields_of(start))]
    is_pair = len(fronts) > 1 and Typed(fronts[:1]) == Typed(fronts[1:]) and not start.network
    return is_pair and all(mirror_image(value) == value for value in values)
