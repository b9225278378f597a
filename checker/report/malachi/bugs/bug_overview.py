"""The text of `findings`: the overview of Malachi's bugs, the plan of repairs,
and each protocol bug.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from textwrap import fill
from typing import NamedTuple

from malachi_model.checker.bugs.bug_files import (
    where_shown,
)
from malachi_model.checker.bugs.bugs import (
    BUGS,
    FIRST,
    FIXED,
    OPEN_BUGS,
    RANKED_PROTOCOL_BUGS,
    TRIED_ON,
    Bug,
    BugEvidence,
    BugStatus,
    file_of,
)
from malachi_model.checker.bugs.plan import (
    PLAN,
    TRIAL,
    TRIED_BUGS,
    earlier_fixes,
    planned_repairs,
)
from malachi_model.checker.bugs.protocol_bugs import ASSUMED, ProtocolBug
from malachi_model.checker.bugs.today import STATUSES, status_of
from malachi_model.checker.model.malachi.counterexamples.assumptions import (
    Assumption,
    all_assumptions,
)
from malachi_model.checker.model.malachi.fixes.declared_fixes import TRIED
from malachi_model.checker.model.malachi.fixes.fix_options import options_of
from malachi_model.checker.report.malachi.bugs.fix_reports import (
    how_to_declare,
)
from malachi_model.checker.report.malachi.exunit.node_tests import node_test_in_words
from malachi_model.checker.support.values import grouped
from malachi_model.reference.releases import NEWEST

WIDTH = 100
COLUMNS = ("bug", "harm", "trigger", "evidence")
FIX_FIRST = (
    "These five matter most. We ranked the bugs by their harm, and by how easily they happen."
)
LEGEND = (
    'The evidence is "real nodes" if a test fails on whole, unchanged nodes while its control'
    ' passes, "real servers under our scheduler" if `conform servers` shows the bug, "read" if we'
    ' only found it in the source, and "model only" if only our model shows it. A language model'
    " read the source, and ranked the bugs."
)
EVIDENCE_IN_WORDS = {
    BugEvidence.NODES: "reproduced on real nodes",
    BugEvidence.SCHEDULER: "reproduced on real servers under our scheduler",
    BugEvidence.READ: "only read in the source",
    BugEvidence.MODEL: "shown only in our model",
}
NEEDS_SPLIT = "a split, which only a remote shell can start"
NO_REPAIR = "We know no complete fix."
SUBJECTS: Mapping[str, Bug | ProtocolBug] = {
    **BUGS,
    **{it.name: it for it in RANKED_PROTOCOL_BUGS if it.name not in BUGS},
}
"""Malachi's bugs and then the other protocol bugs, by name."""


def assumed_counterexamples() -> dict[str, Assumption]:
    """Map each counterexample that occurs only if an assumption is violated to that assumption."""
    known = {each.name: each for each in all_assumptions()}
    return {
        counterexample: known[name] for counterexample, name in ASSUMED.items() if name in known
    }


def bug_count_sentence() -> str:
    """Return the sentence that counts the open bugs."""
    hiding = sum(bug.hides for bug in OPEN_BUGS.values())
    return (
        f"Malachi {NEWEST.version} has {len(OPEN_BUGS)} open bugs, of which {hiding} can lose"
        " or hide records."
    )


def not_counted_sentences() -> str:
    """Return the names of the bugs that are not open, by their status."""
    names = grouped((bug.status, bug.name) for bug in BUGS.values() if bug.name not in OPEN_BUGS)
    return " ".join(
        f"{status[0].upper()}{status[1:]}: {', '.join(names[status])}."
        for status in BugStatus
        if status in names
    )


def status_in_words(bug: Bug) -> str:
    """Return the sentences that give a bug's status and its evidence."""
    evidence = EVIDENCE_IN_WORDS[bug.evidence]
    match bug.status:
        case BugStatus.OPEN:
            return f"Open in {NEWEST.version}, and {evidence}."
        case BugStatus.FIXED:
            release = bug.last_release.version
            return f"Malachi fixed it in {bug.fixed_in}. In {release}, it was {evidence}."
        case BugStatus.DOCUMENTED:
            return f"Documented by Malachi, and {evidence}. {bug.documented}"
        case BugStatus.WITHDRAWN:
            return f"Withdrawn, and {evidence}. {bug.withdrawn}"


def condition_in_words(bug: Bug) -> str:
    """Return what a bug needs beyond Malachi's defaults and tools, if anything."""
    needs = [NEEDS_SPLIT] if bug.needs_split else []
    if bug.needs_setting:
        needs.append(f"`{bug.needs_setting}`, which is off by default")
    return f"It needs {', and '.join(needs)}." if needs else ""


def bug_row(bug: Bug) -> tuple[str, ...]:
    """Return a bug's cells in the table."""
    return bug.name, bug.harm, bug.trigger, bug.evidence


def table_lines(bugs: Iterable[Bug], last_column: str) -> Iterator[str]:
    """Yield a table with a row for each bug, and the columns up to the named one."""
    rows = [row[: COLUMNS.index(last_column) + 1] for row in (COLUMNS, *map(bug_row, bugs))]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    yield from ("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)


def evidence_sentences() -> str:
    """Return how many of the open bugs have each kind of evidence."""
    counts = Counter(bug.evidence for bug in OPEN_BUGS.values())
    kinds = [f"{counts[kind]} {said}" for kind, said in EVIDENCE_IN_WORDS.items() if counts[kind]]
    return f"Ranked by a language model. Evidence: {', '.join(kinds)}."


def condition_lines() -> Iterator[str]:
    """Yield the open bugs that need a split or a setting, and those that we have not run."""
    bugs = OPEN_BUGS.values()
    groups = {
        f"These need {NEEDS_SPLIT}": [bug.name for bug in bugs if bug.needs_split],
        "These need a setting that is off by default": [it.name for it in bugs if it.needs_setting],
    }
    for kind, names in grouped((bug.evidence, bug.name) for bug in bugs).items():
        if kind != BugEvidence.NODES:
            groups[f"These were {EVIDENCE_IN_WORDS[kind]}"] = names
    yield from (paragraph(f"{said}: {', '.join(names)}.") for said, names in groups.items())


def paragraph(text: str) -> str:
    """Return a wrapped text, in which the names of bugs stay whole."""
    return fill(text, WIDTH, break_on_hyphens=False)


def brief_lines() -> Iterator[str]:
    """Yield one screen: the leading bugs, the names of the others, and where to read more."""
    yield paragraph(f"{bug_count_sentence()} These five matter most:")
    yield from ("", *table_lines([BUGS[name] for name in FIRST], "trigger"), "")
    others = [name for name in OPEN_BUGS if name not in FIRST]
    yield paragraph(f"The other {len(others)}, the worst first: {', '.join(others)}.")
    yield paragraph(evidence_sentences())
    yield paragraph(not_counted_sentences())
    local = ", ".join(bug.name for bug in OPEN_BUGS.values() if bug.is_fixed_in_frontend)
    yield from (paragraph(f"Fixable in the frontend, for `conform run`: {local}."), "")
    yield f"One bug, with its line and its fix: malachi-model findings {next(iter(FIRST))}"
    yield "The bugs that your checkout has:    malachi-model findings --here"
    yield "The order of fixes we advise:       malachi-model findings --plan"
    yield "Every bug, searched for again:      malachi-model findings --all"


def overview_lines() -> Iterator[str]:
    """Yield the leading bugs, then a table of the others, and the commands that say more."""
    yield fill(bug_count_sentence(), WIDTH)
    yield fill(FIX_FIRST, WIDTH)
    for rank, (name, reason) in enumerate(FIRST.items(), 1):
        bug = BUGS[name]
        facts = {
            "Harm": bug.seen_as,
            "Trigger": f"{bug.trigger.capitalize()}.",
            "Location": line_in_words(bug, bug.fix_in),
            "Why this rank": reason,
        }
        yield from ("", f"{rank}. {name}: {bug.title}", *fact_lines(facts))

    others = [each for each in OPEN_BUGS.values() if each.name not in FIRST]
    yield from ("", f"The other {len(others)} bugs, the worst first:")
    yield from table_lines(others, "trigger")
    yield from ("", *condition_lines(), paragraph(not_counted_sentences()))
    yield from ("", fill(LEGEND, WIDTH, break_on_hyphens=False), "")
    yield f"A report to file, with its test: malachi-model findings {next(iter(FIRST))} --issue"
    yield "The order of fixes we advise:    malachi-model findings --plan"


def line_in_words(bug: Bug, place: str) -> str:
    """Format one of a bug's places with its file, its line and the commit that was read."""
    return f"`{place}` ({file_of(place)}:{bug.places[place].line} at {bug.commit[:8]})"


def model_commands(bug: Bug) -> list[str]:
    """Return the commands that show the model's runs of a bug that is no protocol bug,
    if it has any.
    """
    commands = [f"check {where_shown(f'{it}:callers=today', bug.name, it)}" for it in bug.scripts]
    if bug.finding or bug.model_run:
        commands.append(f"findings {bug.finding}" if bug.finding else f"findings {bug.name} --all")
    return commands


def smallest_change(bug: Bug) -> str:
    """Return the smallest change that we know against a bug. It may leave a part of the bug."""
    # `instead` is a smaller alternative to the repairs, and `fix` a local fix that needs none.
    return bug.instead or bug.fix or " ".join(PLAN[name].change for name in bug.repairs)


class Proposal(NamedTuple):
    """The one fix that a short report proposes."""

    place: str
    change: str
    risk: str


def proposal_for(bug: Bug) -> Proposal:
    """Return the fix that we have tried, or else the smallest change that we know."""
    if bug.tried is None:
        return Proposal(bug.fix_in, smallest_change(bug), bug.risk or bug.warning)
    return Proposal(bug.tried.place, bug.tried.change, bug.tried.risk)


def needed_fixes(bug: Bug) -> list[Bug]:
    """Return the bugs whose tried fixes have to come before this one's."""
    return [BUGS[name] for name in bug.tried.after] if bug.tried else []


def _first_fix(bug: Bug) -> str:
    return "".join(f"First fix {earlier.name}. " for earlier in needed_fixes(bug))


def _tried_in_words(bug: Bug) -> str:
    """Return the fix that we have tried in Malachi, and the test that it cures."""
    if bug.tried is None:
        return "None has run in Malachi." if bug.name in OPEN_BUGS else ""
    place, change, risk = proposal_for(bug)
    cured = f"Together with our other fixes, it cures the {bug.tried.cures} on {TRIED_ON.version}."
    return " ".join(filter(None, (f"In `{place}`: {_first_fix(bug)}{change}", risk, cured)))


def smallest_fix(bug: Bug) -> str:
    """Return that change, with the harm that our check of the fixes has found in it."""
    fix = smallest_change(bug)
    return f"{fix} WARNING: {bug.warning}" if bug.warning else fix


def larger_fix(bug: Bug) -> str:
    """Return the repairs that close all of a bug, or nothing if they are its smallest fix."""
    if not (bug.instead and bug.repairs):
        return ""
    own = [step for step in planned_repairs(bug) if step.name in bug.repairs]
    sentences = [
        f"The repair `{step.name}` changes {_code_list(step.places)}. {step.change}"
        f" Its running cost: {step.cost}."
        for step in own
    ]
    before = [f"the fix of {each.name}" for each in earlier_fixes(bug)]
    before += [f"the repair `{step.name}`" for step in planned_repairs(bug) if step not in own]
    if before:
        sentences.append(
            f"This builds on {', then '.join(before)}, which `malachi-model explain` describes."
        )
    return " ".join(sentences)


def purge_in_words(bug: Bug) -> str:
    """Return the further harm that a bug does after a purge, if we know any."""
    return f"{bug.with_purge} Our model has no purges." if bug.with_purge else ""


def _code_list(names: Iterable[str]) -> str:
    return ", ".join(f"`{each}`" for each in names)


def _facts_of_bug(bug: Bug) -> dict[str, str]:
    """Return the paragraphs that describe one of Malachi's bugs, by heading."""
    protocol_bug = bug.protocol_bug
    places = [f"{line_in_words(bug, name)}: {place.fault}" for name, place in bug.places.items()]
    where = f"In `{bug.fix_in}`: " if bug.fix_in else ""
    commands = ", ".join(model_commands(bug))
    facts = {
        "Status": status_in_words(bug),
        "In Malachi": bug.known_upstream,
        "What happens": protocol_bug.way if protocol_bug else "",
        "A user sees": bug.seen_as,
        "Trigger": f"{bug.needs} {condition_in_words(bug)}".rstrip(),
        **{f"Step {number}": text for number, text in enumerate(bug.steps, 1)},
        "How likely": f"{protocol_bug.likelihood.capitalize()}: {protocol_bug.because}."
        if protocol_bug
        else "",
        **{f"Location {number}": text for number, text in enumerate(places, 1)},
        "With a purge": purge_in_words(bug),
        "Tried fix": _tried_in_words(bug),
        "Fix A": where + smallest_fix(bug),
        "Its risk": "" if bug.warning else bug.risk,
        "Fix B": f"{NO_REPAIR} {bug.unrepaired}" if bug.unrepaired else larger_fix(bug),
        "Its test": node_test_in_words(bug),
        "On real nodes": bug.on_nodes,
        "Caveats": bug.doubt,
        "Scenarios": ", ".join(bug.scenarios),
        "In the model": f"It has no run, because {bug.no_run}." if bug.no_run else commands,
    }
    for option in options_of(bug):
        if option.changes:
            facts[f"Fix {option.letter}"] += f" {how_to_declare(option)}"
    return {heading: text for heading, text in facts.items() if text}


def summary_lines(bug: Bug) -> Iterator[str]:
    """Yield what fits one screen: what a user sees, the steps, the cause and the smallest fix."""
    name, place = next(iter(bug.places.items()))
    yield f"{bug.name}: {bug.title}"
    yield paragraph(f"{status_in_words(bug)} {condition_in_words(bug)}")
    if bug.known_upstream:
        yield paragraph(f"In Malachi: {bug.known_upstream}")
    yield from ("", paragraph(bug.seen_as))
    for number, step in enumerate(bug.steps, 1):
        yield fill(step, WIDTH, initial_indent=f"  {number}. ", subsequent_indent=" " * 5)
    yield from ("", paragraph(f"Cause: {line_in_words(bug, name)}. {place.fault}"))
    if bug.is_in(NEWEST) and not bug.withdrawn:
        where, change, risk = proposal_for(bug)
        kind = f"Fix, tried on {TRIED_ON.version}," if bug.tried else "Untried fix,"
        yield paragraph(f"{kind} in `{where}`: {_first_fix(bug)}{change}")
        if risk:
            yield paragraph(f"Its risk: {risk}")


def facts_of(subject: Bug | ProtocolBug) -> dict[str, str]:
    """Return the paragraphs that describe a bug of Malachi or of the protocol,
    keyed by their headings.
    """
    if isinstance(subject, Bug):
        return _facts_of_bug(subject)
    return {
        "In Malachi": f"It is {status_of(subject).in_words}.",
        "What happens": subject.way,
        "A user sees": subject.seen_as,
        "The repair": subject.closed_by,
    }


def counterexample_statuses(subject: Bug | ProtocolBug) -> dict[str, str]:
    """Map each counterexample of a bug or protocol bug to a line on its status
    in today's Malachi.
    """
    protocol_bug = subject.protocol_bug if isinstance(subject, Bug) else subject
    if protocol_bug is None:
        return {}
    lines = {}
    for status in sorted(map(STATUSES.__getitem__, protocol_bug.variants), key=lambda it: it.rank):
        mark = (
            f"[{status.verdict}, {status.evidence}] {protocol_bug.variants[status.counterexample]}"
        )
        if status.fixed_in:
            mark += f". Fixed in {status.fixed_in}"
        elif not status.is_reachable:
            mark += f". Today {status.note}"
        lines[status.counterexample] = mark
    return lines


def description_lines(subject: Bug | ProtocolBug, *, is_run_below: bool = False) -> Iterator[str]:
    """Yield the text on a bug of Malachi or of the protocol, with a line for each counterexample.

    With `is_run_below`, the text points at the run that follows it, and not at a command.
    """
    facts = facts_of(subject)
    if is_run_below:
        facts["In the model"] = "Its run is below."
    yield f"{subject.name}: {subject.title}"
    yield from fact_lines(facts)
    for place, (name, text) in enumerate(counterexample_statuses(subject).items()):
        yield hanging_paragraph(f"{'' if place else 'Counterexamples':<16}{name:<5}", text)


def all_descriptions() -> Iterator[str]:
    """Yield the full text on each bug, each other protocol bug,
    and each counterexample that is no protocol bug.
    """
    for bug in BUGS.values():
        yield from ("", *description_lines(bug))
    yield from ("", "These design flaws are fixed in Malachi, or no caller triggers them:")
    for protocol_bug in (each for each in RANKED_PROTOCOL_BUGS if each.name not in BUGS):
        yield from ("", *description_lines(protocol_bug))
    yield from ("", "These deviations of an older broker are fixed:")
    yield from (hanging_paragraph("", f"{name}: {reason}") for name, reason in FIXED.items())
    yield from (
        "",
        "These are not design flaws. Each needs an assumption to fail (`assumptions NAME`):",
    )
    for counterexample, each in assumed_counterexamples().items():
        today = each.in_malachi and f". In Malachi, {each.in_malachi}"
        yield hanging_paragraph(f"{counterexample:<5}", f"{each.name}: {each.sentence}{today}")
    yield ""
    yield "To see a counterexample: findings F6. Where we looked for bugs: findings --places"


def plan_lines() -> Iterator[str]:
    """Yield the fixes that we have tried in Malachi, in their order, and the bugs without one."""
    yield paragraph(
        f"We made these {len(TRIED_BUGS)} small fixes in Malachi {TRIED_ON.version}, in this order,"
        f" and tested them together. {TRIAL} After each, run `malachi-model findings NAME --here`,"
        " and add any entry to your setting `fixed`."
    )
    for number, bug in enumerate(TRIED_BUGS, 1):
        place, change, risk = proposal_for(bug)
        is_partial = bug.tried and bug.tried.is_partial
        facts = {
            "Where": f"`{place}` ({file_of(place)})",
            "Change": _first_fix(bug) + change,
            "Its risk": risk,
            "Entry": "none: a part of the bug remains" if is_partial else f'"{bug.name}:{TRIED}"',
        }
        yield from ("", f"{number}. {bug.name}")
        yield from fact_lines({heading: text for heading, text in facts.items() if text})
    untried = ", ".join(name for name, bug in OPEN_BUGS.items() if not bug.tried)
    yield from ("", paragraph(f"We have tried no fix of these open bugs: {untried}."))


def fact_lines(facts: Mapping[str, str]) -> Iterator[str]:
    """Yield a wrapped paragraph for each fact, with its heading on the left."""
    return (hanging_paragraph(f"{heading:<16}", text) for heading, text in facts.items())


def hanging_paragraph(heading: str, text: str) -> str:
    """Return a wrapped paragraph with its heading in a column on the left."""
    first = f"   {heading}"
    indent = " " * len(first)
    return fill(text, WIDTH, initial_indent=first, subsequent_indent=indent, break_on_hyphens=False)
