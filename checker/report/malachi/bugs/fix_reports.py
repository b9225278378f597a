"""Says how to declare a fix of the model, and what it changes in a run."""

import json
from collections.abc import Iterable, Iterator

from malachi_model.checker.bugs.bugs import (
    Bug,
)
from malachi_model.checker.bugs.plan import (
    FIX_ORDER,
    PLAN_RELEASE,
    FixStep,
    step_of,
)
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.fixes.fix_options import (
    FixOption,
    Results,
    closed_and_open,
    options_of,
    recommended_option,
    untried_counterexamples,
)
from malachi_model.checker.model.malachi.fixes.fix_results import UNSAFE, FixResult, Harm
from malachi_model.checker.model.malachi.fixes.paired_runs import Damage, HarmPlayer, Logged
from malachi_model.checker.report.malachi.runs.notation import script_text
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.support.wording import counted

HARMS = {
    Harm.LOSS: "an acknowledged record is lost or hidden",
    Harm.WRONG_ANSWER: "a client gets a wrong answer",
    Harm.OUTAGE: "requests still fail after all faults have ended",
    Harm.ERRORS: "a request fails",
    Harm.RETENTION: "records outlive their retention limit",
}
NOT_IN_ORDER = "it is no step of the advised order"


def outcome_of_option_a(bug: Bug) -> str:
    """Return when `check` fails for a smaller fix, and what that fix leaves of its bug."""
    sentences = []
    if bug.warning:
        sentences.append(f"Alone, it fails `check` on {PLAN_RELEASE.version}.")
    if bug.leaves:
        sentences.append(f"The bug stays open: {bug.open_cases}.")
    return " ".join(sentences)


def how_to_declare(option: FixOption) -> str:
    """Return what to put into `fixed` for an option, and what `check` then says."""
    if entries := option.passing_entries:
        return f"With the fixes that have to come first, declare `fixed = {json.dumps(entries)}`."
    return f'{outcome_of_option_a(option.bug)} Declare `"{option.entry}"` in `fixed`.'.lstrip()


def compared_lines(script: Script, before: Rules, after: Rules) -> Iterator[str]:
    """Yield a run's steps, with both outcomes wherever a fix makes a difference."""
    fixed = HarmPlayer(script, after).play_script()
    without = HarmPlayer(script, before).play_script()
    sizes = f"{counted(script.frontends, 'frontend')} and {counted(script.replicas, 'replica')}"
    yield f"The cluster has {sizes}. t/r0/s1 is a segment of the range t/r0."
    yield "The final audit tests the cluster as a client. Only its steps that differ are shown."
    unmatched = list(without.log)
    for index, step in enumerate(fixed.log):
        # The two audits may have different steps, so each step is matched by its line.
        twin = next((each for each in unmatched if each.line == step.line), None)
        if twin is not None:
            unmatched.remove(twin)
        line = script_text(step.line.replace(" at once", ""))
        if twin is None and not step.broken and index >= len(script.steps):
            continue
        if twin != step:
            yield line
            yield f"     with the fix:  {_outcome(step)}"
            yield f"     without it:    {_outcome(twin) if twin else 'no such step'}"
        elif index < len(script.steps):
            yield f"{line}: {_outcome(step)}" if step.outcome or step.broken else line
    yield f"With the fix, {_damage_in_words(fixed.damage)}."
    yield f"Without it, {_damage_in_words(without.damage)}."


def _damage_in_words(found: set[Damage]) -> str:
    """Describe a run's harm with its subjects. Costs are named only if nothing is worse."""
    shown = {damage for damage in found if damage.harm in UNSAFE} or found
    parts = []
    for harm in Harm:
        subjects = sorted(damage.subject for damage in shown if damage.harm is harm)
        if subjects:
            parts.append(f"{HARMS[harm]} ({', '.join(subjects)})")
    return ", and ".join(parts) or "no client is harmed"


def _outcome(step: Logged) -> str:
    violated = f" (violates {', '.join(sorted(step.broken))})" if step.broken else ""
    return (script_text(step.outcome) or "done") + violated


def fixes_json(bugs: Iterable[Bug], results: Results) -> list[dict[str, object]]:
    """Return a JSON object for each option of these bugs."""
    return [_option_json(option, results) for bug in bugs for option in options_of(bug)]


def _option_json(option: FixOption, results: Results) -> dict[str, object]:
    """Return a fix, with the result of its step if it is in the order."""
    bug = option.bug
    step = step_of(bug) if option == recommended_option(bug, results) else None
    others = option.with_prerequisites.difference(option.changes)
    return {
        "bug": bug.name,
        "option": option.letter,
        "is_recommended": step is not None,
        "needs_first": [name for each in FIX_ORDER for name in each.changes if name in others],
        "not_checked": "" if step else option.not_checked or NOT_IN_ORDER,
        "checks": [_step_json(bug, step, results[step.after])] if step else [],
    }


def _step_json(bug: Bug, step: FixStep, result: FixResult) -> dict[str, object]:
    closed, left = closed_and_open(bug, result)
    return {
        "step": step.number,
        "changes": sorted(step.after),
        "is_safe": not result.harms,
        "closes": closed,
        "leaves_open": left,
        "not_tried": untried_counterexamples(bug),
        "harms": dict(result.harms),
        "costs": list(result.costs),
        "random_runs": result.random_runs,
        "guided_runs": result.guided_runs,
        "prefixes": result.prefixes,
    }
