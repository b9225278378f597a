"""Keeps the report files of an earlier run from passing for those of a command that fails."""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise, takewhile
from pathlib import Path

from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import complain, write_file

REPORTS = {
    "--junit": rb"\s*(<\?xml[^>]*>\s*)?<testsuite",
    "--markdown": rb"## (Invariants|Conformance|Live test|Proof|Reachability|Scenario|No result)",
    "--sarif": rb'(?s)\{.*"name": "malachi-model"',
    "--html": rb"(?s)<!doctype html>.*<title>Conformance of ",
    "--events": rb'\{"event": ?"header", ?"schema": ?"malachi-model/conform-events/',
}
"""For each option that names a report file, how such a report begins."""
BEGINNING = 1_000
UNFINISHED = "the command has not finished, or was killed"
CONFIGURATION = Path("malachi-conform.toml")
LONGEST_CONFIGURATION = 1 << 20
FIXED = re.compile(rb"""(?m)^[ \t"']*fixed[ \t"']*=(?!\s*\[\s*\])""")
SETTING = re.compile(r"""(?m)^[ \t"']*(\w+)[ \t"']*[=:][ \t\["']*([^"'\r\n\0]+)""")
"""Matches a key and its text in a configuration file, even if that file is not valid TOML."""


def default_configuration() -> Path | None:
    """Return the configuration in this folder, or else the nearest above it in its Git repository.

    A configuration names code to run, so none is taken from outside the repository.
    """
    if CONFIGURATION.exists():
        return CONFIGURATION
    with suppress(OSError):  # the folder was deleted, or one above it cannot be searched
        nearest = None
        for depth in range(len(Path.cwd().parts)):
            folder = Path("../" * depth)
            if nearest is None and (folder / CONFIGURATION).exists():
                nearest = folder / CONFIGURATION
            if (folder / ".git").exists():
                return nearest
    return None


def configuration_with_fixes(named: Path | None = None) -> Path | None:
    """Return the named configuration, or else the nearest, that lists fixes. It runs no code."""
    with suppress(OSError):  # the folder was deleted
        above = [Path("../" * depth) / CONFIGURATION for depth in range(len(Path.cwd().parts))]
        for path in [named] if named else above:
            if FIXED.search(_beginning_of(path, LONGEST_CONFIGURATION)):
                return path
    return None


def applied_configuration() -> Path | None:
    """Return the default configuration, and warn if the fixes are in another one further up."""
    default = default_configuration()
    if (ignored := configuration_with_fixes()) not in {None, default}:
        reason = f"{default} is nearer" if default else "no Git repository joins it to this folder"
        complain(f"the setting `fixed` of {ignored} is left out, as {reason}: name that file")
    return default


def mention_ignored_fixes(command: str, named: Path | None = None) -> None:
    """Warn, if there are any fixes, that a command does not apply them."""
    if path := configuration_with_fixes(named):
        complain(f"{command} leaves out the setting `fixed` of {path}; `check` applies it")


class ReportFiles:
    """The report files that a command line names, itself or through a configuration file.

    They are found without the command's parser, since the error may be in the command line. So a
    file that holds anything but a report is left alone.
    """

    def __init__(self, arguments: Sequence[str]) -> None:
        own = list(takewhile(lambda each: each != "--", arguments))
        wants_help = not {"-h", "--help"}.isdisjoint(own)
        is_reporting = own[:1] in (["check"], ["conform"], ["prove"]) and not wants_help
        self._files = list(_named_files(own, REPORTS)) if is_reporting else []
        if is_reporting and own[:2] == ["conform", "run"]:
            self._files += _configured_reports(own)
        self._notices: dict[Path, bytes] = {}

    def outdate(self) -> None:
        """Replace the reports of an earlier run by a failure, until the command writes its own."""
        for option, path in self._files:
            if _is_report(option, path):
                self._write(option, path, UNFINISHED)

    def include(self, files: Mapping[str, Path | None]) -> None:
        """Add and outdate the files, by option, that a command found in its configuration."""
        self._files = list({*self._files, *((it, path) for it, path in files.items() if path)})
        self.outdate()

    def record_error(self, text: str, *, may_create: bool) -> None:
        """Make each report show an error. With `may_create`, also one that does not exist yet."""
        for option, path in self._files:
            with suppress(OSError, CommandError):
                if not path.is_file():
                    if may_create and not path.exists():
                        self._write(option, path, text)
                elif not _beginning_of(path) or path.read_bytes() == self._notices.get(path):
                    self._write(option, path, text)
                elif _is_report(option, path):
                    with locked(path):
                        _add_error(option, path, text)

    def _write(self, option: str, path: Path, text: str) -> None:
        """Write a report that consists of an error. A format that has no such form is emptied."""
        from malachi_model.checker.support import ci_formats  # noqa: PLC0415 - slow to import

        report = ""
        if option == "--junit":
            report = ci_formats.junit_with_error(text)
        elif option == "--markdown":
            report = "\n".join(["## No result", "", ci_formats.code_block(text), ""])
        _write_or_empty(path, report)
        self._notices[path] = report.encode()


def _write_or_empty(path: Path, report: str) -> None:
    """Replace a report, or else empty it, which needs no room on a full disk."""
    try:
        write_file(path, report)
    except CommandError:  # the command says so, when it writes its own report
        with suppress(OSError):
            os.truncate(path, 0)


def _add_error(option: str, path: Path, text: str) -> None:
    """Add an error to a report that the command has written, unless it shows one."""
    from malachi_model.checker.support import ci_formats  # noqa: PLC0415 - slow to import

    report = path.read_text("utf-8", "replace")
    if option == "--junit" and not re.search("<(error|failure)[ />]", report):
        _write_or_empty(path, ci_formats.junit_with_error(text, report))
    elif option == "--markdown" and "\n### Error\n" not in report:
        _write_or_empty(path, "\n".join([report, "### Error", "", ci_formats.code_block(text), ""]))


def _is_report(option: str, path: Path) -> bool:
    """Return whether a file holds a report of the kind that an option asks for."""
    return re.match(REPORTS[option], _beginning_of(path)) is not None


def _configured_reports(arguments: Sequence[str]) -> Iterator[tuple[str, Path]]:
    """Yield each existing report that the configuration of `conform run` names, with its option."""
    from malachi_model.checker.support import inputs  # noqa: PLC0415 - slow to import

    given = {word.partition("=")[0] for word in arguments}
    if given & {"--role", "--program"}:
        return  # The test of a role reads no configuration.
    named = dict(_named_files(arguments, ["--config"])).get("--config")
    configuration = named or default_configuration() or CONFIGURATION
    if not _beginning_of(configuration):
        return  # A pipe can be read only once.
    try:
        text = inputs.read_text(configuration)
    except inputs.UnreadableError:
        text = _beginning_of(configuration, inputs.FILE_BYTES).decode(errors="replace")
    for key, name in SETTING.findall(text):
        option, path = f"--{key}", configuration.parent / name
        if option in REPORTS.keys() - given and _is_report(option, path):
            yield option, path


def _named_files(arguments: Sequence[str], options: Collection[str]) -> Iterator[tuple[str, Path]]:
    """Yield each of some options that is among the arguments, with its file."""
    for word, following in pairwise([*arguments, ""]):
        option, equals, value = word.partition("=")
        name = value if equals else following
        if option in options and name and not name.startswith("-"):
            yield option, Path(name)


def _beginning_of(path: Path, size: int = BEGINNING) -> bytes:
    """Return the first bytes of a regular file; none for anything else, such as a pipe."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(size)
    return b""
