"""What a budget such as `produce=2,roll=1,replicas=1` may say."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from malachi_model.checker.bugs.bug_files import is_in
from malachi_model.checker.machine.settings.usages import usages
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import KEYS
from malachi_model.reference.releases import NAMED, Release
from malachi_model.spec.additions import Usage

if TYPE_CHECKING:
    from malachi_model.checker.machine.user_code.experiments import Experiment


BUDGETED = tuple(action.__name__ for action in actions.ACTIONS if action not in actions.MESSAGES)
ANY = -1
"""The budget `any`: the action may happen without end, and is weakly fair."""
BOUNDED = frozenset({"produce", "split", "merge", "restart", "stop", "fail_fence", "lose"})
"""The machine's requests and faults. They have to end, and nobody may rely on their happening."""
MOST_RECORDS = 10_000
MOST_BYTES = 100_000_000
CONSTANTS = {
    "frontends": range(1, 6),
    "brokers": range(1, 10),
    "replicas": range(1, 6),
    "segment_records": range(10),
    "wait": range(2),
    "batch": range(1, MOST_RECORDS + 1),
    "page": range(1, MOST_RECORDS + 1),
    "start": range(2**62),
    "keys": range(1, len(KEYS) + 1),
    "primaries": range(1, 10),
    "anywhere": range(2),
    "record_bytes": range(MOST_BYTES + 1),
    "racks": range(6),
    "soft_racks": range(2),
    "stale_coordinator": range(2),
    "written": range(10),
    "in_order": range(2),
}
"""The settings of a run, with their values. All but the last two are arguments of `initial`."""
SETTINGS = (*CONSTANTS, "callers", "defects", "repairs", "repaired", "without", "fixes")
"""The words in a budget that name no action."""
SENT_BY = {
    **dict.fromkeys(("append", "replicate", "acknowledge", "refuse"), "produce"),
    **dict.fromkeys(("fence", "seal"), "roll"),
    **dict.fromkeys(("fence_next", "seal_highest"), "fail_over"),
    **dict.fromkeys(("install", "copy_tail"), "refresh"),
    "relist": "heal",
    "retry": "wait",
}
"""For the hint to a user who gives a message a budget: the action that leads to it."""


@dataclass(frozen=True, slots=True)
class MachineSettings:
    """What a scope of the machine allows, and which protocol it runs."""

    budget: Mapping[str, int]
    """How often each spontaneous action may happen: a number, or `ANY`."""
    added: tuple[str, ...]
    """The actions that no budget names. Each may happen once."""
    callers: str
    repairs: frozenset[str]
    constants: Mapping[str, int] = field(default_factory=dict)
    """The arguments of the machine's `initial` that the scope gives, such as `replicas`."""
    defects: Mapping[str, Mapping[str, object]] = field(default_factory=dict)
    """For each seeded defect in the scope, its changes of the rules."""
    experiment: Experiment | None = None
    """What a user's files change."""
    own_actions: tuple[str, ...] = ()
    """The words of `budget` that only those files define."""
    unchecked: tuple[str, ...] = ()
    """The invariants that a listed budget leaves out, because an open bug violates them."""
    is_any_size: bool = False
    """Whether it says `segment_records=any`, which only a symbolic search takes."""
    adapt: Callable[[Any], Any] | None = None
    """Puts a user's frontend into the rules of the protocol."""
    fixed_features: frozenset[str] = frozenset()
    """The bugs of optional modules that `fixes=` names."""

    @property
    def feature_bugs(self) -> frozenset[str]:
        """The bugs of the budget's optional modules that its release has, unless they are fixed."""
        bugs = {it.bug for it in map(usage_of, self.budget) if it and it.bug} - self.fixed_features
        return frozenset(bug for bug in bugs if self.release and is_in(self.release, bug))

    @property
    def release(self) -> Release | None:
        """The release of Malachi that `callers` names; None for the documented callers."""
        return NAMED.get(self.callers)


def usage_of(word: str) -> Usage | None:
    """Return the usage of an optional action. The machine's own words load no optional module."""
    return None if word in BUDGETED or word in SETTINGS else usages().get(word)


def has_to_end(word: str) -> bool:
    """Return whether a word names a request or a fault, whose budget cannot be `any`."""
    return word in BOUNDED if (usage := usage_of(word)) is None else not usage.is_endless


def sender_of(word: str) -> str | None:
    """Return what leads to the message with this name; None if there is no such message."""
    if word in BUDGETED or word in SETTINGS:
        return None
    sending = (
        name for name, it in usages().items() if any(sent.__name__ == word for sent in it.sends)
    )
    return SENT_BY.get(word) or next(sending, None)


def mistake_in_number(word: str, value: str) -> str:
    """Return what is wrong with the number of a budget or a constant, or ""."""
    if re.match(r"([0-9]+|any)\W+\w", value):
        return "separate the settings by commas, as in produce=2,roll=1"
    if (allowed := CONSTANTS.get(word)) is not None:
        is_allowed = re.fullmatch("0|[1-9][0-9]{0,18}", value) and int(value) in allowed
        return "" if is_allowed else f"{word} takes a number from {allowed[0]} to {allowed[-1]}"
    if has_to_end(word) and value == "any":
        return f"only a timer or a read can be any, since {word} has to end: write {word}=2"
    other = "" if has_to_end(word) else ", or any"
    is_valid = re.fullmatch("0|[1-9][0-9]{0,3}|any", value)
    return "" if is_valid else f"{word} takes a number below 10000, as in {word}=2{other}"


def times_of(value: str | int) -> int:
    """Return a valid value of a budget as a number."""
    return ANY if value == "any" else int(value)
