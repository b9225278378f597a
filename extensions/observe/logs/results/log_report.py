"""The report on an event log: its violations, and how completely each invariant was checked.

The report keeps four things apart. An *impossible* event is one that no correct node could log,
such as an append to a fenced copy. *Harm* is a broken guarantee to clients, such as a lost record.
A *hint* suggests harm without proving it. A *flaw* is a problem of the log itself, such as a
missing line.
"""

from bisect import insort
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from malachi_model.checker.report.malachi.runs.protocol_titles import release_title
from malachi_model.checker.rules.repairs import protocol_adjective
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Title,
    Untested,
    conclude,
    joined_title,
    protocol_title,
)
from malachi_model.checker.support.wording import counted, listed
from malachi_model.extensions.observe.logs.formats import log_format
from malachi_model.extensions.observe.logs.formats.log_format import (
    FRONTEND_KINDS,
    EventPlace,
    LogHeader,
)
from malachi_model.extensions.observe.logs.results.repair_coverage import (
    RepairCoverage,
    repair_coverage,
)
from malachi_model.reference.releases import RELEASES, Release
from malachi_model.spec.clauses import sentence_of
from malachi_model.spec.vocabulary import RangeId, SegmentId

KEPT = 1000
"""The most violations of each sort (impossible events, harm to clients) that a report keeps.

Further ones are only counted.
"""
TOLD = 10
"""The most violations or node names that the text report lists."""
IDLE = "no event puts it to the test"
LOG = "the event log"
PARTIAL = "partial log"
LEFT_OUT = {
    "other": Untested("some lines", "they are not events", is_optional=True),
    "placement": Untested(
        "the choice of replicas", "brokers are not named by strings", is_optional=True
    ),
    "stop": Untested("the rest of the log", "--all reads on", is_optional=True),
}
"""What goes unchecked because of a flaw that does not prevent a pass, by the sort of the flaw."""


class LogInvariant(NamedTuple):
    """An invariant that is checked on an event log."""

    sentence: str
    kinds: tuple[str, ...]
    """The kinds of events that must be logged for the invariant to be judged completely."""


INVARIANTS: Mapping[str, LogInvariant] = {
    **{
        kind: LogInvariant("each call does what the reference does", (kind,))
        for kind in FRONTEND_KINDS
    },
    "continuity": LogInvariant("a frontend changes only by its calls", ()),
    "commands": LogInvariant("the control plane answers as the reference does", ("command",)),
    "replies": LogInvariant("a frontend hears what the control plane answered", ("command",)),
    "views": LogInvariant("a refresh installs the view that it read", ("command", "refresh")),
    "stores": LogInvariant("a store answers as the reference does", ("append", "fence")),
    "answers": LogInvariant(
        "a frontend hears what a store answered", ("append", "fence", "produce", "seal")
    ),
    "lengths": LogInvariant("a sealed length is what a fence answered", ("command", "fence")),
    "durability": LogInvariant("acknowledged records are in the log", ("command", "produce")),
}


def roles_compared_by(invariant: str) -> set[str]:
    """Return the roles of the nodes whose events an invariant compares."""
    roles = {log_format.ROLE_OF[kind] for kind in INVARIANTS[invariant].kinds}
    return roles | {"frontend"} if invariant in {"continuity", "replies"} else roles


class LogViolation(NamedTuple):
    """An event that breaks an invariant."""

    place: EventPlace
    invariant: str
    rule_id: str
    text: str
    """A description of what the log shows, and of what the specification allows."""
    contradicts: tuple[EventPlace, ...] = ()
    about: frozenset[RangeId | SegmentId] = frozenset()

    def report_lines(self, label: str) -> Iterator[str]:
        """Yield this violation's report lines; `label` labels it "impossible" or "harm"."""
        yield f"{self.place}: {label}"
        yield f"  {self.text}"
        yield f"  {self.rule_id}: {sentence_of(self.rule_id)}"
        yield from (f"  contradicts {each}" for each in self.contradicts)

    def as_item(self, label: str) -> Failed:
        """Return this violation as a failed item; `label` labels it "impossible" or "harm"."""
        return Failed(str(self.place), self.text, label)

    def as_json(self) -> dict[str, object]:
        """Return this violation as an object of the JSON report."""
        said = {"law": self.invariant, "clause": self.rule_id, "text": self.text}
        others = [each._asdict() for each in self.contradicts]
        return {"event": self.place._asdict(), **said, "contradicts": others}


class LossHint(NamedTuple):
    """An event that suggests, but does not prove, that consumers of a range missed a record."""

    place: EventPlace
    range_id: RangeId
    text: str


class Variation(NamedTuple):
    """Counts the calls of one function that differ from the reference, but are allowed."""

    first: EventPlace
    times: int
    allowance: str
    """What allows the difference: choices that the specification leaves open, or remedies."""


class CheckedShare(NamedTuple):
    """How often an invariant applied to an event, and how often it could be checked."""

    invariant: str
    judged: int
    of: int
    reason: str
    """The most frequent reason for not judging; empty if the invariant was judged completely."""

    def as_json(self) -> dict[str, object]:
        """Return this as an object of the JSON report."""
        return {"law": self.invariant, "judged": self.judged, "of": self.of, "reason": self.reason}


@dataclass(slots=True)
class LogReport:
    """Collects the violations, the problems of the log itself, and the counts of checks."""

    events: int = 0
    produces: int = 0
    """How many calls of `produce` and `produce_plan` are logged."""
    acknowledged: int = 0
    """How often a frontend learned that a batch is stored."""
    impossible: list[LogViolation] = field(default_factory=list)
    """The events that no correct node could have logged, the earliest first."""
    harm: list[LogViolation] = field(default_factory=list)
    """The broken guarantees to clients, such as a lost acknowledged record.

    A bug in the protocol can cause these even if every node followed the rules.
    """
    variations: dict[str, Variation] = field(default_factory=dict)
    signs: list[LossHint] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    """How many violations and flaws of each sort were found, including those not kept."""
    tally: dict[tuple[str, str], int] = field(default_factory=lambda: defaultdict(int))
    """Counts the skipped checks, by invariant and by the reason for skipping.

    The entry with an empty reason counts the checks that were made.
    """
    kinds: set[str] = field(default_factory=set)
    """The kinds of events that are logged completely, according to at least one header."""
    repairs: frozenset[str] = frozenset()
    """The repairs that the user says every node has, beside those that its header names."""
    releases: set[Release] = field(default_factory=set)
    """The releases by whose rules some file is judged."""
    claimed_repairs: set[str] = field(default_factory=set)
    """The repairs that the user or any header names."""
    shown_repairs: set[str] = field(default_factory=set)
    """The repairs without which some judged event would have been another."""
    flaws: dict[str, tuple[Exit, str]] = field(default_factory=dict)
    """For each sort of problem with the log itself, its exit code and its first message."""
    nodes: dict[str, set[str]] = field(default_factory=dict)
    """The nodes that have events, by role."""
    lacking: dict[str, str] = field(default_factory=dict)
    """For each kind of event, a file whose nodes could log it but whose header omits it."""
    margin: float = 0
    """The greatest difference between two nodes' clocks, in milliseconds."""
    has_history: bool = False
    """Whether a complete client history is judged together with the log."""
    announce: Callable[[str, LogViolation], None] | None = None
    """A callback that is given each violation as soon as it is found.

    A violation is an event that no correct node could log, or a broken guarantee to clients.
    """
    warn: Callable[[str, str], None] | None = None
    """A callback that warns of a problem with the log itself, such as missing lines.

    It is called for the first problem of each sort that prevents exit code 0.
    """
    seen: set[str] = field(default_factory=set)
    """The kinds of events that occurred in the log."""
    has_unnumbered: bool = False
    """Whether any event lacked its sequence number `n`."""

    def note_header(self, header: LogHeader) -> None:
        """Note a header's clock skew and logged kinds, and add the user's repairs to the header."""
        header.repairs |= self.repairs
        self.claimed_repairs |= header.repairs
        self.releases.update(filter(None, [header.release]))
        self.kinds |= header.kinds
        self.margin = max(self.margin, 2 * (header.skew or 0))

    def register_node(self, role: str, place: EventPlace, header: LogHeader) -> None:
        """Record a node's role, and which kinds of that role's events the node does not log."""
        if len(self.nodes.setdefault(role, set())) < KEPT:
            self.nodes[role].add(place.node)
        # Of the replicated log, one whole replica is enough.
        for kind in set(log_format.ROLES[role]) - header.kinds - {"command"}:
            self.lacking.setdefault(kind, place.file)

    def add_impossible(self, violation: LogViolation) -> None:
        """Record an event that no correct node could have logged."""
        self._add_violation("impossible", self.impossible, violation)

    def add_harm(self, violation: LogViolation) -> None:
        """Record harm: a guarantee to clients was broken."""
        self._add_violation("harm", self.harm, violation)

    def add_variation(self, place: EventPlace, allowance: str) -> None:
        """Count a call that differs from the reference in a way that the specification allows."""
        first, times, _ = self.variations.get(place.name, (place, 0, allowance))
        self.variations[place.name] = Variation(min(first, place), times + 1, allowance)

    def _add_violation(self, sort: str, kept: list[LogViolation], violation: LogViolation) -> None:
        """Count and announce a violation, and add it to `kept` if it is among the earliest."""
        self.counts[sort] += 1
        insort(kept, violation, key=lambda each: each.place)
        del kept[KEPT:]
        if self.announce:
            self.announce(sort, violation)

    def add_flaw(self, sort: str, code: Exit, text: str) -> None:
        """Count a flaw of the log itself. Only the first of each sort is kept for the report."""
        self.counts[sort] += 1
        if sort not in self.flaws:
            self.flaws[sort] = code, text
            if self.warn and code is not Exit.OK:
                self.warn(sort, text)

    def note_absent_kinds(self) -> None:
        """Report the kinds of events that a header declares as logged, but that never occurred.

        If all events have sequence numbers, report only the kinds that a broken invariant needs.
        """
        absent = self.kinds - self.seen
        if not self.has_unnumbered:
            absent &= {
                kind for each in self.impossible for kind in INVARIANTS[each.invariant].kinds
            }
        if absent:
            said = f"no event of these kinds came: {', '.join(sorted(absent))}. If they were"
            self.add_flaw("absent", Exit.OK, f"{said} filtered out, take them out of the header")

    def add_hint(self, sort: str, sign: LossHint) -> None:
        """Record an event that suggests that consumers missed a record.

        This leaves the verdict undecided, unless a complete client history is judged too.
        """
        if len(self.signs) < KEPT:
            self.signs.append(sign)
        if not self.has_history:
            said = "Consumers may have missed records; --history decides that"
            self.add_flaw(sort, Exit.OK, f"{sign.place}: {sign.text}. {said}")
            self.tally["durability", "only a client history shows what readers get"] += 1

    def flaw_lines(self) -> list[str]:
        """Return one line for each sort of problem that the log has."""
        return [
            text + (f" (and {self.counts[sort] - 1:,} more)" if self.counts[sort] > 1 else "")
            for sort, (_, text) in self.flaws.items()
        ]

    def coverage(self) -> Iterator[CheckedShare]:
        """Yield for each invariant how often it was checked, and the main reason for any gap."""
        for name, invariant in INVARIANTS.items():
            reasons = Counter({why: n for (each, why), n in self.tally.items() if each == name})
            total, judged = reasons.total(), reasons.pop("", 0)
            reason = reasons.most_common(1)[0][0] if reasons else ""
            # A gap in what is logged at all takes precedence over the reasons of single events.
            if missing := [kind for kind in invariant.kinds if kind not in self.kinds]:
                reason = f"the header's kinds lack {', '.join(missing)}"
            elif kind := next((each for each in invariant.kinds if each in self.lacking), None):
                reason = f"the kinds of {self.lacking[kind]} lack {kind}"
            elif absent := sorted(roles_compared_by(name) - self.nodes.keys()):
                reason = f"no {absent[0]} is logged"
            elif name == "durability" and self.produces and not self.acknowledged:
                reason = f"nothing is acknowledged in {counted(self.produces, 'produce')}"
            yield CheckedShare(name, judged, total, reason if reason or total else IDLE)

    def repair_coverage(self) -> RepairCoverage:
        """Return which of the claimed repairs the log has checked, and why not the others."""
        return repair_coverage(self.claimed_repairs | self.repairs, self.shown_repairs)

    def checklist(
        self, required: Collection[str] | None = None, *, allows_harm: bool = False
    ) -> Checklist:
        """Return what became of each check, given those that the log must allow completely.

        By default a check is required only if it applied at least once, because a correct log may
        lack some kinds of events, such as heals.
        """
        items: list[Item] = []
        claim = "the protocol allows every event"
        limits = ""
        if required:
            claim = f"the log passes {checks_phrase(required)}"
            limits = "Only the checks of --require had to be complete."
        if self.impossible:
            items.append(self.impossible[0].as_item("impossible"))
        if self.harm and allows_harm:
            claim += f", and --allow-harm accepts the harm in {self._harmed_segments}"
        elif self.harm:
            items.append(self.harm[0].as_item("harm"))
        items += self._items_of_flaws()
        if not self.events:
            items.append(Untested(LOG, "it has no event", Exit.NOTHING))
        elif not self.impossible:
            items.append(Passed("the events", self.events, "event"))
            items += self._items_of_checks(required)
            items += self.repair_coverage().unchecked_items()
        return Checklist(self._protocol, claim, items, limits)

    @property
    def _protocol(self) -> str | Title:
        """The title of the rules by which the log is judged."""
        repairs = self.claimed_repairs | self.repairs
        if not self.releases:
            return protocol_title(protocol_adjective(repairs))
        titles = (release_title(each) for each in RELEASES if each in self.releases)
        repaired = f" with {counted(len(repairs), 'repair')}" if repairs else ""
        return joined_title(lambda names: " and ".join(names) + repaired, *titles)

    def exit(self, required: Collection[str] | None = None, *, allows_harm: bool = False) -> Exit:
        """Return the exit code that this log has by itself."""
        return conclude(self.checklist(required, allows_harm=allows_harm)).exit_code

    @property
    def _harmed_segments(self) -> str:
        return counted(self.counts["harm"], "segment")

    def _items_of_flaws(self) -> Iterator[Untested]:
        """Yield what each problem of the log itself leaves untested."""
        for sort, (code, text) in self.flaws.items():
            if code is Exit.OK:
                if sort in LEFT_OUT:
                    yield LEFT_OUT[sort]
            # Without any event, the only news is that the file is damaged.
            elif self.events or code is Exit.USAGE:
                yield Untested("the client history" if sort == "history" else LOG, text, code)

    def _items_of_checks(self, required: Collection[str] | None) -> Iterator[Item]:
        """Yield the result of each required check that has found no harm."""
        # A check is idle if no event needed it. By default that is fine, unless all are idle.
        shares = [
            each for each in self.coverage() if required is None or each.invariant in required
        ]
        idle = [share.invariant for share in shares if share.reason == IDLE]
        may_be_idle = required is None and len(idle) < len(shares)
        harmed = {violation.invariant for violation in self.harm}
        for invariant, judged, _, reason in shares:
            if invariant in idle and may_be_idle:
                continue
            if reason:
                yield Untested(f"`{invariant}`", reason, kind=PARTIAL)
            elif invariant not in harmed:
                yield Passed(f"`{invariant}`", judged, "comparison")
        if idle and may_be_idle:
            yield Untested(checks_phrase(idle), "no such event occurred", is_optional=True)

    def report_lines(self, most: int = TOLD, required: Collection[str] = ()) -> Iterator[str]:
        """Yield the text report, listing at most `most` impossible events and `TOLD` harms."""
        for each in self.impossible[:most]:
            yield from each.report_lines("impossible")
        for each in self.harm[:TOLD]:
            yield from each.report_lines("harm")
        if self.harm and not self.impossible:
            yield (
                "The protocol allows every event that was checked. The documented protocol has"
                " known bugs that cause such harm: see `malachi-model findings`."
            )
        for first, times, _ in sorted(self.variations.values()):
            more = f" (and {times - 1:,} more)" if times > 1 else ""
            yield f"{first}: differs from the reference in a way that is allowed{more}"
        yield from self.flaw_lines()
        if self.events and not self.impossible:
            yield from self._unchecked_lines(required)
            yield from self.repair_coverage().report_lines()
            nodes = ", ".join(nodes_phrase(*each) for each in sorted(self.nodes.items()))
            calls = f"; {counted(self.produces, 'produce')}, {self.acknowledged:,} acknowledged"
            yield f"Logged: {nodes}{calls if self.produces else ''}"
        summary = (
            f"{counted(self.events, 'event')}: {self.counts['impossible'] or 'none'} impossible"
        )
        if self.harm:
            summary += f"; harm in {self._harmed_segments}"
        if self.events and not self.impossible:
            complete = sum(not each.reason for each in self.coverage())
            summary += f"; {complete} of {len(INVARIANTS)} checks complete"
        yield summary

    def _unchecked_lines(self, required: Collection[str]) -> Iterator[str]:
        """Yield the report's lines on how completely the log allowed each check to be judged."""
        shares = [each for each in self.coverage() if not required or each.invariant in required]
        harmed = {each.invariant for each in self.harm}
        passed = [
            each.invariant for each in shares if not each.reason and each.invariant not in harmed
        ]
        if required and passed:
            yield f"These required checks passed on the logged events: {', '.join(passed)}"
        if partial := [each for each in shares if each.reason not in {"", IDLE}]:
            yield "The log says too little for these checks:"
        for invariant, judged, total, reason in partial:
            share = f"{100 * judged // total}% of {total:,}" if total else "nothing"
            share = f"only the {total:,} logged" if 0 < total == judged else share
            yield f"  {invariant:<11} {share} checked: {reason}"
        if idle := [each.invariant for each in shares if each.reason == IDLE]:
            yield f"No event puts these checks to the test: {', '.join(idle)}"
        if others := [
            each.invariant for each in self.coverage() if each.reason and each not in shares
        ]:
            yield f"Not required, and not completely checked: {', '.join(others)}"

    def as_json(self) -> dict[str, object]:
        """Return the report as a JSON object: violations, allowed differences and coverage."""
        return {
            "events": self.events,
            "impossible": [each.as_json() for each in self.impossible],
            "harm": [each.as_json() for each in self.harm],
            "allowed": [
                {"first": first._asdict(), "times": times, "by": allowance}
                for first, times, allowance in sorted(self.variations.values())
            ],
            "laws": [
                {**each.as_json(), "sentence": INVARIANTS[each.invariant][0]}
                for each in self.coverage()
            ],
            "repairs": self.repair_coverage()._asdict(),
            "notes": self.flaw_lines(),
        }


def checks_phrase(names: Collection[str]) -> str:
    """Return a phrase such as "the checks `seal` and `lengths`"."""
    quoted = [f"`{name}`" for name in dict.fromkeys(names)]
    return f"the {'check' if len(quoted) == 1 else 'checks'} {listed(quoted)}"


def nodes_phrase(role: str, nodes: set[str]) -> str:
    """Return the number of nodes with a role and up to ten names, as in `2 stores (b1, b2)`."""
    names = sorted(nodes)[:TOLD] + ["..."] * (len(nodes) > TOLD)
    return f"{counted(len(nodes), role)} ({', '.join(names)})"
