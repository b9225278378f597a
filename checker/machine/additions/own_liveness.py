"""The `LEADS_TO` of a user's file, which a budget checks if it has the timers as `any`."""

from collections.abc import Iterator, Mapping

from malachi_model.checker.machine.settings import liveness
from malachi_model.checker.machine.settings.budgets import ANY
from malachi_model.checker.machine.user_code.experiments import OwnPair
from malachi_model.checker.machine.user_code.questions import as_condition
from malachi_model.checker.machine.user_code.user_sources import plain_check
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.verdicts import Item, Passed, Untested
from malachi_model.checker.support.wording import listed
from malachi_model.checker.versions.evidence import Evidence, note
from malachi_model.checker.versions.probed_invariants import UNIT
from malachi_model.reference.machine.state import State


def with_own_pair(model: Model, pair: OwnPair, budget: Mapping[str, int]) -> Model:
    """Return a model that checks a property too, if that is due in its budget."""
    if any(budget.get(timer) != ANY for timer in liveness.fair_in(budget, pair.timers)):
        return model
    is_caused = as_condition(plain_check(getattr(pair.cause, "__name__", "cause"), pair.cause))
    outcome = plain_check(pair.name, pair.outcome)

    def cause(state: State) -> bool:
        note(f"{pair.name} is due")
        if is_owed := is_caused(state):
            note(f"{pair.name} is owed")
        return is_owed

    title = pair.name, "own", liveness.sentence_of(outcome)
    return liveness.with_pair(model, title, (cause, as_condition(outcome)), is_asked=False)


def items_of_pair(pair: OwnPair, evidence: Evidence) -> Iterator[Item]:
    """Yield whether some search has put a property to the test."""
    if count := evidence[f"{pair.name} is owed"]:
        yield Passed(pair.name, count, UNIT)
    elif evidence[f"{pair.name} is due"]:
        yield Untested(pair.name, "no state meets its first condition", kind="not exercised")
    else:
        own = [f"{timer}=any" for timer in pair.timers]
        further = listed([f"{timer}=any" for timer in liveness.fair_in({"stop": 1}, ())])
        needs = [*own, f"{further} if a broker can stop"]
        reason = f"LEADS_TO needs a budget with {', '.join(needs)}"
        yield Untested(pair.name, reason, kind="not exercised")
