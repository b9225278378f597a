"""Splits a scope's name, such as `roll-raft:faults=2`, into its parts. This loads no model."""

import re
from functools import cache
from typing import NamedTuple

from malachi_model.reference.releases import NAMED, NEWEST, Release
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.today_table import CODE_BUGS

RUN = "run"
"""The settings of a scope whose name is a script, as in `run:replicas=1,steps=1: f1 rolls`."""
MODES = ("raft", "authoritative")
"""The modes, which say how a command updates its sender's view; a scope's name may end in one."""
NAME = re.compile(
    rf"(.*?)(?:-(remembered|latched))?(?:-({'|'.join(MODES)}))?(-repaired)?(:.*)?", re.DOTALL
)
CALLERS = re.compile(r"(?<=[:, ]callers=)[^,\s]+")
OF_REPAIRS = re.compile(r"(repairs|without|fixes)=([a-z+-]+)")
"""Matches the settings in a scope's name that choose repairs.

`repairs=` adds repairs, as in `open-rolled:repairs=keep-latch+any-replica`. `without=` removes some
from a name that ends in `-repaired`. With today's callers, `fixes=` takes out bugs of the code.
"""
AUTHORITATIVE = frozenset(
    {
        *("age", "batches", "crowd", "crowd-race", "disks", "doubts", "doubts-deep", "expire"),
        *("expiring", "failover", "faults", "heal", "healing", "healing-deep", "holding"),
        *("journal", "lateness", "merge", "merge-deep", "merge-lost", "moves", "overlap"),
        *("policy", "positions", "quiet", "race", "read", "read-apart", "read-commit"),
        *("read-deep", "read-empty", "read-eof", "read-expired", "read-holes", "read-merge"),
        *("read-newest", "read-overrun", "read-own", "read-reborn", "read-remade"),
        *("read-settling", "read-short", "readers", "recover", "recovery", "refresh"),
        *("renewing", "replayed", "restart", "retention", "retention-deep", "roll", "served"),
        *("settling", "split", "split-again", "split-deep", "split-lost", "split-wide", "sweep"),
        *("twins", "unheard", "unheard-deep", "unread"),
    }
)
"""The scopes that use the mode `authoritative` if their name has no mode suffix.

They were released that way. All other scopes default to `raft`.
"""


class ScopeName(NamedTuple):
    """A parsed scope name. Equivalent names, such as `roll` and `roll-authoritative`, are equal."""

    base: str
    stores: str
    mode: str
    settings: str
    """The end of the name from the colon on, such as `:faults=2`, without any repairs."""
    repairs: frozenset[str] = frozenset()
    """Its repairs, and the bugs that `fixes=` names."""


def has_all_repairs(name: str) -> bool:
    """Return whether a scope's name has the suffix `-repaired`, which grows with each repair."""
    return name.partition(":")[0].endswith("-repaired")


def release_in(name: str) -> Release | None:
    """Return the release that a scope's name has as its `callers`, if any."""
    found = CALLERS.search(name)
    return NAMED.get(found[0]) if found else None


def with_release(name: str, release: Release) -> str:
    """Return the name of a scope with a release as its `callers`."""
    callers = "today" if release == NEWEST else release.version
    if CALLERS.search(name):
        return CALLERS.sub(callers, name, count=1)
    base, _, settings = name.partition(":")
    return f"{base}:callers={callers}{settings and ','}{settings}"


@cache
def parse_name(name: str) -> ScopeName:
    """Parse a scope's name, filling in the default mode if the name has none."""
    found = NAME.fullmatch(name)
    assert found is not None, "every part of a name is optional"
    base, stores, mode, is_repaired, settings = found.groups("")
    repairs, others = set(REPAIRS if is_repaired else ()), []
    given = settings[1:].split(",") if settings else []
    code_bugs = CODE_BUGS if release_in(name) else {}
    for setting in given:
        said = OF_REPAIRS.fullmatch(setting)
        names = {*said[2].split("+")} if said else set()
        allowed = {"repairs": REPAIRS.keys(), "without": repairs, "fixes": code_bugs.keys()}
        if said and names.issubset(allowed[said[1]]):
            repairs = repairs - names if said[1] == "without" else repairs | names
        else:
            others.append(setting)
    bare = "authoritative" if base in AUTHORITATIVE and not repairs else "raft"
    settings = f":{','.join(others)}" if others else ""
    return ScopeName(base, stores, mode or bare, settings, frozenset(repairs))
