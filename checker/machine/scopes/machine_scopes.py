"""The scopes of the machine: the entries of `scopes.toml` with a `budget`, and their variants.

For example, `machine-roll:produce=3,callers=today` has the budget of `machine-roll` with three
produces, and today's rules. `machine:produce=2,stop=1` has only the budget in its name.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from typing import cast

from malachi_model.checker.bugs.bug_files import on_release
from malachi_model.checker.machine.additions.optional_modules import (
    layers_for,
    modules_named_in,
    names_a_broker,
    optional_modules,
)
from malachi_model.checker.machine.additions.own_liveness import with_own_pair
from malachi_model.checker.machine.scopes.machine_defects import Seeded, defects_named
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.searching.model import machine_model
from malachi_model.checker.machine.settings import connections
from malachi_model.checker.machine.settings.budgets import (
    BUDGETED,
    CONSTANTS,
    MachineSettings,
    mistake_in_number,
    sender_of,
    times_of,
)
from malachi_model.checker.machine.steps.labels import format_state
from malachi_model.checker.machine.steps.moves import SETTLING_RULE, Stepping, start_in
from malachi_model.checker.machine.steps.slips import require_known_variables
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.machine.user_code.layers import extended
from malachi_model.checker.rules.rules import Function, Rules
from malachi_model.checker.rules.todays_rules import CALLERS, rules_for_callers
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.scope_files.scopes_file import listed_entries as scope_entries
from malachi_model.checker.search.model import Model, StepLaw
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.statements import title_of
from malachi_model.checker.support.wording import unknown
from malachi_model.reference.machine import actions, shortcuts
from malachi_model.reference.machine import rules as machine_rules
from malachi_model.reference.machine.state import (
    KEYS,
    REPLICAS,
    DisabledError,
    State,
    Step,
    initial,
)
from malachi_model.reference.releases import NAMED, NEWEST
from malachi_model.reference.repair_table import REPAIRS

# These only refuse a model, which then has no result, or serve a search that is never cached.
_CACHE_IGNORES = ("require_known_variables", "_with_checks_of")

MACHINE = "machine"
"""The name that `check` takes for all default scopes of the machine."""
NAMES = {
    "documented": "machine:{}",
    "today": "machine:{},callers=today",
    "repaired": "machine-repaired:{}",
}
"""The name of a budget in each protocol."""
TODAY = "-today"
"""A likely guess at a suffix, which gets a hint."""


def why_left_out(words: Collection[str], experiment: Experiment = NO_EXPERIMENT) -> str:
    """Return why a default budget with these words does not fit a user's change, or ""."""
    own = experiment.layer if experiment.files else None
    return next(filter(None, (it.misfit_with(own) for it in modules_named_in(words))), "")


def is_of_machine(name: str) -> bool:
    """Return whether a name begins like that of a scope of the machine."""
    base = parse_name(name).base.removesuffix(TODAY)
    return base == MACHINE or "budget" in scope_entries().get(base, {})


def parse_machine(name: str, experiment: Experiment = NO_EXPERIMENT) -> MachineSettings | str:  # noqa: PLR0911 - one case for each mistake
    """Return the settings in a budget's name, or what is wrong. It may name a user's actions."""
    parsed = parse_name(name)
    if parsed.base.endswith(TODAY):
        return "write today's protocol as a setting, as in machine:produce=1,callers=today"
    if parsed.mode != "raft" or parsed.stores:
        return "the machine has only the mode raft, and takes no suffix but -repaired"
    given: dict[str, str] = {}
    for setting in filter(None, parsed.settings[1:].split(",")):
        word, _, value = setting.partition("=")
        if word in given:
            return f"{word} is given twice"
        if word != "fixes" and (mistake := _mistake_in(word, value, experiment.new_actions)):
            return mistake
        given[word] = value
    if is_any_size := given.get("segment_records") == "any":
        given["segment_records"] = "0"
    callers = given.pop("callers", "documented")
    if callers in NAMED and parsed.repairs == {*REPAIRS}:
        return f"-repaired and callers={callers} are two protocols: leave out one"
    defects = defects_named(given.pop("defects")) if "defects" in given else {}
    assert not isinstance(defects, str), "`_mistake_in` has accepted them"
    fixed_features = frozenset(given.pop("fixes").split("+") if "fixes" in given else ())
    listed = scope_entries().get(parsed.base, {}).get("budget", {})
    budget = {action: times_of(times) for action, times in {**listed, **given}.items()}
    constants = {word: budget.pop(word) for word in CONSTANTS if word in budget}
    if not (budget.get("produce") or any(budget[it] for it in budget if it not in BUDGETED)):
        return f"its budget needs a produce, as in {name.partition(':')[0]}:produce=2,roll=1"
    # A user's new action is in no budget yet, and would never be searched.
    added = tuple(action for action in _unlisted_actions() if action not in budget)
    settings = MachineSettings(budget, added, callers, parsed.repairs, constants, defects)
    own_actions = tuple(action for action in experiment.new_actions if action in budget)
    settings = replace(settings, own_actions=own_actions, is_any_size=is_any_size)
    if unchecked := scope_entries().get(on_release(name, NEWEST), {}).get("unchecked"):
        settings = replace(settings, unchecked=tuple(unchecked))
    mistake = _mistake_in_fixes(settings, fixed_features) or _mistake_in_cluster(settings)
    return mistake or replace(settings, fixed_features=fixed_features)


def _mistake_in_fixes(settings: MachineSettings, fixed: frozenset[str]) -> str:
    """Return why the fixes that `parse_name` has left are not those of a budget's modules."""
    absent = fixed - settings.feature_bugs
    return f"fixes={min(absent)} does not fit: this budget has no such bug" if absent else ""


@cache
def _unlisted_actions() -> tuple[str, ...]:
    """Return the actions that no listed budget has. Those with optional modules do not count."""
    budgets = (entry.get("budget", {}).keys() for entry in scope_entries().values())
    listed = {word for words in budgets if words <= {*BUDGETED, *CONSTANTS} for word in words}
    return tuple(action for action in BUDGETED if action not in listed)


def _mistake_in_cluster(settings: MachineSettings) -> str:
    """Return why a scope's numbers of nodes do not fit together, or ""."""
    replicas = settings.constants.get("replicas", REPLICAS)
    if (brokers := settings.constants.get("brokers", replicas)) < replicas:
        return f"{replicas} replicas need as many brokers: write replicas={brokers}"
    if settings.constants.get(connections.IN_ORDER) and not settings.release:
        return "in_order=1 is about the connections of Malachi's nodes: add callers=today"
    if not settings.constants:
        return ""
    start = start_of(replace(settings, budget={}))
    frontends, brokers = len(start.frontends), len(start.live)
    if (written := settings.constants.get("written")) and written > len(start.acknowledged):
        return "this cluster refuses the first produces: leave out written"
    if (primaries := settings.constants.get("primaries", 1)) > brokers:
        return f"{primaries} primaries need as many brokers: write primaries={brokers}"
    # Each stop may move the primary.
    leaders = min(max(settings.budget.get("stop", 0) + 1, primaries), brokers)
    return _mistake_in_nodes(frontends, brokers, leaders) if settings.release else ""


def _mistake_in_nodes(frontends: int, brokers: int, leaders: int) -> str:
    """Today, only the frontend on the primary's node takes a produce."""
    if frontends > brokers:
        return f"today, each frontend shares a node with a broker: write brokers={frontends}"
    if frontends < leaders:
        return f"today, each broker that may lead needs a frontend: write frontends={leaders}"
    return ""


def _mistake_in(word: str, value: str, own_actions: Collection[str]) -> str:
    """Return what is wrong with a setting, or "". `parse_name` has taken out the valid repairs."""
    if word == "callers":
        return "" if value in CALLERS else f"write callers={' or '.join(NAMED)}, or leave it out"
    if word == "defects":
        return found if isinstance(found := defects_named(value), str) else ""
    if word in {"repairs", "without"}:
        return f"{word}={value} does not fit: `malachi-model spec repairs` lists the repairs"
    if word not in own_actions and (sender := sender_of(word)):
        return f"{word} is a message and needs no budget: write {sender}=1, which leads to it"
    known = (*BUDGETED, *own_actions, *CONSTANTS, "defects")
    if word not in known:
        known += tuple(action for module in optional_modules() for action in module.actions)
    if word not in known:
        return unknown("budget", word, known)
    return "" if (word, value) == ("segment_records", "any") else mistake_in_number(word, value)


def machine_scope(name: str, sentence: str, experiment: Experiment = NO_EXPERIMENT) -> Scope | None:
    """Return the scope of the machine that has this name, or None if the name is wrong."""
    settings = parse_machine(name, experiment)
    if isinstance(settings, str):
        return None
    build = partial(model_of, name, settings)
    return Scope(name, sentence, build, show=format_state, mode="raft", machine=settings)


def with_change(scope: Scope, experiment: Experiment) -> Scope:
    """Return a budget with a user's change. A new action that its budget lacks may happen once."""
    settings = scope.machine
    if settings is None or not (experiment.files or experiment.at_rest):
        return scope
    if wider := with_faults_anywhere(scope):
        return with_change(wider, experiment)
    new = (action for action in experiment.new_actions if action not in settings.budget)
    settings = replace(settings, experiment=experiment, added=(*settings.added, *new))
    return replace(
        scope,
        build=partial(model_of, scope.name, settings),
        machine=settings,
        size=None,  # what is recorded of a scope applies only to the unchanged machine
        level=None,
        options=(*experiment.options, *scope.options),
    )


def with_faults_anywhere(scope: Scope) -> Scope | None:
    """Return a budget with `anywhere=1`; None if it has that setting, or no fault of a broker.

    Our own rules treat all followers alike, so the faults list only a few. Other code may not.
    """
    settings = scope.machine
    is_exempt = scope_entries().get(on_release(scope.name, NEWEST), {}).get("spares_brokers")
    if settings is None or is_exempt or "anywhere" in settings.constants:
        return None
    if not any(names_a_broker(word) for word, times in settings.budget.items() if times):
        return None
    settings = replace(settings, constants={**settings.constants, "anywhere": 1})
    name = scope.full_name or scope.name
    return replace(
        scope,
        build=partial(model_of, scope.name, settings),
        machine=settings,
        size=None,
        level=None,
        full_name=f"{name}{',' if ':' in name else ':'}anywhere=1",  # a saved run needs it
    )


def rules_of(settings: MachineSettings) -> Rules:
    """Return the rules of a scope, with those of a user's files, but without its seeded defects."""
    rules = rules_for_callers(settings.callers, settings.repairs)
    rules = settings.adapt(rules) if settings.adapt else rules
    return settings.experiment.put_rules_into(rules) if settings.experiment else rules


def model_of(
    name: str,
    settings: MachineSettings,
    rules: Rules | None = None,
    *,
    numbers: Mapping[str, int] | None = None,
) -> Model:
    """Return a scope's model. Any `rules` and `numbers` replace those of the settings."""
    require_known_variables()
    if settings.is_any_size and numbers is None:
        raise CommandError(f"{name}: segment_records=any needs `check --data symbolic`")
    seeded, constants = Seeded(settings.defects), {**settings.constants, **(numbers or {})}
    seeded_rules = seeded.put_into(rules or rules_of(settings))
    start = start_of(replace(settings, constants=constants, defects={}), seeded_rules)
    model = seeded.watching(machine_model(name, start, settings.budget, settings.added))
    if settings.unchecked:
        model = replace(
            model, laws=tuple(it for it in model.laws if it.name not in settings.unchecked)
        )
    return _with_checks_of(settings, model)


def _with_checks_of(settings: MachineSettings, model: Model) -> Model:
    """Add the liveness and action properties of a user's files."""
    if settings.experiment:
        for pair in settings.experiment.leads_to.values():
            model = with_own_pair(model, pair, settings.budget)
        for action_property in settings.experiment.action_properties:
            model = with_action_property(model, action_property)
    return model


def with_action_property(model: Model, invariant: Function) -> Model:
    """Return a model that checks a user's function on the states around each step."""
    rules = frozenset(step.rule_name for step in model.steps) - {SETTLING_RULE}
    of_steps = StepLaw(*title_of(invariant), rules, Stepping(start_in(model), invariant))
    return replace(model, step_laws=(*model.step_laws, of_steps))


def start_of(settings: MachineSettings, rules: Rules | None = None) -> State:
    """Return a scope's initial state, which has `rules` if they are given."""
    rules = Seeded(settings.defects).put_into(rules or rules_of(settings))
    if bugs := settings.feature_bugs:
        rules = rules.with_changes({"code_bugs": rules.code_bugs | bugs})
    # A frozen class fits no protocol with attributes, so a test compares the two classes instead.
    chosen = cast("machine_rules.Rules", rules)
    constants = {**settings.constants}
    written, is_in_order = constants.pop("written", 0), constants.pop(connections.IN_ORDER, 0)
    start = initial(chosen, is_today=settings.release is not None, **constants)
    layers = layers_for(settings.budget, settings.experiment.layer if settings.experiment else None)
    if is_in_order:
        layers.insert(0, connections.LAYER)
    start = extended(start, layers) if layers else start
    for _ in range(written):
        start = _after_a_produce(start)
    return start


def _after_a_produce(before: State) -> State:
    """Return the state after a produce whose messages have all arrived, if a frontend takes it."""
    for frontend in before.constants.frontends:
        step = Step(actions.produce, (KEYS[0],), frontend, 0)
        with suppress(DisabledError):
            shortcuts.complete(state := before.begin(step), step.action, *step.arguments)
            if state.acknowledged != before.acknowledged:
                return state
    return before
