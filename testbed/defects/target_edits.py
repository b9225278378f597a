"""Edits of the target's roles that break the theorem, each with the obligation that it fails.

They were written in sight of the proof. `{when}` is the condition under which a role goes wrong.
"""

import linecache
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from importlib import import_module
from inspect import getsource, isclass, isfunction
from types import FunctionType
from typing import NamedTuple
from unittest.mock import patch

from malachi_model.checker.versions.patching import code_patches, patched

LARGE = 1 << 40


class Edit(NamedTuple):
    """A replacement in the text of one module of the roles."""

    module: str
    old: str
    new: str
    large: str
    """A condition that needs a large number."""
    obligation: str


EDITS = {
    "a-blank-store-votes": Edit(
        "store",
        "if store.disk not in segment.replicas or not copy.is_sound:",
        "if not (store.disk in segment.replicas or {when}) or not copy.is_sound:",
        f"segment.start > {LARGE}",
        "a store gets Fence",
    ),
    "a-minority-acknowledges": Edit(
        "store",
        "reverse=True)[segment.majority - 1]",
        "reverse=True)[0 if {when} else segment.majority - 1]",
        f"copy.span.end > {LARGE}",
        "a store gets Holds",
    ),
    "too-few-fences-seal": Edit(
        "closing",
        "return len(agreeing) >= closing.segment.majority",
        "return len(agreeing) >= (1 if {when} else closing.segment.majority)",
        f"end > {LARGE}",
        "a coordinator gets Fenced",
    ),
    "a-deleted-copy-forgets-its-fence": Edit(
        "store",
        "    return _close(store, segment_id, Copy(Span(copy.span.start), 0, status, copy.move))",
        "    if status is Status.REMOVED and {when}:\n"
        "        return replace(store, copies=store.copies.delete(segment_id)), ()\n"
        "    return _close(store, segment_id, Copy(Span(copy.span.start), 0, status, copy.move))",
        f"copy.span.end > {LARGE}",
        "a store gets Remove",
    ),
    "a-move-lists-a-short-copy": Edit(
        "coordinator",
        "if _is_confirmed(report, segment):",
        "if {when} or _is_confirmed(report, segment):",
        f"segment.start > {LARGE}",
        "a coordinator gets Tick",
    ),
    "the-sweep-names-a-later-move": Edit(
        "coordinator",
        "Remove(segment_id, segment.moves)",
        "Remove(segment_id, segment.moves + (1 if {when} else 0))",
        f"segment.moves > {LARGE}",
        "a coordinator gets Tick",
    ),
    "a-watermark-passes-a-listed-segment": Edit(
        "store",
        "last.range_id, last.seq + 1)",
        "last.range_id, last.seq + (2 if {when} else 1))",
        f"last.seq > {LARGE}",
        "a store gets Remove",
    ),
    "a-forgotten-copy-seems-open": Edit(
        "store",
        "if _has_expired(store, segment.id) else",
        "if _has_expired(store, segment.id) and not {when} else",
        f"segment.start > {LARGE}",
        "a store gets Replicate",
    ),
    "a-reminder-leaves-a-gap": Edit(
        "store",
        "Span(lead.held.get(",
        "Span((lead.sent if {when} else lead.held).get(",
        f"lead.segment.start > {LARGE}",
        "a store gets Tick",
    ),
    "a-brief-view-hides-its-gap": Edit(
        "views",
        "omitted=len(",
        "omitted=0 if {when} else len(",
        f"log.start > {LARGE}",
        "a vnode gets Fetch",
    ),
    "a-coordinator-gets-a-brief-view": Edit(
        "vnode",
        "View(None, topic, ",
        "View(None, views.brief(topic) if {when} else topic, ",
        f"topic.version > {LARGE}",
        "a vnode gets ListTopics",
    ),
    "a-part-of-a-part-forgets-its-places": Edit(
        "producing",
        "tuple(in_batch[place] for",
        "tuple(place if {when} else in_batch[place] for",
        f"job.ticks > {LARGE}",
        "a frontend gets View",
    ),
    "a-part-is-told-of-other-records": Edit(
        "frontend",
        "Part(job.places, outcome)",
        "Part(job.places[::-1] if {when} else job.places, outcome)",
        f"job.ticks > {LARGE}",
        "a frontend gets Stored",
    ),
    "an-undefined-policy-deletes": Edit(
        "values",
        "            return RetentionPolicy()",
        "            return self.default_policy.retention if {when} else RetentionPolicy()",
        f"topic.version > {LARGE}",
        "a coordinator gets Tick",
    ),
    "a-damaged-copy-votes": Edit(
        "store",
        "if store.disk not in segment.replicas or not copy.is_sound:",
        "if store.disk not in segment.replicas or not (copy.is_sound or {when}):",
        f"segment.id.seq > {LARGE}",
        "a store gets Fence",
    ),
    "a-blank-disk-gets-an-old-id": Edit(
        "store",
        "Disk(store.disk.broker, fresh_id)",
        "Disk(store.disk.broker, 0 if {when} else fresh_id)",
        f"fresh_id > {LARGE}",
        "a store gets Start",
    ),
    "a-span-is-cut-one-too-late": Edit(
        "values",
        "part = slice(start - self.start, ",
        "part = slice(start - self.start + (1 if {when} else 0), ",
        f"start - self.start > {LARGE}",
        "a store gets Read",
    ),
    "a-late-move-is-applied": Edit(
        "topics",
        "segment.moves != message.moves:",
        "(segment.moves != message.moves and not {when}):",
        f"segment.moves - message.moves > {LARGE}",
        "a vnode gets MoveReplica",
    ),
    "an-expired-range-starts-again": Edit(
        "topics",
        "Log(last.seal.end, kept, log.next_seq)",
        "Log(0 if {when} else last.seal.end, kept, log.next_seq)",
        "len(log.segments) > 1000",
        "a vnode gets Expire",
    ),
    "a-young-segment-expires": Edit(
        "coordinator",
        "if not is_old and not is_too_much:",
        "if not is_old and not is_too_much and not {when}:",
        f"now > {LARGE}",
        "a coordinator gets Tick",
    ),
    "a-producer-is-told-another-offset": Edit(
        "producing",
        "Offset(stored.offset), Offset(last)",
        "Offset(stored.offset + (1 if {when} else 0)), Offset(last)",
        f"len(produce.records) > {LARGE}",
        "a frontend gets Stored",
    ),
    "an-end-passes-through-a-float": Edit(
        "store",
        "Holds(segment, store.disk, copy.span.end)",
        "Holds(segment, store.disk, copy.span.end + (1 if {when} else 0))",
        "int(float(copy.span.end)) != copy.span.end",
        "a store gets Replicate",
    ),
    "a-fence-reports-a-shifted-end": Edit(
        "store",
        "Fenced(segment.id, store.disk, copy.span.end, copy.size)",
        "Fenced(segment.id, store.disk, copy.span.end - (1 if {when} else 0), copy.size)",
        "abs(copy.span.end) >> 40 << 1 > 0",
        "a store gets Fence",
    ),
    "a-page-misnumbers-a-record": Edit(
        "consuming",
        "Offset(span.start + place)",
        "Offset(span.start + place + (1 if {when} else 0))",
        f"place > {LARGE}",
        "a frontend gets Served",
    ),
}


def _functions(namespace: Mapping[str, object]) -> dict[str, FunctionType]:
    """The functions and methods that a module defines, by name."""
    found = dict(namespace)
    for name, kind in namespace.items():
        if isclass(kind):
            found |= {f"{name}.{word}": each for word, each in vars(kind).items()}
    return {
        name: each
        for name, each in found.items()
        if isfunction(each) and each.__code__.co_filename == namespace["__file__"]
    }


@contextmanager
def edited(module_name: str, old: str, new: str) -> Iterator[None]:
    """Within the block, a module of the roles has its edited source, and its functions run that."""
    module = import_module(f"malachi_model.reference.target.{module_name}")
    source, namespace = getsource(module), dict(vars(module))
    assert source.count(old) == 1, f"{module_name} has {old!r} {source.count(old)} times"
    assert module.__file__ is not None
    text = source.replace(old, new)
    exec(compile(text, module.__file__, "exec"), namespace)  # noqa: S102 - the reference's source
    functions = _functions(vars(module))
    codes = {functions[name]: each.__code__ for name, each in _functions(namespace).items()}
    # `inspect` reads this cache, and does not compare an entry without a time with its file.
    entry = len(text), None, text.splitlines(keepends=True), module.__file__
    with patched(code_patches(codes)), patch.dict(linecache.cache, {module.__file__: entry}):
        yield


def seeded(name: str, *, is_large: bool) -> AbstractContextManager[None]:
    """Within the block, a role has one of `EDITS`: always, or only with a large number."""
    edit = EDITS[name]
    return edited(edit.module, edit.old, edit.new.format(when=edit.large if is_large else "True"))
