"""Finds the budget of the machine that shows a known bug."""

from malachi_model.checker.bugs.bug_files import last_release_with
from malachi_model.checker.scope_files.scopes_file import listed_entries
from malachi_model.reference.releases import NEWEST


def budget_showing(bug: str) -> str | None:
    """Return the listed budget that shows a bug in the last release with it, action by action."""
    entries, release = listed_entries(), last_release_with(bug)
    callers = "today" if release == NEWEST else release.version
    for name, entry in entries.items():
        if entry.get("shows", {}).get("bug") == bug and f"callers={callers}" in name:
            title, _, settings = name.partition(":")
            budget = entries.get(title, {}).get("budget", {})
            words = [f"{word}={number}" for word, number in budget.items()]
            return f"machine:{','.join([*words, settings])}"
    return None
