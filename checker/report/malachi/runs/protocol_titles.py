"""How a verdict names Malachi's protocol: a release, or the design with some of our repairs."""

from collections.abc import Collection

from malachi_model.checker.support.verdicts import Title, protocol_title
from malachi_model.reference.releases import NEWEST, Release
from malachi_model.reference.repair_table import REPAIRS


def release_title(release: Release) -> Title:
    """Return a title such as `today's protocol, Malachi v0.30.0`, or `Malachi v0.28.3`."""
    todays, name = protocol_title("today's"), f"Malachi {release.version}"
    return Title(f"{todays}, {name}" if release == NEWEST else name, todays, release.version)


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
