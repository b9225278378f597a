"""Says what a run of the target protocol shows: what is broken, promised, and due."""

from collections.abc import Iterator
from typing import NamedTuple

from malachi_model.checker.support.wording import counted
from malachi_model.extensions.target.explorer.target_walk import TargetWalk
from malachi_model.extensions.target.model.invariants.copy_invariants import (
    a_sealed_segment_is_on_a_majority,
    no_acknowledged_record_is_lost,
)
from malachi_model.extensions.target.model.invariants.invariant_checker import OWN
from malachi_model.extensions.target.model.invariants.liveness_invariants import LIVENESS_INVARIANTS
from malachi_model.extensions.target.model.invariants.statements import INVARIANTS, statement_of
from malachi_model.extensions.target.model.invariants.truth import segment_name
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.spec.premises import in_words
from malachi_model.spec.vocabulary import SegmentId

OF_COPIES = (no_acknowledged_record_is_lost, a_sealed_segment_is_on_a_majority)
"""These count a lost copy as a holder, so they pass even if no copy is left."""
NO_PROMISES = (
    "The guarantees do not apply to this run: acknowledged records may be lost, and liveness is"
    " not required."
)
LIVENESS_NEEDS = (
    "Liveness is required only with every vnode, a frontend, a coordinator, and a majority of each"
    " segment's copies on running brokers."
)


class Verdict(NamedTuple):
    """The headline of a panel, and the sentences that explain it."""

    headline: str
    notes: tuple[str, ...] = ()
    is_excused: bool = False


def verdict_of(walk: TargetWalk) -> Verdict:
    """Return the verdict on a run, as it is after its last step."""
    player = walk.player
    if player.violations:
        return Verdict(f"{counted(len(player.violations), 'invariant')} violated")
    short = _short_of_copies(player)
    # A segment is forfeited if the run's faults have taken a majority of its copies.
    if short.keys() & player.losses.forfeited:
        headline = "More disks or copies were lost than the protocol survives"
        return Verdict(headline, (*short.values(), NO_PROMISES), is_excused=True)
    if short:
        headline = "The protocol has listed disks that were already lost"
        return Verdict(headline, (*short.values(),), is_excused=True)
    return _verdict_on_liveness(walk)


def _verdict_on_liveness(walk: TargetWalk) -> Verdict:
    network = walk.player.network
    if walk.was_liveness_required is None:
        return Verdict("No invariant is broken")
    if walk.was_liveness_required:
        return Verdict(
            "The cluster serves and heals, and no invariant is broken",
            ("Every valid request succeeded. Healing did all that the running brokers allow.",),
        )
    notes = [LIVENESS_NEEDS]
    if stopped := " ".join(sorted(network.stopped - network.dead)):
        notes.append(f"Still stopped: {stopped}. Restart them, and end the faults again.")
    return Verdict(
        "Liveness is not required here, so serving and healing were not checked",
        tuple(notes),
        is_excused=True,
    )


def _short_of_copies(player: Player) -> dict[SegmentId, str]:
    """Return a sentence on each listed segment of whose copies no majority is intact."""
    losses = player.losses
    return {
        segment.id: (
            f"Intact copies of {segment_name(segment.id)}: {len(losses.intact(segment))}"
            f" of {len(segment.replicas)}. The protocol needs {losses.majority}."
        )
        for segment in player.truth.listed()
        if not losses.has_majority(segment, ())
    }


def invariant_lines(player: Player) -> Iterator[str]:
    """Yield each invariant with its rule, and with its limit if it does not always apply."""
    has_lost_too_much = bool(_short_of_copies(player).keys() & player.losses.forfeited)
    for name, invariant in INVARIANTS.items():
        line = f"{in_words(name)} {statement_of(name).rule_id}"
        if invariant in (*LIVENESS_INVARIANTS, *OWN.of_liveness):
            line += " (only when the faults end and liveness is required)"
        elif invariant in OF_COPIES and has_lost_too_much:
            line += " (not guaranteed here, because too many copies are lost)"
        yield line
