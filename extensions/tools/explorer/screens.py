"""Builds the explorer's screens as plain data; `answer` is the web page's only entry point."""

import json
import re
from base64 import b64decode
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from malachi_model.checker.bugs.protocol_bugs import protocol_bug_of
from malachi_model.checker.invariants.of_harm import INVARIANTS as GUARANTEES
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.model.cases.case_types import Violated
from malachi_model.checker.model.malachi.counterexamples.assumptions import Assumption
from malachi_model.checker.model.malachi.counterexamples.catalogue import KnownCounterexample
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.report.common.story_parts import DEFECT
from malachi_model.checker.report.malachi.runs.known_causes import causes_text
from malachi_model.checker.report.malachi.runs.marked_steps import Change, marked_run
from malachi_model.checker.report.malachi.runs.messages import keep_relevant_bugs
from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    diagram_of_steps,
    sequence_svg,
)
from malachi_model.checker.report.malachi.runs.shown_steps import ShownStep
from malachi_model.checker.report.malachi.runs.state_texts import state_text, whole_machine_text
from malachi_model.checker.search.chosen_invariants import all_checks
from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, decode_text
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.explorer.excerpts import unpack_excerpt
from malachi_model.extensions.tools.explorer.stepping import open_run, subjects
from malachi_model.extensions.tools.explorer.stepping.case_stepping import CASE, NEXT, Stepper
from malachi_model.extensions.tools.explorer.stepping.causes import (
    cause_in_machine,
    cause_of,
    named_cause,
)
from malachi_model.extensions.tools.explorer.stepping.harms import Harm, harm_of
from malachi_model.extensions.tools.explorer.stepping.lessons import all_lessons, lessons
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import (
    ARRIVALS,
    MachineStepper,
)
from malachi_model.extensions.tools.explorer.stepping.open_run import Walk
from malachi_model.extensions.tools.explorer.stepping.screen_types import (
    Guide,
    Panel,
    Screen,
    ScreenRequest,
    ShownViolation,
    lesson_guide,
    spec_rule_violation,
)
from malachi_model.extensions.tools.explorer.stepping.stages import (
    FAULTS,
    Choice,
    ModelStepper,
    Path,
    readable,
    trace_of,
    violations_of_run,
)
from malachi_model.extensions.tools.explorer.stepping.subjects import (
    REMEDY,
    catalog,
    evidence_named,
    rule_menu,
)
from malachi_model.extensions.tools.explorer.views import links
from malachi_model.extensions.tools.explorer.views.links import version
from malachi_model.extensions.tools.explorer.views.marks import Mark, as_sentence
from malachi_model.extensions.tools.explorer.views.picture import Box, draw_clusters, mark_changes
from malachi_model.extensions.tools.explorer.views.snapshots import DrawnCluster
from malachi_model.spec.premises import in_words

OF_A_LOG = re.compile(rb'^(?! *(#|\w+ =)).*("malachi-events/|"event"\s*:)', re.MULTILINE)
"""Matches a line that shows a file to be an event log, and not a case file.

That is a log's header or an event, outside any comment or `key =` line of a case file.
"""
LEFT_IT = "You have left the run that was opened."


def handle_request(request: ScreenRequest) -> Screen:
    """Perform a request and return the resulting screen. Raises ExplorerError."""
    link = links.parse_link(request.link)
    try:
        if not link.log and subjects.is_of_target(link.open, link.case):
            # The site compiles what it imports.
            from malachi_model.extensions.target.explorer.target_screens import screen_of_target  # noqa: PLC0415 - slow to import

            return screen_of_target(link, request)
        return screen_of_log(link, request) if link.log else _apply_request(Walk(link), request)
    except (links.ExplorerError, MalformedError, ModelError) as error:
        if isinstance(error, ModelError) and (rule := as_rule_error(error)) is not None:
            raise links.ExplorerError(str(rule)) from rule
        other, line = open_run.version_warning(link), getattr(error, "line", None)
        said = f"line {line}: {error}" if line else str(error)
        raise links.ExplorerError(f"{other} It no longer fits: {said}" if other else said) from None


def _apply_request(walk: Walk, request: ScreenRequest) -> Screen:
    """Perform a request on an open run, and return the resulting screen."""
    if request.at is not None:
        walk.at = max(0, min(request.at, len(walk.path) - 1))
    before, last = walk.as_branch(), walk.path[-1]
    walk.take(tuple(request.take))
    if request.beside is not None:
        walk.beside = request.beside
    if request.swap and walk.beside:
        walk.swap_rules()
    screen, opened = screen_of(walk), walk.left_run()
    way_back, about = opened.as_branch() if opened else None, screen.about
    if opened:
        about = f"{about.removesuffix('.')}. {LEFT_IT}" if about else LEFT_IT
    return replace(
        screen,
        about=about,
        left=before if last.token and last not in walk.path else way_back,
        searched=walk.search(request.search) if request.search else None,
        saved=walk.as_case() if request.save else "",
        saved_remark=walk.remark_on_case() if request.save else "",
        diagram=diagram_of(walk) if request.draw else "",
    )


def shown_steps(walk: Walk) -> tuple[ShownStep, ...]:
    """Return a run's steps for display, with marks for its defect and the bugs that matter."""
    steps = walk.path[-1].shown or (ShownStep(each.label) for each in walk.path[1:])
    bug = walk.subject.bug.protocol_bug if walk.subject.bug else protocol_bug_of(walk.rule)
    kept = keep_relevant_bugs(steps, bug, violations_of_run(walk.path).keys())
    stage = walk.stage
    if not (isinstance(stage, ModelStepper) and isinstance(evidence_named(walk.rule), Defect)):
        return kept
    correct = walk.subject.stepper_for(subjects.SPECIFIED)
    assert isinstance(correct, ModelStepper), "all rules of a scope have a model"
    change = Change(DEFECT, lambda: correct.model)
    return tuple(marked_run(stage.model, trace_of(walk.path), kept, stage.show, change).steps)


def diagram_of(walk: Walk) -> str:
    """Return the run up to the current step as a sequence diagram in SVG."""
    steps, is_machine = shown_steps(walk)[: walk.at], isinstance(walk.stage, MachineStepper)
    scene = diagram_of_steps(steps, walk.subject.scope, is_machine=is_machine)
    notes = [
        f"Step {each.step} {each.verb}: {each.sentence} Violated: “{each.invariant}”"
        for each in shown_violations(walk.stage, walk.past, walk.rule, "")
    ]
    return sequence_svg(scene, walk.subject.title, notes)


def screen_of(walk: Walk) -> Screen:
    """Return the explorer's screen for the step of a run that the user is looking at."""
    subject, guide = walk.subject, guide_of(walk)
    steps = (ShownStep(walk.path[0].label), *shown_steps(walk))
    opened = {
        at: f"⚠ triggers the known bug {it.bugs[0].name}" for at, it in enumerate(steps) if it.bugs
    }
    opened |= {at: "⚠ the defect matters here" for at, it in enumerate(steps) if it.mark}
    for last, visit in enumerate(walk.path):
        for loop in visit.loops.values():
            opened |= dict.fromkeys(range(loop + 1, last + 1), "↺ may repeat for ever")
        if visit.found and visit.found.is_witness:
            opened[last] = f"● reaches {visit.found.name}"
    planned = subject.recorded if guide is not None and guide.back is None else walk.tokens

    def sort_key(choice: Choice) -> tuple[bool, bool, bool, str]:
        """Put a case's step or a message first, then frontends, and faults last."""
        group = choice.group
        return (
            group not in {CASE, ARRIVALS},
            group == FAULTS,
            not group.startswith("Frontend"),
            group,
        )

    ahead = "".join(planned[walk.at : walk.at + 1])
    choices = walk.stage.choices(walk.past)
    messages = [*steps[walk.at].lines(), *steps[walk.at].mark]
    meaning = ""
    if isinstance(walk.stage, MachineStepper):
        choices = walk.stage.distinct_choices(walk.past, ahead)
        messages += walk.stage.sent_lines(walk.past)
        meaning = walk.stage.meaning(walk.past)
    choices.sort(key=sort_key)
    return Screen(
        link=str(walk.link),
        title=subject.title,
        about=subject.about,
        scope=walk.scope if walk.rule == subject.rule else subject.scope,
        notices=walk.notices,
        at=walk.at,
        labels=[_step_text(each.label, at) for at, each in enumerate(steps)],
        breaking=sorted({each.step for each in violations_of_run(walk.path).values()}),
        noted=[at for at, each in enumerate(walk.path) if each.notes],
        flags=opened | {each.step: f"✗ {each.verb}" for each in saved_failure(walk, walk.path)},
        sides=panels_of(walk),
        choices=[each._replace(label=_step_text(each.label, walk.at + 1)) for each in choices],
        ahead=ahead,
        beside=walk.beside,
        switches=[
            each for each in rule_menu(subject.scope, subject.rule) if each.name != walk.rule
        ],
        guide=guide,
        messages=messages,
        meaning=meaning,
    )


def _step_text(label: str, number: int) -> str:
    """Return a label for people. A script's own number is left out where the step has the same."""
    return readable(label).removeprefix(f"{number}: ")


def screen_of_log(link: links.Link, request: ScreenRequest) -> Screen:
    """Return the screen for one event of a log; by default, the event that `judge` names."""
    if request.search or request.save or request.beside or link.beside:
        raise links.ExplorerError(
            "a log shows one run, and only in part: it cannot be searched, replayed under other"
            " rules or saved as a case. Its link keeps it"
        )
    log = unpack_excerpt(link.log)
    labels = [each.label for each in log.frames]
    at = next(each for each in (request.at, link.at, log.at) if each is not None)
    at = max(0, min(at + len(request.take), len(labels) - 1))
    frame, other = log.frames[at], open_run.version_warning(link)
    verb = "shows harm" if log.word == "harm" else "is impossible"
    others = tuple((each, labels[each]) for each in log.contradicts)
    found = [replace(spec_rule_violation(log.at, log.text, log.rule_id, verb), contradicts=others)]
    flags = dict.fromkeys(log.contradicts, f"≠ contradicts step {log.at}") | {log.at: f"✗ {verb}"}
    if not log.word:
        verdict, found, flags = "".join(log.report[-1:]), [], {}
    elif at < log.at:
        verdict, found = f"Ahead: step {log.at} {verb}", []
    elif log.word == "harm":
        verdict = (
            "The protocol allows every event that was checked, so this harm comes from a bug in"
            " the protocol itself"
        )
    else:
        verdict = "The log is refused"
    choices = [Choice(NEXT, label, "The log") for label in labels[at + 1 : at + 2]]
    return Screen(
        link=str(replace(link, at=at)),
        title=log.title,
        about=log.about,
        scope="",
        notices=[f"{other} The verdict is that version's: open the log again."] * bool(other),
        at=at,
        labels=labels,
        breaking=[],
        noted=[],
        flags=flags,
        sides=[
            Panel("As logged", frame.picture, verdict, found, frame.notes, frame.values, log.report)
        ],
        choices=choices,
        ahead=NEXT * bool(choices),
        beside="",
        switches=[],
        guide=None,
        is_log=True,
    )


def saved_failure(walk: Walk, path: Path) -> list[ShownViolation]:
    """Return a saved case's recorded failure if `path` follows the case up to it, or else []."""
    subject, found = walk.subject, walk.subject.failure
    if found is None or path[0] is not subject.stepper_for(subject.rule).first:
        return []
    # `path[0]` is the initial state, and `path[n]` has the id (token) of step n.
    taken = tuple(each.token for each in path[1 : found.step + 1])
    return [spec_rule_violation(*found)] * (taken == subject.recorded[: found.step])


def panels_of(walk: Walk) -> list[Panel]:
    """Return the panels of a screen.

    Normally there is one panel, which highlights what the last step changed. When two sets of rules
    are compared, there are two panels, which highlight how their states differ.
    """
    stage, past = walk.stage, walk.past
    # What to compare with: the run under the other rules, or else this run one step earlier.
    path, notes = walk.replay_under(walk.beside) if walk.beside else (past[:-1] or past, [])
    beside = walk.subject.stepper_for(walk.beside or walk.rule)
    clusters = (drawn_cluster(stage, past), drawn_cluster(beside, path))
    own, other = draw_clusters(*clusters, has_ranges=stage.has_ranges)
    mark_changes(own, other)
    is_idle = walk.at > 0 and walk.subject.scope != "" and past[-1].variables == past[-2].variables
    sides = [panel_of(walk, walk.rule, past, own, ["This step changed nothing."] * is_idle)]
    if walk.beside:
        mark_changes(other, own)
        if not notes and path[-1].variables == past[-1].variables:
            notes = ["So far these rules make no difference."]
        sides.append(panel_of(walk, walk.beside, path, other, notes))
    return sides


def panel_of(walk: Walk, rule: str, path: Path, picture: list[Box], notes: list[str]) -> Panel:
    """Return one panel: the picture of a state with its verdict."""
    stage, case = walk.subject.stepper_for(rule), walk.subject.case
    broken = list(
        shown_violations(stage, path, rule, case.breaks.invariant if case and case.breaks else "")
    )
    verdict = f"{counted(len(broken), 'invariant')} violated"
    excuses = sorted({each.excuse for each in violations_of_run(path).values()} - {""})
    bug, recorded = walk.subject.bug, walk.subject.recorded
    if bug and rule == walk.subject.rule and tuple(it.token for it in path[1:]) == recorded:
        # The run may trigger other bugs on its way, and an excuse names the first of them.
        broken, excuses = [replace(it, cause=named_cause(bug.name)) for it in broken], [bug.name]
    if excuses:
        verdict += f"; known cause: {causes_text(excuses)}"
    if not broken:
        judged = len(stage.invariants)
        verdict = "The invariant holds" if judged == 1 else f"All {judged} invariants hold"
        if isinstance(stage, MachineStepper):
            verdict = "No invariant is violated so far"  # those of recovery wait for their step
    failed = saved_failure(walk, path)
    return Panel(
        subjects.rule_in_words(rule, walk.subject.scope),
        picture,
        verdict + " in the reference, which the picture shows" * bool(failed),
        failed + broken,
        [*map(readable, notes), *path[-1].notes, *_witness_notes(path)],
        _printed_values(stage, path),
        _invariant_lines(stage),
    )


def _witness_notes(path: Path) -> Iterator[str]:
    if (found := path[-1].found) and found.is_witness:
        yield f"This state meets the condition {found.name}. {found.sentence}".rstrip()


def _invariant_lines(stage: Stepper) -> list[str]:
    if isinstance(stage, MachineStepper):
        return [f"{check.name}: {check.sentence}" for check in all_checks(stage.model)]
    return [f"{in_words(name)} {rule_id}" for name, rule_id in stage.invariants.items()]


def _printed_values(stage: Stepper, path: Path) -> dict[str, str]:
    """Return all components of a run's last state, as counterexamples print them."""
    if not isinstance(stage, ModelStepper):
        return stage.printed_values(path[-1])
    state = path[-1].variables
    if isinstance(stage, MachineStepper):
        words = whole_machine_text(stage.show(state))
    else:
        words = state_text(state, stage.show)
    return {name: shown(value) for name, value in words.items()}


def harms_of_run(stage: Stepper, path: Path) -> dict[Violated, Harm | None]:
    """Return the first violation of each invariant that a run breaks, with its harm."""
    # Under other rules, a run repeats its state for each step that cannot happen there.
    return {
        each: harm_of(stage, list(dict.fromkeys(path[: each.step + 1])), each.invariant)
        for each in violations_of_run(path).values()
    }


def drawn_cluster(stage: Stepper, path: Path) -> DrawnCluster:
    """Return the cluster at the end of a run, with the records that the run has harmed."""
    harms = filter(None, harms_of_run(stage, path).values())
    harmed = tuple(record for harm in harms for record in harm.records)
    return replace(stage.cluster(path[-1]), harmed=harmed)


def shown_violations(stage: Stepper, path: Path, rule: str, first: str) -> Iterator[ShownViolation]:
    """Yield the violations of a run: those that lose a record first, and else the latest first.

    Within one step, those with a harm come first, and then the invariant named `first`.
    """
    harms = harms_of_run(stage, path)

    def rank(violation: Violated) -> tuple[bool, int, bool, bool, bool]:
        harm = harms[violation]
        marks = [record.mark for record in harm.records] if harm else []
        return (
            Mark.LOST not in marks,
            -violation.step,
            not marks,
            not harm,
            violation.invariant != first,
        )

    for each in sorted(harms, key=rank):
        harm = harms[each]
        said = (
            harm.text
            if harm
            else f"The cluster does not behave as the rule {each.rule_id} requires."
        )
        plain = spec_rule_violation(each.step, said, each.rule_id)
        if isinstance(stage, MachineStepper):
            named = ": ".join(dict.fromkeys((each.invariant, each.sentence.removesuffix("."))))
            yield replace(
                plain, rule_id="", invariant=named, cause=cause_in_machine(stage, each, path)
            )
            continue
        # A harm that names its records is plainer than any guess at what the violation can cost.
        cost = (
            ""
            if harm and (harm.records or each.invariant in GUARANTEES)
            else cost_of(each, rule) or plain.cost
        )
        cause = cause_of(each, rule, path)
        if cause is not None and each.counterexample:
            known = f"{cause.text} This is the known counterexample {each.counterexample}."
            cause = replace(cause, text=known)
        yield replace(plain, cost=cost, invariant=each.sentence.removesuffix("."), cause=cause)


def cost_of(violation: Violated, rule: str) -> str:
    """Return what users see of the known counterexample or assumption behind a violation;
    "" if it has none.
    """
    # Reduce a heading such as `F6 title`, or the rules `F6-remedy`, to the id `F6`.
    heading = violation.counterexample or violation.excuse or rule
    match evidence_named(heading.partition(" ")[0].removesuffix(REMEDY)):
        case (
            KnownCounterexample(invariant=invariant, seen_as=cost)
            | Assumption(invariant=invariant, clients_see=cost)
        ) if cost and invariant == violation.invariant:
            return as_sentence(cost)
        case _:
            return ""


def guide_of(walk: Walk) -> Guide | None:
    """Return the lesson's text for this position; None outside a lesson or under another rule."""
    lesson, planned = walk.subject.lesson, walk.subject.recorded
    if lesson is None or walk.rule != walk.subject.rule:
        return None
    # A lesson's run is its `given` steps, and then one step for each task.
    taken, done = walk.tokens[: walk.at], walk.at - len(lesson.given)
    # The first step at which the reader has left that run, if any.
    back = next((at for at, each in enumerate(taken) if planned[at : at + 1] != (each,)), None)
    return lesson_guide(lessons(), walk.given.open, len(lesson.given), done, back)


def _fields(value: Any) -> dict[str, object]:  # noqa: ANN401 - any part of a screen
    """Return the fields of a dataclass as a dict, for JSON."""
    return {name: getattr(value, name) for name in value.__slots__}


def link_with_file(name: str, text: str) -> links.Link:
    """Return a link that embeds the given case, or an excerpt of the given event log."""
    if not OF_A_LOG.search(text.encode()):
        return links.Link(case=links.pack(text))
    # The site compiles what it imports, and most readers open no log.
    from malachi_model.extensions.observe.explorer.log_excerpts import excerpt_of_text  # noqa: PLC0415 - slow to import

    return links.Link(version=version(), log=excerpt_of_text(name, text).pack())


def answer(text: str) -> str:
    """Handle a JSON request of the web page; return a screen, the catalog or an error as JSON.

    In place of a link the request may hold a `file`: a case or a log in base 64, and its `name`.
    """
    asked: dict[str, Any] = json.loads(text)
    try:
        if "file" in asked:
            content = decode_text(b64decode(asked.pop("file")))
            asked["link"] = str(link_with_file(asked.pop("name", "log"), content))
        if asked["link"]:
            return json.dumps({"screen": handle_request(ScreenRequest(**asked))}, default=_fields)
    except (links.ExplorerError, UnreadableError, CommandError) as error:
        return json.dumps({"error": str(error)})
    questions = {name: each.question for name, each in all_lessons().items()}
    return json.dumps({"catalog": list(catalog()), "questions": questions})
