"""The lines of a script become tasks. A line that would not do what it says is refused."""

import re
from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from functools import cache
from itertools import chain

from malachi_model.checker.world.behaviours.settings import Script
from malachi_model.checker.world.clients import consuming, coordinating, rolling  # noqa: F401 - their acts
from malachi_model.checker.world.clients.parts import FRONTENDS, Task
from malachi_model.checker.world.clients.scene import PHRASES

LINE = re.compile(r"(?P<act>.+?)(?P<whole> at once)?(?P<wrong> in vain)?(?:, but (?P<fault>.+))?")
"""An act may be one step, may have to be refused, and may meet a fault, told by its phrase."""

AUDIT = (
    "things settle",
    "the consumer reads through f2",
    "f1 produces x0 x_ and waits",
    "f2 refreshes",
    "f2 produces y0 y_ and waits",
    "the consumer reads through f2",
    "a new consumer reads through f1",
)
"""What `the audit` stands for: once all is quiet, both frontends take and serve every record."""

Tasks = tuple[Task, ...]


@cache
def task_of(line: str, *, is_whole: bool) -> Task:
    """What a line of a script says. Raises a ValueError where it is no act."""
    said = LINE.fullmatch(" ".join(line.split()))
    for name, phrase in PHRASES.items():
        if said and (found := re.fullmatch(phrase, said["act"])):
            front = next((each for each in FRONTENDS if each in said["act"].split()), FRONTENDS[0])
            is_one = is_whole or said["act"] != said[0]
            words = said[0].replace(" at once", "")
            return Task(
                name, front, found.groups(), words, is_one, said["fault"] or "", bool(said["wrong"])
            )
    raise ValueError(f"{line!r} is no act of a script: {_hint(line)}docs/clients.md lists the acts")


def _hint(line: str) -> str:
    """The first word that no act has, with the nearest one that some act has."""
    known = re.findall("[a-z]{2,}", " ".join([*PHRASES.values(), LINE.pattern, "audit"]))
    for word in line.partition(", but")[0].split():
        if word not in known and (near := get_close_matches(word.lower(), known, 1, 0.75)):
            return f"did you mean {near[0]!r} for {word!r}? "
    return ""


def _spelled_out(line: str) -> tuple[str, ...]:
    return AUDIT if line.split() == ["the", "audit"] else (line,)


def actors_of(script: Script) -> Mapping[str, Tasks]:
    """The parts that hold what is still to be done, in the order of the script."""
    together = {f"actor {number}": lines for number, lines in enumerate(script.together, 1)}
    return {
        name: tuple(
            task_of(line, is_whole=name not in together)
            for said in lines
            for line in _spelled_out(said)
        )
        for name, lines in {"first": script.first, **together, "last": script.last}.items()
        if lines
    }


def mistakes_in(script: Script) -> Iterator[tuple[str, str]]:
    """Each wrong line with the reason."""
    produced: dict[str, str] = {}
    for line in chain(script.first, *script.together, script.last):
        try:
            tasks = [task_of(each, is_whole=True) for each in _spelled_out(line)]
        except ValueError as error:
            yield line, str(error)
            continue
        produces = [each for each in tasks if each.name.startswith("produce")]
        for record in (name for each in produces for name in each.given[0].split()):
            if record in produced:  # the invariants know a record by its name
                said = f"{produced[record]!r} and {line!r} both produce {record}"
                yield line, f"{said}: give each record a name of its own"
            produced[record] = line
        for broker in re.findall(r"\bb\d\b", "" if produces else line):
            if broker not in script.broker_names:
                said = (
                    f"{line!r} names {broker}, and there is only {', '.join(script.broker_names)}"
                )
                yield line, f"{said}: set more `brokers`"
