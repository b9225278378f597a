"""One line on each mode, for the reports that name a mode."""

MEANINGS = {
    "raft": "as in production, a frontend applies commands to its own, possibly stale, metadata",
    "authoritative": "unlike in production (raft), each command brings a frontend fresh metadata",
}
"""What a frontend knows of the control plane after a command, in each mode that is searched."""


def mode_in_words(mode: str) -> str:
    """Return the name of a mode, followed by its meaning."""
    return f"{mode}: {MEANINGS[mode]}"
