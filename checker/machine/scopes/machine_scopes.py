"""The scopes of the machine: the entries of `scopes.toml` with a `budget`, and their variants.

For example, `machine-roll:produce=3,callers=today` has the budget of `machine-roll` with three
produces, and today's rules. `machine:produce=2,stop=1` has only the budget in its name.
"""

from collections.abc import Collection
from contextvars import ContextVar
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Protocol, cast

from malachi_model.checker.machine.budgets import (
    BUDGETED,
    CONSTANTS,
    NUMBERS,
    SENT_BY,
    MachineSettings,
    mistake_in_number,
    times_of,
)
from malachi_model.checker.machine.labels import format_state
from malachi_model.checker.machine.layers import extended
from malachi_model.checker.machine.model import machine_model
from malachi_model.checker.machine.moves import Arriving
from malachi_model.checker.machine.optional_modules import (
    layers_for,
    modules_named_in,
    optional_modules,
)
from malachi_model.checker.machine.scopes.machine_defects import Seeded, defects_named
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.slips import require_known_variables
from malachi_model.checker.model.common.scopes_file import listed_entries as scope_entries
from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.calls.todays_rules import CALLERS, rules_for_callers
from malachi_model.checker.model.malachi.scopes.name_parts import parse_name
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.wording import unknown
from malachi_model.reference.machine import rules as machine_rules  # noqa: TC001 - for `cast`
from malachi_model.reference.machine.state import REPLICAS, State, initial
from malachi_model.reference.repair_table import REPAIRS

if TYPE_CHECKING:
    from malachi_model.checker.machine.experiments import Experiment

# These only refuse a model, which then has no result, or serve a search that is never cached.
_CACHE_IGNORES = ("NUMBERS", "require_known_variables")

MACHINE = "machine"
"""The name that `check` takes for all default scopes of the machine."""
TODAY = "-today"
"""A likely guess at a suffix, which gets a hint."""


class Change(Protocol):
    """A change of the design that a user's files describe."""

    experiment: "Experiment"

    def applied_to(self, scope: Scope) -> Scope:
        """Return a scope of the machine with the change."""


TRIED: ContextVar[Change | None] = ContextVar("TRIED", default=None)
"""The change that the running command has been given, by `--with`."""


def further_actions() -> list[str]:
    """Return the new actions of the user's files."""
    return [] if (change := TRIED.get()) is None else change.experiment.new_actions


def why_left_out(words: Collection[str]) -> str:
    """Return why a default budget with these words does not fit the user's change, or ""."""
    own = None if (change := TRIED.get()) is None else change.experiment.layer
    return next(filter(None, (it.misfit_with(own) for it in modules_named_in(words))), "")


def is_of_machine(name: str) -> bool:
    """Return whether a name begins like that of a scope of the machine."""
    base = parse_name(name).base.removesuffix(TODAY)
    return base == MACHINE or "budget" in scope_entries().get(base, {})


def parse_machine(name: str) -> MachineSettings | str:
    """Return the settings in the name of a scope of the machine, or what is wrong with it."""
    parsed = parse_name(name)
    if parsed.base.endswith(TODAY):
        return "write today's protocol as a setting, as in machine:produce=1,callers=today"
    if parsed.mode != "raft" or parsed.stores:
        return "the machine has only the mode raft, and takes no suffix but -repaired"
    given: dict[str, str] = {}
    for setting in filter(None, parsed.settings[1:].split(",")):
        word, _, value = setting.partition("=")
        if mistake := f"{word} is given twice" if word in given else _mistake_in(word, value):
            return mistake
        given[word] = value
    if is_any_size := given.get("segment_records") == "any":
        given["segment_records"] = "0"
    callers = given.pop("callers", "documented")
    if callers == "today" and parsed.repairs == {*REPAIRS}:
        return "-repaired and callers=today are two protocols: leave out one"
    defects = defects_named(given.pop("defects")) if "defects" in given else {}
    assert not isinstance(defects, str), "`_mistake_in` has accepted them"
    listed = scope_entries().get(parsed.base, {}).get("budget", {})
    budget = {action: times_of(times) for action, times in {**listed, **given}.items()}
    constants = {word: budget.pop(word) for word in CONSTANTS if word in budget}
    if not (budget.get("produce") or any(budget[it] for it in budget if it not in BUDGETED)):
        return f"its budget needs a produce, as in {name.partition(':')[0]}:produce=2,roll=1"
    # A user's new action is in no budget yet, and would never be searched.
    added = tuple(action for action in _unlisted_actions() if action not in budget)
    settings = MachineSettings(budget, added, callers, parsed.repairs, constants, defects)
    settings = replace(settings, is_any_size=is_any_size)
    if unchecked := scope_entries().get(name, {}).get("unchecked"):
        settings = replace(settings, unchecked=tuple(unchecked))
    return _mistake_in_cluster(settings) or settings


def _unlisted_actions() -> list[str]:
    """Return the actions that no listed budget has. Those with optional modules do not count."""
    budgets = (entry.get("budget", {}).keys() for entry in scope_entries().values())
    listed = {word for words in budgets if words <= {*BUDGETED, *CONSTANTS} for word in words}
    return [action for action in BUDGETED if action not in listed]


def _mistake_in_cluster(settings: MachineSettings) -> str:
    """Return why a scope's numbers of nodes do not fit together, or ""."""
    replicas = settings.constants.get("replicas", REPLICAS)
    if (brokers := settings.constants.get("brokers", replicas)) < replicas:
        return f"{replicas} replicas need as many brokers: write replicas={brokers}"
    if not settings.constants:
        return ""
    start = start_of(replace(settings, budget={}))
    frontends, brokers = len(start.frontends), len(start.live)
    if (primaries := settings.constants.get("primaries", 1)) > brokers:
        return f"{primaries} primaries need as many brokers: write primaries={brokers}"
    # Each stop may move the primary.
    leaders = min(max(settings.budget.get("stop", 0) + 1, primaries), brokers)
    return _mistake_in_nodes(frontends, brokers, leaders) if settings.callers == "today" else ""


def _mistake_in_nodes(frontends: int, brokers: int, leaders: int) -> str:
    """Today, only the frontend on the primary's node takes a produce."""
    if frontends > brokers:
        return f"today, each frontend shares a node with a broker: write brokers={frontends}"
    if frontends < leaders:
        return f"today, each broker that may lead needs a frontend: write frontends={leaders}"
    return ""


def _mistake_in(word: str, value: str) -> str:
    """Return what is wrong with a setting, or "". `parse_name` has taken out the valid repairs."""
    if word == "callers":
        return "" if value in CALLERS else "write callers=today, or leave it out"
    if word == "defects":
        return found if isinstance(found := defects_named(value), str) else ""
    if word in {"repairs", "without"}:
        return f"{word}={value} does not fit: `malachi-model spec repairs` lists the repairs"
    if word in SENT_BY and word not in BUDGETED:
        return (
            f"{word} is a message and needs no budget: write {SENT_BY[word]}=1, which leads to it"
        )
    known = (*BUDGETED, *further_actions(), *CONSTANTS, "defects")
    if word not in known:
        known += tuple(action for module in optional_modules() for action in module.actions)
    if word not in known:
        return unknown("budget", word, known)
    return "" if (word, value) == ("segment_records", "any") else mistake_in_number(word, value)


def machine_scope(name: str, sentence: str) -> Scope | None:
    """Return the scope of the machine that has this name, or None if the name is wrong."""
    settings = parse_machine(name)
    if isinstance(settings, str):
        return None
    build = partial(model_of, name, settings)
    return Scope(name, sentence, build, show=format_state, mode="raft", machine=settings)


def rules_of(settings: MachineSettings) -> Rules:
    """Return the rules of a scope's protocol, without its seeded defects."""
    rules = rules_for_callers(settings.callers, settings.repairs)
    return settings.adapt(rules) if settings.adapt else rules


def model_of(name: str, settings: MachineSettings, rules: Rules | None = None) -> Model:
    """Return a scope's model, which runs `rules` if they are given."""
    require_known_variables()
    if settings.is_any_size and NUMBERS.get() is None:
        raise CommandError(f"{name}: segment_records=any needs `check --data symbolic`")
    seeded = Seeded(settings.defects)
    start = start_of(replace(settings, defects={}), seeded.put_into(rules or rules_of(settings)))
    model = seeded.watching(machine_model(name, start, settings.budget, settings.added))
    if settings.unchecked:
        model = replace(
            model, laws=tuple(it for it in model.laws if it.name not in settings.unchecked)
        )
    return model


def without_arrival_goals(model: Model) -> Model:
    """Return a model for random runs, which cannot tell that a message never arrives."""
    goals = (goal for goal in model.goals if not isinstance(goal.reached, Arriving))
    return replace(model, goals=tuple(goals))


def start_of(settings: MachineSettings, rules: Rules | None = None) -> State:
    """Return a scope's initial state, which has `rules` if they are given."""
    rules = Seeded(settings.defects).put_into(rules or rules_of(settings))
    # A frozen class fits no protocol with attributes, so a test compares the two classes instead.
    chosen = cast("machine_rules.Rules", rules)
    constants = {**settings.constants, **(NUMBERS.get() or {})}
    start = initial(chosen, is_today=settings.callers == "today", **constants)
    layers = layers_for(settings.budget, settings.experiment.layer if settings.experiment else None)
    return extended(start, layers) if layers else start
