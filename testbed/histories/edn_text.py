"""Writes the operations of a Jepsen history in EDN."""

import json

WORDS = frozenset({"invoke", "ok", "fail", "info", "send", "poll", "assign", "nemesis", "kill"})


def edn(term: object) -> str:
    """A term in EDN, as Clojure prints it."""
    if term is None:
        return "nil"
    if isinstance(term, bool):
        return str(term).lower()
    if isinstance(term, dict):
        return "{" + ", ".join(f"{key_of(key)} {edn(term[key])}" for key in term) + "}"
    if isinstance(term, list):
        return "[" + " ".join(map(edn, term)) + "]"
    if isinstance(term, str):
        return f":{term}" if term in WORDS else json.dumps(term)
    return str(term)


def key_of(key: str) -> str:
    """The key of a map: of an operation a keyword, of a poll a number."""
    return key if key.isdigit() else f":{key}"
