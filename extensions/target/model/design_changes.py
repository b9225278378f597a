"""What a user's invariants and requests have changed in the target: an `OwnDesign`."""

from collections.abc import Iterator, Mapping

from malachi_model.checker.support.wording import listed
from malachi_model.extensions.target.model.invariants.invariant_checker import OWN
from malachi_model.extensions.target.model.simulator.new_requests import NEW_REQUESTS


def limits() -> Iterator[str]:
    """Yield a sentence each on replaced invariants, added ones and new requests, if any."""
    if OWN.replacing:
        yield f"You have replaced {listed(replaced())}."
    if added := [invariant.__name__ for some in OWN.added.values() for invariant in some]:
        yield f"You have added {listed(added)}."
    if NEW_REQUESTS:
        yield f"No built-in invariant knows the right reply to {listed(NEW_REQUESTS)}."


def subjects() -> Mapping[str, str]:
    """Return the subject of each added invariant."""
    return {it.__name__: subject for subject, some in OWN.added.items() for it in some}


def replaced() -> list[str]:
    """Return the names of the built-in invariants that are replaced."""
    return [original.__name__ for original in OWN.replacing]
