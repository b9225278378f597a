"""Tells a failing run of the target as a story, for a reader who has not seen the run.

The story begins with what happened to the client, and with the step that is to blame. The cluster
and the steps follow, and at the end come the edited lines that have run. `target_steps` prints the
steps, and `target_causes` finds those at which an edit or a seeded defect has mattered.
"""

from collections.abc import Iterator, Sequence
from dataclasses import MISSING, fields

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.common.story_parts import (
    SEGMENT_TERM,
    legend_sentences,
    nodes_sentence,
    opening_lines,
)
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.wording import counted, listed, printable, wrapped
from malachi_model.extensions.target.model.invariants.client_results import ClientHarm
from malachi_model.extensions.target.model.invariants.harms import subject_of
from malachi_model.extensions.target.model.invariants.invariant_checker import OWN
from malachi_model.extensions.target.model.invariants.ranking import worst_first
from malachi_model.extensions.target.model.invariants.truth import (
    Call,
    disk_name,
    request_name,
    results_in,
    segment_name,
)
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.playing.vanished_topics import vanished_topics
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.random.simplifying import simplified
from malachi_model.extensions.target.model.scopes.scope_runs import harm_of, is_at_rest, run_of
from malachi_model.extensions.target.model.simulator.actions import Ask, Drop, Fault
from malachi_model.extensions.target.model.simulator.nodes import Layout
from malachi_model.extensions.target.model.simulator.revisions import LATEST
from malachi_model.extensions.target.report.target_causes import Cause, cause_of
from malachi_model.extensions.target.report.target_steps import (
    StoryStep,
    facts_of,
    numbered_lines,
    told_steps,
)
from malachi_model.reference.target.messages import Produce, Response
from malachi_model.reference.target.values import Disk, Policy, RequestId, Settings
from malachi_model.spec.vocabulary import Placement, SegmentId

LONG_RUN = 25
"""After more steps than this, a reader no longer remembers what each node holds."""
MOST_FACTS = 6
"""How many facts about one node are printed at the end of a run."""
MOST_FAULTS = 3
NOTATION = {
    **SEGMENT_TERM,
    r"as (([\w-]+)\.(\d+)):": r"\1 is request \3 of the client \2.",
    r"\b(\w+)#\d+(?![\d#]|\.\d)": r"\g<0> is a new disk of \1.",
    r"\b(\w+)(?:#\d+)+\.(\d+)": r"\g<0> is the part of the batch \1.\2 for one range.",
    r"\(source \d+, offset \d+\)": (
        r"A cursor such as \g<0> points at the next record to read. The sources of a range are its"
        r" ancestors and then the range itself, counted from 0."
    ),
    r"a key space of (\d+) bits?": r"With \g<0>, keys are hashed to 2^\1 positions.",
    r"(?m)^ *[\d-]+\. (\w+) -> (\w+):": (
        r'A step such as "\1 -> \2" is the delivery of a message from \1 to \2.'
    ),
}
"""For each notation, the sentence that explains its first use."""
OWN_WORDS = {"first_disks", "replicas", "attributes", "tokens", "first_ring", "policies"}
OWN_WORDS |= {"default_policy"}
"""The settings that are not printed as a name and a value."""
SETTING_MEANINGS = {
    "segment_max_bytes": "the size at which a segment is full",
    "segment_max_age_ms": "the age at which an active segment is sealed",
    "patience": "the ticks for which a frontend or a vnode waits for a broker",
    "timeout": "the ticks without progress after which a frontend gives a request up",
    "grace": "the ticks for which a suspected broker keeps its copies",
    "healing_window": "the segments that healing sends to one broker at a time",
    "healing_patience": "the ticks without progress after which healing tries again",
}
"""A setting that an edit has added is missing here, and is printed without a meaning."""


def counterexample_lines(run: Run, *, marks_cause: bool = True) -> Iterator[str]:
    """Yield the story of a run, and then each invariant that it violates."""
    violations = worst_first(run.player.violations)
    yield from story_lines(run, violations[0].harm, cause_of(run) if marks_cause else None)
    yield from wording.harm_lines((), violations)


def story_in_scope(scope: Scope, trace: Trace, *, is_named: bool) -> tuple[list[str], str] | None:
    """Return the story of a scope's counterexample, and its harm as a sentence.

    The run is simplified, unless the user has named the scope. Return None if only a search can
    check the invariant, such as one of the user's own.
    """
    model, invariant = scope.build(), trace.law.name
    run, origin = run_of(model, trace), ""
    # With a user's own invariant, the edit may be the feature that should have kept it.
    is_own = any(own.__name__ == invariant for some in OWN.added.values() for own in some)
    cause = None if trace.control == "inherited" and not is_own else cause_of(run)
    if invariant not in run.broken:
        if trace.loop != len(trace.moves) and not is_at_rest(trace):
            return None
        # The run is stuck, which none of its steps shows.
        harm = harm_of(model, trace)
        return story_lines(run, harm, cause, f", in {scope.name}"), f"{harm}."
    if is_named:
        origin = f", in {scope.name}"
    elif not scope.again:  # A random run has been simplified before it became a scope.
        run, origin = simplified(run, invariant), f", shrunk from one in {scope.name}"
    harm = dict(run.player.violations)[invariant]
    return story_lines(run, harm, cause, origin), f"{harm}."


def stuck_lines(scope: Scope, trace: Trace) -> list[str]:
    """Return the story of a run in which a request waits for a tick that the scope lacks."""
    told = story_in_scope(scope, trace, is_named=True)
    assert told is not None, "a stuck run has a story"
    advice = (
        "With further ticks, the request succeeds. If it must not need them, say so in an invariant"
        " with the parameters (truth, rest): see extensions/target/docs/try-a-design-change.md."
    )
    return ["", *told[0], "", *wrapped(advice)]


def story_lines(run: Run, harm: str, cause: Cause | None, origin: str = "") -> list[str]:
    """Return the story of a run. `harm` says what is wrong at its end, without a full stop.

    `origin` follows the number of steps, and says where the run comes from.
    """
    steps = told_steps(run, cause)
    call = _call_at_stake(run, harm)
    numbered = list(numbered_lines(run, steps, cause, None if call is None else call.request))
    opening = [
        *_vanishing_sentences(run),
        *_client_sentences(run, steps, call, harm),
        *_cause_sentences(run, steps, cause, call),
    ]
    lines = opening_lines(opening)
    legend = legend_sentences(NOTATION, "\n".join(numbered))
    lines += wrapped(" ".join([_cluster_text(run.player.network.layout), *legend]))
    lines += [f"The run has {counted(len(run.script), 'step')}{origin}:", *numbered]
    if len(steps) > LONG_RUN:
        lines += ["At the end:", *(f"  {line}" for line in _final_state(run, harm))]
    # A feature that fails to act does what the old code did, so that no step is marked.
    marked = [told.played for told in steps if told.is_mark_in_full]
    if cause is not None and (code := cause.code_lines(marked or run.player.played)):
        where = "the marked steps" if marked else "any step"
        lines += ["", f"The edited lines that ran in {where} (- before, + after the edit):"]
        lines += (f"  {line}" for line in code)
    return [printable(line) for line in lines]


def _call_at_stake(run: Run, harm: str) -> Call | None:
    """Return the request that a harm is about, or else the one that the last step answers."""
    truth, played = run.player.truth, run.player.played
    if isinstance(subject := subject_of(harm), RequestId):
        return truth.calls.get(subject)
    answers = [it.message for it in played[-1].sent] if played and run.broken else []
    requests = [it.request for it in answers if isinstance(it, Response)]
    return truth.calls.get(requests[-1]) if requests else None


def _vanishing_sentences(run: Run) -> Iterator[str]:
    """Yield the loss of any whole topic, of which the violated invariant is only a symptom."""
    if not run.broken:
        return  # The run may have stopped in mid-step, with the only copy in the step's message.
    for name in vanished_topics(run.player):
        yield f"The whole topic {name} has vanished: no vnode has its metadata any more."


def _client_sentences(
    run: Run, steps: Sequence[StoryStep], call: Call | None, harm: str
) -> Iterator[str]:
    """Yield what a client asked and was told, and then the harm."""
    is_after_faults = bool(steps and steps[-1].in_round)
    if call is not None:
        when = "In a phase without new faults, the" if is_after_faults else "The"
        yield f"{when} client {call.request.client} {_call_text(call)}."
        if isinstance(harm, ClientHarm):
            yield f"But {harm}."
        elif call.result is None:
            yield f"{'In the end' if is_after_faults else 'After the last step'}, {harm}."
        elif subject_of(harm) == call.request:
            yield f"That is wrong: {harm}."
        else:
            yield f"But {harm}."
        return
    if earlier := _last_call_about(run, harm):
        yield f"The client {earlier.request.client} {_call_text(earlier)}."
    if is_after_faults:
        yield f"The cluster then had {counted(steps[-1].in_round or 0, 'round')} without faults."
    when = "In the end" if is_after_faults else "After the last step" if run.broken else "Then"
    yield f"{when}, {harm}." if steps else f"{harm}."


def _call_text(call: Call) -> str:
    asked = f"asked to {wording.operation_text(call.operation)} ({request_name(call.request)})"
    if call.result is None:
        # Most runs end before the reply is due. Where its absence is the harm, the harm says so.
        return asked
    return f'{asked}, and was told "{wording.result_text(call.result)}"'


def _last_call_about(run: Run, harm: str) -> Call | None:
    """Return the last acknowledged produce in a harm's range, or else the last of any produce."""
    truth = run.player.truth
    asked = [truth.calls.get(step.request) for step in run.script if isinstance(step, Ask)]
    calls = [call for call in asked if call is not None]
    subject = subject_of(harm)
    range_id = subject.range_id if isinstance(subject, SegmentId) else None
    stored = [
        call
        for call in calls
        if any(
            isinstance(it, Placement) and it.range_id == range_id for it in results_in(call.result)
        )
    ]
    produces = [call for call in calls if isinstance(call.operation, Produce)]
    return next(reversed(stored or produces), None)


def _cause_sentences(
    run: Run, steps: Sequence[StoryStep], cause: Cause | None, call: Call | None
) -> Iterator[str]:
    """Yield the faults, the step that is to blame, and the reply under the correct rules."""
    faults = [
        f"{told.text} ({told.place})" for told in steps if isinstance(told.played.action, Fault)
    ]
    if faults:
        more = ", among other faults" if faults[MOST_FAULTS:] else ""
        yield f"On the way{more}, {listed(faults[:MOST_FAULTS])}."
    drops = (it.played.action for it in steps if it.in_round)
    if links := sorted({f"{it.id.sender} -> {it.id.to}" for it in drops if isinstance(it, Drop)}):
        yield f"After the other faults have ended, messages are still lost on {listed(links)}."
    marked = [told for told in steps if told.is_mark_in_full]
    if cause is None or not marked:
        return
    name, verb = cause.words.name, cause.words.verb
    # A node's own state is invisible to the others, until it changes what the node sends.
    told = next((it for it in marked if it.mark and it.mark.changes_messages), marked[0])
    event = told.played.message
    does = wording.step_text(told.played) if event is None else ""
    does = does or f"{told.played.node} handles {type(event).__name__}"
    if told is marked[0]:
        yield f"{name.capitalize()} first {verb} in {told.place}, where {does}."
    else:
        yield f"{name.capitalize()} first {verb} in {marked[0].place}, and it changes the messages"
        yield f"of {told.place}, where {does}."
    if call is not None and (other := cause.run_without(run)) is not None and not other.broken:
        right = other.player.truth.calls.get(call.request)
        result = right.result if right and right.operation == call.operation else None
        if result is not None and result != call.result:
            told_instead = f'the client is told "{wording.result_text(result)}"'
            yield f"With {cause.words.correct}, {told_instead}."


def _cluster_text(layout: Layout) -> str:
    """Name the nodes by their roles, and each setting that does not have its default."""
    settings = layout.settings
    brokers = [_broker_text(settings, disk) for disk in settings.first_disks]
    groups = {
        "frontend": layout.frontends,
        "broker": brokers,
        "metadata vnode": sorted(settings.first_ring),
        "coordinator": layout.coordinators,
    }
    sentences = [nodes_sentence(groups)]
    later = [*map(disk_name, layout.newcomers), *sorted(set(settings.tokens) - settings.first_ring)]
    if later:
        sentences.append(f"{listed(later)} can join later.")
    sentences.append(f"A segment has {counted(settings.replicas, 'replica')}.")
    if settings.default_policy != Policy():
        sentences.append(f"The default policy is {_policy_text(settings.default_policy)}.")
    for name, policy in sorted(settings.policies.items()):
        sentences.append(f"The policy {name} is {_policy_text(policy)}.")
    others = [
        _setting_text(it.name, getattr(settings, it.name))
        for it in fields(Settings)
        if it.name not in OWN_WORDS and it.default is not MISSING
        if getattr(settings, it.name) != it.default
    ]
    if others:
        sentences.append(f"Settings other than the defaults: {', '.join(others)}.")
    old_topics = (topic for topic in layout.topics if topic.next_offset)
    sentences += (f"The offsets of {it.name} begin at {it.next_offset}." for it in old_topics)
    if layout.revision != LATEST:
        sentences.append(f"The nodes speak revision {layout.revision} of the protocol.")
    return " ".join(sentences)


def _setting_text(name: str, value: object) -> str:
    meaning = f" ({SETTING_MEANINGS[name]})" if name in SETTING_MEANINGS else ""
    return f"{name} = {wording.value_text(value)}{meaning}"


def _broker_text(settings: Settings, disk: Disk) -> str:
    attributes = settings.attributes.get(disk.broker)
    pairs = sorted(attributes.items()) if attributes else []
    return disk_name(disk) + "".join(f" ({key} {value})" for key, value in pairs)


def _policy_text(policy: Policy) -> str:
    return listed(list(wording.policy_phrases(policy))) or "to keep everything, on any brokers"


def _final_state(run: Run, harm: str) -> Iterator[str]:
    """Yield what each vnode lists and each broker holds, first of all about the harm's segment."""
    network = run.player.network
    subject = subject_of(harm)
    name = segment_name(subject) if isinstance(subject, SegmentId) else None
    for node in (*sorted(network.layout.settings.tokens), *network.layout.brokers):
        facts = sorted(
            facts_of(network.nodes[node]).items(), key=lambda it: name not in it[0].split()
        )
        said = [fact for _, fact in facts[:MOST_FACTS]] + ["and more"] * (len(facts) > MOST_FACTS)
        if node in network.stopped:
            said.insert(0, "is dead" if node in network.dead else "is down")
        yield from wrapped(f"{node} {'; '.join(said) or 'holds nothing'}", "  ")
