"""The first stage: turns a request into a plan. It searches nothing, and prints no result."""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from importlib import import_module
from typing import TYPE_CHECKING

from malachi_model.checker.check import recording, selected_scopes
from malachi_model.checker.check.campaigns import campaigns_for
from malachi_model.checker.check.configured_fixes import configured_fixes, configured_release
from malachi_model.checker.check.machine_jobs import machine_jobs
from malachi_model.checker.check.plan import Plan
from malachi_model.checker.check.request import FIXED, PAST_BUGS, SYMBOLIC, Request, conflict_among
from malachi_model.checker.check.sampling import needs_small_models, sampled
from malachi_model.checker.check.saving import OutFolder
from malachi_model.checker.check.searching import Searcher, search_options_for
from malachi_model.checker.check.wider_faults import wider_fault_jobs
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT
from malachi_model.checker.protocols.protocols import (
    Protocol,
    all_protocols,
    chosen_protocol,
    protocol_of,
    protocol_of_release,
)
from malachi_model.checker.registry import OPTIONS
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.report import making_lasting_objects
from malachi_model.checker.support import checkouts
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import counted, printable
from malachi_model.checker.versions.recorded_rules import edited_files
from malachi_model.checker.versions.watched_edits import WatchedEdits
from malachi_model.reference.releases import NEWEST, RELEASES, Release

if TYPE_CHECKING:
    from malachi_model.checker.check.questions import Questions
    from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes

# ruff: noqa: PLC0415 - most checks need few of the modules below, which are slow to import


def select(request: Request, resources: ExitStack) -> Plan:
    """Return the work of a request. What has to last until the report goes into `resources`.

    Raises CommandError for a request that has no meaning.
    """
    request.refuse_conflicts()
    recording.refuse_other_checkout(request)
    selected_scopes.refuse_protocol_names(request.names, "check")
    kind = OPTIONS.part("check --scheduler/--shard/--parts") if request.is_shared else Searcher
    out = OutFolder(request.folder) if request.folder else None
    plan = Plan(request, kind(request, resources), out)
    questions = None
    if request.has_files:
        from malachi_model.checker.check.questions import Questions

        questions = Questions(request, resources)
    if request.has_adapter:
        from malachi_model.checker.check import adapter

        return adapter.plan_for_frontend(plan, questions)
    plan = _with_scopes(plan, questions)
    plan, fixed = _with_fixes(plan)
    plan = _with_users_code(plan, None if plan.rule_files else questions)
    if request.is_symbolic:
        plan = _with_symbolic_scopes(plan)
    elif fixed is not None:
        from malachi_model.checker.check import fixes

        plan = fixes.with_confirmation(plan, fixed)
    if questions is not None and request.conditions:
        from malachi_model.checker.check import reach

        return reach.plan_for_conditions(plan, questions.conditions, fixed)
    if fixed is not None:
        from malachi_model.checker.check import fixes

        return fixes.plan_for_fixes(plan, fixed)
    return _plan_for_our_rules(plan, questions, resources)


def _protocol_of(request: Request) -> Protocol | None:
    if request.protocol_name == "today" and not request.repairs:
        return protocol_of_release(configured_release(request.config))
    return chosen_protocol(request.protocol_name, request.repairs)


def _with_scopes(plan: Plan, questions: Questions | None) -> Plan:
    """Add the protocols, and the scopes that the names or the level mean in them."""
    request, names = plan.request, plan.request.names
    experiment = questions.change.experiment if questions else NO_EXPERIMENT
    level = request.level or Level.QUICK
    scopes = selected_scopes.scopes_named(names, level, reads_files=True, experiment=experiment)
    if not names and needs_small_models(request):
        plan = replace(plan, has_small_models=True)
    elif not names:
        scopes = tuple(scope for scope in scopes if not scope.is_archived)
    protocol = _protocol_of(request)
    plan = replace(plan, scopes=scopes, protocols=[protocol] if protocol else all_protocols())
    if questions and request.files and not (names and all(scope.machine for scope in scopes)):
        from malachi_model.checker.check import rule_files

        plan = rule_files.in_all_models(plan, questions)
    _refuse_options_for_files(request, plan.scopes)
    scopes = tuple(plan.scopes)
    if protocol:
        scopes = selected_scopes.with_protocol(protocol, scopes, names, experiment)
    if request.goes_past_bugs:
        selected_scopes.require_machine(PAST_BUGS, scopes)
    misfits: list[Untested] = []
    if not names or MACHINE in names:
        scopes, misfits = selected_scopes.without_misfits(scopes, names, experiment)
    broken = {}
    if MACHINE in names:
        broken = selected_scopes.budgets_with_bugs(protocol, scopes, experiment)
    if request.goes_past_bugs and broken:
        scopes, broken = (*scopes, *selected_scopes.scopes_named([*broken])), {}
    if request.goes_past_bugs:  # what is recorded of a scope applies only to a plain search
        scopes = tuple(replace(scope, size=None, level=None) for scope in scopes)
    return replace(plan, scopes=scopes, untested=misfits, broken_budgets=broken)


def _refuse_options_for_files(request: Request, scopes: Sequence[Scope]) -> None:
    """Raise CommandError for an option that finds a scope by its name, and needs a listed one."""
    for scope in (each for each in scopes if each.file):
        unfit = {"--record", "--scheduler", "--shard", "--parts"}
        unfit |= set() if scope.machine else {SYMBOLIC}
        if not scope.full_name and protocol_of(scope).cases_name_their_scope:
            unfit.add("--out")
        for option in sorted(unfit & request.options()):
            raise CommandError(
                f"{option} needs a listed scope, and {scope.name} is in {scope.file}"
            )


def _with_fixes(plan: Plan) -> tuple[Plan, DeclaredFixes | None]:
    """Put the setting `fixed` into the scopes of today's protocol. Return it if it applies."""
    request = plan.request
    is_release_open = not (request.names or request.protocol_name)
    fixed = configured_fixes(request.config, chooses_release=is_release_open)
    if fixed is None:
        return plan, None
    if fixed and fixed.release != NEWEST and is_release_open:
        configured = protocol_of_release(fixed.release)
        plan = replace(plan, scopes=selected_scopes.with_protocol(configured, plan.scopes, ()))
    fixed = fixed.on(_release_of(plan))
    unrun = (
        Untested(it.entry, "`conform run` tests it", is_optional=True) for it in fixed.own_ways
    )
    plan, fixed = replace(plan, untested=[*unrun, *plan.untested]), fixed.without_frontend
    todays = protocol_of_release(fixed.release).scopes_among(plan.scopes, are_named=False)
    for note in fixed.notes():
        complain(printable(note))
    fixed = replace(fixed, closed=())
    if fixed and not todays:
        left = Untested("`fixed`", "it needs today's protocol", is_optional=True)
        return replace(plan, untested=[left, *plan.untested]), None
    # An empty list only lets open bugs pass in the machine. A question wants to see them.
    is_only_today = todays and all(scope.machine and scope in todays for scope in plan.scopes)
    is_question = request.has_files or request.without or request.is_symbolic
    if not fixed and (
        is_question or not is_only_today or conflict_among({*request.options(), FIXED})
    ):
        return plan, None
    from malachi_model.checker.check import fixes

    return fixes.with_fixed_scopes(plan, fixed, todays), fixed


def _release_of(plan: Plan) -> Release:
    """Return the newest release that a plan has scopes of. The setting `fixed` applies to it."""
    releases = {protocol_of(scope).release for scope in plan.scopes}
    return next((release for release in reversed(RELEASES) if release in releases), NEWEST)


def _with_users_code(plan: Plan, questions: Questions | None) -> Plan:
    """Put the user's change and invariants into the scopes, and take out those of `--without`."""
    if questions is not None:
        plan = questions.added_to(plan, plan.scopes)
    asking = questions.asked_of if questions else None
    scopes = selected_scopes.with_chosen_invariants(plan.scopes, plan.request.without, asking)
    return replace(plan, scopes=scopes)


def _with_symbolic_scopes(plan: Plan) -> Plan:
    """Leave out the scopes that have no symbolic form. Raises CommandError for a named one."""
    request = plan.request
    if not request.is_named:
        raise CommandError(f"{SYMBOLIC} needs the name of a budget, such as machine:produce=1")
    refused = {it.name: why for it in plan.scopes if (why := _why_not_symbolic(request, it))}
    for name, why in refused.items():
        if request.names and (name in request.names or MACHINE not in request.names):
            raise CommandError(f"{name} is not searched with {SYMBOLIC}: {why}; leave out --data")
    untested = [*plan.untested]
    if refused:
        name = counted(len(refused), "other scope")
        untested.insert(0, Untested(name, "not offered for symbolic data", is_optional=True))
    scopes = [replace(scope, size=None) for scope in plan.scopes if scope.name not in refused]
    return replace(plan, scopes=scopes, not_symbolic=refused, untested=untested)


def _why_not_symbolic(request: Request, scope: Scope) -> str | None:
    if not scope.machine:
        return "it is no budget of the machine"
    has_liveness = scope.build_with({}).progress and not request.conditions
    return "a symbolic search checks no liveness" if has_liveness else None


def _plan_for_our_rules(plan: Plan, questions: Questions | None, resources: ExitStack) -> Plan:
    """Add the random runs, the self-test, the check of an edit and the machine's further jobs."""
    request, all_scopes = plan.request, plan.scopes
    if not all(scope.machine for scope in plan.scopes):
        with making_lasting_objects():  # before any worker forks
            import_module("malachi_model.checker.report.malachi.runs.counterexamples")
            import_module("malachi_model.checker.report.malachi.runs.messages")
    if request.symmetry:
        for scope in plan.scopes:
            search_options_for(scope.build(), None, request)
    plan = _with_random_runs(plan)
    scopes, others = plan.searcher.claim_share(plan.scopes, plan.campaigns, plan.records)
    snapshot = recording.prepare_records(request)
    plan = replace(plan, scopes=scopes, in_other_shards=others, snapshot=snapshot)
    plan = sampled(with_edit(plan, resources))
    jobs = machine_jobs(plan, all_scopes, None if plan.rule_files else questions)
    return replace(plan, jobs=[*wider_fault_jobs(plan), *jobs])


def _with_random_runs(plan: Plan) -> Plan:
    request, level = plan.request, plan.request.level or Level.QUICK
    if request.is_named:
        return plan
    if not request.is_whole:
        reason = f"{'--without' if request.without else SYMBOLIC} leaves them out"
        runs = Untested("the random runs", reason, is_optional=True)
        return replace(plan, untested=[*plan.untested, runs])
    campaigns = campaigns_for(level, plan.protocols, plan.out, request.first_seed)
    for campaign in campaigns.campaigns:
        campaign.goes_on = level is not Level.QUICK and not request.is_fail_fast
    has_self_test = any(protocol.has_expected_searches for protocol in plan.protocols)
    return replace(plan, campaigns=campaigns, has_self_test=has_self_test)


def with_edit(plan: Plan, resources: ExitStack) -> Plan:
    """Add the check of an edit of the rules, or of a user's files that count as one."""
    request = plan.request
    if plan.rule_files is not None:
        from malachi_model.checker.check import rule_files

        plan = rule_files.as_edit(plan, plan.rule_files, resources)
    elif not edited_files():
        return plan
    elif plan.campaigns.begun_here:  # of several shards, the first does it
        plan = _with_edit_check(plan)
    # Probes see only what runs on real numbers, in this process or its forks, and from the start.
    can_probe = not (request.is_shared or request.checkpoint or request.is_symbolic)
    folder = "" if plan.edit_check is None else checkouts.MACHINE
    watched = WatchedEdits(can_probe=can_probe, folder=folder)
    return replace(plan, are_rules_edited=True, watched_edits=watched)


def _with_edit_check(plan: Plan) -> Plan:
    from malachi_model.checker.check.edit_check import EditCheck
    from malachi_model.checker.versions.rule_edits import rule_edit

    if (edit := rule_edit()) is None:
        return plan
    check = EditCheck(edit, plan.campaigns.campaigns, plan.request.options_of_runs)
    checks_machine = check.edits_machine and any(it.is_of_malachi for it in plan.protocols)
    is_due = check.runs or checks_machine or len(plan.protocols) == len(all_protocols())
    return replace(plan, edit=edit, edit_check=check if is_due else None)
