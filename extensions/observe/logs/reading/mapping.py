"""Reads mapping files (malachi-mapping/1), which convert an existing log's lines to events.

A mapping is a list of rules, and the first that matches a line makes its event. A rule selects
lines by their JSON fields (`when`) or by a regular expression (`match`). Its other keys are a
template of the event. For example, `node = "$host"` copies the line's field `host`, and `count =
"$n:int"` converts the field or the named group `n` to an integer.

Below, `raw` is a line as it was read, and `value` is the JSON object in it, if it has one.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from importlib.resources import files
from pathlib import Path
from typing import Any

import orjson

from malachi_model.checker.json_codecs import terms
from malachi_model.checker.json_codecs.terms import MalformedError, fields, items, text
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_toml, shipped_toml
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.observe.logs.formats import log_format
from malachi_model.extensions.observe.logs.formats.log_format import (
    KIND_OF,
    Line,
    parse_header,
    parse_json,
)
from malachi_model.extensions.observe.logs.formats.times import UNITS, to_milliseconds
from malachi_model.extensions.observe.logs.reading import otlp
from malachi_model.extensions.observe.logs.reading.otlp import UNDECODED
from malachi_model.extensions.observe.logs.reading.patterns import compile_pattern

FORMAT = "malachi-mapping/1"
PACKAGE = "malachi_model.extensions.observe.logs"
PARTS = frozenset({"format", "envelope", "skip", "header", "fields", "events"})
MISSING = object()
CONVERSIONS: Mapping[str, Callable[[Any], Any]] = {
    "int": lambda value: parse_json(b"%d" % int(str(value))),
    "text": str,
    "json": lambda value: parse_json(value.encode()) if isinstance(value, str) else value,
    **{unit: partial(to_milliseconds, unit=unit) for unit in UNITS},
}
SEPARATOR = re.compile(r"""[\s,;|)\]}"']|[.:](?!\S)|$""")
"""Matches the characters that may follow the last field of an event in a line of text."""
Item = Line | otlp.TruncatedBody | Exception
"""One thing read from a log line: a JSON object, a truncated record body, or a parse error."""
Template = Callable[[Line], Any]
"""A function that computes one field of an event from a line of the user's log."""


def value_at(value: Any, path: str) -> Any:  # noqa: ANN401 # any value of JSON
    """Return the value at a dotted path, or `MISSING`. A key may itself contain dots."""
    if isinstance(value, list):
        value = {str(at): each for at, each in enumerate(value)}
    if not isinstance(value, dict):
        return MISSING
    if path in value:
        return value[path]
    for dot in re.finditer(r"\.", path):
        found = value_at(value.get(path[: dot.start()]), path[dot.end() :])
        if found is not MISSING:
            return found
    return MISSING


def compile_template(term: object) -> Template:
    """Compile a value of a mapping file to a function that computes it from a log line.

    In the value, `$path` refers to a field of the line.
    """
    if isinstance(term, dict):
        parts = {key: compile_template(each) for key, each in term.items()}
        return lambda line: {
            key: value for key, part in parts.items() if (value := part(line)) is not MISSING
        }
    if isinstance(term, list):
        row = [compile_template(each) for each in term]
        return lambda line: [None if (value := part(line)) is MISSING else value for part in row]
    if not isinstance(term, str | int):
        raise MalformedError(f"{term} is not a valid value for an event")
    if not isinstance(term, str) or not term.startswith("$"):
        return lambda _: term
    # `$$` escapes a dollar sign, and `$null` stands for null, which TOML lacks.
    if term.startswith("$$") or term == "$null":
        return lambda _: None if term == "$null" else term[1:]
    return compile_reference(term)


def compile_reference(term: str) -> Template:
    """Compile a mapping's reference to a log field, such as `$path`, to a function that reads it.

    The forms are `$path`, `$one|other`, `$path:conversion`, and `$path?` for a field that may be
    missing.
    """
    paths, _, conversion = term[1:].removesuffix("?").partition(":")
    if conversion and conversion not in CONVERSIONS:
        raise MalformedError(unknown("conversion", conversion, CONVERSIONS))

    def look_up(line: Line) -> object:
        """Return the field, converted if asked; an absent one raises, unless it is optional."""
        values = [one for each in paths.split("|") if (one := value_at(line, each)) is not MISSING]
        value = next((each for each in values if each is not None), None)
        if value is None and values and not conversion:
            return None
        if value is None:
            if term.endswith("?"):
                return MISSING
            raise MalformedError(f"the mapping asks for {term}, which the line does not have")
        try:
            return CONVERSIONS[conversion](value) if conversion else value
        except TypeError, ValueError, OverflowError:
            raise MalformedError(f"the mapping asks for {term}, which is {value!r:.60}") from None

    return look_up


@dataclass(frozen=True, slots=True)
class Rule:
    """A rule of a mapping file: which log lines it matches, and how to build their event."""

    when: Mapping[str, object]
    pattern: re.Pattern[str] | None
    template: Template

    @property
    def text_pattern(self) -> re.Pattern[str] | None:
        """The rule's regular expression, or None if the rule cannot match lines of plain text."""
        return None if self.when else self.pattern

    def event_from(self, line: Line, raw: str) -> Line | None:
        """Return the event that the rule makes from a line, or None if the rule does not match."""
        for path, wanted in self.when.items():
            found = value_at(line, path)
            if found is MISSING or wanted not in ("*", found):
                return None
        if self.pattern is not None:
            matched = self.pattern.search(raw)
            if matched is None:
                return None
            groups = {
                name: value for name, value in matched.groupdict().items() if value is not None
            }
            line = line | groups
        event: Line = self.template(line)
        # `from` names an object whose fields are copied. They override the rule's, unless null.
        embedded = fields(event.pop("from", {}), "from")
        return event | {
            key: value for key, value in embedded.items() if value is not None or key not in event
        }


@dataclass(frozen=True, slots=True)
class LogMapping:
    """A parsed mapping file, which converts the lines of an existing log into events."""

    header: log_format.LogHeader | None
    is_otlp: bool
    rules: tuple[Rule, ...]
    skip: re.Pattern[str] | None = None
    """A regular expression for the log text that is not an event, and is to be ignored."""

    def ignores(self, line_text: str) -> bool:
        """Return whether a text is blank or fully matches the `skip` pattern."""
        line_text = line_text.strip()
        return not line_text or bool(self.skip and self.skip.fullmatch(line_text))

    def ignores_line(self, value: Line | None, raw: bytes) -> bool:
        """Return whether the mapping's `skip` pattern covers a line. It never covers a footer."""
        return (
            bool(self.skip) and not is_footer(value) and self.ignores(raw.decode(errors="replace"))
        )

    def has_unmatched_text(self, value: Line | None, raw: bytes) -> bool:
        """Return whether a line has text that no rule matches, which may be a damaged event."""
        if self.is_otlp or not any(rule.text_pattern for rule in self.rules):
            return False
        line_text = raw.decode(errors="replace").rstrip("\r\n")
        # Find the span that is understood: the JSON object, or what a rule's pattern matches.
        start, end = (0, 0) if value is None else (line_text.find("{"), line_text.rfind("}") + 1)
        if (start, end) != (0, len(line_text)) and not is_footer(value):
            rule = next(
                (each for each in self.rules if each.event_from(value or {}, line_text)), None
            )
            if rule is None and self.ignores(line_text):
                return False
            if rule and rule.text_pattern and (found := rule.text_pattern.search(line_text)):
                start, end = found.span()
        return not (self.ignores(line_text[:start]) and self.ignores(line_text[end:]))

    def convert_line(self, value: Line | None, raw: bytes) -> list[Item]:
        """Convert a line to events or errors; `{}` means no event. May raise MalformedError."""
        if value and is_footer(value):
            return [value]
        if self.is_otlp:
            # If the line itself has no replacement character, any later one marks an invalid byte.
            may_be_altered = UNDECODED.encode() not in raw
            return list(self._otlp_events(value or {}, may_be_altered=may_be_altered))
        line_text = raw.decode(errors="replace").rstrip("\r\n")
        if value is None:
            self._refuse_joined_lines(line_text)
        line = self._apply_first_rule(value or {}, line_text)
        if UNDECODED in line_text and UNDECODED.encode() not in raw and UNDECODED in str(line):
            raise MalformedError("a field of this event is not UTF-8: save the file as UTF-8")
        return [line]

    def _otlp_events(self, request: Line, *, may_be_altered: bool) -> Iterator[Item]:
        """Yield the event, or the error, for each record of an OpenTelemetry export request."""
        try:
            for record in otlp.log_records_in(request):
                try:
                    yield self._otlp_event(record, may_be_altered=may_be_altered)
                except (MalformedError, RecursionError) as error:
                    yield error
        except MalformedError as error:
            yield error

    def _otlp_event(self, record: Line, *, may_be_altered: bool) -> Item:
        """Return an OpenTelemetry record's event, its truncated body, or else an empty object."""
        given, line_text = otlp.with_plain_values(record)
        line = self._apply_first_rule(given, line_text)
        name = line.get("event")
        # Other software also logs records with a field `event`.
        if isinstance(name, str) and name not in KIND_OF and otlp.OWN.isdisjoint(line):
            return {}
        if name and may_be_altered and UNDECODED in line_text + str(given["attributes"]):
            raise MalformedError("a field of this event is not UTF-8")
        is_cut = (
            not line
            and isinstance(given["body"], otlp.TruncatedBody)
            and not self.ignores(line_text)
        )
        return given["body"] if is_cut else line

    def _refuse_joined_lines(self, line_text: str) -> None:
        """Raise MalformedError if an event in plain text may have been joined with another line."""
        patterns = [each for rule in self.rules if (each := rule.text_pattern)]
        found = next(filter(None, (each.search(line_text) for each in patterns)), None)
        if found is None:
            return
        rests = filter(None, (line_text[: found.start()], line_text[found.end() :]))
        if any(each.search(rest) for rest in rests for each in patterns):
            raise MalformedError("this line has two events; both count as lost")
        # Text without a separator is a risk only if the match ends with a captured field.
        ends_with_field = found.end() in map(found.end, found.groupdict())
        if ends_with_field and not SEPARATOR.match(line_text, found.end()):
            raise MalformedError(
                "other text touches the last field of this event, which may be cut short; if that"
                " text belongs there, let `match` read it"
            )

    def _apply_first_rule(self, line: Line, raw: str) -> Line:
        """Return the event that the first matching rule makes of a line; empty if none does."""
        return next(filter(None, (rule.event_from(line, raw) for rule in self.rules)), {})


def is_footer(value: Line | None) -> bool:
    """Return whether a JSON object is the log's footer, which needs no mapping rule."""
    return value is not None and value.keys() == {"footer"}


def flatten(table: Line, prefix: str = "") -> Iterator[tuple[str, object]]:
    """Yield each value of a nested table with its dotted path, undoing TOML's dotted keys."""
    for key, value in table.items():
        if isinstance(value, dict):
            yield from flatten(value, f"{prefix}{key}.")
        else:
            yield prefix + key, value


def parse_rule(given: Line) -> Rule:
    """Parse one `[[events]]` table of a mapping, already merged with the shared fields."""
    when, pattern = fields(given.pop("when", {}), "when"), given.pop("match", None)
    name = text(given.get("event", "$" if "from" in given else None), "event")
    if not name.startswith("$") and name not in KIND_OF:
        raise MalformedError(unknown("event", name, KIND_OF, "malachi-model schema events"))
    return Rule(dict(flatten(when)), compile_pattern(pattern, "match"), compile_template(given))


def parse_mapping(content: Line) -> LogMapping:
    """Validate the content of a mapping file, and return the mapping. Raises MalformedError."""
    content = orjson.loads(orjson.dumps(content))  # dates become text
    if content.get("format") != FORMAT:
        raise terms.wrong_value("format", FORMAT, content.get("format"))
    terms.check_known_fields(content, PARTS, "the mapping")
    if content.get("envelope", "otlp") != "otlp":
        raise terms.wrong_value("envelope", "otlp", content["envelope"])
    header = None
    if "header" in content:
        header = parse_header({"format": log_format.FORMAT, **fields(content["header"], "header")})
    shared = fields(content.get("fields", {}), "fields")
    tables = [fields(each, "events") for each in items(content.get("events", []), "events")]
    rules = tuple(parse_rule(shared | each) for each in tables)
    if not rules:
        raise MalformedError("it has no [[events]]")
    skip = compile_pattern(content.get("skip"), "skip")
    return LogMapping(header, "envelope" in content, rules, skip)


def read_mapping(name: str) -> LogMapping:
    """Load a mapping from a file, or a bundled mapping by name. Raises CommandError."""
    path = Path(name)
    try:
        if name.isalpha() and not path.is_file() and (files(PACKAGE) / f"{name}.toml").is_file():
            return parse_mapping(shipped_toml(PACKAGE, f"{name}.toml"))
        return parse_mapping(read_toml(path))
    except UnreadableError as error:
        raise CommandError(error.with_location(path)) from None
    except (MalformedError, orjson.JSONEncodeError) as error:
        raise CommandError(f"{path}: {error}") from None
