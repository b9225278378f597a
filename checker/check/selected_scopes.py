"""Which scopes a command searches, given the names and options on its command line."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from malachi_model.checker.machine.scopes.lookup import (
    IN_FILE,
    OF_A_VARIANT,
    listed_machine_scope,
    listed_machine_scopes,
)
from malachi_model.checker.machine.scopes.machine_scopes import (
    MACHINE,
    is_of_machine,
    machine_scope,
    why_left_out,
)
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.model.scopes.users_code import with_users_code
from malachi_model.checker.protocols.protocols import (
    DOCUMENTED,
    TODAY,
    Protocol,
    all_protocols,
    protocol_of,
)
from malachi_model.checker.scope_files.name_parts import parse_name, with_release
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.scope_files.scopes_file import listed_entries, read_entries_of
from malachi_model.checker.search.chosen_invariants import (
    invariant_names_of,
    model_without,
)
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.exits import CommandError, unknown_name
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import counted
from malachi_model.reference.machine.invariants import ALWAYS, AT_REST
from malachi_model.reference.repair_table import REPAIRS


class _ListedScopes:
    """All listed scopes. They are built when somebody first iterates over them."""

    def __iter__(self) -> Iterator[Scope]:
        """Return an iterator over the scopes."""
        from malachi_model.checker.model.scopes.scopes import ALL_SCOPES  # noqa: PLC0415 - slow to import

        return iter(ALL_SCOPES)


SCOPES: Iterable[Scope] = _ListedScopes()
"""The scopes from which a check takes those of its level."""


def scope_named(name: str, experiment: Experiment = NO_EXPERIMENT) -> Scope | None:
    """Return the scope of this name, or None. A scope of the machine loads no other model."""
    if is_of_machine(name):
        return listed_machine_scope(name) or machine_scope(name, OF_A_VARIANT, experiment)
    from malachi_model.checker.model.scopes import scopes  # noqa: PLC0415 - slow to import

    return scopes.scope_named(name)


def scopes_named(
    names: Sequence[str],
    level: Level = Level.QUICK,
    *,
    reads_files: bool = False,
    experiment: Experiment = NO_EXPERIMENT,
) -> tuple[Scope, ...]:
    """Return the named scopes, or else all of `level`. Raises CommandError for a bad name."""
    if not names:
        return tuple(with_default_limit(each) for each in SCOPES if each.is_searched_at(level))
    chosen: dict[str, Scope] = {}
    for name in names:
        for scope in _scopes_meant_by(name, experiment, reads_files=reads_files):
            if (earlier := chosen.setdefault(scope.name, scope)).file != scope.file:
                both = f"{earlier.file} and {scope.file}"
                raise CommandError(f"{both} both have a scope {scope.name}: rename one")
    return tuple(chosen.values())


def refuse_protocol_names(names: Sequence[str], command: str) -> None:
    """Raise CommandError if the user has given a protocol where a command takes a scope."""
    for name in names:
        if any(protocol.name == name.lower() for protocol in all_protocols()):
            raise CommandError(
                f"{name} is a protocol, not a scope:"
                f" run `malachi-model {command} --protocol {name.lower()}`"
            )


def with_default_limit(scope: Scope) -> Scope:
    """Return a scope as a check searches it if the user has named none."""
    if scope.default_limit is None:
        return scope
    return replace(scope, build=partial(_build_limited, scope.build, scope.default_limit))


def _build_limited(build: Callable[[], Model], most_states: int) -> Model:
    return replace(build(), most_states=most_states)


def _scopes_meant_by(name: str, experiment: Experiment, *, reads_files: bool) -> list[Scope]:
    if reads_files and (in_file := IN_FILE.fullmatch(name)):
        from malachi_model.checker.model.scopes.own_scopes import definitions_in  # noqa: PLC0415 - slow to import

        return [each.scope for each in definitions_in(in_file[1], in_file[2], experiment)]
    if name == MACHINE:
        return [scope for scope in listed_machine_scopes() if scope.level is Level.QUICK]
    scope = scope_named(name, experiment)
    if scope is None:
        from malachi_model.checker.model.scopes.scopes import no_such_scope  # noqa: PLC0415 - slow to import

        raise CommandError(no_such_scope(name, experiment))
    return [scope]


def with_protocol(
    protocol: Protocol,
    scopes: Sequence[Scope],
    names: Sequence[str],
    experiment: Experiment = NO_EXPERIMENT,
) -> tuple[Scope, ...]:
    """Return the scopes that `names` mean in a protocol. Raises CommandError if one has another."""
    # `machine` stands for scopes of three protocols, among which the options may choose.
    are_named = any(name != MACHINE for name in names)
    if are_named and protocol.release:
        arguments = [_argument_in(protocol, scope) for scope in scopes]
        scopes = scopes_named(arguments, reads_files=True, experiment=experiment)
    elif protocol.release and protocol != TODAY:
        # Only the newest release has listed scopes, so an earlier one borrows them.
        todays = TODAY.scopes_among(scopes, are_named=False)
        own = [with_release(it.name, protocol.release) for it in todays]
        scopes = scopes_named(own, experiment=experiment)
    chosen = protocol.scopes_among(scopes, are_named=are_named)
    if not protocol.repairs:
        return chosen
    repaired = with_repairs(protocol.repairs, chosen, experiment, are_named=are_named)
    if repaired or not names:
        return repaired
    # No default budget is listed with just these repairs.
    documented = DOCUMENTED.scopes_among(chosen, are_named=False)
    return with_repairs(protocol.repairs, documented, experiment, are_named=True)


def _argument_in(release: Protocol, scope: Scope) -> str:
    """Return how to name a budget in a release, unless it has chosen a protocol itself."""
    name = scope.name
    if scope.machine and protocol_of(scope) == DOCUMENTED:
        if "callers" in _settings_written_in(scope):
            raise _names_its_protocol(scope)
        name += f"{',' if ':' in name else ':'}callers={release.name}"
    return scope.argument_for(name)


def _settings_written_in(scope: Scope) -> set[str]:
    """Return the settings that the user has given a budget, in its name or in its file."""
    written = {it.partition("=")[0] for it in scope.name.partition(":")[2].split(",")}
    if scope.file:
        written.update(read_entries_of(scope.file)[parse_name(scope.name).base]["budget"])
    return written


def _refuse_other_repairs(repairs: Collection[str], scope: Scope) -> None:
    """Raise CommandError if some repairs would override what a budget says of its protocol."""
    if scope.machine is None or scope.machine.repairs.issuperset(repairs):
        return
    written = _settings_written_in(scope)
    has_chosen = not scope.machine.repairs.isdisjoint(REPAIRS) or written & {"repairs", "repaired"}
    # Single repairs are added to the protocol of `callers`, but all of them are another protocol.
    if has_chosen or ("callers" in written and {*repairs} == {*REPAIRS}):
        raise _names_its_protocol(scope)


def _names_its_protocol(scope: Scope) -> CommandError:
    return CommandError(
        f"{scope.argument_for(scope.name)} names its protocol, and an option chooses another:"
        " leave out one"
    )


def with_repairs(
    repairs: Collection[str],
    scopes: Sequence[Scope],
    experiment: Experiment = NO_EXPERIMENT,
    *,
    are_named: bool,
) -> tuple[Scope, ...]:
    """Return the scopes with the given repairs, and warn where a repair must be left out.

    If the user named no scopes, keep those with a script, and the machine's with these repairs.
    """
    from malachi_model.checker.model.malachi.scopes.naming import is_scripted  # noqa: PLC0415 - slow to import
    from malachi_model.checker.model.scopes.scopes import repaired_scope  # noqa: PLC0415 - as above

    names = []
    for scope in scopes:
        if are_named or (is_scripted(scope.name) and _has_no_other_repairs(repairs, scope)):
            _refuse_other_repairs(repairs, scope)
            name, refusing = repaired_scope(scope, repairs)
            names.append(scope.argument_for(name))
            if refusing:
                complain(f"{scope.name} asks for what {refusing} refuses: searched without it")
        elif scope.machine and scope.machine.repairs == {*repairs}:
            names.append(scope.name)
    return scopes_named(names, reads_files=True, experiment=experiment) if names else ()


def _has_no_other_repairs(repairs: Collection[str], scope: Scope) -> bool:
    """Return whether all repairs that a scope already has are among the requested repairs."""
    return parse_name(scope.name).repairs <= {*repairs}


def with_chosen_invariants(
    scopes: Sequence[Scope],
    without: tuple[str, ...],
    asking: Callable[[Scope], Scope] | None = None,
) -> tuple[Scope, ...]:
    """Return the scopes with a user's code, but not `without`. `asking` adds the options' code."""
    extended = tuple(map(asking or with_users_code, scopes))
    return without_invariants(without, extended) if without else extended


def without_misfits(
    scopes: Sequence[Scope], names: Collection[str], experiment: Experiment
) -> tuple[tuple[Scope, ...], list[Untested]]:
    """Leave out the default budgets whose optional modules do not fit the user's change."""
    misfits: dict[str, list[Scope]] = {}
    for scope in (it for it in scopes if it.name not in names):
        if scope.machine and (reason := why_left_out(scope.machine.budget, experiment)):
            misfits.setdefault(reason, []).append(scope)
    kept = tuple(it for it in scopes if not any(it in some for some in misfits.values()))
    return kept, [
        Untested(counted(len(some), "default budget"), reason) for reason, some in misfits.items()
    ]


def require_machine(option: str, scopes: Sequence[Scope]) -> None:
    """Raise CommandError if an option that only budgets take is given with another scope."""
    if not all(scope.machine for scope in scopes):
        example = "machine:produce=1"
        raise CommandError(f"{option} needs the machine: name only scopes like {example}")


def budgets_with_bugs(
    protocol: Protocol | None, chosen: Sequence[Scope], experiment: Experiment = NO_EXPERIMENT
) -> dict[str, str]:
    """Return each listed budget that a known bug breaks, with that bug, unless it is chosen."""
    found, names = {}, {scope.name for scope in chosen}
    for scope in (it for it in listed_machine_scopes() if it.name not in names):
        shown = listed_entries()[scope.name].get("shows")
        is_fit = scope.machine and not why_left_out(scope.machine.budget, experiment)
        if shown and is_fit and protocol in {None, protocol_of(scope)}:
            found[scope.name] = shown["bug"]
    return found


def without_invariants(invariants: tuple[str, ...], scopes: Sequence[Scope]) -> tuple[Scope, ...]:
    """Return the scopes without the named invariants. Raises an error for an unknown name."""
    known: set[str] = set()
    if any(scope.machine for scope in scopes):
        # `--invariant` may have taken one of these out of the scopes already.
        known.update(it.__name__ for it in (*ALWAYS, *AT_REST))
    if not known.issuperset(invariants):
        # Unlike `build`, this takes `segment_records=any`.
        known.update(*(invariant_names_of(it.build_with({})) for it in scopes if it.machine))
    if not known.issuperset(invariants):
        from malachi_model.checker.invariants.bindings import all_invariants  # noqa: PLC0415 - slow to import

        known.update(all_invariants())
    if not known.issuperset(invariants):
        known.update(*(invariant_names_of(it.build()) for it in scopes if not it.machine))
    for invariant in invariants:
        if invariant not in known:
            raise unknown_name(
                "invariant", invariant, sorted(known), "malachi-model check SCOPE -v"
            )
    return tuple(replace(_without(scope, invariants), without=invariants) for scope in scopes)


def _without(scope: Scope, invariants: tuple[str, ...]) -> Scope:
    if scope.machine:
        return scope.changed_by(partial(model_without, invariants=invariants))
    from malachi_model.checker.model.malachi.defects.seeding import build_skipping  # noqa: PLC0415 - slow to import

    return replace(scope, build=partial(build_skipping, scope.build, invariants))
