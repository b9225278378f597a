"""Does the default `check` still catch the stored bugs that the default of b518dc47 caught?

    python -m bench.detection.default_catches [--most-seconds N] [--only PATTERN] [KIND ...]

Trying every bug in every part of the check would take days. So each bug meets the parts of today's
default first, the cheapest first, until one of them breaks an invariant. Only a bug that survives
them all meets the parts that b518dc47 had in its default and that have moved to `--deep`. A row
gives one of these outcomes, with the part that decided it:

    kept       today's default catches the bug
    LOST       only a part that has moved catches it; the benchmark then fails
    missed     neither default catches it
    undecided  the CPU time for this bug ran out

The kinds `seeded` and `interactions` replace a function in memory. The others edit a copy of the
source, so they also get the edit-guided runs, as a user's edit would. They are `reported`, `blind`,
`blind-target` and `changes`, and four that were written to test the proofs or the conformance
tests: `large`, `lossy`, `role-changes` and `frontend`. If a bug names a default scope that shows
it, that scope comes first. Only a broken invariant counts, and no changed number.
"""

import argparse
import os
import re
import resource
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import cached_property, partial
from itertools import chain
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from malachi_model.checker.check.campaigns import Campaign, campaigns_for
from malachi_model.checker.check.edit_check import EditCheck
from malachi_model.checker.check.searching import job_of, recorded_states
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.parallel.campaign import ClusterSampler, Tally
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES
from malachi_model.checker.protocols.protocols import (
    DOCUMENTED,
    REPAIRED,
    Protocol,
    protocol_of,
)
from malachi_model.checker.rules.rules import RAFT, Rules, with_changes
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.report import collector_paused
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.versions.rule_edits import rule_edit
from malachi_model.extensions.target.commands.protocol import TARGET
from malachi_model.reference.variants import add_repairs
from testbed.checkouts import ROOT, Checkout, cpu_seconds_of_children, reported_faults
from testbed.defects import blind_defects, large_defects
from testbed.defects.interactions import HARMFUL
from testbed.releases import released
from testbed.stored_edits import DATA, Edit, edits_in, listed_edits

RELEASE = "b518dc47"
RUNS_OF_THE_RELEASE = {"documented": 850, "repaired": 850, "target": 1_000}
FIRST_SEEDS = 40
"""Most bugs show within so many runs, which cost less than the small scopes together."""
SMALL_STATES = 1_000
MALACHI = (DOCUMENTED, REPAIRED)

Part = tuple[str, Callable[[], bool]]
"""The name of a part of the check, and a function that returns whether it catches the bug."""


@dataclass(frozen=True)
class Bug:
    """A stored bug, and how to put it into the rules."""

    name: str
    protocols: Sequence[Protocol]
    """The protocols that run the wrong code."""
    scope: str = ""
    """A scope that is known to show it."""
    defect: Defect | None = None
    """The replacement of a function, if the bug is no edit of the source."""
    edit: Callable[[Checkout], AbstractContextManager[None]] = field(
        default=lambda _: nullcontext()
    )


def seeded_defects() -> Iterator[Bug]:
    """Yield our own defects of the documented rules."""
    return (Bug(name, MALACHI, each.scope, each) for name, each in DEFECTS_BY_NAME.items())


def interactions() -> Iterator[Bug]:
    """Yield the defects that need several mechanisms to interact."""
    for function, rule, scope in HARMFUL:
        yield Bug(function.__name__, MALACHI, scope, Defect(function, rule, scope, caught_by=""))


def reported() -> Iterator[Bug]:
    """Yield the published bugs of other systems."""
    for fault, file, _, text in reported_faults(ROOT):
        edit = partial(Checkout.edited, name=file, text=text)
        yield Bug(fault["name"], MALACHI, fault["scope"], edit=edit)


def blind() -> Iterator[Bug]:
    """Yield the blind defects of the documented rules and of the repairs."""
    for each in blind_defects.DEFECTS:
        protocols = (REPAIRED,) if each["file"] == "reference/repairs.py" else MALACHI
        yield Bug(each["name"], protocols, edit=partial(_with_blind_defect, each))


def blind_in_target() -> Iterator[Bug]:
    """Yield the blind defects of the target's roles."""
    return map(_bug_of, edits_in(blind_defects.OF_THE_TARGET))


def harmful_changes() -> Iterator[Bug]:
    """Yield the harmful changes of a design, each for the protocols whose rules it edits."""
    harmful = (edit for edit in listed_edits() if "broken" in edit.expected)
    # The release did not check today's Malachi.
    return (_bug_of(edit) for edit in harmful if edit.protocol != "today")


def large_numbers() -> Iterator[Bug]:
    """Yield the defects that need huge numbers, with which `prove --repaired` is tested."""
    for each in large_defects.DEFECTS:
        protocols = (REPAIRED,) if each["function"].startswith("repairs.") else MALACHI
        yield Bug(each["function"], protocols, edit=partial(_with_large_defect, each))


def lossy_edits() -> Iterator[Bug]:
    """Yield the edits of the target that lose records, with which the proof is tested."""
    return (_bug_of(edit) for edit in listed_edits() if edit.name.startswith("lossy_edits/"))


def role_changes() -> Iterator[Bug]:
    """Yield the mistakes in one role, with which `conform run --role` is tested."""
    return (_bug_of(edit) for edit in edits_in(DATA / "role_changes") if "harmful" in edit.name)


def frontend_mistakes() -> Iterator[Bug]:
    """Yield the mistakes in the documented frontend, with which `conform run` is tested."""
    return map(_bug_of, edits_in(DATA / "frontend_defects.toml"))


KINDS = {
    "seeded": seeded_defects,
    "interactions": interactions,
    "reported": reported,
    "blind": blind,
    "blind-target": blind_in_target,
    "changes": harmful_changes,
    "large": large_numbers,
    "lossy": lossy_edits,
    "role-changes": role_changes,
    "frontend": frontend_mistakes,
}


def _bug_of(edit: Edit) -> Bug:
    return Bug(edit.name, (TARGET,) if edit.is_of_target else MALACHI, edit=edit.applied_to)


def _with_blind_defect(defect: dict[str, str], copy: Checkout) -> AbstractContextManager[None]:
    return copy.edited(defect["file"], blind_defects.text_with(defect, copy.root))


def _with_large_defect(defect: dict[str, str], copy: Checkout) -> AbstractContextManager[None]:
    return _with_blind_defect(large_defects.source_edit(defect), copy)


@dataclass(frozen=True, kw_only=True)
class DefectiveSampler(ClusterSampler):
    """Plays the random runs with one function replaced."""

    defect: Defect

    @cached_property
    def rules(self) -> Rules:
        """The reference's functions, with the defect, and the repairs on top of it."""
        return add_repairs(with_changes(RAFT, self.defect.changes), self.repairs)


def kept_parts(bug: Bug) -> Iterator[Part]:
    """Yield the parts of today's default, those first that are most likely worth their time."""
    default = (it for it in ALL_SCOPES if it.level is Level.QUICK and not it.is_archived)
    scopes = sorted(
        (it for it in default if protocol_of(it) in bug.protocols),
        key=recorded_states,
    )
    own = [it for it in scopes if parse_name(it.name).base == parse_name(bug.scope).base]
    small = [it for it in scopes if it not in own and recorded_states(it) < SMALL_STATES]
    most = max(len(each.seeds(Level.QUICK)) for each in bug.protocols)

    def runs(seeds: range) -> Iterator[Part]:
        for seed in seeds:
            for protocol in bug.protocols:
                if seed in protocol.seeds(Level.QUICK):
                    yield _run(bug, protocol, seed)

    yield from _searches(bug, own)
    yield from runs(range(FIRST_SEEDS))
    yield from _searches(bug, small)
    if bug.defect is None:
        yield "the edit-guided runs", partial(_breaks_near_edit, bug.protocols)
    yield from runs(range(FIRST_SEEDS, most))
    yield from _searches(bug, (it for it in scopes if it not in own and it not in small))


def moved_parts(bug: Bug) -> Iterator[Part]:
    """Yield the parts that the release had in its default, and that today's lacks."""
    names = {row["name"] for row in released(RELEASE, "scopes")["scopes"] if row["default"]}
    moved = (it for it in ALL_SCOPES if it.name in names and it.level is not Level.QUICK)
    scopes = sorted((it for it in moved if protocol_of(it) in bug.protocols), key=recorded_states)
    yield from _searches(bug, scopes)
    for protocol in bug.protocols:
        for seed in range(len(protocol.seeds(Level.QUICK)), RUNS_OF_THE_RELEASE[protocol.name]):
            yield _run(bug, protocol, seed)


def _searches(bug: Bug, scopes: Iterable[Scope]) -> Iterator[Part]:
    # `Defect.put_into` cannot build a scope of the state machine.
    usable = (scope for scope in scopes if bug.defect is None or not scope.machine)
    return ((scope.name, partial(_breaks_in_scope, bug, scope)) for scope in usable)


def _run(bug: Bug, protocol: Protocol, seed: int) -> Part:
    return f"{protocol.name} seed {seed}", partial(_breaks_in_run, bug, protocol, seed)


def _breaks_in_scope(bug: Bug, scope: Scope) -> bool:
    model = scope.build() if bug.defect is None else bug.defect.put_into(scope.name)
    return job_of(scope, is_bounded=True).search(model).trace is not None


def _breaks_in_run(bug: Bug, protocol: Protocol, seed: int) -> bool:
    sampler, tally = protocol.sampler(), Tally()
    if bug.defect is not None:
        sampler = DefectiveSampler(frozenset(protocol.repairs), defect=bug.defect)
    (sample,) = Campaign(protocol, range(seed, seed + 1)).samples()
    is_of_check = seed in protocol.seeds(Level.QUICK)
    sampler.count_run(sample.played_seeds()[0] if is_of_check else seed, tally)
    return tally.after_experiments().failing is not None


def _breaks_near_edit(protocols: Sequence[Protocol]) -> bool:
    edit = rule_edit()
    assert edit is not None, "the bug is an edit of the recorded rules"
    campaigns = campaigns_for(Level.QUICK, protocols, None).campaigns
    return EditCheck(edit, campaigns, "").play(1, None) is not None


def outcome_here(bug: Bug) -> str:
    """Return the outcome of a bug, in a process whose source has the bug's edit, if any."""
    kept = (("kept", part) for part in kept_parts(bug))
    moved = (("LOST", part) for part in moved_parts(bug))
    for outcome, (name, catches) in chain(kept, moved):
        try:
            with collector_paused():
                if catches():
                    return f"{outcome} {name}"
        except ModelError:
            # That fails a check too. But a replaced function may just not fit another scope.
            if bug.defect is None:
                return f"{outcome} {name}, where a rule raises"
    return "missed"


def outcome_in(copy: Checkout, kind: str, bug: Bug, most_seconds: int) -> str:
    """Return the outcome of a bug, from a process of its own that runs a copy of the source."""
    command = [sys.executable, "-m", __spec__.name, kind, "--here", bug.name]
    limit = (most_seconds, most_seconds + 1)
    with bug.edit(copy):
        done = subprocess.run(
            command,
            cwd=ROOT,
            env=os.environ | copy.variables,
            preexec_fn=partial(resource.setrlimit, resource.RLIMIT_CPU, limit),
            capture_output=True,
            text=True,
            check=False,
        )
    if done.returncode == -signal.SIGXCPU:
        return "undecided"
    if done.returncode:
        raise SystemExit(f"{bug.name}: {done.stderr}")
    return done.stdout.splitlines()[-1]


def main() -> None:
    """Print a row for each bug and the number of each outcome. Fail if a bug is lost."""
    parser = new_parser(__doc__)
    parser.add_argument("kinds", nargs="*", choices=KINDS, default=[*KINDS], metavar="KIND")
    parser.add_argument("--only", default="", help="take the bugs whose names match")
    parser.add_argument("--most-seconds", type=int, default=600, help="of CPU, for each bug")
    parser.add_argument("--here", help=argparse.SUPPRESS)
    given = parser.parse_args()
    bugs = [(kind, bug) for kind in given.kinds for bug in KINDS[kind]()]
    if given.here:
        print(outcome_here(next(bug for _, bug in bugs if bug.name == given.here)))
        return
    outcomes = Counter[str]()
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for kind, bug in bugs:
            if re.search(given.only, bug.name):
                begun = cpu_seconds_of_children()
                outcome = outcome_in(copy, kind, bug, given.most_seconds)
                seconds = cpu_seconds_of_children() - begun
                print(f"{bug.name:<56} {seconds:4.0f} CPU s  {outcome}", flush=True)
                outcomes[outcome.split()[0]] += 1
    print(", ".join(f"{count} {outcome}" for outcome, count in outcomes.most_common()))
    raise SystemExit("LOST" in outcomes)


if __name__ == "__main__":
    main()
