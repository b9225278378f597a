"""Builds the explorer's screens for a run of the target protocol."""

from dataclasses import replace

from malachi_model.checker.model.defects.target.catalogue import TARGET_DEFECTS
from malachi_model.checker.model.network import wording
from malachi_model.checker.model.network.statements import statement_of
from malachi_model.checker.model.network.truth import Breach
from malachi_model.checker.report.sequence_diagrams import sequence_svg
from malachi_model.checker.report.target_diagrams import diagram_of_run
from malachi_model.checker.support.wording import counted
from malachi_model.checker.tools.explorer.links import ExplorerError, Link, version
from malachi_model.checker.tools.explorer.open_run import version_warning
from malachi_model.checker.tools.explorer.picture import Box, mark_changes
from malachi_model.checker.tools.explorer.screen_types import (
    Panel,
    Screen,
    ScreenRequest,
    ShownViolation,
    clause_violation,
)
from malachi_model.checker.tools.explorer.subjects import SPECIFIED, TARGET, MenuEntry
from malachi_model.checker.tools.explorer.target_picture import WORDS, draw_network, node_values
from malachi_model.checker.tools.explorer.target_verdicts import invariant_lines, verdict_of
from malachi_model.checker.tools.explorer.target_walk import TargetWalk, open_target
from malachi_model.spec.premises import in_words

MOST_DRAWN = 400
"""A diagram shows at most so many of the last steps. A phase of service has hundreds."""


def screen_of_target(link: Link, request: ScreenRequest) -> Screen:
    """Perform a request on a run of the target, and return the resulting screen."""
    if request.search:
        raise ExplorerError(
            "the explorer does not search the target protocol:"
            " `malachi-model check --protocol target` does"
        )
    whole, at = _open(link)
    at = max(0, min(at if request.at is None else request.at, len(whole.steps)))
    left = None
    if request.take:
        taken = whole.again(at)
        for token in request.take:
            taken.take(token)
        at = len(taken.steps)
        if taken.tokens != whole.tokens[:at]:
            if whole.tokens != taken.tokens[: len(whole.tokens)]:
                end = f"{counted(len(whole.steps), 'step')}, to: {whole.labels[-1]}"
                left = str(_link_of(link, whole, len(whole.steps))), end
            whole = taken
    beside = link.beside if request.beside is None else request.beside
    if request.swap and beside:
        whole, beside = whole.again(len(whole.steps), beside), whole.rule
        at = min(at, len(whole.steps))
    now = whole.again(at)
    return replace(
        _screen(replace(link, beside=beside), whole, now),
        left=left,
        saved=now.as_case() if request.save else "",
        diagram=_diagram(now) if request.draw else "",
    )


def _open(link: Link) -> tuple[TargetWalk, int]:
    """Return the whole run of a link, and the step to show: by default the last."""
    subject = open_target(link.open, link.case)
    walk = TargetWalk(subject, link.rule or subject.rule)
    if link.steps is None:
        walk.take_stored_run()
    for token in link.steps or ():
        walk.take(token)
    return walk, len(walk.steps) if link.at is None else link.at


def _link_of(given: Link, whole: TargetWalk, at: int) -> Link:
    rule = "" if whole.rule == whole.subject.rule == SPECIFIED else whole.rule
    return replace(given, rule=rule, version=version(), at=at, steps=tuple(whole.tokens))


def _screen(link: Link, whole: TargetWalk, now: TargetWalk) -> Screen:
    at, warning = len(now.steps), version_warning(link)
    rules = [MenuEntry("Rules", SPECIFIED, "As specified")]
    rules += [MenuEntry("Defects", it.name, f"{it.name}: {it.change}") for it in TARGET_DEFECTS]
    return Screen(
        link=str(_link_of(link, whole, at)),
        title=whole.subject.title,
        about=whole.subject.about,
        scope=TARGET,
        notices=[warning] * bool(warning),
        at=at,
        labels=whole.labels,
        breaking=[len(whole.steps)] * bool(whole.player.breaches),
        noted=[],
        flags={},
        sides=_panels(now, link.beside),
        choices=now.choices(),
        ahead="".join(whole.tokens[at : at + 1]),
        beside=link.beside,
        switches=[each for each in rules if each.name != whole.rule],
        guide=None,
        messages=_messages(now),
        words=WORDS,
    )


def _messages(walk: TargetWalk) -> list[str]:
    """Return the messages that the last step sent, or their number if it ended the faults."""
    if walk.phase is not None:
        return [f"sent: {counted(walk.phase.messages, 'message')} in all, not listed here"]
    sent = walk.player.played[-1].sent if walk.steps else ()
    return [f"sent: {wording.envelope_text(it.sender, it.to, said)}" for it, said in sent]


def _panels(now: TargetWalk, beside: str) -> list[Panel]:
    """Return one panel with the last step's changes, or two with their differences."""
    at = len(now.steps)
    other = now.again(at, beside) if beside else now.again(max(at - 1, 0))
    # Both pictures have the same requests, or an old one would be marked as gone.
    requests = now.recent_requests() | (other.recent_requests() if beside else set())
    own, others = draw_network(now.player, requests), draw_network(other.player, requests)
    mark_changes(own, draw_network(other.player, requests))
    if not beside:
        return [_panel(now, own, [])]
    mark_changes(others, draw_network(now.player, requests))
    notes = []
    if len(other.steps) < at:
        notes.append(f"Under these rules, step {len(other.steps) + 1} cannot happen.")
    elif other.player.network.nodes == now.player.network.nodes:
        notes.append("So far the nodes have the same state under these rules.")
    return [_panel(now, own, []), _panel(other, others, notes)]


def _panel(walk: TargetWalk, picture: list[Box], notes: list[str]) -> Panel:
    broken = [_violation(len(walk.steps), breach) for breach in walk.player.breaches]
    verdict = verdict_of(walk)
    return Panel(
        walk.rule_in_words,
        picture,
        verdict.headline,
        broken,
        [*verdict.notes, *notes],
        node_values(walk.player),
        list(invariant_lines(walk.player.truth)),
        verdict.is_excused,
    )


def _violation(step: int, breach: Breach) -> ShownViolation:
    """Return a breach with its clause. Its harm is known, so no possible cost is named."""
    sentence = f"{in_words(breach.invariant)} Here, {breach.harm}."
    shown = clause_violation(step, sentence, statement_of(breach.invariant).clause)
    return replace(shown, cost="")


def _diagram(walk: TargetWalk) -> str:
    player = walk.player
    diagram = diagram_of_run(player.network.layout, player.played[-MOST_DRAWN:])
    notes = [breach.harm for breach in player.breaches]
    if len(player.played) > MOST_DRAWN:
        notes.append(f"Only the last {MOST_DRAWN} messages and actions are drawn.")
    return sequence_svg(diagram, walk.subject.title, notes)
