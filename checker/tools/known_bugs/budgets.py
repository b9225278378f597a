"""Finds the budget of the machine that shows a known bug."""

from malachi_model.checker.model.common.scopes_file import listed_entries


def budget_showing(bug: str) -> str | None:
    """Return the listed budget that shows a bug in today's protocol, with each action named."""
    entries = listed_entries()
    for name, entry in entries.items():
        if entry.get("shows", {}).get("bug") == bug and "callers=today" in name:
            title, _, settings = name.partition(":")
            budget = entries.get(title, {}).get("budget", {})
            words = [f"{word}={number}" for word, number in budget.items()]
            return f"machine:{','.join([*words, settings])}"
    return None
