"""Parses the lines of a script into acts, and rejects lines that would not do what they say."""

import re
from collections.abc import Iterator, Mapping, Sequence
from difflib import get_close_matches
from functools import cache, lru_cache
from itertools import chain

from malachi_model.checker.model.malachi.cluster.acts import auditing, consuming, healing, retaining  # noqa: F401 - their acts
from malachi_model.checker.model.malachi.cluster.registry import ACTS, TASKS, Act
from malachi_model.checker.model.malachi.cluster.settings import FIRST_KINDS, Script
from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.support.wording import unknown

LINE = re.compile(r"(?P<act>.+?)(?P<whole> at once)?(?P<wrong> in vain)?(?:, but (?P<fault>.+))?")
"""The regex for a script line: an act, and its optional modifiers.

`at once` makes the act one atomic step. `in vain` says that it must be refused. `, but` is
followed by the description of a fault.
"""

STEP = re.compile(r"(?P<act>\d{1,6}): (?P<what>.+?)(?:, but (?P<faults>.+))?")
"""The regex for a line of `steps`: the number of an act, and a script line or `GOES_ON`."""
GOES_ON = re.compile(r"goes on(?: with message ([1-9]\d{0,3}))?(?: for (r\d+\.s\d+(?: of \w)?))?")

Tasks = tuple[Task, ...]


def audit_lines(frontends: Sequence[str]) -> tuple[str, ...]:
    """Return the script lines that the single line `the audit` expands to.

    They let the cluster settle, and then check that each frontend accepts records and that every
    record is served.
    """
    first, last = frontends[0], frontends[-1]
    lines = ["things settle", f"the consumer reads through {last}"]
    lines.append(f"{first} produces x0 x_ and waits")
    for number, name in enumerate(frontends[1:], 1):
        letters = "y" * number
        lines += [f"{name} refreshes", f"{name} produces {letters}0 {letters}_ and waits"]
    return (*lines, f"the consumer reads through {last}", f"a new consumer reads through {first}")


@cache
def _act_patterns() -> tuple[tuple[str, re.Pattern[str]], ...]:
    return tuple((name, re.compile(each.phrase)) for name, each in ACTS.items())


@cache
def kinds_of_acts() -> tuple[str, ...]:
    """Return all kinds of acts: those in `FIRST_KINDS`, and then any others alphabetically."""
    declared = {each.kind for each in ACTS.values() if each.kind}
    return (*FIRST_KINDS, *sorted(declared.difference(FIRST_KINDS)))


@cache
def acts_of(kind: str) -> tuple[Act, ...]:
    """Return the acts of one kind, in an order that does not depend on that of the imports."""
    names = (name for name, each in ACTS.items() if each.kind == kind)
    return tuple(ACTS[name] for name in sorted(names, key=lambda name: TASKS[name].__module__))


@lru_cache(1 << 14)
def parse_task(line: str, *, is_atomic: bool) -> Task:
    """Parse a script line, or raise ValueError. Any modifier of `LINE` makes the task atomic."""
    said = LINE.fullmatch(" ".join(line.split()))
    act = said["act"] if said else ""
    for name, pattern in _act_patterns():
        if said and (found := pattern.fullmatch(act)):
            at = pattern.groupindex.get("front")
            given = tuple(each for place, each in enumerate(found.groups(), 1) if place != at)
            # The function's name, its frontend and arguments, the line's text, whether it is
            # atomic, the requested faults, and whether it must be refused.
            return Task(
                name,
                "f1" if at is None else found[at],
                given,
                said[0].replace(" at once", ""),
                is_atomic or act != said[0],
                said["fault"] or "",
                bool(said["wrong"]),
            )
    raise ValueError(
        f"{line!r} is not an action of a script: {_spelling_hint(line)}docs/scripts.md lists the"
        " actions"
    )


def _spelling_hint(line: str) -> str:
    """Return a hint for a line's first unknown word that resembles a known one; empty if none."""
    phrases = (each.phrase for each in ACTS.values())
    known = re.findall("[a-z]{2,}", " ".join([*phrases, LINE.pattern, "audit"]))
    for word in line.partition(", but")[0].split():
        if word not in known and (near := get_close_matches(word.lower(), known, 1, 0.75)):
            return f"did you mean {near[0]!r} for {word!r}? "
    return ""


def _expand_audit(line: str, script: Script) -> tuple[str, ...]:
    """Return the audit's script lines if `line` is `the audit`, and otherwise just `line`."""
    return audit_lines(script.setup.frontends) if line.split() == ["the", "audit"] else (line,)


def actors_of(script: Script) -> Mapping[str, Tasks]:
    """Return the parsed lines of each actor of a script, by the actor's name.

    An actor is a list of acts that run in order: `first`, each list in `together`, and `last`.
    """
    together = {f"actor {number}": lines for number, lines in enumerate(script.together, 1)}
    return {
        name: tuple(
            parse_task(line, is_atomic=name not in together)
            for said in lines
            for line in _expand_audit(said, script)
        )
        for name, lines in {"first": script.first, **together, "last": script.last}.items()
        if lines
    }


def mistakes_in(script: Script) -> Iterator[tuple[str, str]]:
    """Yield each invalid line or unknown kind of act in a script, with the reason."""
    for kind in (each for each in script.anytime if each not in kinds_of_acts()):
        yield kind, unknown("kind of act", kind, kinds_of_acts())
    produced: dict[str, str] = {}
    frontends = script.setup.frontends
    acts = (step["what"] for each in script.steps if (step := STEP.fullmatch(each)))
    for line in (each for each in script.steps if not STEP.fullmatch(each)):
        yield line, f"{line!r} is no step: write `1: f1 rolls`, and then `1: goes on`"
    last = [each for each in acts if not GOES_ON.fullmatch(each)] if script.steps else script.last
    for line in chain(script.first, *script.together, last):
        try:
            tasks = [parse_task(each, is_atomic=True) for each in _expand_audit(line, script)]
        except ValueError as error:
            yield line, str(error)
            continue
        produces = [each for each in tasks if each.name.startswith("produce")]
        for record in (name for each in produces for name in each.given[0].split()):
            if record in produced:  # the invariants know a record by its name
                said = f"{produced[record]!r} and {line!r} both produce {record}"
                yield line, f"{said}: give each record a name of its own"
            elif script.steps and re.fullmatch(r"([xyz])\1?\d", record):
                yield (
                    line,
                    f"the final check also produces {record}: begin names with a letter before x",
                )
            produced[record] = line
        brokers = re.findall(r"\bb\d\b", "" if produces else line)
        for setting, named, known in (
            ("frontends", [each.front for each in tasks], frontends),
            ("brokers", brokers, script.broker_names),
        ):
            for name in (each for each in named if each not in known):
                said = f"{line!r} names {name}, and there is only {', '.join(known)}"
                yield line, f"{said}: set more `{setting}`"
