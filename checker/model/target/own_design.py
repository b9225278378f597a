"""Says in a verdict how a user's invariants and requests have changed what was checked."""

from collections.abc import Iterator

from malachi_model.checker.model.target.simulator.new_requests import NEW_REQUESTS
from malachi_model.checker.support.wording import listed


def limits_of_own_design() -> Iterator[str]:
    """Yield a sentence on the replaced invariants and on the new requests, if there are any."""
    from malachi_model.checker.model.target.invariants.invariant_checker import OWN  # noqa: PLC0415 - slow to import

    if replaced := [invariant.__name__ for invariant in OWN.replacing]:
        yield f"You have replaced {listed(replaced)}."
    if added := [invariant.__name__ for some in OWN.added.values() for invariant in some]:
        yield f"You have added {listed(added)}."
    if NEW_REQUESTS:
        yield f"No built-in invariant knows the right reply to {listed(NEW_REQUESTS)}."
