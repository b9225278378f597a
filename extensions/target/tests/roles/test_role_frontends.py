"""A frontend is held to each of its rules, and to none of the reference's free choices.

Each variant below wraps the reference's step function. A race is a scripted run, a head is a
range's active segment, and `first_failure` plays the named runs, or all default ones for None.
"""

from dataclasses import replace

import pytest

from extensions.target.tests.support.roles import first_failure, play, programs_of
from malachi_model.extensions.target.roles.checking.jobs import retired_heads
from malachi_model.extensions.target.roles.default_runs import default_names
from malachi_model.extensions.target.roles.scenarios.frontend_races import FRONTEND_RACES
from malachi_model.reference.target import closing, frontend, jobs
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Tick
from malachi_model.spec.maps import Map


def message_of(event):
    """The message that an event delivers, or None for another event such as a tick."""
    return getattr(event, "message", None)


def job_for(node, event):
    """The frontend's unfinished request that the event's message belongs to, if any."""
    return node.jobs.get(getattr(message_of(event), "request", None))


def with_jobs(node, change):
    """The frontend with `change` applied to each of its unfinished requests."""
    return replace(node, jobs=Map((request, change(job)) for request, job in node.jobs.items()))


# Mistakes.


def takes_a_reply_of_any_segment(node, event):
    """A frontend that takes an `Absent` for any segment as one for its current segment."""
    job, reply = job_for(node, event), message_of(event)
    if isinstance(reply, m.Absent) and job and job.segment:
        event = replace(event, message=replace(reply, segment_id=job.segment.id))
    return frontend.step(node, event)


def counts_silence_anew_at_each_retry(node, event):
    """A frontend that resets its timeout for a silent primary whenever it appends or reads."""
    after, sends = frontend.step(node, event)
    if any(isinstance(message, m.Append | m.Read) for _, message in sends):
        after = with_jobs(after, lambda job: replace(job, silence=0))
    return after, sends


def reads_a_retired_head(node, event):
    """A frontend that reads the active segment of a retired range instead of closing it."""
    after, sends = frontend.step(node, event)
    job = job_for(after, event)
    if isinstance(message_of(event), m.View) and job and job.page and job.closing:
        head = job.closing.segment
        if head.id != job.given_up:
            read = m.Read(job.request, head, job.page.cursor.offset, job.operation.max_records)
            turned = after.jobs.set(job.request, jobs.turn_to(job, head))
            return replace(after, jobs=turned), (m.Send(head.primary.broker, read),)
    return after, sends


def never_stops_suspecting(node, event):
    """A frontend that never removes a broker from its suspects."""
    after, sends = frontend.step(node, event)
    return replace(after, suspects=after.suspects | node.suspects), sends


def keeps_only_the_last_ring(node, event):
    """A frontend that forgets the vnodes from earlier redirects at each new redirect."""
    is_redirect = isinstance(message_of(event), m.Moved)
    return frontend.step(replace(node, joined=frozenset()) if is_redirect else node, event)


def locates_only_at_the_primary(node, event):
    """A frontend that asks only the primary whether a batch was stored."""
    after, sends = frontend.step(node, event)
    return after, tuple(
        m.Send(to, message)
        for to, message in sends
        if not isinstance(message, m.Locate) or to == message.segment.primary.broker
    )


def never_times_out(node, event):
    """A frontend whose requests never time out, because their age is reset at each step."""
    return frontend.step(with_jobs(node, lambda job: replace(job, ticks=0)), event)


@pytest.mark.parametrize(
    ("step", "race", "rule_id"),
    [
        (takes_a_reply_of_any_segment, "refusals-of-an-earlier-segment", "TGT-39"),
        (counts_silence_anew_at_each_retry, "primary-that-stays-cut-off", "TGT-45"),
        (reads_a_retired_head, "unfinished-merge", "TGT-41"),
        (never_stops_suspecting, "suspicion-that-ends", "TGT-45"),
        (keeps_only_the_last_ring, "overtaken-redirect", "TGT-37"),
        (locates_only_at_the_primary, "stores-that-never-answer", "TGT-39"),
        (never_times_out, "requests-that-time-out", "TGT-45"),
    ],
)
def test_a_mistake_breaks_its_rule_in_a_race_of_the_default_test(step, race, rule_id, tmp_path):
    failure = first_failure(programs_of("frontend", tmp_path, step), [race])

    assert rule_id in failure.rule.split(", ")


# Other free choices.


def gives_heads_up_at_once(node, event):
    """A frontend that waits only one tick for a silent primary."""
    return frontend.step(replace(node, settings=replace(node.settings, patience=1)), event)


def keeps_views_for_two_ticks(node, event):
    """A frontend that clears its cached metadata only at every second tick."""
    after, sends = frontend.step(node, event)
    if isinstance(event, Tick) and event.now // 10 % 2:
        after = replace(after, views=node.views)
    return after, sends


def repeats_its_messages_to_stores_at_each_tick(node, event):
    """A frontend that resends its fences, write-backs and appends at each tick."""
    after, sends = frontend.step(node, event)
    if isinstance(event, Tick):
        for job in after.jobs.values():
            if job.closing:
                sends += closing.fences(job.closing.segment) + closing.write_backs(job.closing)
            if isinstance(job.operation, m.Produce) and job.segment and not job.segment.seal:
                append = m.Append(job.request, job.segment, job.operation.records)
                sends += (m.Send(job.segment.primary.broker, append),)
    return after, sends


def ignores_an_overtaken_view(node, event):
    """A frontend that ignores metadata older than what the request has already seen."""
    job, view = job_for(node, event), message_of(event)
    if isinstance(view, m.View) and job and job.view and view.topic.version < job.view.version:
        return node, ()
    return frontend.step(node, event)


def learns_from_each_redirect(node, event):
    """A frontend that learns the ring from every redirect, even one for no open request."""
    if isinstance(message_of(event), m.Moved):
        node = replace(node, joined=node.joined | event.message.ring)
    return frontend.step(node, event)


def closes_the_last_retired_head_first(node, event):
    """A frontend that closes the active segments of retired ranges by descending id."""
    job, view = job_for(node, event), message_of(event)
    is_command = job and isinstance(job.operation, m.TopicCommand)
    if is_command and isinstance(view, m.View) and (heads := retired_heads(view.topic)):
        wait = jobs.close(job, max(heads, key=lambda head: head.id))
        return replace(node, jobs=node.jobs.set(job.request, wait.job)), wait.to_stores
    return frontend.step(node, event)


def reads_one_record_at_a_time(node, event):
    """A frontend that asks stores for one record in each read."""
    after, sends = frontend.step(node, event)
    return after, tuple(
        m.Send(to, replace(message, max_records=1) if isinstance(message, m.Read) else message)
        for to, message in sends
    )


def asks_one_longer_copy_at_a_time(node, event):
    """A frontend that asks one replica for missing records, and another at the next tick."""
    after, sends = frontend.step(node, event)
    turn = max((job.ticks for job in after.jobs.values()), default=0)
    sources = {}
    for to, message in sends:
        if isinstance(message, m.SendTail):
            sources.setdefault(message, []).append(to)
    tails = (m.Send(each[turn % len(each)], message) for message, each in sources.items())
    return after, (*(each for each in sends if each.message not in sources), *tails)


def asks_for_whole_views(node, event):
    """A frontend that always fetches all metadata of a topic."""
    after, sends = frontend.step(node, event)
    return after, tuple(
        m.Send(to, m.Fetch(it.request, it.topic) if isinstance(it, m.Fetch) else it)
        for to, it in sends
    )


def lists_results_backwards(node, event):
    """A frontend that reverses the lists of parts, successors and obstacles in its results."""

    def backwards(message):
        for name in ("parts", "successors", "obstacles"):
            if items := getattr(getattr(message, "result", None), name, None):
                return replace(message, result=replace(message.result, **{name: items[::-1]}))
        return message

    after, sends = frontend.step(node, event)
    return after, tuple(m.Send(to, backwards(message)) for to, message in sends)


CHOICES = (
    asks_for_whole_views,
    lists_results_backwards,
    keeps_views_for_two_ticks,
    repeats_its_messages_to_stores_at_each_tick,
    ignores_an_overtaken_view,
    learns_from_each_redirect,
    closes_the_last_retired_head_first,
    reads_one_record_at_a_time,
    asks_one_longer_copy_at_a_time,
)
FEW = (
    "primary-that-stays-cut-off",
    "split-and-expiry-under-a-reader",
    "tails-that-never-arrive",
    "unfinished-merge",
    "slow-0",
)


@pytest.mark.parametrize(
    "names",
    [
        pytest.param(FEW, id="few", marks=pytest.mark.slow),
        pytest.param(None, id="all", marks=pytest.mark.long),
    ],
)
@pytest.mark.parametrize("step", CHOICES)
def test_a_frontend_that_makes_other_free_choices_passes(step, names, tmp_path):
    failure = first_failure(programs_of("frontend", tmp_path, step), names)

    assert failure is None, "\n".join(failure.lines())


@pytest.mark.slow
@pytest.mark.long
def test_a_frontend_may_give_a_primary_up_early_unless_a_producer_starves(tmp_path):
    """Liveness needs a `patience` of at least 2, and no other rule does."""
    programs = programs_of("frontend", tmp_path, gives_heads_up_at_once)

    failures = {name: play(programs, name).failure for name in default_names(programs.roles)}

    assert {name: failure.rule for name, failure in failures.items() if failure} == {
        "crowd-that-pauses": "every_valid_request_succeeds (TGT-45)"
    }


@pytest.mark.slow
def test_the_reference_reaches_each_race_of_a_frontend(tmp_path):
    """A run has a `remark` if it did not go as its script intends."""
    programs = programs_of("frontend", tmp_path)

    trials = {name: play(programs, name) for name in FRONTEND_RACES}

    assert [name for name, trial in trials.items() if trial.failure or trial.remark] == []
