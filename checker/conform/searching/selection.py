"""Which budgets an adapter gets, given the names and the protocol that the user has chosen."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.conform.frontend.checking.variants import DEMANDED_TODAY
from malachi_model.checker.conform.frontend.playing.configuration import (
    AdapterSpec,
    protocol_settings,
)
from malachi_model.checker.conform.searching.bug_budgets import NO_BUDGET, budgets_of
from malachi_model.checker.conform.searching.search import Budget, Excused, Setup
from malachi_model.checker.conform.searching.shares import shares_of
from malachi_model.checker.machine.scopes.lookup import (
    IN_FILE,
    OF_A_VARIANT,
    find_among,
    listed_machine_scopes,
)
from malachi_model.checker.machine.scopes.machine_harms import broken_by_known_bugs
from malachi_model.checker.machine.scopes.machine_scopes import (
    MACHINE,
    is_of_machine,
    machine_scope,
    model_of,
    parse_machine,
    why_left_out,
)
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.model.cases.case_files import CaseError, load_case
from malachi_model.checker.model.cases.case_types import ScopeCase
from malachi_model.checker.model.cases.migration import without_later_repairs
from malachi_model.checker.report.malachi.runs.protocol_titles import release_title
from malachi_model.checker.rules.repairs import protocol_adjective
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_toml
from malachi_model.checker.support.verdicts import Title, Untested, joined_title, protocol_title
from malachi_model.checker.support.wording import listed
from malachi_model.reference.releases import NEWEST, Release
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.today_table import OF_TODAY


class Selection(NamedTuple):
    """The work of one command."""

    setup: Setup
    budgets: list[Budget]
    untested: list[Untested]
    title: Title
    """How the verdict names the protocol."""

    @property
    def shares(self) -> list[int]:
        """The share of each budget."""
        sizes = (it.scope.size.states if it.scope.size else 0 for it in self.budgets)
        return shares_of([*zip((it.bug for it in self.budgets), sizes, strict=True)])


def select(
    setup: Setup,
    names: Sequence[str],
    protocol: str | None = None,
    repairs: Collection[str] = (),
    experiment: Experiment = NO_EXPERIMENT,
) -> Selection:
    """Return the budgets of some names. They have the adapter's protocol, or that of options."""
    setup = _with_options(setup, protocol, repairs)
    declared, fixed = setup.adapter.declared, setup.adapter.fixed
    protocol, repairs = "today" if declared.today else "documented", declared.of_machine
    if len(repairs) == len(REPAIRS):
        protocol, repairs = "repaired", ()
    budgets: list[Budget] = []
    untested: list[Untested] = []
    for name in dict.fromkeys(names):
        if name == MACHINE:
            for found in (
                *_of_fixed_bugs(setup.adapter),
                *_defaults(protocol, repairs, experiment),
            ):
                budgets += [found] if isinstance(found, Budget) else []
                untested += [found] if isinstance(found, Untested) else []
        elif case := saved_run(name):
            steps = tuple((it.step, it.outcome) for it in case.steps)
            excused: Excused = "open bugs" if case.setup.excuses_open_bugs else "nothing"
            untested += (
                Untested(f"{name} as it is written", f"migrated: {note}", is_optional=True)
                for note in case.migrations
            )
            budgets.append(
                Budget(_budgets(case.setup.scope, experiment)[0], excused, saved=(name, steps))
            )
        else:
            for scope in _budgets(name, experiment):
                argument = scope.argument_for(_in_protocol(scope, protocol, repairs))
                (chosen,) = _budgets(argument, experiment)
                is_judged = fixed and declared.today and _protocol_of(chosen) == "today"
                budgets.append(Budget(chosen, "open bugs" if is_judged else "nothing"))
    if any(map(_means_today, budgets)):
        setup = setup.with_release()
        budgets = [_in_release(it, setup.adapter.release) for it in budgets]
    title = joined_title(listed, *dict.fromkeys(_title_of(it.scope) for it in budgets))
    if fixed:
        title = joined_title("; ".join, title, fixed.title)
    return Selection(setup, budgets, untested, title)


def _with_options(setup: Setup, protocol: str | None, repairs: Collection[str]) -> Setup:
    """Let `--protocol` and `--repairs` override the configuration, and settle the release."""
    if protocol == "target":
        raise CommandError("the machine runs no roles of the target protocol: leave that out")
    if protocol == "repaired" or len(repairs) == len(REPAIRS):
        protocol, repairs = None, REPAIRS
    if protocol or repairs:
        chosen = protocol_settings(protocol or "documented")
        setup = setup._replace(adapter=replace(setup.adapter, repairs=(*repairs,), **chosen))
    return setup.with_release() if setup.adapter.needs_version else setup


def saved_run(name: str) -> ScopeCase | None:
    """Return the case in a file that `--out` has written; None for any other name."""
    with suppress(UnreadableError, OSError):
        if name.endswith(".toml") and isinstance(read_toml(Path(name)).get("format"), str):
            try:
                case = load_case(Path(name))
            except CaseError as error:
                raise CommandError(str(error)) from None
            if not isinstance(case, ScopeCase):
                raise CommandError(f"{name} is no run of the machine: give it to `conform run`")
            return without_later_repairs(case, case.setup.all_repairs or tuple(REPAIRS))
    return None


def _budgets(name: str, experiment: Experiment = NO_EXPERIMENT) -> Sequence[Scope]:
    if in_file := IN_FILE.fullmatch(name):
        from malachi_model.checker.model.scopes.own_scopes import definitions_in  # noqa: PLC0415 - slow to import

        scopes = [it.scope for it in definitions_in(in_file[1], in_file[2], experiment)]
    elif not is_of_machine(name):
        scopes = []
    elif scope := find_among(listed_machine_scopes(), name) or machine_scope(
        name, OF_A_VARIANT, experiment
    ):
        scopes = [scope]
    else:
        raise CommandError(f"{name}: {parse_machine(name, experiment)}")
    if not scopes or not all(scope.machine for scope in scopes):
        raise CommandError(
            f"an adapter needs the machine, and {name} is none of its budgets: name `machine`, or a"
            " budget like machine:produce=1"
        )
    return scopes


def _protocol_of(scope: Scope) -> str:
    assert scope.machine is not None, "it is a budget"
    if scope.machine.release:
        return "today"
    return protocol_adjective(scope.machine.repairs)


def _means_today(budget: Budget) -> bool:
    """Whether the adapter decides a budget's release. A saved run has recorded its own."""
    settings = budget.scope.machine
    return settings is not None and settings.callers == "today" and budget.saved is None


def _in_release(budget: Budget, release: Release | None) -> Budget:
    """Return a budget in which `today` has become the adapter's release."""
    if not _means_today(budget) or release is None or release == NEWEST:
        return budget
    scope, version = budget.scope, release.version
    assert scope.machine is not None, "it is a budget"
    name, full_name = (
        it.replace("callers=today", f"callers={version}") for it in (scope.name, scope.full_name)
    )
    settings = replace(scope.machine, callers=version)
    build = partial(model_of, name, settings)
    moved = replace(scope, name=name, full_name=full_name, machine=settings, build=build)
    return budget._replace(scope=moved)


def _title_of(scope: Scope) -> str | Title:
    release = scope.machine.release if scope.machine else None
    return release_title(release) if release else protocol_title(_protocol_of(scope))


def _in_protocol(scope: Scope, protocol: str, repairs: Collection[str]) -> str:
    """Return the name of a budget in some protocol, unless it has chosen one itself."""
    base, _, given = scope.name.partition(":")
    if "callers=" in given or _protocol_of(scope) != "documented":
        return scope.name
    added = ["callers=today"] * (protocol == "today")
    added += [f"repairs={'+'.join(repairs)}"] * bool(repairs)
    base += "-repaired" * (protocol == "repaired")
    return f"{base}:{','.join(filter(None, (given, *added)))}".removesuffix(":")


def _defaults(
    protocol: str, repairs: Collection[str], experiment: Experiment
) -> Iterator[Budget | Untested]:
    """Yield those of `check machine`, and then the small ones that an open bug breaks."""
    quick = (it for it in listed_machine_scopes() if it.level is Level.QUICK)
    scopes = [it for it in quick if _protocol_of(it) == protocol and _is_current(it)]
    scopes.sort(key=lambda it: it.size.states if it.size else 0)
    excused: Excused = "nothing" if protocol == "repaired" else "the reference's harms"
    for listed_scope in (*scopes, *broken_by_known_bugs([protocol], experiment)):
        (scope,) = _budgets(_in_protocol(listed_scope, protocol, repairs))
        assert scope.machine is not None, "it is a budget"
        if reason := why_left_out(scope.machine.budget, experiment):
            yield Untested(scope.name, reason)
        else:  # an excuse is narrower than to leave out an invariant
            checked = replace(scope, machine=replace(scope.machine, unchecked=()))
            yield Budget(checked, excused, is_default=True)


def _is_current(scope: Scope) -> bool:
    """Whether a listed budget is not just for an earlier release."""
    return scope.machine is not None and scope.machine.release in {None, NEWEST}


def _of_fixed_bugs(adapter: AdapterSpec) -> Iterator[Budget | Untested]:
    fixed = adapter.fixed
    if not adapter.today:
        for fix in fixed.entries:  # nothing else would test one in the user's own way
            name, reason = f"the budgets of {fix.bug.name}", "they need today's protocol"
            yield Untested(name, reason, is_optional=not fix.is_own_way)
        return
    for fix in fixed.entries:
        # A budget's repairs cannot reach the user's frontend, so the search passes those bugs.
        scopes = budgets_of(fix.bug.name, lacking=DEMANDED_TODAY - OF_TODAY)
        if not (scopes and fix.as_ours().changes):
            yield Untested(f"the fix of {fix.bug.name}", NO_BUDGET)
            continue
        for scope in scopes:
            yield Budget(scope, "open bugs", fix.bug.name, is_variation=scope is not scopes[0])
    for fix in fixed.around.entries:
        name = f"your code for {fix.bug.name} outside the frontend"
        yield Untested(name, "our model stands in for it", is_optional=True)
