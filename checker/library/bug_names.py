"""Recognises the name of a bug, which a user may give in the place of a scope or a repair."""

from collections.abc import Sequence


def repairs_of_bug(name: str) -> Sequence[str] | None:
    """Return the repairs of the bug with this name, or None if there is no such."""
    from malachi_model.checker.bugs import bugs  # noqa: PLC0415 - only errors need it

    known = {each.name: each.repairs for each in bugs.BUGS.values()}
    known.update((each.name, each.repairs) for each in bugs.RANKED_PROTOCOL_BUGS)
    return known.get(name)
