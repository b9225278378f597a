"""Builds the explorer's screens for a run of the target protocol."""

from bisect import bisect_left
from dataclasses import replace

from malachi_model.checker.report.malachi.runs.sequence_diagrams import sequence_svg
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.target.explorer.target_film import ROUTINE, film_of
from malachi_model.extensions.target.explorer.target_harms import harm_sentence
from malachi_model.extensions.target.explorer.target_lessons import guide_of, open_lesson
from malachi_model.extensions.target.explorer.target_old_runs import with_replaced_run
from malachi_model.extensions.target.explorer.target_picture import (
    WORDS,
    draw_network,
    node_values,
)
from malachi_model.extensions.target.explorer.target_routine import is_routine, next_by_itself
from malachi_model.extensions.target.explorer.target_sandbox import next_in_sandbox
from malachi_model.extensions.target.explorer.target_verdicts import invariant_lines, verdict_of
from malachi_model.extensions.target.explorer.target_walk import (
    SETTLE,
    TargetWalk,
    open_target,
    token_of,
)
from malachi_model.extensions.target.model.defects.catalogue import (
    TARGET_DEFECTS,
    defects_in,
    target_defect_named,
)
from malachi_model.extensions.target.model.formats.codecs import message_id_text
from malachi_model.extensions.target.model.invariants.statements import statement_of
from malachi_model.extensions.target.model.invariants.truth import Violation
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.simulator.actions import Deliver
from malachi_model.extensions.target.model.simulator.revisions import FIRST, LATEST, why_unknown
from malachi_model.extensions.target.report.target_diagrams import diagram_of_run
from malachi_model.extensions.tools.explorer.stepping.lessons import target_lessons
from malachi_model.extensions.tools.explorer.stepping.open_run import version_warning
from malachi_model.extensions.tools.explorer.stepping.screen_types import (
    Film,
    Panel,
    Screen,
    ScreenRequest,
    ShownViolation,
    defect_cause,
    spec_rule_violation,
)
from malachi_model.extensions.tools.explorer.stepping.subjects import SPECIFIED, TARGET, MenuEntry
from malachi_model.extensions.tools.explorer.views.links import ExplorerError, Link, version
from malachi_model.extensions.tools.explorer.views.picture import Box, mark_changes
from malachi_model.spec.premises import in_words

OLD_REVISION = (
    "This run is of revision {} of the protocol, and is replayed with its roles."
    f" The rules are quoted from revision {LATEST}."
)
MOST_HIDDEN = 300
"""Going on passes at most so many routine actions, in case the polling never comes to rest."""
MOST_DRAWN = 400
"""A diagram shows at most so many of the last steps. A liveness phase has hundreds."""


def screen_of_target(link: Link, request: ScreenRequest) -> Screen:
    """Perform a request on a run of the target, and return the resulting screen."""
    if request.search:
        raise ExplorerError(
            "the explorer does not search the target protocol:"
            " `malachi-model check --protocol target` does"
        )
    link = with_replaced_run(link)
    # A frame counts actions, and `frames[n]` is the frame after n steps, so bisecting turns a frame
    # into a step. `whole` is the entire run, and `now` its part up to the shown frame.
    opened, frame = _open(link, request)
    whole, is_at_rest = opened, False
    if request.take:
        taken = whole.again(bisect_left(whole.frames, frame))
        for token in request.take:
            taken.take(token)
        whole, frame = whole if _begins_with(whole, taken) else taken, taken.frames[-1]
    whole = _back_in_lesson(whole, frame)
    if request.go_on:
        whole, frame, is_at_rest = _go_on(whole, frame, request)
    left = None
    if not _begins_with(whole, opened):
        end = f"{counted(len(opened.steps), 'step')}, to: {opened.labels[-1]}"
        left = str(_link_of(link, opened, opened.frames[-1])), end
    beside = link.beside if request.beside is None else request.beside
    if request.swap and beside:
        at = bisect_left(whole.frames, frame)
        whole, beside = whole.again(len(whole.steps), beside), whole.rule
        frame = whole.frames[min(at, len(whole.steps))]
    now = whole if frame == whole.frames[-1] else whole.until(frame)
    film = replace(film_of(whole, now), stops=_stops(whole), is_at_rest=is_at_rest)
    screen = _screen(replace(link, beside=beside), whole, now, film)
    return replace(
        screen,
        left=left,
        saved=whole.again(screen.at).as_case() if request.save else "",
        diagram=_diagram(now) if request.draw else "",
    )


def _open(link: Link, request: ScreenRequest) -> tuple[TargetWalk, int]:
    """Return the whole run of a link, and the frame to show."""
    revision = _revision_of(link)
    is_lesson = revision == LATEST and link.open in target_lessons()
    subject = open_lesson(link.open) if is_lesson else open_target(link.open, link.case, revision)
    walk = TargetWalk(subject, link.rule or subject.rule)
    if link.steps is None:
        walk.take_stored_run()
    for token in link.steps or ():
        walk.take(token)
    for place in (request, link):
        if place.frame is not None:
            return walk, max(0, min(place.frame, walk.frames[-1]))
        if place.at is not None:
            return walk, walk.frames[max(0, min(place.at, len(walk.steps)))]
    stops = _stops(walk)
    return walk, stops[0] if stops and link.steps is None else walk.frames[-1]


def _revision_of(link: Link) -> int:
    """Return the revision of what a link names. A case has its own. Raises ExplorerError."""
    if link.revision is None:
        # A name alone is what a user types, and no run that has to stay the same.
        return LATEST if link.steps is None else FIRST
    if (reason := why_unknown(link.revision)) is not None:
        raise ExplorerError(reason)
    return link.revision


def _begins_with(walk: TargetWalk, other: TargetWalk) -> bool:
    return walk.steps[: len(other.steps)] == other.steps


def _stops(walk: TargetWalk) -> tuple[int, ...]:
    """Return the frames at which a lesson waits, as far as the run follows that lesson."""
    if walk.rule != walk.subject.rule:
        return ()
    return tuple(walk.frames[stop] for stop in walk.subject.stops if stop <= walk.followed)


def _back_in_lesson(whole: TargetWalk, frame: int) -> TargetWalk:
    """Return the lesson's own run if the reader has come back to it, and else the given run."""
    subject = whole.subject
    if not subject.lesson or whole.rule != subject.rule:
        return whole
    # The run already has all of the lesson, or the reader is past the step that left it.
    if whole.followed == len(subject.recorded) or frame > whole.frames[whole.followed]:
        return whole
    lesson = TargetWalk(subject, subject.rule)
    lesson.take_stored_run()
    return lesson


def _go_on(whole: TargetWalk, frame: int, request: ScreenRequest) -> tuple[TargetWalk, int, bool]:
    """Return the run with its next frame to show, and whether the cluster has come to rest."""
    next_action = next_in_sandbox if whole.subject.has_workload else next_by_itself
    for _ in range(MOST_HIDDEN):
        if frame < whole.frames[-1] and frame in whole.frames:
            step = whole.steps[whole.frames.index(frame)]
            if isinstance(step, Deliver) and message_id_text(step.id) in request.held:
                # The run would deliver a message that the user holds back, so it is cut here.
                whole = whole.until(frame)
        player = whole.player
        if frame == whole.frames[-1]:
            held = [it for it in player.network.in_flight if message_id_text(it) in request.held]
            action = None if player.violations else next_action(player, held)
            if action is None:
                return whole, frame, not player.violations
            whole.play(token_of(action), action)
        is_shown = request.shows_routine or not is_routine(player.network, player.played[frame])
        frame += 1
        has_verdict = frame == whole.frames[-1] and whole.was_liveness_required is not None
        if is_shown or has_verdict or frame in _stops(whole):
            break
    return whole, frame, False


def _link_of(given: Link, whole: TargetWalk, frame: int) -> Link:
    return replace(
        given,
        rule="" if whole.rule == whole.subject.rule == SPECIFIED else whole.rule,
        revision=whole.subject.layout.revision,
        version=version(),
        at=bisect_left(whole.frames, frame),
        frame=None if frame in whole.frames else frame,
        steps=tuple(whole.tokens),
    )


def _screen(link: Link, whole: TargetWalk, now: TargetWalk, film: Film) -> Screen:
    at, warning = bisect_left(whole.frames, film.frame), version_warning(link)
    revision = whole.subject.layout.revision
    defects = [each for each in TARGET_DEFECTS if each.name in defects_in(revision)]
    rules = [MenuEntry("Rules", SPECIFIED, "As specified")]
    rules += [MenuEntry("Defects", it.name, f"{it.name}: {it.change}") for it in defects]
    return Screen(
        link=str(_link_of(link, whole, film.frame)),
        title=whole.subject.title,
        about=whole.subject.about,
        scope=TARGET,
        notices=[warning] * bool(warning) + [OLD_REVISION.format(revision)] * (revision != LATEST),
        at=at,
        labels=whole.labels,
        breaking=[len(whole.steps)] * bool(whole.player.violations),
        noted=[],
        flags={},
        sides=_compared(now, link.beside) if link.beside else [_with_changes(now)],
        choices=now.choices(),
        ahead="".join(whole.tokens[at : at + 1]),
        beside=link.beside,
        switches=[each for each in rules if each.name != whole.rule],
        guide=guide_of(now),
        messages=_messages(now, film),
        words=WORDS,
        film=film,
    )


def _messages(walk: TargetWalk, film: Film) -> list[str]:
    """Return what the last action sent; after the end of the faults, all that was no routine."""
    if walk.was_liveness_required is not None:
        # The actions of the last step, which began after the frame `frames[-2]`.
        phase = film.frames[walk.frames[-2] + 1 : film.frame + 1]
        return [each.label for each in phase if each.kind != ROUTINE]
    lines = [film.frames[film.frame].label] if walk.is_midway else []
    for sent, message in walk.player.played[-1].sent if film.frame else ():
        lines.append(f"sent: {wording.envelope_text(sent.sender, sent.to, message)}")
    return lines


def _with_changes(now: TargetWalk) -> Panel:
    """Return a panel that marks what the last action has changed."""
    before = now.until(max(len(now.player.played) - 1, 0))
    requests = now.recent_requests()
    picture = draw_network(now.player, requests)
    mark_changes(picture, draw_network(before.player, requests))
    return _panel(now, picture, [])


def _compared(now: TargetWalk, beside: str) -> list[Panel]:
    """Return two panels, which mark how the run differs under other rules."""
    other = now.until(len(now.player.played), beside)
    is_behind = len(other.steps) < len(now.steps) or (
        now.is_midway and len(other.player.played) < len(now.player.played)
    )
    notes = []
    if is_behind:
        notes.append(f"Under these rules, step {len(other.steps) + 1} cannot happen.")
        if other.player.network.in_flight and not other.player.violations:
            other.take(SETTLE)
            notes[0] += " The messages in flight have arrived instead."
    elif other.player.network.nodes == now.player.network.nodes:
        notes.append("So far the nodes have the same state under these rules.")
    # Both pictures have the same requests, or an old one would be marked as gone.
    requests = now.recent_requests() | other.recent_requests()
    own, others = draw_network(now.player, requests), draw_network(other.player, requests)
    mark_changes(own, draw_network(other.player, requests))
    mark_changes(others, draw_network(now.player, requests))
    return [_panel(now, own, []), _panel(other, others, notes)]


def _panel(walk: TargetWalk, picture: list[Box], notes: list[str]) -> Panel:
    broken = [_violation(walk, violation) for violation in walk.player.violations]
    verdict = verdict_of(walk)
    return Panel(
        walk.rule_in_words,
        picture,
        verdict.headline,
        broken,
        [*verdict.notes, *notes],
        node_values(walk.player),
        list(invariant_lines(walk.player)),
        verdict.is_excused,
    )


def _violation(walk: TargetWalk, violation: Violation) -> ShownViolation:
    """Return a violation with its cause. Its harm is known, so no possible cost is named."""
    harm = harm_sentence(walk.player, violation)
    shown = spec_rule_violation(len(walk.steps), harm, statement_of(violation.invariant).rule_id)
    defect = target_defect_named(walk.rule)
    return replace(
        shown,
        cost="",
        invariant=in_words(violation.invariant).removesuffix("."),
        cause=defect_cause(defect.name, defect.change, [defect.rule_id]) if defect else None,
    )


def _diagram(walk: TargetWalk) -> str:
    player = walk.player
    diagram = diagram_of_run(player.network.layout, player.played[-MOST_DRAWN:])
    notes = [harm_sentence(player, violation) for violation in player.violations]
    if len(player.played) > MOST_DRAWN:
        notes.append(f"Only the last {MOST_DRAWN} messages and actions are drawn.")
    return sequence_svg(diagram, walk.subject.title, notes)
