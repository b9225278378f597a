"""Parses the times in an event log: dates, or numbers in the unit that the header names."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from malachi_model.checker.json_codecs.terms import MalformedError, wrong_value

UNITS: Mapping[str, tuple[str, int]] = {
    "s": ("seconds", 10**9),
    "ms": ("milliseconds", 10**6),
    "us": ("microseconds", 10**3),
    "ns": ("nanoseconds", 1),
}
"""The name of each unit, and its length in nanoseconds."""
LATEST = 10**14
"""The largest valid timestamp, used to detect a wrong unit.

As milliseconds since 1970 it is after the year 5000. Times in microseconds have exceeded it since
1973.
"""
SECONDS = 1_577_836_800, 2_840_140_800
"""The Unix times of the years 2020 to 2059 in seconds, used to detect a wrong unit.

Read as milliseconds, they would all fall within two weeks of 1970.
"""


class Milliseconds(float):
    """A time that a mapping has converted to milliseconds, so the header's unit does not apply."""


def to_milliseconds(value: Any, unit: str) -> Milliseconds:  # noqa: ANN401 # a number, or its digits
    """Convert a time from the given unit to milliseconds."""
    factor = UNITS[unit][1] / UNITS["ms"][1]
    return Milliseconds(float(value) * factor if factor >= 1 else float(value) / round(1 / factor))


def looks_like_milliseconds(time: float) -> bool:
    """Return whether a timestamp without a declared unit is plausible as milliseconds."""
    return abs(time) < LATEST and not SECONDS[0] <= time < SECONDS[1]


def parse_time(term: Any, name: str, unit: str | None = None) -> float:  # noqa: ANN401 # any JSON value
    """Convert a number or an RFC 3339 date to milliseconds.

    Raises MalformedError. Clock skew and all windows of the checker are in milliseconds, so a time
    in another unit would give wrong verdicts. A number that looks like another unit is refused,
    unless `unit` names it.
    """
    if type(term) is Milliseconds:
        if abs(term) < LATEST:
            return float(term)
        raise MalformedError(f"{name} is after the year 5000: check the unit in the mapping")
    if type(term) is not int and type(term) is not float:
        try:
            date = datetime.fromisoformat(term)
        except TypeError, ValueError:
            raise wrong_value(name, "milliseconds or a date of RFC 3339", term) from None
        return date.replace(tzinfo=date.tzinfo or UTC).timestamp() * 1000
    if unit is None and looks_like_milliseconds(term):
        return term
    # The units in which this number is a time before `LATEST`, the coarsest first.
    fitting = [each for each, (_, size) in UNITS.items() if abs(term) * size < LATEST * 10**6]
    if unit in fitting:
        return float(to_milliseconds(term, unit))
    if not fitting:
        raise MalformedError(f"{name} is too large for a time in any unit")
    said = f"{name} {term} looks like {UNITS[fitting[0]][0]}"
    raise MalformedError(f'{said}: name the unit in the header, as in "time_unit": "{fitting[0]}"')
