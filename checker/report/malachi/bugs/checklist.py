"""Writes a Markdown checklist for code reviews: what Malachi's broker assumes of its callers."""

from collections.abc import Iterator

from malachi_model.checker.support.inputs import shipped_toml

PARTS = shipped_toml("malachi_model.checker.model.malachi.bugs", "checklist.toml")["part"]


def checklist() -> Iterator[str]:
    """Yield the lines of the Markdown checklist of what a frontend assumes of its callers."""
    yield from ("# Checklist for a change around the Broker", "")
    yield (
        "The Broker is safe only if its callers keep these assumptions. Ask each question that your"
        " change touches; the safe answer is yes. `malachi-model assumptions A21` and"
        " `malachi-model findings F63` show the shortest run in which a no does harm."
        " **Not today** marks a known bug of Malachi."
        " `malachi-model assumptions --checklist` prints this page."
    )
    for part in PARTS:
        yield from ("", f"## {part['name']}", "")
        for each in part["questions"]:
            mark = " **Not today.**" if each.get("is_broken") else ""
            yield f"- [ ] {each['ask']} If not, {each['otherwise']}. ({each['of']}){mark}"
