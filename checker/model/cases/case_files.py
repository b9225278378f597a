"""Parses and writes case files.

Writing a case and parsing it again gives the same case. The format is TOML, which has no null, so
None is written `{none = true}`. Each error message is one line, and names the step if there is one.

`fields`, `items`, `text`, `whole` and `count` check that a value is a table, a list, a string, an
integer or a non-negative integer. `field(table, key, name)` gets a required key. The last argument
of each only names the place for an error, and is "" at the top level.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from malachi_model.checker.json_codecs import terms
from malachi_model.checker.json_codecs.terms import count, field, fields, items, text, whole
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT
from malachi_model.checker.model.cases import case_types
from malachi_model.checker.model.cases import recordings as trace
from malachi_model.checker.model.cases.case_types import Case, MessageStep, ReplicaStep, ScopeCase
from malachi_model.checker.model.cases.machine import CALLS
from malachi_model.checker.model.cases.migration import (
    callers_of,
    on_its_release,
    with_inferred_fields,
)
from malachi_model.checker.scope_files.name_parts import has_all_repairs
from malachi_model.checker.support.inputs import UnreadableError, parse_toml, read_text
from malachi_model.checker.support.toml_text import NONE, toml_lines
from malachi_model.reference.releases import NAMED
from malachi_model.spec.clauses import clauses

STEPS = re.compile(r"^[ \t]*\[\[[ \t]*steps[ \t]*\]\]", re.MULTILINE)

CASE = (
    "format",
    "name",
    "about",
    "clauses",
    "world",
    "plane",
    "target",
    "breaks",
    "found",
    "steps",
)
NAMES = ("scope", "defect", "finding", "remedy")
SETUP_KEYS = (*NAMES, "all_repairs", "release", "with", "adapter", "excuses_open_bugs", "violated")
PLANE = ("mode", "vnodes", "policies")
BREAKS = ("law", "step", "loop")
FOUND = ("name", "sentence", "harm", "loop", "witness")
SCOPE_STEP_KEYS = ("step", "outcome", "state")
BY_PATH = ("reply_at", "state", "plane", "store")
EXPECTED = ("reply", "effects", *BY_PATH)
CALL_STEP = ("frontend", "call", "args", "answers", "keep", *EXPECTED)
SHARED = ("plane", "store")
MESSAGE_STEP = (*case_types.VERBS, "item", "now", "again", "keep", "answers", *EXPECTED)
REPLICA_STEP = ("replica", "segment", "fenced", "holds", "keep", "reply", "reply_at", *SHARED)


class CaseError(Exception):
    """A case cannot be run. The one-line message says why, and where in the file."""


class LineError(terms.MalformedError):
    """An error at one line of a case file."""

    def __init__(self, error: UnreadableError) -> None:
        super().__init__(str(error))
        self.line = error.line


class StepError(terms.MalformedError):
    """An error in one step of a case, with the step's number."""

    def __init__(self, number: int, message: str) -> None:
        super().__init__(f"step {number}: {message}")
        self.number = number


@contextmanager
def in_step(number: int) -> Iterator[None]:
    """Turn a MalformedError in a block into a StepError."""
    try:
        yield
    except terms.MalformedError as error:
        raise StepError(number, str(error)) from None


def load_case(path: Path) -> Case:
    """Load a case from a file. Raises CaseError, naming the path, if it is not a valid case."""
    written = ""
    try:
        written = read(path)
        return parse(written)
    except terms.MalformedError as error:
        raise CaseError(error_with_location(path, written, error)) from None


def error_with_location(path: Path, written: str, error: terms.MalformedError) -> str:
    """Format an error with the file's path and, if it is known, the line number."""
    if isinstance(error, LineError) and error.line is not None:
        return f"{path}:{error.line}: {error}"
    if isinstance(error, StepError):
        starts = [found.start() for found in STEPS.finditer(written)]
        if error.number <= len(starts):
            line = written.count("\n", 0, starts[error.number - 1]) + 1
            return f"{path}:{line}: {error}"
    return f"{path}: {error}"


def read(path: Path) -> str:
    """Return the text of a file. Raises MalformedError if it cannot be read."""
    try:
        if path.exists() and not path.is_file():
            raise terms.MalformedError("not a regular file")
        return read_text(path)
    except OSError as error:
        raise terms.MalformedError(error.strerror or str(error)) from None
    except UnreadableError as error:
        raise LineError(error) from None


def parse(written: str) -> Case:
    """Parse a case from TOML text. Raises MalformedError if it is not a valid case."""
    try:
        table = parse_toml(written)
    except UnreadableError as error:
        raise LineError(error) from None
    return case_of({key: toml_to_json(value, key) for key, value in table.items()})


def toml_to_json(value: object, name: str) -> terms.Term:
    """Convert a TOML value to a JSON value. Raises MalformedError for floats and dates."""
    match value:
        case bool() | int() | str():
            return value
        case list():
            return [toml_to_json(each, f"{name}[{at}]") for at, each in enumerate(value)]
        case dict():
            return {key: toml_to_json(each, f"{name}.{key}") for key, each in value.items()}
        case _:
            raise terms.MalformedError(f"{name} is {value}: a case cannot contain floats or dates")


def restore_none(term: terms.Term) -> terms.Term:
    """Return a parsed TOML value with each `{none = true}` in it replaced by None."""
    match term:
        case list():
            return [restore_none(each) for each in term]
        case dict():
            return None if term == NONE else {key: restore_none(each) for key, each in term.items()}
        case _:
            return term


def case_of(term: dict[str, terms.Term]) -> Case:
    """Validate the parsed TOML of a case file, and return the case."""
    reject_unknown_keys(term, CASE, "the case")
    if field(term, "format", "") != case_types.FORMAT:
        raise terms.wrong_value("format", f'"{case_types.FORMAT}"', term["format"])
    if "target" in term and ("world" in term or "plane" in term):
        raise terms.MalformedError("a case with a [target] has neither a [plane] nor a [world]")
    if "target" not in term and ("world" in term) == ("plane" in term):
        raise terms.MalformedError(
            "a case has either a [plane], for calls, or a [world], for the steps of a scope:"
            ' to write down an incident, add [plane] with mode = "raft"'
        )
    if "found" in term and "world" not in term:
        raise terms.MalformedError("only a case with a [world] can have a [found]: remove it")
    heading = parse_heading(term)
    steps = [fields(each, "a step") for each in items(field(term, "steps", ""), "steps")]
    # A scope can violate an invariant in its initial state, and that counterexample has no step.
    if not steps and not ("world" in term and "breaks" in term):
        raise terms.MalformedError("steps is empty: a case needs at least one step")
    breaks = (
        parse_breaks(fields(term["breaks"], "breaks"), len(steps)) if "breaks" in term else None
    )
    if "target" in term:
        layout = dict(fields(restore_none(term["target"]), "target"))
        defect = text(layout.pop("defect"), "target.defect") if "defect" in layout else None
        written = tuple(fields(restore_none(each), "a step") for each in steps)
        return case_types.TargetCase(heading, layout, written, breaks, defect)
    if "world" in term:
        table = fields(term["world"], "world")
        setup = parse_scope_table(table)
        violated = text(table["violated"], "world.violated") if "violated" in table else None
        taken = tuple(parse_scope_step(number, step) for number, step in enumerate(steps, 1))
        found = parse_found(fields(term["found"], "found"), len(steps)) if "found" in term else None
        case = ScopeCase(heading, setup, taken, breaks, violated, found=found)
        release = text(table["release"], "world.release") if "release" in table else None
        return on_its_release(with_inferred_fields(case), release)
    said = fields(term["plane"], "plane")
    reject_unknown_keys(said, PLANE, "plane")
    plane = trace.parse_plane(
        {"mode": None, **said, "policies": restore_none(said.get("policies", {}))}, "plane"
    )
    called = tuple(parse_call_step(number, step) for number, step in enumerate(steps, 1))
    return case_types.CallCase(heading, plane, called, breaks)


def parse_heading(term: dict[str, terms.Term]) -> case_types.Heading:
    """Parse the name, the description and the cited rules of a case."""
    cited = tuple(text(each, "clauses") for each in items(term.get("clauses", []), "clauses"))
    known = sorted(spec_rule.id for spec_rule in clauses())
    for each in cited:
        terms.require_known("clause", each, known)
    name = text(field(term, "name", ""), "name")
    about = text(term.get("about", ""), "about")
    return case_types.Heading(name=name, about=about, rule_ids=cited)


def parse_scope_table(term: dict[str, terms.Term]) -> case_types.Setup:
    """Parse a case's `[world]`: a scope, and what its run was played with."""
    reject_unknown_keys(term, SETUP_KEYS, "world")
    named = {key: text(term[key], f"world.{key}") for key in NAMES if key in term}
    if "scope" not in named:
        raise terms.MalformedError("world.scope is missing")
    if len(named) > len(("scope", "change")):
        raise terms.MalformedError("[world] may have only one of defect, finding and remedy")
    return case_types.Setup(
        experiment=NO_EXPERIMENT,
        **named,
        all_repairs=_texts(term, "all_repairs") if "all_repairs" in term else None,
        files=_texts(term, "with"),
        is_of_adapter=terms.as_boolean(term.get("adapter", False), "world.adapter"),
        excuses_open_bugs=terms.as_boolean(
            term.get("excuses_open_bugs", False), "world.excuses_open_bugs"
        ),
    )


def _texts(table: dict[str, terms.Term], key: str) -> tuple[str, ...]:
    name = f"world.{key}"
    return tuple(text(each, name) for each in items(table.get(key, []), name))


def parse_breaks(term: dict[str, terms.Term], steps: int) -> case_types.Breaks:
    """Parse the `[breaks]` table, which says what invariant a case breaks at which step."""
    reject_unknown_keys(term, BREAKS, "breaks")
    at = count(field(term, "step", "breaks"), "breaks.step")
    if at == 0 and steps:
        raise terms.MalformedError("breaks.step is 0, and the first step is 1")
    if at > steps:
        raise terms.MalformedError(f"breaks.step is {at}, and the last step is {steps}")
    loop = count(term["loop"], "breaks.loop") if "loop" in term else None
    if loop is not None and loop > steps:
        raise terms.MalformedError(f"breaks.loop is {loop}, and the last step is {steps}")
    return case_types.Breaks(text(field(term, "law", "breaks"), "breaks.law"), at, loop)


def parse_found(term: dict[str, terms.Term], steps: int) -> case_types.Found:
    """Parse the `[found]` table, which keeps what a search said of the case's last state."""
    reject_unknown_keys(term, FOUND, "found")
    loop = count(term["loop"], "found.loop") if "loop" in term else None
    if loop is not None and loop > steps:
        raise terms.MalformedError(f"found.loop is {loop}, and the last step is {steps}")
    return case_types.Found(
        text(field(term, "name", "found"), "found.name"),
        text(term.get("sentence", ""), "found.sentence"),
        text(term.get("harm", ""), "found.harm"),
        loop,
        terms.as_boolean(term.get("witness", False), "found.witness"),
    )


def parse_scope_step(number: int, term: dict[str, terms.Term]) -> case_types.ScopeStep:
    """Parse one step of a case that runs in a scope. Raises StepError."""
    with in_step(number):
        reject_unknown_keys(term, SCOPE_STEP_KEYS, "the step")
        expected = fields(term.get("state", {}), "state")
        name = text(field(term, "step", ""), "step")
        outcome = text(term["outcome"], "outcome") if "outcome" in term else None
        state = {path: restore_none(value) for path, value in expected.items()}
        return case_types.ScopeStep(step=name, outcome=outcome, state=state)


def parse_call_step(number: int, term: dict[str, terms.Term]) -> case_types.AnyStep:
    """Parse a step that calls a frontend, delivers or loses a message, or changes a replica."""
    with in_step(number):
        if "replica" in term:
            return parse_replica_step(term)
        verbs = [verb for verb in case_types.VERBS if verb in term]
        return parse_message_step(term, verbs[0]) if verbs else parse_frontend_call(term)


def parse_message_step(term: dict[str, terms.Term], verb: case_types.Verb) -> MessageStep:
    """Parse a step that delivers or loses a saved batch or fence, or the answer to it."""
    reject_unknown_keys(term, MESSAGE_STEP, "the step")
    twice = [key for key in (*case_types.VERBS, "call") if key in term and key != verb]
    if twice:
        raise terms.MalformedError(
            f"a step may have only one action, but this one has {verb} and {twice[0]}"
        )
    again = terms.as_boolean(term.get("again", False), "again")
    if again and verb != "deliver":
        raise terms.MalformedError(
            f"`again` is allowed only with deliver, but this step has {verb}"
        )
    return MessageStep(
        verb=verb,
        message=text(term[verb], verb),
        item=count(term.get("item", 0), "item"),
        now=whole(term.get("now", 0), "now"),
        again=again,
        keep=text(term["keep"], "keep") if "keep" in term else None,
        answers=parse_answers(term),
        expected=parse_expectations(term),
    )


def parse_replica_step(term: dict[str, terms.Term]) -> ReplicaStep:
    """Parse a step that fences one replica or changes its records."""
    reject_unknown_keys(term, REPLICA_STEP, "the step")
    fenced = terms.as_boolean(term.get("fenced", False), "fenced")
    holds = restore_none(term.get("holds"))
    if fenced == ("holds" in term):
        raise terms.MalformedError(
            "a replica step needs exactly one of `fenced = true` and `holds`"
        )
    if not isinstance(holds, list) and "holds" in term:
        count(holds, "holds")
    return ReplicaStep(
        replica=text(term["replica"], "replica"),
        segment=field(term, "segment", ""),
        fenced=fenced,
        holds=with_default_keys("records", holds),
        keep=text(term["keep"], "keep") if "keep" in term else None,
        expected=parse_expectations(term),
    )


def parse_frontend_call(term: dict[str, terms.Term]) -> case_types.CallStep:
    """Parse a step that calls a frontend, and validate the names of its arguments."""
    reject_unknown_keys(term, CALL_STEP, "the step")
    name = text(field(term, "call", ""), "call")
    terms.require_known("call", name, sorted(CALLS))
    args = fields(restore_none(term.get("args", {})), "args")
    known = sorted(CALLS[name].known - {"fault"})
    for key in args:
        terms.require_known(f"argument of {name} called", key, known)
    missing = sorted(CALLS[name].required - args.keys())
    if missing:
        raise terms.MalformedError(f"args.{missing[0]} is missing")
    if name == "open" and "reply" not in term and not isinstance(args["brokers"], list):
        said = (
            'a list; where that is meant, say what comes of it: reply = {raise = "ArgumentError"}'
        )
        raise terms.wrong_value("args.brokers", said, args["brokers"])
    frontend = text(field(term, "frontend", ""), "frontend")
    if frontend in SHARED:
        raise terms.MalformedError(f"a frontend cannot be called {frontend}: the name is reserved")
    return case_types.CallStep(
        frontend=frontend,
        call=name,
        args={key: with_default_keys(key, value) for key, value in args.items()},
        answers=parse_answers(term),
        keep=text(term["keep"], "keep") if "keep" in term else None,
        expected=parse_expectations(term),
    )


def with_default_keys(name: str, term: terms.Term) -> terms.Term:
    """If the argument `name` is `records`, fill in None for each key that a record omits."""
    if name != "records" or not isinstance(term, list):
        return term
    return [{"key": None, **each} if isinstance(each, dict) else each for each in term]


def parse_answers(term: dict[str, terms.Term]) -> dict[str, terms.Term]:
    """Return a step's `answers` table, which overrides the answers to the call's requests."""
    return fields(restore_none(term.get("answers", {})), "answers")


def parse_expectations(term: dict[str, terms.Term]) -> dict[str, terms.Term]:
    """Parse and validate what a step expects: the reply, the requests and the state after it."""
    found = {key: restore_none(term[key]) for key in EXPECTED if key in term}
    for key in BY_PATH:
        if key in found:
            fields(found[key], key)
    for each in items(found.get("effects", []), "effects"):
        reject_unknown_keys(fields(each, "an effect"), ("kind", "request", "reply"), "an effect")
    return found


def reject_unknown_keys(term: dict[str, terms.Term], known: Collection[str], name: str) -> None:
    """Raise MalformedError for an unknown key, and suggest the closest known one."""
    for key in term:
        terms.require_known(f"key of {name} called", key, known)


def case_to_toml(case: Case) -> str:
    """Serialize a case as the TOML text of a case file."""
    heading, breaks = case.heading, case.breaks
    top: dict[str, terms.Term] = {"format": case_types.FORMAT, "name": heading.name}
    if heading.about:
        top["about"] = heading.about
    if heading.rule_ids:
        top["clauses"] = list(heading.rule_ids)
    if not case.steps:
        top["steps"] = []  # further down, TOML would read it as a key of the last table
    blocks = [toml_lines(top)]
    tables = _setup_tables(case)
    if breaks is not None:
        tables["breaks"] = {"law": breaks.invariant, **_given(step=breaks.step, loop=breaks.loop)}
    if isinstance(case, ScopeCase) and (found := case.found):
        texts = _given(name=found.name, sentence=found.sentence or None, harm=found.harm or None)
        tables["found"] = texts | _given(loop=found.loop, witness=found.is_witness or None)
    blocks += (f"[{name}]\n{toml_lines(table)}" for name, table in tables.items())
    blocks += map(_step_block, case.steps)
    return "\n".join(blocks)


def _setup_tables(case: Case) -> dict[str, Mapping[str, terms.Term]]:
    """Return a case's `[world]`, its `[plane]`, or its `[target]` with the settings apart."""
    if isinstance(case, ScopeCase):
        return {"world": _table_of_scope(case)}
    if isinstance(case, case_types.CallCase):
        return {"plane": trace.encode_plane(case.plane)}
    target = _given(defect=case.defect or None) | dict(case.layout)
    if isinstance(settings := target.get("settings"), dict):
        del target["settings"]
        return {"target": target, "target.settings": settings}
    return {"target": target}


def _table_of_scope(case: ScopeCase) -> dict[str, terms.Term]:
    """Return a case's `[world]`. It repeats the invariant, so that `[breaks]` can be removed."""
    setup = case.setup
    table = _given(**{key: getattr(setup, key) for key in NAMES})
    if has_all_repairs(setup.scope) and setup.all_repairs is not None:
        table["all_repairs"] = list(setup.all_repairs)
    if release := NAMED.get(callers_of(setup.scope)):
        table["release"] = release.version
    if setup.files:
        table["with"] = list(setup.files)
    return table | _given(
        adapter=setup.is_of_adapter or None,
        excuses_open_bugs=setup.excuses_open_bugs or None,
        violated=case.invariant or None,
    )


def _step_block(step: case_types.ScopeStep | case_types.AnyStep | Mapping[str, terms.Term]) -> str:
    """Return the TOML of a step. The values that it expects by path get tables of their own."""
    # A step of the target is a plain table already.
    table = dict(step) if isinstance(step, Mapping) else _step_table(step)
    by_path = {key: fields(table.pop(key), key) for key in BY_PATH if table.get(key)}
    below = (f"[steps.{key}]\n{toml_lines(paths)}" for key, paths in by_path.items())
    return f"[[steps]]\n{toml_lines(table)}{''.join(below)}"


def _step_table(step: case_types.ScopeStep | case_types.AnyStep) -> dict[str, terms.Term]:
    """Return what a step does and expects, without the keys that have their defaults."""
    match step:
        case case_types.ScopeStep():
            return _given(step=step.step, outcome=step.outcome, state=dict(step.state) or None)
        case case_types.CallStep():
            table = _given(frontend=step.frontend, call=step.call, args=dict(step.args) or None)
        case MessageStep():
            table = {step.verb: step.message}
            table |= _given(item=step.item or None, now=step.now or None, again=step.again or None)
        case ReplicaStep():
            table = {"replica": step.replica, "segment": step.segment}
            table |= {"fenced": True} if step.fenced else {"holds": step.holds}
    answers = None if isinstance(step, ReplicaStep) else dict(step.answers)
    return table | _given(keep=step.keep, answers=answers or None) | dict(step.expected)


def _given(**values: terms.Term) -> dict[str, terms.Term]:
    return {key: value for key, value in values.items() if value is not None}
