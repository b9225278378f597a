"""Describes a run as readable text, leaving out the calls that changed nothing.

A run ends with an *audit*: the faults stop, and every frontend must take writes and serve reads.
"""

from collections.abc import Iterator

from malachi_model.checker.conform.frontend.checking import phrases
from malachi_model.checker.model.malachi.calls.recorded_calls import write_reply
from malachi_model.checker.model.malachi.cluster.reporting import records_text
from malachi_model.checker.support.wording import id_text, in_brief
from malachi_model.extensions.observe.logs.formats.log_format import KIND_OF
from malachi_model.extensions.observe.logs.formats.stamps import FIELDS, local_fields
from malachi_model.extensions.observe.simulation import run_types
from malachi_model.extensions.observe.simulation.client_history import Clients
from malachi_model.extensions.observe.simulation.frontend_calls import encode_reply
from malachi_model.extensions.observe.simulation.seeded_run import CALM
from malachi_model.spec.commands import RegisterSegment
from malachi_model.spec.replies import Refusal

HIDDEN_ARGUMENTS = frozenset(
    {"now", "window", "retry_after", "byte_size", "sealed_at", "view", "min_seq"}
)
"""The call arguments that are not shown when a run is printed."""


def run_lines(run: run_types.SeedRun, *, is_whole: bool = True) -> Iterator[str]:
    """Yield the lines that describe a run. Unless `is_whole`, they end at its mismatch.

    The audit is included only if harm was found, and then only its writes and distinct reads.
    """
    mismatch_index = -1 if run.mismatch is None else run.mismatch.step
    is_in_audit, printed_pages, notes = False, set(), Clients(run).notes
    for index, step in enumerate(run.steps if is_whole else run.steps[: mismatch_index + 1]):
        if not is_in_audit or index <= mismatch_index:
            yield from (f"{each.time:>5} ms  {each.text}" for each in notes.get(index, ()))
        if index == mismatch_index and isinstance(step, run_types.CallRecord):
            yield f"{step.time:>5} ms  {call_in_words(step)}  <- not allowed"
            continue
        # The steps at time 0 only set up the cluster.
        text = step_in_words(step) if step.time else ""
        if is_in_audit and index > mismatch_index:
            if not run.reported:
                return
            # Drop the frontend's name, so that the same page is printed only once.
            page = text.partition(" ")[2] if getattr(step, "op", "") == "read_consume" else None
            text = text if is_write(step) or (page and page not in printed_pages) else ""
            printed_pages.add(page)
        is_in_audit |= text == CALM
        if text:
            yield f"{step.time:>5} ms  {text}"


def is_write(step: run_types.Step) -> bool:
    """Return whether a step registers a new segment or appends records to a store."""
    if isinstance(step, run_types.PlaneEntry):
        return isinstance(step.command, RegisterSegment)
    return isinstance(step, run_types.StoreStep) and step.name == "append"


def step_in_words(step: run_types.Step) -> str:
    """Describe a step in one line, or return an empty string if it is not worth printing."""
    if isinstance(step, run_types.Note):
        return step.text
    if isinstance(step, run_types.PlaneEntry):
        return (
            f"the control plane answers {brief(step.command)}: {in_brief(write_reply(step.reply))}"
        )
    if isinstance(step, run_types.StoreStep):
        return store_step_in_words(step)
    if not isinstance(step, run_types.CallRecord):
        return ""
    if step.op == "put_cache" and step.read:
        unread = "".join(f", without {each}" for each in step.args["unreachable"])
        return f"{step.node} installs the view that it read at {step.read.time} ms{unread}"
    kind = KIND_OF.get(step.op)
    is_printed = kind in {"read", "produce", "seal"} or step.op.startswith(("set_", "committed_"))
    is_printed |= step.after is None and kind == "recover"
    is_printed |= bool(step.effects or step.args.get("commands") or any(changes_in_words(step)))
    return call_in_words(step) if is_printed else ""


def store_step_in_words(step: run_types.StoreStep) -> str:
    """Describe a store's step in one line. Return an empty string for a replicated batch."""
    name, broker, end = id_text(step.segment_id), step.broker, step.log and step.log.end
    if step.name == "append":
        if isinstance(step.reply, Refusal):
            return f"{broker} refuses {records_text(step.records)}: {name} is fenced at {end}"
        copied = f", and sends to {' '.join(sorted(step.reached))}" if step.reached else ""
        return f"{broker} stores {records_text(step.records)} in {name} up to {end}{copied}"
    if step.name == "fence":
        return f"{broker} fences {name} at {end}"
    if step.name == "drop":
        return f"{broker} {'cuts' if step.log else 'removes'} its copy of {name}"
    return "" if step.records else f"{broker} gets a copy of {name}"


def call_in_words(step: run_types.CallRecord) -> str:
    """Describe a call, its reply and its changes to the frontend in one line."""
    left_out = HIDDEN_ARGUMENTS | {"range"} if "segment" in step.args else HIDDEN_ARGUMENTS
    args = ", ".join(
        f"{name} {each}" if isinstance(each, int) else brief(each)
        for name, each in step.args.items()
        if name not in left_out
    )
    text = phrases.reply_in_words(step.reply, records_text)
    if text is None:
        text = in_brief(encode_reply(step), 120)
    return "; ".join(
        [f"{step.node} {step.op}({args})" + (text and f": {text}"), *changes_in_words(step)]
    )


def changes_in_words(step: run_types.CallRecord) -> Iterator[str]:
    """Yield a phrase for each range whose counter, head, roll, fence or recovery a call changed."""
    if step.before is None or step.after is None or step.op == "open":
        return
    for range_id in sorted({*step.after.offsets, *step.after.sequences}):
        parts = zip(
            FIELDS,
            local_fields(step.before, range_id),
            local_fields(step.after, range_id),
            strict=True,
        )
        changes = [
            f"{name} {brief(new)}"
            for name, old, new in parts
            if name != "sequence" and brief(old) != brief(new)
        ]
        if changes:
            yield f"{id_text(range_id)} now has {', '.join(changes)}"


def brief(value: object) -> str:
    """Format a value briefly for the printed run."""
    return phrases.format_for_report(value, records_text)
