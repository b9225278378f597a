"""Traces a wrong view to the command that the frontend's copy of the control plane misapplied.

For example, a view that splits a range with an active segment goes wrong in `split_range`, in
`replay_journal` and in the journal. The one rule that it breaks is RNG-9. But a view is also wrong
if a call applies its commands correctly, and keeps the wrong result. So a command is blamed only if
no correct result is like the frontend's view, or if it goes wrong both when sent and when replayed.
This only labels a failure that is already certain.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace

from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.model.cases.broken_rules import COMMANDS
from malachi_model.checker.support.differences import PathChange, differences
from malachi_model.reference import vnodes
from malachi_model.spec.replies import Migrating

REPLAY = "replay_journal"
VIEW = "state.view"
ACCEPTED = {"split_range": "RNG-10", "merge_ranges": "RNG-12", "register_segment": "RNG-18"}
"""The commands whose result has another rule than their refusal."""


def with_misapplied_command(
    mismatch: CallMismatch,
    steps: tuple[Step, ...],
    play: Callable[[tuple[Step, ...]], CallMismatch | None],
) -> CallMismatch:
    """Return the mismatch with the command behind it, and its rule if the command is to blame."""
    if mismatch.applied is None:
        return mismatch
    commands, witness = mismatch.applied.commands, mismatch
    may_blame = bool(_wrong_paths(mismatch.places))
    if mismatch.applied.is_log:
        may_blame &= mismatch.op == "open"  # Any other call has an old view to mix in.
    elif may_blame:
        singly = (BrokerCall(mismatch.broker, REPLAY, {"commands": (one,)}) for one in commands)
        replayed = play((*steps[: mismatch.step], *singly))
        if replayed and replayed.applied and _wrong_paths(replayed.places):
            witness = replayed
        elif mismatch.op == REPLAY:
            return mismatch  # It applies each command correctly, but not the list.
    tag, rule_id, is_impossible = _suspect(witness)
    # A replay changes a commit before it applies it (RFR-10), and may have done that wrongly.
    may_blame &= (mismatch.op, tag) != (REPLAY, "commit_offset")
    if may_blame and rule_id and (is_impossible or witness.op != mismatch.op):
        return replace(mismatch, command=tag, rule_id=rule_id, rule_id_of_symptom=mismatch.rule_id)
    return replace(mismatch, command=tag)


def _wrong_paths(places: Iterable[PathChange]) -> list[str]:
    """Return the wrong fields of the view. An opening time is up to whoever applies a command."""
    paths = (place.path for place in places)
    return [path for path in paths if path.startswith(VIEW) and not path.endswith(".opened_at")]


def _suspect(mismatch: CallMismatch) -> tuple[str, str, bool]:
    """Return the likeliest command, its rule, and whether no correct view is like the one shown.

    That is the last command to write a wrong field, else the last without effect, else the last.
    """
    assert mismatch.applied is not None
    view, wrong = mismatch.applied.view, _wrong_paths(mismatch.places)
    correct, ranked = [vnodes.merged(view)], []
    for index, command in enumerate(mismatch.applied.commands):
        view, reply = vnodes.submit(view, command)
        correct.append(vnodes.merged(view))
        written = [change.path for change in differences(correct[-2], correct[-1], VIEW)]
        is_writer = any(a.startswith(b) or b.startswith(a) for a in written for b in wrong)
        rule_id = "RNG-34" if isinstance(reply, Migrating) else COMMANDS.get(command.tag, "")
        if written:
            rule_id = ACCEPTED.get(command.tag, rule_id)
        ranked.append(((is_writer, not written, index), command.tag, rule_id))
    _, tag, rule_id = max(ranked)
    shown = getattr(mismatch.observed, "view", mismatch.observed)
    return tag, rule_id, all(_wrong_paths(differences(one, shown, VIEW)) for one in correct)
