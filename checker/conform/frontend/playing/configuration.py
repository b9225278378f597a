"""The setup of a conformance run: its adapter and its configuration file."""

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from shutil import which
from typing import Any

from malachi_model.checker.conform.frontend.checking.todays_calls import Today
from malachi_model.checker.conform.frontend.checking.variants import (
    DEMANDED_TODAY,
    VISIBLE,
    DeclaredProtocol,
    LocalFixes,
    local_fixes_of,
)
from malachi_model.checker.conform.frontend.playing.accepted import NOTHING_ACCEPTED, Acceptance
from malachi_model.checker.conform.frontend.playing.bench import Bench, Connect
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    ReferenceAdapter,
    reference_adapter,
    todays_adapter,
)
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import LEVELS, Limits, Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import (
    connect,
    start_over_pipes,
    start_over_tcp,
)
from malachi_model.checker.model.malachi.fixes.declared_fixes import (
    NO_FIXES,
    DeclaredFixes,
    read_fixes,
)
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_toml
from malachi_model.checker.support.overwrites import FILES
from malachi_model.checker.support.wording import unknown
from malachi_model.reference.releases import NEWEST, OLDEST, RELEASES, Release, release_for
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.today_table import CODE_BUGS

PORT = re.compile("[0-9]{1,5}")
VERSIONS = {release.version: release for release in RELEASES}
PROTOCOLS = ("documented", "today", *VERSIONS)


@dataclass(frozen=True, slots=True)
class AdapterSpec:
    """The adapter that the user named: a program, a network address, or the reference."""

    argv: tuple[str, ...] = ()
    address: str | None = None
    tcp: bool = False
    """Whether the program connects to the harness over TCP."""
    reference: bool = False
    folder: Path | None = None
    """The working directory of the program; None for the current directory."""
    repairs: tuple[str, ...] = ()
    """The repairs that the frontend is said to have, beside those of `fixed`."""
    fixed: DeclaredFixes = NO_FIXES
    """The fixes that the frontend is said to have."""
    protocol: str = "documented"
    """The protocol to which the repairs and fixes are added: `documented` or `today`."""
    release: Release | None = None
    """The release that `today` means. Unless the user names it, the adapter's version decides."""

    def __post_init__(self) -> None:
        if self.release is not None:
            object.__setattr__(self, "fixed", self.fixed.on(self.release))

    @property
    def needs_version(self) -> bool:
        """Whether its protocol is known only after its welcome."""
        return self.protocol == "today" and self.release is None

    def after(self, welcome: Welcome) -> AdapterSpec:
        """Return this adapter with its release. A port that names none follows the oldest."""
        release = release_for(welcome.version) if welcome.version else OLDEST
        return replace(self, release=self.release or release)

    @property
    def today(self) -> Today | None:
        """Today's protocol without the fixed bugs, if the frontend has to follow it."""
        if self.protocol != "today":
            return None
        named = self.fixed.changes.union(it.bug.name for it in self.fixed.entries if not it.changes)
        return Today(named.intersection(CODE_BUGS), release=self.release or NEWEST)

    def connector(self, limits: Limits) -> Connect:
        """Return a function that starts the adapter or connects to it. Raises CommandError.

        Exactly one of a program, an address and the reference must be named.
        """
        ways = [bool(self.argv), self.address is not None, self.reference]
        if sum(ways) != 1:
            reason = "name a program to start, or --connect HOST:PORT, or --reference: one of them"
            raise CommandError(reason)
        if self.reference:
            repairs = tuple(dict.fromkeys(self.repairs + self.fixed.repairs))
            adapter = self.reference_with(repairs, local_fixes_of(self.fixed))
            return lambda: InProcess(adapter, limits.effects)
        if self.address is not None:
            return partial(connect, *parse_address(self.address), limits)
        for word in self.argv:
            FILES.add_input((self.folder or Path()) / word)
        start = start_over_tcp if self.tcp else start_over_pipes
        return partial(start, self.argv, limits, self.folder)

    def reference_with(self, repairs: Sequence[str], fixes: LocalFixes) -> ReferenceAdapter:
        """Return the reference of this adapter's protocol, with some repairs and fixes."""
        if self.today:
            return todays_adapter(self.today, repairs, fixes)
        return reference_adapter(repairs=repairs, fixes=fixes)

    def new_bench(
        self, limits: Limits, acceptance: Acceptance = NOTHING_ACCEPTED, *, keep_lines: bool = False
    ) -> Bench:
        """Return a `Bench`, which starts this adapter on first use and plays scenarios on it."""
        connect = self.connector(limits)
        return Bench(connect, limits, self.declared, keep_lines=keep_lines, acceptance=acceptance)

    @property
    def declared(self) -> DeclaredProtocol:
        """The protocol of the scenarios and the search. `Bench.play` removes the `unseen` repairs.

        While `needs_version` holds, it assumes the newest release. `after` settles that.
        """
        repairs = tuple(name for name in REPAIRS if name in self.repairs + self.fixed.repairs)
        # In a release, the search puts each fix around the frontend only if `outside` says so.
        of_machine = self.repairs if self.today else repairs
        visible, fixes = VISIBLE.intersection(repairs), local_fixes_of(self.fixed)
        return DeclaredProtocol(self.today, visible, fixes, of_machine=of_machine)

    @property
    def shown_repairs(self) -> frozenset[str]:
        """The declared repairs without which the frontend has to fail their probes."""
        return self.declared.repairs & (DEMANDED_TODAY if self.today else VISIBLE)

    @property
    def arguments(self) -> tuple[str, ...]:
        """The arguments that name this adapter to `conform run`."""
        if self.reference:
            return ("--reference",)
        if self.address is not None:
            return ("--connect", self.address)
        return (*(["--tcp"] if self.tcp else []), "--", *self.argv)

    @property
    def is_installed(self) -> bool:
        """Whether the adapter's program can be found; True if it has no program."""
        if not self.argv:
            return True
        name = self.argv[0]
        program = name if os.sep not in name else str((self.folder or Path()) / name)
        return which(program) is not None


def protocol_settings(name: str) -> dict[str, Any]:
    """Return the fields of `AdapterSpec` that a name of `PROTOCOLS` sets."""
    if name in VERSIONS:
        return {"protocol": "today", "release": VERSIONS[name]}
    return {"protocol": name}


def release_line(adapter: AdapterSpec, welcome: Welcome) -> str:
    """Return a line that says which release an adapter has to follow, and why."""
    release = adapter.after(welcome).release
    assert release is not None, "the welcome has settled it"
    if adapter.release is not None:
        reason = "as asked" + f" (the checkout is {welcome.version})" * bool(welcome.version)
    elif not welcome.version:
        reason = "since the adapter gives no version (--protocol names another)"
    else:
        reason = f"for the checkout's version {welcome.version}"
    return f"release of Malachi: {release.version}, {reason}"


def working_directory(argv: Sequence[str], folder: Path) -> Path | None:
    """Return the directory in which to run a configured command: the configuration's `folder`.

    For compatibility with older files, return None (the current directory) if the command names a
    file that exists in the current directory but not in `folder`.
    """
    is_from_here = any(Path(each).is_file() and not (folder / each).is_file() for each in argv)
    return None if is_from_here else folder


def parse_address(address: str) -> tuple[str, int]:
    """Split an address such as `127.0.0.1:7000` into host and port. Raises CommandError."""
    host, _, port = address.rpartition(":")
    if not host or not PORT.fullmatch(port) or int(port) >= 2**16:
        raise CommandError(f"--connect is {address!r}, and not HOST:PORT")
    return host, int(port)


KEYS: dict[str, tuple[str, Any]] = {
    "program": ("argv", list),
    "connect": ("address", str),
    "tcp": ("tcp", bool),
    "profiles": ("profiles", list),
    "only": ("only", list),
    "scenarios": ("files", list),
    "runs": ("walks", int),
    "walks": ("walks", int),
    "seed": ("seed", int),
    "exhaustive": ("scopes", list),
    "protocol": ("protocol", str),
    "release": ("release", str),
    "fixed": ("fixed", list),
    "outside": ("outside", list),
    "level": ("level", str),
    "known": ("known_path", str),
    "events": ("events_path", str),
    "junit": ("junit_path", str),
    "markdown": ("markdown_path", str),
    "sarif": ("sarif_path", str),
    "html": ("html_path", str),
    "transcript": ("transcript_path", str),
    "out": ("save", str),
    "save": ("save", str),
    "start_ms": ("start_ms", int),
    "turn_ms": ("turn_ms", int),
    "effects": ("effects", int),
}
"""For each key of the configuration file, the option that it sets and the type of its value."""
FORMS: dict[type, str] = {
    list: "a list of strings",
    str: "a string in quotes",
    int: "an integer",
    bool: "true or false",
}
"""The description of each value type, for error messages."""
EXAMPLES = {
    "program": '["python3", "adapter.py"]',
    "profiles": '["core", "plan"]',
    "only": '["core-a-topic-needs-a-name"]',
    "scenarios": '["incident.toml"]',
    "exhaustive": '["roll"]',
    "fixed": '["stale-head:own", "low-horizon:my_fix.py"]',
    "outside": '["empty-before-last"]',
}
"""An example value for each setting that is a list, for error messages."""
CHOICES = {"protocol": PROTOCOLS, "release": tuple(VERSIONS), "level": LEVELS}
BOUNDS = {
    "walks": (0, 1_000_000),
    "start_ms": (1, 86_400_000),
    "turn_ms": (1, 86_400_000),
    "effects": (0, 1_000_000_000),
}
"""The minimum and maximum of each numeric option; no duration may exceed a day."""
NAMES_ADAPTER = {"argv", "address", "reference"}
PATHS = {"files", "save"} | {option for option, _ in KEYS.values() if option.endswith("_path")}
"""Options that name files and folders."""


def read_configuration(path: Path) -> dict[str, Any]:
    """Return a configuration file's options, with its paths resolved. Raises CommandError."""
    try:
        content = read_toml(path)
    except UnreadableError as error:
        raise CommandError(error.with_location(path)) from None
    options: dict[str, Any] = {}
    for key, given in sorted(content.items()):
        if key not in KEYS:
            reason = unknown("setting", key, KEYS, "malachi-model conform run --help")
            raise CommandError(f"{path}: {reason}")
        option, kind = KEYS[key]
        if option in options:
            other = next(name for name in KEYS if KEYS[name] == KEYS[key])
            raise CommandError(f"{path}: {key} is another name for {other}: leave it out")
        value: Any = [given] if kind is list and is_one_item(option, given) else given
        if requirement := unmet_requirement(option, kind, value):
            example = f", such as {EXAMPLES[key]}" if kind is list else ""
            raise CommandError(
                f"{path}: {key} is {given!r:.200}, and has to be {requirement}{example}"
            )
        if option in PATHS:
            paths = [path.parent / each for each in (value if kind is list else [value])]
            options[option] = tuple(paths) if kind is list else paths[0]
        else:
            options[option] = tuple(value) if kind is list else value
    if "argv" in options:
        options["folder"] = working_directory(options["argv"], path.parent)
    if "fixed" in options:
        try:
            options["fixed"] = read_fixes(options["fixed"], path.parent)
        except CommandError as error:
            raise CommandError(f"{path}: fixed: {error}") from None
    _move_outside_to_fixes(options, path)
    _read_release(options, path)
    return options


def _read_release(options: dict[str, Any], path: Path) -> None:
    version, protocol = options.get("release"), options.get("protocol")
    if version and protocol in VERSIONS and protocol != version:
        raise CommandError(f"{path}: protocol is {protocol}, but release is {version}: keep one")
    if version:
        options["release"] = VERSIONS[version]
    if protocol:
        options |= protocol_settings(protocol)
    if "release" in options and "fixed" in options:
        options["fixed"] = options["fixed"].on(options["release"])


def _move_outside_to_fixes(options: dict[str, Any], path: Path) -> None:
    fixed, outside = options.get("fixed", NO_FIXES), options.pop("outside", ())
    bugs = {fix.bug.name for fix in (*fixed.entries, *fixed.closed)}
    for name in outside:
        if name not in {*bugs, "all"}:
            raise CommandError(f'{path}: outside: {name} is no bug of `fixed`: name one, or "all"')
    if outside:
        options["fixed"] = replace(fixed, outside=frozenset(bugs if "all" in outside else outside))


def is_one_item(option: str, value: object) -> bool:
    """Return whether a setting's value is one string that should be read as a list of one.

    A command that contains a space is not read so, because it may mean several arguments.
    """
    return isinstance(value, str) and not (option == "argv" and " " in value)


def unmet_requirement(option: str, kind: type, value: object) -> str:
    """Describe what an option's value must be; return an empty string if it is valid."""
    is_text = not isinstance(value, list) or all(isinstance(each, str) for each in value)
    if type(value) is not kind or not is_text:
        return FORMS[kind]
    if option in CHOICES and value not in CHOICES[option]:
        return f"one of {', '.join(CHOICES[option])}"
    if isinstance(value, int) and option in BOUNDS:
        least, most = BOUNDS[option]
        return "" if least <= value <= most else f"from {least} to {most}"
    return ""
