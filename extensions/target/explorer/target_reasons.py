"""Says why a node took a step, by watching the code of its role while that runs.

A function of a role cites its spec rules in its docstring, and a guard has its reason in a comment.
This module quotes those of the lines that ran. It knows no rule and no message.
"""

import ast
import linecache
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, fields, is_dataclass
from functools import cache
from types import CodeType, FrameType

from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.versions.tracing import tracing_lines
from malachi_model.extensions.target.model.simulator.actions import Action
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.extensions.tools.explorer.stepping.screen_types import Reason
from malachi_model.reference.target.messages import Send
from malachi_model.spec.clauses import TARGET, Clause, clauses

CITING = re.compile(r"\[(TGT-[^]]+)\] (.*)", re.DOTALL)
ROLES = "reference/target/"
DEFECTS = ("extensions/target/model/defects/", "checker/model/defects/target/")
"""The folder of the seeded defects: in the sources, and in the archives of revisions 1 to 3."""


@dataclass(frozen=True, slots=True)
class Source:
    """A function of a role or of a defect, as it is written."""

    path: str
    name: str
    cited: tuple[str, ...]
    sentence: str
    lines: Mapping[int, str]
    guards: Mapping[int, str]
    """The comments with which its branches begin, by the first line of code after each."""

    @property
    def is_defect(self) -> bool:
        """Whether it belongs to a defect, and not to a role."""
        return any(folder in self.path for folder in DEFECTS)


@dataclass(slots=True)
class Visit:
    """What one function did in a step, over all its calls."""

    source: Source
    ran: set[int] = field(default_factory=set)
    results: list[object] = field(default_factory=list)

    @property
    def guards(self) -> list[str]:
        """The comments of the branches that it took."""
        return [comment for line, comment in self.source.guards.items() if line in self.ran]

    @property
    def is_decisive(self) -> bool:
        """Whether it took a guard, or is a defect that took the step."""
        if self.source.is_defect:
            return bool(self.source.cited) and any(each is not None for each in self.results)
        return bool(self.guards)


def reasons_for(network: Network, action: Action) -> list[Reason]:
    """Carry out an action, and return the reasons for what its node does, the chief one first."""
    played, visits = _watched(lambda: network.do(action))
    if played.node is None:
        return []
    sends = () if played.step is None else played.step.sends
    # Values are immutable, so the step has made each object that its input did not contain.
    given = {id(part) for part in _parts((played.before, played.message))}
    made = {id(part) for part in _parts((network.nodes[played.node], sends))} - given
    deciding = [visit for visit in visits if _has_decided(visit, made)]
    citing = [it for it in visits if it.source.cited and not it.source.is_defect]
    if not any(visit.source.cited for visit in deciding):
        deciding += citing[-1:]
    # Of the functions that cite the same rules, the outermost speaks for all.
    outermost = {it.source.cited: it for it in deciding if not it.source.is_defect}
    chosen = [it for it in deciding if it.is_decisive or it is outermost[it.source.cited]]
    reasons = [_reason(visit, played) for visit in sorted(chosen, key=_rank)]
    return reasons or _from_the_chapter(played)


def _has_decided(visit: Visit, made: set[int]) -> bool:
    """Whether a function took a guard, said yes, or made a part of the step's outcome."""
    if visit.is_decisive:
        return True
    if not visit.source.cited or visit.source.is_defect:
        return False
    has_said_yes = any(result is True for result in visit.results)
    return has_said_yes or any(id(part) in made for part in _parts(visit.results))


def _rank(visit: Visit) -> tuple[bool, bool, bool]:
    """Put a defect first, then guards, and helpers last."""
    source = visit.source
    return not source.is_defect, not visit.guards, source.name.startswith("_")


def _reason(visit: Visit, played: Played) -> Reason:
    source = visit.source
    cited = [spec_rule for spec_rule in clauses() if spec_rule.id in source.cited]
    return Reason(
        sentence=source.sentence,
        spec_rules=sorted(cited, key=lambda spec_rule: -_mentions(spec_rule, played)),
        guards=visit.guards,
        place=f"{source.name} in {source.path}",
        code=[(text, number in visit.ran) for number, text in source.lines.items()],
        is_defect=source.is_defect,
    )


def _from_the_chapter(played: Played) -> list[Reason]:
    """Return the rule that says most about a step's messages, where the code cites none."""
    chapter = (spec_rule for spec_rule in clauses() if spec_rule.chapter == TARGET)
    best = max(chapter, key=lambda spec_rule: _mentions(spec_rule, played))
    return [Reason(best.sentence, [best])] if _mentions(best, played) else []


def _mentions(spec_rule: Clause, played: Played) -> int:
    """Count how often a rule that speaks of a step's role names the step's messages."""
    role = type(played.before).__name__.lower()
    kinds = {sent.id.kind for sent in played.sent}
    if played.message is not None:
        kinds.add(type(played.message).__name__)
    text = f"{spec_rule.sentence} {spec_rule.why}"
    return sum(text.count(f"`{kind}`") for kind in kinds) if f" {role} " in text else 0


def _parts(value: object) -> Iterator[object]:
    """Yield each instance of a dataclass within a value, and each sending of a message."""
    if isinstance(value, Send):
        # The message itself may be old, like an answer that has waited.
        yield value
    elif is_dataclass(value):
        yield value
        value = [getattr(value, each.name) for each in fields(value)]
    elif isinstance(value, Mapping):
        value = list(value.values())
    if isinstance(value, tuple | list):
        for item in value:
            yield from _parts(item)


def _watched(step: Callable[[], Played]) -> tuple[Played, list[Visit]]:
    """Take a step, and return the functions that ran, in the order in which they returned."""
    entered: dict[CodeType, Visit] = {}
    returned: dict[CodeType, Visit] = {}

    def watch(frame: FrameType, event: str, result: object) -> None:
        code = frame.f_code
        source = _sources_in(code.co_filename).get((code.co_name, code.co_firstlineno))
        if source is None:
            return
        visit = entered.setdefault(code, Visit(source))
        if event == "line":
            visit.ran.add(frame.f_lineno)
        elif event == "return":
            visit.results.append(result)
            returned[code] = visit

    with tracing_lines(watch, _sources_in):
        played = step()
    return played, list(returned.values())


@cache
def _sources_in(file: str) -> dict[tuple[str, int], Source]:
    """Return the functions in a file of the roles or defects, by their name and first line."""
    path = path_in_model(file)
    # The file of an earlier revision has the path of its archive in front.
    if path is None or not any(folder in path for folder in (ROLES, *DEFECTS)):
        return {}
    text = "".join(linecache.getlines(file))
    lines = dict(enumerate(text.split("\n"), 1))
    sources = {}
    for function in ast.walk(ast.parse(text)):
        if not isinstance(function, ast.FunctionDef):
            continue
        citing = CITING.match(ast.get_docstring(function) or "")
        first = min((each.lineno for each in function.decorator_list), default=function.lineno)
        numbers = range(function.lineno, (function.end_lineno or function.lineno) + 1)
        sources[function.name, first] = Source(
            path,
            function.name,
            cited=tuple(citing[1].split(", ")) if citing else (),
            sentence=_first_sentence(citing[2]) if citing else "",
            lines={number: lines[number] for number in numbers},
            guards=dict(_guards_in(function, lines)),
        )
    return sources


def _first_sentence(docstring: str) -> str:
    """Return what a function does. The later sentences make sense only beside its code."""
    paragraph = " ".join(docstring.partition("\n\n")[0].split())
    return re.split(r"(?<=\.) (?=[A-Z])", paragraph, maxsplit=1)[0]


def _guards_in(function: ast.FunctionDef, lines: Mapping[int, str]) -> Iterator[tuple[int, str]]:
    """Yield each comment that begins a branch, with the number of the line after it."""
    starts = []
    for node in ast.walk(function):
        if isinstance(node, ast.If | ast.match_case):
            starts.append(node.body[0].lineno)
        if isinstance(node, ast.If) and node.orelse:
            starts.append(node.orelse[0].lineno)
    for start in sorted(starts):
        comment: list[str] = []
        while (above := lines[start - len(comment) - 1].strip()).startswith("#"):
            comment.insert(0, above.removeprefix("#").strip())
        if comment:
            yield start, " ".join(comment)
