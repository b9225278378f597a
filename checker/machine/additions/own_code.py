"""Says which of a user's code has run, since a pass shows nothing about the rest."""

import ast
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack
from types import ModuleType

from malachi_model.checker.machine.additions.own_liveness import items_of_pair
from malachi_model.checker.machine.steps.moves import HAS_EFFECT, actions_without_effect
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.machine.user_code.layers import IS_ENABLED
from malachi_model.checker.machine.user_code.user_sources import Function, plain_check
from malachi_model.checker.support.verdicts import Item, Untested
from malachi_model.checker.support.wording import listed
from malachi_model.checker.versions.branches import OUTCOMES, Kind, branches_in
from malachi_model.checker.versions.evidence import Evidence, NotingSeen, seen_in
from malachi_model.checker.versions.observing.observer import observing
from malachi_model.checker.versions.patching import OBSERVER, code_patches, patched
from malachi_model.checker.versions.probed_invariants import ProbedInvariants, items_of_invariant
from malachi_model.checker.versions.probes import Probe, ProbedModules, probes_for, unexercised

NEVER_RAN = "not exercised"
ONLY_TRIED = "only the test of recovery gets there, so add an action to the budget that does"


class OwnCode(ExitStack):
    """Within the block, a user's code leaves evidence that it runs."""

    def __init__(
        self,
        invariants: Mapping[str, Function],
        experiment: Experiment = NO_EXPERIMENT,
        modules: Sequence[ModuleType] = (),
        observed: Sequence[object] = (),
    ) -> None:
        """`observed` has the modules and functions whose code may depend on the state alone."""
        super().__init__()
        self._unobserved = self.enter_context(observing(observed))
        self.experiment = experiment
        checks = {**invariants, **experiment.always, **experiment.at_rest}
        self.probed = ProbedInvariants({name: plain_check(name, it) for name, it in checks.items()})
        self.enter_context(patched(code_patches(self.probed.codes)))
        # The invariants have probes of their own now, and so get none of these.
        lines = ProbedModules(modules, _probes_of)
        codes = lines.codes(NotingSeen())
        self.enter_context(patched(code_patches(codes)))
        running = {(it.__code__.co_filename, it.__qualname__) for it in codes}
        self._probes = [it for it in lines.points if (it.path, it.function) in running]
        observers = (vars(module).get(OBSERVER) for module in modules)
        self._ran_before = {name for it in filter(None, observers) for name in it.ran_on_loading}

    def items(self, evidence: Evidence, left_out: Collection[str] = ()) -> Iterator[Item]:
        """Yield what became of each invariant, and all other code that has not been tested."""
        of_baseline: list[str] = []
        for name, item in self._items_of_checks(evidence, left_out):
            if isinstance(item, Untested) and ("invariant", name) in self.experiment.of_baseline:
                of_baseline.append(name)
            else:
                yield item
        for name in dict.fromkeys(it.__name__ for it in self._unobserved):
            reason = "its source cannot be read: put it into a file"
            yield Untested(f"slips in {name}", reason, is_optional=True)
        idle = dict(self.idle_changes(evidence))
        called = {probe.function for probe in self._probes if evidence[probe.name]}
        for name in self.experiment.unlisted:
            if not (name in called or evidence[name]):
                idle[name] = "it replaces nothing, and is in no list such as ALWAYS or SPONTANEOUS"
        yield from (Untested(name, reason, kind=NEVER_RAN) for name, reason in idle.items())
        yield from self._actions_without_effect(evidence)
        of_baseline += (it[1] for it in self._unseen(evidence) if it in self.experiment.of_baseline)
        for probe in self._missed_probes(evidence, {name.rpartition(" ")[2] for name in idle}):
            if probe.path in self.experiment.baseline:
                of_baseline.append(probe.function)
                continue
            why = ONLY_TRIED if evidence[probe.name] else probe.missing
            title = f"part of {probe.function}" if probe.within else probe.function
            reason = f"{probe.path}:{probe.line}: {why}"
            yield Untested(title, reason, kind=NEVER_RAN, is_optional=True)
        if of_baseline:
            reason = f"the runs miss all or some of {listed([*dict.fromkeys(of_baseline)])}"
            title = f"part of the baseline {listed(self.experiment.baseline)}"
            yield Untested(title, reason, is_optional=True)

    def _items_of_checks(
        self, evidence: Evidence, left_out: Collection[str]
    ) -> Iterator[tuple[str, Item]]:
        for name, ways in self.probed.failures.items():
            if name not in left_out:
                items = items_of_invariant(name, ways, evidence, is_optional=False)
                yield from ((name, item) for item in items)
        for name, pair in self.experiment.leads_to.items():
            if name not in left_out:
                yield from ((name, item) for item in items_of_pair(pair, evidence))

    def _missed_probes(self, evidence: Evidence, named: Collection[str]) -> Iterator[Probe]:
        """Yield the untested functions and branches, apart from those of the `named` functions."""
        for probe in unexercised(self._probes, seen_in(evidence)):
            has_run = probe.within is None and probe.function in self._ran_before
            if not (has_run or probe.function in named) and self._is_in_its_files(probe):
                yield probe

    def why_idle(self, invariant: str, evidence: Evidence) -> str:
        """Return why one of the user's invariants was never exercised; "" for any other."""
        if invariant not in self.probed.failures:
            return ""
        items = items_of_invariant(
            invariant, self.probed.failures[invariant], evidence, is_optional=False
        )
        return next(
            (it.reason for it in items if isinstance(it, Untested) and not it.is_optional), ""
        )

    def _is_in_its_files(self, probe: Probe) -> bool:
        """Whether a probe is worth naming. A neighbour may have functions for other files."""
        return probe.within is not None or probe.path in self.experiment.files

    def idle_changes(self, evidence: Evidence) -> Iterator[tuple[str, str]]:
        """Yield each rule and action of the change that has not been tested, with a reason."""
        for kind, name in self._unseen(evidence):
            if (kind, name) in self.experiment.of_baseline:
                continue
            if kind == "rule":
                why = ONLY_TRIED if evidence[f"rule {name}"] else "no run calls it"
            else:
                labels = f"action {name} {IS_ENABLED}", f"{name} {HAS_EFFECT}"
                why = ONLY_TRIED if any(evidence[it] for it in labels) else "no run takes it"
            yield f"your {kind} {name}", why

    def _unseen(self, evidence: Evidence) -> list[tuple[str, str]]:
        """Return the rules and actions of which no invariant has seen an effect."""
        experiment, seen = self.experiment, seen_in(evidence)
        replaced = (it.action.__name__ for it in experiment.versions)
        taken = dict.fromkeys((*replaced, *experiment.new_actions, *experiment.new_messages))
        parts = [*(("rule", it) for it in experiment.rules), *(("action", it) for it in taken)]
        return [(kind, name) for kind, name in parts if not seen[f"{kind} {name}"]]

    def _actions_without_effect(self, evidence: Evidence) -> Iterator[Item]:
        changes = self.experiment.changes
        names = (
            *changes["replaces"]["action"],
            *changes["adds"]["action"],
            *changes["adds"]["message"],
        )
        return actions_without_effect(names, evidence)


def _probes_of(call: Probe, definition: ast.FunctionDef) -> dict[int, Probe]:
    skipped = {*OUTCOMES, Kind.ELSE}
    branches = [it for it in branches_in(definition) if not (it.is_failure or it.kind in skipped)]
    return probes_for(branches, call)
