"""Where the documented protocol itself goes wrong, or is less than it seems.

Each finding is a law, searched in a world of the unchanged reference, with a recorded shortest
trace. One that no longer shows is news: the reference or the world has changed. All of them stand
in `findings.toml`, and the rules that close them in `faults/remedies.py`.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, partial, wraps
from typing import Any, Literal

from malachi_model.checker.inputs import shipped_toml
from malachi_model.checker.protocol.rules import Changes
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report
from malachi_model.checker.world.behaviours import rules
from malachi_model.checker.world.behaviours.worlds import mode_of
from malachi_model.checker.world.faults import remedies
from malachi_model.checker.world.seeding import judged_by, names_of, world_with

Mode = Literal["authoritative", "raft"]
"""How commands are applied."""


@dataclass(frozen=True, slots=True)
class Fallen:
    """A law that a remedy does not keep."""

    law: str
    """The name of the law."""
    reason: str
    """Why that is the price, or what else breaks it."""
    scope: str = ""
    """The world in which it falls, where that is not the finding's own."""


@dataclass(frozen=True, slots=True)
class Remedy:
    """An experiment: the smallest rule that closes one finding in its scope.

    It confirms the finding's cause. Remedies conflict with each other; repairs do not.
    """

    rule: str
    """The rule, in a sentence."""
    build: Callable[[str], Model]
    """The world of a scope with the rule in it, judged by all that judges it without the rule,
    and by the law of the finding, which holds there."""
    states: int
    """How many states the finding's own world has with it."""
    without: Callable[[str], Model]
    """The same world without the rule, judged by the same laws."""
    amends: tuple[str, ...] = ()
    """The clauses whose sentences are no longer true with the rule."""
    elsewhere: tuple[str, ...] = ()
    """The other scopes that the rule was tried in: it breaks nothing there either."""
    gives_up: tuple[Fallen, ...] = ()
    """The laws that hold without the rule and fall with it."""
    leaves: tuple[Fallen, ...] = ()
    """The laws that fall without the rule as well, and that it does not mend."""
    functions: Changes = field(default_factory=dict)
    """What the rule puts in the place of others, by their names; none where it binds callers."""
    is_of_any_call: bool = False
    """Whether it holds of each call with effects of the same kind, and not of one alone."""

    def falling_in(self, scope: str, own: str) -> frozenset[str]:
        """The laws that are known to fall in a scope, of which one is the finding's own."""
        known = (*self.gives_up, *self.leaves)
        return frozenset(each.law for each in known if (each.scope or own) == scope)


@dataclass(frozen=True, slots=True)
class Ground:
    """What permits one step of a finding."""

    clauses: tuple[str, ...]
    """Their ids."""
    assumed: tuple[str, ...]
    """What no clause says, in words."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One law that the documented protocol itself does not keep, and what that means."""

    name: str
    """`F1`."""
    title: str
    """`REFUSED-REGISTRATION-REPLAYED`."""
    meaning: str
    """What goes wrong, in words."""
    law: str
    """The name of the law that is broken."""
    scope: str
    """The scope whose world it is searched in."""
    steps: int
    """The length of the shortest trace."""
    build: Callable[[], Model]
    """The world, with the laws that it is judged by."""
    mode: str = "raft"
    """How commands are applied: `authoritative` or `raft`."""
    seen_as: str = ""
    """How a user would see it."""
    permitted_by: tuple[str, ...] = ()
    """For each step of the trace the clauses that permit it, as `RNG-10 RFR-6`, and as `#1` the
    first thing that is assumed, where it rests on that."""
    assumes: tuple[str, ...] = ()
    """What its steps take for granted and no clause says."""
    remedy: Remedy | None = None

    def grounds(self) -> tuple[Ground, ...]:
        """What each step rests on."""
        return tuple(
            Ground(
                tuple(each for each in said.split() if not each.startswith("#")),
                tuple(
                    self.assumes[int(each[1:]) - 1] for each in said.split() if each.startswith("#")
                ),
            )
            for said in self.permitted_by
        )


def whole(
    law: str, mode: Mode, changes: Changes, bounds: Mapping[str, Any], scope: str, **also: object
) -> Model:
    """The world of a scope with some rules exchanged, judged by all its laws and by this one."""
    model = world_with(scope, {**changes, **also}, tempting=law, is_raft=mode == "raft", **bounds)
    return replace(model, goals=())


def functions_of(names: Mapping[str, str | bool]) -> Changes:
    """The remedies of these names, and what is no function as it is."""
    return {rule: named(name) if isinstance(name, str) else name for rule, name in names.items()}


def named(name: str) -> Callable[..., Any]:
    """The remedy of a name; or a rule that some worlds have anyway, which asks for no other."""
    if hasattr(remedies, name):
        remedy: Callable[..., Any] = getattr(remedies, name)
        return remedy
    return called_alone(getattr(rules, name))


@cache
def called_alone(rule: Callable[..., Any]) -> Callable[..., Any]:
    """A rule as a remedy: it has no use for the function that it takes the place of."""

    @wraps(rule)
    def remedy(_: object, *given: object) -> Any:  # noqa: ANN401 # whatever the rule answers
        return rule(*given)

    return remedy


def finding_of(entry: dict[str, Any]) -> Finding:
    """A finding as it stands in the list."""
    remedy, law = entry.pop("remedy", None), entry["law"]
    mode = entry.setdefault("mode", mode_of(entry["scope"]))
    without = partial(whole, law, mode, functions_of(entry.pop("with", {})), {})
    finding = Finding(**listed(entry), build=lambda: judged_by(without(entry["scope"]), {law}))
    if remedy is None:
        return finding
    functions, bounds = functions_of(remedy.pop("functions", {})), remedy.pop("bounds", {})
    gives_up, leaves = (
        tuple(Fallen(**each) for each in remedy.pop(name, ())) for name in ("gives_up", "leaves")
    )
    return replace(
        finding,
        remedy=Remedy(
            **listed(remedy),
            gives_up=gives_up,
            leaves=leaves,
            functions=functions,
            build=partial(whole, law, mode, functions, bounds),
            without=without,
        ),
    )


def listed(entry: Mapping[str, Any]) -> dict[str, Any]:
    """The values of an entry, whose lists do not change."""
    return {
        name: tuple(value) if isinstance(value, list) else value for name, value in entry.items()
    }


FINDINGS: tuple[Finding, ...] = tuple(
    finding_of(entry)
    for entry in shipped_toml("malachi_model.checker.world", "findings.toml")["finding"]
)


def finding_named(name: str) -> Finding | None:
    """The finding of that name or title."""
    return next((each for each in FINDINGS if name.upper() in {each.name, each.title}), None)


@dataclass(frozen=True, slots=True)
class Closed:
    """What came of one remedy in the world of one scope."""

    scope: str
    states: int
    """How many states were searched, and judged by every law that is not known to fall."""
    problems: tuple[str, ...]
    """What is not as it is declared, a sentence each."""


def worlds_of(finding: Finding) -> tuple[str, ...]:
    """The scopes in which a remedy is tried: the finding's own first."""
    return () if finding.remedy is None else (finding.scope, *finding.remedy.elsewhere)


def closing(finding: Finding) -> Model:
    """The world of a finding with its remedy, judged by the law of the finding alone."""
    assert finding.remedy is not None, f"{finding.name} has a remedy"
    return judged_by(finding.remedy.build(finding.scope), {finding.law})


def try_remedy(finding: Finding, scope: str) -> Closed | None:
    """Search the world of a scope with a remedy in it; none where somebody interrupted."""
    remedy = finding.remedy
    assert remedy is not None, f"{finding.name} has a remedy"
    model, known = remedy.build(scope), remedy.falling_in(scope, finding.scope)
    kept = search(judged_by(model, names_of(model) - known))
    if kept.stopped_by is not None:
        return None
    problems = list(unexpected(finding, scope, kept))
    for law in sorted(known):
        report = search(judged_by(model, {law}))
        if report.stopped_by is not None:
            return None
        if not broken_in(report):
            problems.append(f"{law} is declared to fall in {scope}, and holds there")
    problems.extend(
        f"{each.law} is declared to fall in {scope} anyway, and does not"
        for each in remedy.leaves
        if (each.scope or finding.scope) == scope
        and not broken_in(search(judged_by(remedy.without(scope), {each.law})))
    )
    return Closed(scope, kept.states, tuple(problems))


def unexpected(finding: Finding, scope: str, report: Report) -> Iterator[str]:
    """What a search with a remedy found that is not declared, a sentence each."""
    for law in broken_in(report):
        steps = len(report.trace.moves) if report.trace is not None else 0
        if law == finding.law:
            yield f"{law} is broken in {scope} all the same, after {steps} steps"
        else:
            yield f"it breaks {law} in {scope}, after {steps} steps"
    pinned = None if finding.remedy is None else finding.remedy.states
    if scope == finding.scope and not broken_in(report) and report.states != pinned:
        yield f"{scope} is pinned to {pinned} states with it, and has {report.states}"


def broken_in(report: Report) -> tuple[str, ...]:
    """The laws that a search found broken."""
    return tuple(law.name for law in report.laws if law.verdict == "broken")
