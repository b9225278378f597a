"""The protocol that a frontend has to follow, and the forms that each call may take in it.

A *repair* is one of our fixes for the known bugs of Malachi's protocol. It is a wrapper around the
call, so it combines with a fix, a seeded defect, or a choice that the specification leaves open.
A frontend must have exactly the declared repairs, but may implement them in another form. For
example, it may fetch a command's topic, or that topic's whole vnode.

- `FETCH` updates the frontend's view (its cached metadata) from the control plane after a command.
- `HORIZON` stops reads at the high-water mark.
- `AT_EDGE` opens a new segment at the end of the last sealed one.
- `PAST_CLOSED` avoids a segment that has refused a batch.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import combinations, islice, product
from typing import NamedTuple, cast

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.calls import CALLS, Arguments
from malachi_model.checker.calls.environment import Backend
from malachi_model.checker.calls.operations import ALIKE, Operation, wrap_operation
from malachi_model.checker.calls.wire_values import as_view
from malachi_model.checker.conform.frontend.checking import forms_of_repairs as forms
from malachi_model.checker.conform.frontend.checking.todays_calls import Today
from malachi_model.checker.invariants.projection import sources_of
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.rules.repairs import OF_PLANE, decide_command
from malachi_model.checker.rules.rules import Function
from malachi_model.reference import today, vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.local_fixes import LOCAL_FIXES, open_at_sealed_end
from malachi_model.reference.repair_table import PRODUCES, READS, REPAIRS, Changes, Repair
from malachi_model.reference.today_table import CODE_BUGS
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import DONE, Millis, TopicName

FETCH, HORIZON, COUNTS_MOVES = "fetch-topic", "read-horizon", "expected-replicas"
AT_EDGE, PAST_CLOSED = "open-at-edge", "pass-closed"
OF_FRONTENDS = frozenset(name for name, each in REPAIRS.items() if CALLS.keys() & each.changes)
"""The repairs that change a call of a frontend."""
VISIBLE = OF_FRONTENDS | OF_PLANE
"""The repairs that a frontend can show, since it applies commands as the control plane does."""
DEMANDED_TODAY = VISIBLE - {COUNTS_MOVES}
"""The repairs that Malachi must show if it declares them.

Its coordinators name the old replicas, and an adapter may not find where it counts moves.
"""
MOST = 64
"""How many sets of topics are tried that a refresh may have kept."""


@dataclass(frozen=True, eq=False)
class LocalFix:
    """A fix in the setting `fixed` that is no repair: a small one of ours, or the user's own."""

    bug: str
    rules: Changes
    is_demanded: bool
    """Whether every call must follow it. Otherwise a call may follow it or not."""

    def is_imitated(self, unseen: Collection[str]) -> bool:
        """Return whether it changes the update of views, which an adapter only imitates."""
        return "bring" in self.rules and FETCH in unseen


LocalFixes = tuple[LocalFix, ...]


@cache
def local_fixes_of(fixed: DeclaredFixes) -> LocalFixes:
    """Return the declared fixes that are no repairs, innermost first."""
    ours = [bug for bug in dict.fromkeys((*LOCAL_FIXES, *BUGS)) if bug in fixed.changes]
    rules_by_bug = {bug: LOCAL_FIXES.get(bug, {}) for bug in ours}
    for fix in {fix.file: fix for fix in fixed.own}.values():
        rules_by_bug[fix.bug.name] = fix.functions
    found = []
    for bug, rules in rules_by_bug.items():
        is_in_frontend = bool(rules) and rules.keys() <= {*CALLS, "bring"}
        is_workaround = bug in ours and not BUGS[bug].fix_in
        # A bug with scenarios departs from the documented rule, so that rule is a fix too.
        is_demanded = is_in_frontend and not (is_workaround or BUGS[bug].scenarios)
        found.append(LocalFix(bug, rules, is_demanded))
    return tuple(found)


def fix_wrappers(rule: str, fixes: Iterable[LocalFix]) -> tuple[Function, ...]:
    """Return the wrappers that some fixes put around a call or `bring`, innermost first."""
    found = (fix.rules.get(ALIKE.get(rule, rule)) for fix in fixes)
    return tuple(wrapper for wrapper in found if callable(wrapper))


def apply_to_view(
    repairs: Collection[str], now: Millis | None, view: View, command: Command
) -> View:
    """Return a view after a frontend with these repairs has applied its own command to it."""
    return decide_command(repairs, partial(vnodes.submit, now=now), view, command)[0]


def bring_through(
    wrappers: Iterable[Function],
    apply: Callable[[View, Command], View],
    newest: View,
    held: View,
    request: Command,
    reply: CommandReply,
) -> View:
    """Return the view after a reply, as some wrappers of the rule `bring` compute it."""

    def documented(_newest: View, view: View, command: Command, _reply: object) -> View:
        return apply(view, command)

    bring: Callable[..., View] = documented
    for wrapper in wrappers:
        bring = partial(wrapper, bring)
    return bring(newest, held, request, reply)


@dataclass(frozen=True, slots=True)
class DeclaredProtocol:
    """The protocol that the options (see `AdapterSpec.declared`) or a log's header ask for."""

    today: Today | None = None
    """A release of Malachi without the fixed bugs; None for the documented protocol."""
    repairs: frozenset[str] = frozenset()
    fixes: LocalFixes = ()
    """The declared fixes that are no repairs."""
    has_any_trial_fix: bool = False
    """Whether each call may follow an experimental fix, which a log has no way to declare."""
    of_machine: tuple[str, ...] = ()
    """The repairs of the machine that is searched around the frontend, visible here or not."""

    @property
    def name(self) -> str:
        """All that decides which calls are right, such as `v0.28.3+keep-topics+stale-head`."""
        changes = {*self.repairs, *(fix.bug for fix in self.fixes)}
        changes.update(self.today.fixed_bugs if self.today else ())
        base = self.today.release.version if self.today else "documented"
        return "+".join((base, *sorted(changes)))

    def __bool__(self) -> bool:
        """Return whether the protocol differs from the documented one."""
        return bool(self.repairs or self.fixes or self.today)

    def forms_of(self, op: str, names: Collection[str]) -> list[tuple[Function, ...]]:
        """Return the wrappers of each form of a call that has the named repairs."""
        if self.today is None:
            return [repair_wrappers(op, names)]
        found = self.today.forms_of(ALIKE.get(op, op), names, [fix.rules for fix in self.fixes])
        return [_fit_to_harness(op, names, changes) for changes in dict.fromkeys(found)]

    @property
    def of_plane(self) -> frozenset[str]:
        """The repairs and releases that change how the control plane applies commands."""
        repairs = self.repairs & OF_PLANE
        return repairs | self.today.of_plane if self.today else repairs

    def without(self, names: Collection[str]) -> DeclaredProtocol:
        """Return this protocol without some repairs."""
        return replace(self, repairs=self.repairs.difference(names))


DOCUMENTED = DeclaredProtocol()


@cache  # The cache of the reference's results is keyed by identity, so it needs the same object.
def as_shown(protocol: DeclaredProtocol, unseen: frozenset[str]) -> DeclaredProtocol:
    """Return a protocol without the changes in code that an adapter says it only imitates."""
    today = protocol.today
    if today and FETCH in unseen:  # the adapter updates the views, as documented
        today = today.without("TDY-14")
    fixes = tuple(fix for fix in protocol.fixes if not fix.is_imitated(unseen))
    return replace(protocol.without(unseen), today=today, fixes=fixes)


@cache
def without_each_bug(op: str, protocol: DeclaredProtocol) -> Mapping[str, DeclaredProtocol]:
    """Map each open bug of Malachi's code that can change a call to the protocol without it."""
    if (today := protocol.today) is None:
        return {}
    # All reads share their code, and `produce` handles a refusal as `forget_sealed` does.
    rules = {"produce": "forget_sealed", "consume_start": "is_beyond_the_end"}
    rule = "read_consume" if op in READS else rules.get(op, op)
    open_bugs = today.open_bugs(protocol.repairs)
    bugs = (bug for bug in open_bugs if rule in (CODE_BUGS[bug] or LOCAL_FIXES[bug]))
    return {bug: replace(protocol, today=today.with_fixed(bug)) for bug in bugs}


def missing_repair(
    protocol: DeclaredProtocol, op: str, passes: Callable[[DeclaredProtocol], bool]
) -> Repair | None:
    """Return the first declared repair that a failing call lacks, or None if it has another fault.

    `passes` replays the call in another protocol.
    """
    names = [name for name in REPAIRS if name in protocol.repairs and _changes_call(name, op)]
    # A repair comes after those that it needs, and is lacking with them.
    choices = (*([name] for name in names), *(names[at:] for at in reversed(range(len(names) - 1))))
    return next((REPAIRS[some[0]] for some in choices if passes(protocol.without(some))), None)


def _changes_call(name: str, op: str) -> bool:
    is_sent = name == FETCH and "command" in CALLS[op].effects
    return is_sent or ALIKE.get(op, op) in REPAIRS[name].changes


class Variant(NamedTuple):
    """One allowed implementation of a call with repairs, given as wrappers around the call."""

    changes: tuple[Function, ...] = ()
    """The functions that are wrapped around the call, innermost first."""
    bring: Function | None = None
    """The function that computes the view after a command, if the frontend fetches that view."""


def call_variants(
    op: str, protocol: DeclaredProtocol, frontend: Frontend, args: Arguments, backend: Backend
) -> Iterator[Variant]:
    """Yield the ways in which a frontend may execute a call. The reference's own comes first."""
    if protocol.today:
        for exact in _choices_of_fixes(op, protocol):
            for variant in _repaired_variants(op, exact, frontend, args, backend):
                yield from _with_forms_of_fixes(variant)
        return
    for variant in dict.fromkeys(_repaired_variants(op, protocol, frontend, args, backend)):
        yield from _with_fixes(op, variant, protocol.fixes) if protocol.fixes else (variant,)


@cache
def _choices_of_fixes(op: str, protocol: DeclaredProtocol) -> tuple[DeclaredProtocol, ...]:
    """Return the protocol with a call's demanded fixes, and with each choice among its others."""
    relevant = [fix for fix in protocol.fixes if fix.rules.keys() & {ALIKE.get(op, op), "bring"}]
    choices = product(*([fix] if fix.is_demanded else [None, fix] for fix in relevant))
    return tuple(replace(protocol, fixes=tuple(filter(None, choice))) for choice in choices)


@cache
def _with_forms_of_fixes(variant: Variant) -> tuple[Variant, ...]:
    """Return a variant, and the same with any other allowed form of its local fixes."""
    if open_at_sealed_end not in variant.changes:
        return (variant,)
    other = forms.open_each_at_sealed_end
    changes = (other if wrapper is open_at_sealed_end else wrapper for wrapper in variant.changes)
    return variant, variant._replace(changes=tuple(changes))


@cache
def _with_fixes(op: str, variant: Variant, fixes: LocalFixes) -> tuple[Variant, ...]:
    """Return a variant with the demanded fixes, and with each choice among the others."""
    found: list[Variant] = []
    for choice in _choices_of_fixes(op, DeclaredProtocol(fixes=fixes)):
        chosen = choice.fixes
        changes, brings = fix_wrappers(op, chosen) + variant.changes, fix_wrappers("bring", chosen)
        if brings and variant.bring is None and "command" in CALLS[op].effects:
            # The fix may be made in the documented rule, or in today's.
            forms_of_fix = (brings, (*brings, today.keep_view_if_refused))
            found += [Variant(changes, partial(bring_through, form)) for form in forms_of_fix]
        else:
            found.append(Variant(changes, variant.bring))
    return tuple(form for fixed in found for form in _with_forms_of_fixes(fixed))


def _repaired_variants(
    op: str, protocol: DeclaredProtocol, frontend: Frontend, args: Arguments, backend: Backend
) -> Iterator[Variant]:
    topics = {*vnodes.merged(frontend.view).topics, *vnodes.merged(backend.authority).topics}
    has_several_topics = len(topics) > 1
    repaired = _forms_of_call(op, protocol)
    # With one topic, fetching its whole vnode is the same as fetching the topic.
    yield from (
        each for each in repaired if has_several_topics or each.bring is not forms.fetch_vnode
    )
    if op == "put_cache" and "no-replay" in protocol.repairs:
        # A refresh may keep any of the topics in which the frontend is ahead. Try large sets first.
        topics_to_keep = forms.maybe_newer_topics(frontend.view, as_view(args["view"]), backend)
        subsets = (
            some
            for n in range(len(topics_to_keep))
            for some in combinations(topics_to_keep, len(topics_to_keep) - n)
        )
        yield from (_keep_topics_variant(protocol, some) for some in islice(subsets, MOST))
    if op in READS and "known-ends" in protocol.repairs and _has_nothing_to_read(frontend, args):
        yield Variant()  # A frontend may notice that before it asks whether the range is recovered.


def _has_nothing_to_read(frontend: Frontend, args: Arguments) -> bool:
    return args.get("cursor") == DONE or not sources_of(frontend, args["range"])


@cache
def _forms_of_call(op: str, protocol: DeclaredProtocol) -> tuple[Variant, ...]:
    """Return the allowed implementations of a call that do not depend on the state."""
    names = protocol.repairs
    found = [*_implementations(op, protocol, names)]
    if protocol.today and "no-replay" in names and "command" in CALLS[op].effects:
        # A frontend may note its commands outside the journal.
        found += _implementations(op, protocol, names - {"no-replay"})
    return tuple(found)


def _implementations(
    op: str, protocol: DeclaredProtocol, names: frozenset[str]
) -> Iterator[Variant]:
    """Yield a call with the named repairs: the reference's own, and then `forms_of_repairs.py`."""
    is_fetched = FETCH in names and _changes_call(FETCH, op)
    bring: Function | None = forms.fetch_topic if is_fetched else None
    if protocol.today and not is_fetched and "command" in CALLS[op].effects:
        bring = partial(bring_through, protocol.forms_of("bring", names)[0])
    whole = protocol.forms_of(op, names)
    yield from (Variant(changes, bring) for changes in whole)
    # An alternative has three parts: the wrappers for the other repairs (`inner`), whether a failed
    # call keeps the fetched view (`outer`), and how much is fetched.
    inner = protocol.forms_of(op, names - {FETCH})
    if op in PRODUCES and AT_EDGE in names:
        by_range = forms.produce_by_range if op == "produce" else forms.plan_by_range
        own = (by_range,) if PAST_CLOSED in names else (by_range, forms.ignore_refusals)
        inner.append(own + protocol.forms_of(op, names - {FETCH, AT_EDGE, PAST_CLOSED})[0])
    if not is_fetched:
        yield from (Variant(changes, bring) for changes in inner[len(whole) :])
        return
    yield from (Variant(changes, forms.fetch_vnode) for changes in whole)
    outer: list[tuple[Function, ...]] = [(partial(forms.keep_every_view, ALIKE.get(op, op)),)]
    if "no-replay" in names:
        outer.append((*outer[0], partial(forms.journal_in_order, ALIKE.get(op, op))))
    for changes, keeping, fetch in product(inner, outer, (forms.fetch_topic, forms.fetch_vnode)):
        yield Variant(changes + keeping, fetch)


@cache
def _keep_topics_variant(protocol: DeclaredProtocol, topics: tuple[TopicName, ...]) -> Variant:
    """Return the variant of `put_cache` that keeps the old view of these topics."""
    changes = protocol.forms_of("put_cache", protocol.repairs)[0]
    return Variant((*changes, partial(forms.put_cache_keeping, topics)))


def repair_wrappers(op: str, names: Collection[str]) -> tuple[Function, ...]:
    """Return the wrappers that the named repairs put around the call `op`, innermost first."""
    found = (each.changes.get(ALIKE.get(op, op)) for each in REPAIRS.values() if each.name in names)
    changes = tuple(cast("Function", each) for each in found if each is not None)
    return _fit_to_harness(op, names, changes)


def _fit_to_harness(
    op: str, names: Collection[str], changes: tuple[Function, ...]
) -> tuple[Function, ...]:
    """Add what the wrappers of the named repairs need where a frontend applies commands itself."""
    if op == "replay_journal" and (of_plane := OF_PLANE.intersection(names)):
        # A replay applies commands to the view, so it needs the control plane's repairs too.
        return (partial(forms.replay_with_repairs, of_plane), *changes)
    if op in PRODUCES and PAST_CLOSED in names:
        return (*changes, forms.produce_on_real_view)
    return changes


def with_repairs(
    operations: Mapping[str, Operation], names: Collection[str], fixes: LocalFixes = ()
) -> Mapping[str, Operation]:
    """Return the table of operations with the named repairs and some fixes applied to each."""
    return {
        op: wrap_operation(each, fix_wrappers(op, fixes) + repair_wrappers(op, names))
        for op, each in operations.items()
    }
