"""The revisions of the target protocol, and what the second added to the types of the first.

All revisions share one set of types, which only gain fields with defaults, and new classes.
"""

from collections.abc import Mapping

from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import Log, Settings

FIRST = 1
"""The revision of a case, a link or a role's program that names none."""
LATEST = 2
"""The revision in `reference/target`."""
REVISIONS = (FIRST, LATEST)

ADDED_CLASSES: frozenset[type] = frozenset(
    {
        *(m.Probe, m.Present, m.PastEnd, m.Resend, m.Members, m.Audit, m.Audited),
        *(m.AddBroker, m.RetireBroker, m.CheckHealth),
        *(m.Parts, m.LastPage, m.Health, m.NoSuchBroker, m.TooFewBrokers),
    }
)
"""The messages, operations and results that revision 1 lacks."""
ADDED_FIELDS: Mapping[type, tuple[str, ...]] = {
    Settings: ("grace", "healing_window", "healing_patience"),
    Log: ("omitted",),
    m.Tail: ("is_reminder",),
    m.ListCopies: ("request",),
    m.Inventory: ("request",),
    m.Fetch: ("segment_id", "place"),
    m.ListTopics: ("suspects", "new_disks"),
    m.Handover: ("membership",),
    m.View: ("spared",),
}
"""The fields that revision 1 lacks. Its roles leave them at their defaults."""


def has_class(revision: int, kind: type) -> bool:
    """Whether a revision has a kind of message, operation or result."""
    return revision > FIRST or kind not in ADDED_CLASSES


def has_field(revision: int, kind: type, name: str) -> bool:
    """Whether a class has a field in a revision."""
    return revision > FIRST or name not in ADDED_FIELDS.get(kind, ())


def too_new(what: str, revision: int) -> str:
    """Say that something was added after the revision in which it is used."""
    return f"{what} is not in revision {revision} of the protocol: name revision {LATEST}"


def why_unknown(revision: object) -> str | None:
    """Say that there is no such revision, or return None if there is."""
    if type(revision) is not int:
        return f"revision must be the integer {FIRST} or {LATEST}"
    if revision in REVISIONS:
        return None
    advice = "upgrade malachi-model" if revision > LATEST else "name one of these"
    known = f"this release has {FIRST} and {LATEST}"
    return f"revision {revision} of the target protocol is unknown ({known}): {advice}"
