"""Reads a recording: a header with the implementation and mode, a line for each call, a footer.

The header says whether a footer follows; older recordings have none. Unknown fields of a line, such
as the time of a call, are ignored.

The parsers raise MalformedError through small checks of a JSON value (`Term`): `fields` wants an
object, `items` a list (of a given length, if any), `text` a string, `count` a non-negative integer,
and `field` a key that is present. The name that each gets is the path for the error message.
"""

import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from malachi_model.checker.calls.environment import MODES
from malachi_model.checker.calls.recording_codecs import HELD, LISTED
from malachi_model.checker.json_codecs import terms
from malachi_model.checker.json_codecs.terms import Term, count, field, fields, items, text, whole
from malachi_model.checker.model.cases.case_types import CallCase, CallStep, Heading, Plane
from malachi_model.checker.model.cases.request_faults import KINDS
from malachi_model.checker.rules.repairs import repairs_in_header
from malachi_model.checker.support.inputs import UnreadableError, files_below, read_json_lines
from malachi_model.checker.support.values import json_scalars
from malachi_model.checker.support.wording import printable
from malachi_model.reference.vnodes import RING_BITS
from malachi_model.spec.vocabulary import PolicyName, TopicPolicy, VnodeId

FORMAT = "malachi-trace/1"

CALL_FIELDS = frozenset({"n", "frontend", "call", "args", "reply", "effects", "state"})
EFFECT_FIELDS = frozenset({"kind", "request", "reply"})
OPTIONS = frozenset({"mode", "vnodes", "policies", "seed"})


@dataclass(frozen=True, slots=True)
class Preamble:
    """The first line of a recording: its name, the implementation and the initial setup."""

    name: str
    implementation: str
    plane: Plane
    has_footer: bool = False
    """Whether the header promises a footer. If so, a file without one was cut off."""
    repairs: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class CallLine:
    """One recorded call, with its reply, the requests it sent and the state after it."""

    line: int
    n: int
    frontend: str
    call: str
    args: dict[str, Term]
    reply: Term
    effects: list[dict[str, Term]]
    state: dict[str, Term] | None = None
    authority: Term = None
    """The control plane after the call; None if it is unchanged."""
    store: Term = None
    """The store after the call; None if it is unchanged."""
    has_flags: bool = False
    """Whether the line may hold booleans outside the call's arguments.

    If so, it needs a stricter comparison, because in Python True equals 1 and False equals 0.
    """


class Recording:
    """A recording file that is read lazily. `line` is the number of the current line."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.line: int | None = 1
        self.is_ended = False
        """Whether a footer was read."""
        self._has_footer = False
        self._terms = self._parsed_lines()

    def read_header(self) -> Preamble:
        """Read and return the header. Raises MalformedError if the file is empty."""
        for _, term, _ in self._terms:
            found = parse_header(fields(term, "the header"))
            self._has_footer = found.has_footer
            return found
        raise terms.MalformedError("the file is empty")

    def read_calls(self) -> Iterator[CallLine]:
        """Yield each recorded call. Raises MalformedError if an announced footer is missing."""
        for calls, (number, term, flags) in enumerate(self._terms):
            found = fields(term, "the line")
            if "footer" in found:
                self._check_footer(found, calls)
                return
            yield parse_call(found, calls, number, flags)
        if self._has_footer:
            raise terms.MalformedError("the recording was cut off: it has no footer")

    def _check_footer(self, found: dict[str, Term], calls: int) -> None:
        """Check the footer's count of calls and that nothing follows it; then set `is_ended`."""
        told = fields(found["footer"], "footer")
        counted = count(field(told, "calls", "footer"), "footer.calls")
        if counted != calls:
            raise terms.MalformedError(
                f"the footer counts {counted} calls, but the file has {calls}"
            )
        if next(self._terms, None) is not None:
            raise terms.MalformedError("something follows the footer")
        self.is_ended = True

    def _parsed_lines(self) -> Iterator[tuple[int, Term, int]]:
        """Yield each line's number, JSON value and count of booleans, and advance `self.line`.

        In Python 1 equals True, so a line with booleans needs a stricter comparison.
        """
        try:
            for number, term, line in read_json_lines(self.path):
                self.line = number
                yield number, term, line.count(b"true") + line.count(b"false")
        except UnreadableError as error:
            self.line = error.line
            raise terms.MalformedError(str(error)) from None


def footer_of(calls: int) -> dict[str, Term]:
    """Return the footer of a recording with this number of calls."""
    return {"footer": {"calls": calls}}


def parse_header(term: dict[str, Term]) -> Preamble:
    """Parse and validate the header of a recording."""
    named = field(term, "format", "")
    if named != FORMAT:
        raise terms.wrong_value("format", f'"{FORMAT}"', named)
    options = fields(field(term, "options", ""), "options")
    terms.check_known_fields(options, OPTIONS, "options")
    if "seed" in options:
        whole(options["seed"], "options.seed")
    if term.get("footer", True) is not True:
        raise terms.wrong_value("footer", "true", term["footer"])
    return Preamble(
        name=text(field(term, "name", ""), "name"),
        implementation=text(field(term, "implementation", ""), "implementation"),
        plane=parse_plane(options, "options"),
        has_footer="footer" in term,
        repairs=repairs_in_header(term),
    )


def parse_plane(term: dict[str, Term], name: str) -> Plane:
    """Parse the control plane's initial setup, from a recording or a case."""
    mode = next((each for each in MODES if each == field(term, "mode", name)), None)
    if mode is None:
        raise terms.wrong_value(f"{name}.mode", "memory, authoritative or raft", term["mode"])
    vnodes = parse_vnodes(term["vnodes"]) if "vnodes" in term else None
    return Plane(mode=mode, vnodes=vnodes, policies=parse_policies(term.get("policies", {})))


def encode_plane(plane: Plane) -> dict[str, Term]:
    """Encode the control plane's initial setup for a recording or a case."""
    found: dict[str, Term] = {"mode": plane.mode}
    if plane.vnodes is not None:
        found["vnodes"] = [list(pair) for pair in plane.vnodes]
    if plane.policies:
        found["policies"] = {
            name: {"spread_by": policy.spread_by} for name, policy in plane.policies.items()
        }
    return found


def parse_vnodes(term: Term) -> tuple[tuple[VnodeId, int], ...]:
    """Parse a list of vnodes, each with its token (its position on the hash ring)."""
    found: dict[VnodeId, int] = {}
    for at, pair in enumerate(items(term, "options.vnodes")):
        where = f"options.vnodes[{at}]"
        first, token = items(pair, where, 2)
        vnode = VnodeId(text(first, where))
        if vnode in found:
            raise terms.MalformedError(f"{where} names {terms.describe(vnode)} a second time")
        if count(token, where) >> RING_BITS:
            raise terms.wrong_value(where, f"a token below 2^{RING_BITS}", token)
        found[vnode] = count(token, where)
    return tuple(found.items())


def parse_policies(term: Term) -> dict[PolicyName, TopicPolicy]:
    """Parse the storage policies by name, keeping only those that have `spread_by`."""
    found = {}
    for name, policy in fields(term, "options.policies").items():
        where = f"options.policies.{name}"
        if "spread_by" in fields(policy, where):
            spread_by = fields(policy, where)["spread_by"]
            found[PolicyName(name)] = TopicPolicy(
                None if spread_by is None else text(spread_by, f"{where}.spread_by")
            )
    return found


def parse_call(term: dict[str, Term], due: int, line: int, flags: int) -> CallLine:
    """Parse the line of one call, whose sequence number must be `due`.

    `flags` is an upper bound on the number of booleans in the line.
    """
    if not term.keys() >= CALL_FIELDS:
        raise terms.MalformedError(f"{min(CALL_FIELDS - term.keys())} is missing")
    n = count(term["n"], "n")
    if n != due:
        raise terms.MalformedError(
            f"n is {terms.describe(n)}, not {due}: a line is missing or repeated"
        )
    state = term["state"]
    args = fields(term["args"], "args")
    return CallLine(
        line=line,
        n=n,
        frontend=text(term["frontend"], "frontend"),
        call=text(term["call"], "call"),
        args=args,
        reply=term["reply"],
        effects=[parse_effect(one, at) for at, one in enumerate(items(term["effects"], "effects"))],
        state=None if state is None else require_exact_fields(state, frozenset(HELD), "state"),
        authority=require_exact_fields(term["authority"], frozenset(LISTED), "authority")
        if "authority" in term
        else None,
        store=items(term["store"], "store") if "store" in term else None,
        has_flags=flags > 0 and flags > sum(isinstance(it, bool) for it in json_scalars(args)),
    )


def parse_effect(term: Term, at: int) -> dict[str, Term]:
    """Validate and return one request of a recorded call. Errors name its index, `at`."""
    found = require_exact_fields(term, EFFECT_FIELDS, f"effects[{at}]")
    if found["kind"] not in KINDS:
        raise terms.wrong_value(f"effects[{at}].kind", "command, replicate or read", found["kind"])
    return found


def require_exact_fields(term: Term, names: frozenset[str], name: str) -> dict[str, Term]:
    """Return `term` if it is an object with exactly the fields `names`, or raise MalformedError."""
    found = fields(term, name)
    if found.keys() != names:
        terms.check_known_fields(found, names, name)
        raise terms.MalformedError(f"{name}.{min(names - found.keys())} is missing")
    return found


def case_of_recording(path: Path) -> CallCase:
    """Return a case that makes the calls of a recording.

    Raises MalformedError if the file is not a recording, and OSError if it cannot be read.
    """
    trace = Recording(path)
    header = trace.read_header()
    steps = (
        CallStep(
            call.frontend,
            call.call,
            {key: value for key, value in call.args.items() if key != "fault"},
            injected_answers(call),
        )
        for call in trace.read_calls()
    )
    heading = Heading(path.stem, header.name or f"recorded of {header.implementation}")
    return CallCase(heading, header.plane, tuple(steps))


def injected_answers(call: CallLine) -> dict[str, Term]:
    """Convert the faults of a recorded call into the `answers` of a case's step."""
    script = fields(call.args.get("fault", {}), "fault")
    return {kind: _fault_answers(fault) for kind, fault in script.items()}


def _fault_answers(fault: Term) -> Term:
    """Convert a recorded fault to the answer, or list of answers, that injects it in a case."""
    if not isinstance(fault, dict):
        return {"error": fault}
    answer: dict[str, Term] = {key: fault[key] for key in ("error", "reply", "tag") if key in fault}
    if "eof" in fault or "empty" in fault:
        answer["reply"] = "eof" if "eof" in fault else {"ok": []}
    if fault.get("applied"):
        answer["done"] = True
    if "at" not in fault:
        return answer
    # The fault hits only the request with the index `at`, so the earlier ones get their real
    # answers.
    truths: list[Term] = ["ok"] * count(fault["at"], "fault.at")
    return [*truths, answer]


SUFFIX = ".jsonl"
NO_PATH = '""'
"""How an empty path is shown in messages."""

Paths = str | Path | Iterable[str | Path]
"""One path or several."""


@dataclass(frozen=True, slots=True)
class InputProblem:
    """A problem with an input: its file, line and reason. `line` is None for a whole file."""

    file: str
    line: int | None
    reason: str

    def text(self) -> str:
        """Format the problem as one line: `file:line: reason`."""
        where = self.file if self.line is None else f"{self.file}:{self.line}"
        return printable(f"{where}: {self.reason}")


@dataclass(slots=True)
class FoundRecordings:
    """The recording files found under the given paths, and the problems with those paths."""

    files: list[Path]
    """The files, without duplicates. Those of one folder are sorted."""
    malformed: list[InputProblem]
    """The paths that cannot be accessed."""
    unselected: list[InputProblem]
    """Folders that hold no recording."""


def find_recordings(paths: Paths) -> FoundRecordings:
    """Find the given files, and all `.jsonl` files below the given folders.

    Symbolic links are followed. Raises TypeError for an argument that is not a path.
    """
    found = FoundRecordings([], [], [])
    reached: dict[str, Path] = {}
    for path in as_path_list(paths):
        reason = why_invalid_path(path)
        if reason is not None:
            found.malformed.append(InputProblem(path or NO_PATH, None, reason))
            continue
        complaints = len(found.malformed)
        files = list(recordings_at(Path(path), found.malformed))
        if not files and len(found.malformed) == complaints:
            reason = f"no {SUFFIX} file in this folder: nothing to replay"
            found.unselected.append(InputProblem(path, None, reason))
        for file in files:
            reached.setdefault(os.path.realpath(file), file)
    found.files = list(reached.values())
    return found


def as_path_list(paths: object) -> list[str]:
    """Return one path or several as a list of strings. Raises TypeError for anything else."""
    several: list[object] = [paths]
    if isinstance(paths, Iterable) and not isinstance(paths, str | bytes):
        several = list(paths)
    for path in several:
        if not isinstance(path, str | Path):
            raise TypeError(f"a recording is given as str or Path, not as {type(path).__name__}")
    return list(map(str, several))


def why_invalid_path(path: str) -> str | None:
    """Return why a string is not a valid file path, or None if it is valid."""
    if not path:
        return "an empty path names no file"
    if "\0" in path:
        return "a path holds no NUL character"
    try:
        os.fsencode(path)
    except UnicodeEncodeError:
        return "a path with half a surrogate pair names no file"
    return None


def recordings_at(path: Path, malformed: list[InputProblem]) -> Iterator[Path]:
    """Yield the path itself, or all recordings below a folder; append errors to `malformed`."""
    try:
        is_folder = path.is_dir()
    except OSError as error:
        malformed.append(InputProblem(str(path), None, os_error_text(error)))
        return
    if is_folder:
        below = files_below(path, {SUFFIX})
        malformed += (InputProblem(str(at), None, why) for at, why in below.unreadable.items())
        yield from below.files
    else:
        yield path


def os_error_text(error: OSError) -> str:
    """Return the message of an OSError, without its number or path."""
    return error.strerror or str(error)
