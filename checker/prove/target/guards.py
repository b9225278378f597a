"""The reasons not to believe obligations that hold: code that they have not tried."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from malachi_model.checker.prove.branches import branches_of, untaken_edits
from malachi_model.checker.prove.edited_branches import EXERCISED, complaint_about, untried_edits
from malachi_model.checker.prove.target.constants import modules_in, untested_constants
from malachi_model.checker.prove.target.last_proof import LastProof
from malachi_model.checker.prove.target.narrowing import UNTAKEN
from malachi_model.checker.prove.target.quorums import COUNTED_BY
from malachi_model.checker.prove.target.substitutes import edited_originals
from malachi_model.reference import target

MOST_BRANCHES = 5
"""So many untaken branches are named."""
EVIDENCE = ("constants", "taken", "called", EXERCISED, "returned", "crashes")
"""The fields of a result that are no part of the report."""


def doubts_of_uniformity(last: LastProof) -> list[tuple[str, str]]:
    """Return the edits that may act otherwise beyond the bounds than within them."""
    found = [("beyond the bounds", why) for why in last.new_bounded_uses()]
    advice = (
        "the proof has tried this only on the small inputs that `prove -v` lists. If it treats all"
        " others alike, say so: malachi-model prove --protocol target --record --assume-uniform"
    )
    return [*found, ("uniformity", advice)] if found else []


def doubts_of_source(last: LastProof) -> list[tuple[str, str]]:
    """Return why the results may be about no one version of the source, if that is so."""
    saved = last.snapshot.changed_file()
    why = f"{saved} changed during the proof, so nothing is proved or recorded: run it again"
    return [] if saved is None else [("the source", why)]


def unreached_edits(results: Sequence[Mapping[str, Any]]) -> list[str]:
    """Describe each edited branch that no path of these results has taken."""
    taken = {name for result in results for name in result.get("taken", ())}
    exercised = {name for result in results for name in result.get(EXERCISED, ())}
    in_roles = untaken_edits(modules_in(target), {*taken, *UNTAKEN})
    return [*map(complaint_about, in_roles), *untried_edits(exercised)]


def doubts(
    results: Sequence[Mapping[str, Any]], proved_before: Collection[str] = ()
) -> Iterator[tuple[str, str]]:
    """Yield what the results leave untried, and why.

    `proved_before` are unedited functions that obligations without a result have called.
    """

    def all_in(field: str) -> set[Any]:
        return {each for result in results for each in result.get(field, ())}

    yield from (("a replaced function", why) for why in edited_originals())
    for why in untested_constants(all_in("constants"), proved_before):
        yield "the bounds of the proof", why
    if any(result["unknown"] for result in results):
        return  # which explains the untaken branches
    for result in results:
        if (counter := COUNTED_BY.get(result["step"])) and counter not in result["called"]:
            why = f"{result['step']} no longer calls {counter}: see checker/prove/target/quorums.py"
            yield "other numbers of replicas", why
    known = {*all_in("taken"), *UNTAKEN, *proved_before}
    untaken = [
        branch.complaint
        for branch in branches_of(modules_in(target))
        if branch.name not in known and branch.function not in known
    ]
    untaken += untried_edits(all_in(EXERCISED))
    yield from (("a branch", why) for why in untaken[:MOST_BRANCHES])
    if untaken:
        advice = "if no run can take one, list it in UNTAKEN in checker/prove/target/narrowing.py"
        yield "the branches", f"{len(untaken)} untaken in all; {advice}"
