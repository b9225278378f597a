"""How a verdict names Malachi's protocol when it has some of our repairs."""

from collections.abc import Collection

from malachi_model.checker.support.verdicts import protocol_title
from malachi_model.reference.repair_table import REPAIRS


def protocol_with(repairs: Collection[str]) -> str:
    """Return a title such as `repaired protocol without keep-latch`."""
    missing = [name for name in REPAIRS if name not in repairs]
    if not repairs:
        return protocol_title("documented")
    if not missing:
        return protocol_title("repaired")
    if len(missing) < len(repairs):
        return f"{protocol_title('repaired')} without {', '.join(missing)}"
    return f"{protocol_title('documented')} with {', '.join(repairs)}"
