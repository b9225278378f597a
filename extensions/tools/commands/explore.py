"""`malachi-model explore`: walk through the protocol, in a browser or in the terminal."""

import os
import re
import sys
import webbrowser
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path
from threading import Thread

import click

from malachi_model.checker.check.selected_scopes import with_protocol
from malachi_model.checker.commands.options import (
    FILE,
    int_option,
    protocol_name_options,
    with_option,
)
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.machine.scopes.lookup import IN_FILE
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE, is_of_machine
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.model.cases.case_files import CaseError, case_to_toml, load_case
from malachi_model.checker.model.cases.recordings import case_of_recording
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.model.scopes.own_scopes import definitions_in
from malachi_model.checker.model.scopes.scopes import repaired_scope
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.protocols.protocols import TODAY, protocol_of
from malachi_model.checker.scope_files.scopes_file import read_entries_of
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.exits import PROGRAM, CommandError, Exit
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.inputs import UnreadableError, read_lines
from malachi_model.checker.support.output import flush_stdout, say
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.wording import DataFileError, listed
from malachi_model.extensions.tools.explorer.screens import OF_A_LOG, handle_request
from malachi_model.extensions.tools.explorer.server import ExplorerServer
from malachi_model.extensions.tools.explorer.stepping import subjects
from malachi_model.extensions.tools.explorer.stepping.lessons import lessons
from malachi_model.extensions.tools.explorer.stepping.programs import (
    link_for_files,
    link_to_change,
    link_to_program,
)
from malachi_model.extensions.tools.explorer.stepping.screen_types import ScreenRequest
from malachi_model.extensions.tools.explorer.stepping.subjects import catalog
from malachi_model.extensions.tools.explorer.terminal import Terminal, menu_lines
from malachi_model.extensions.tools.explorer.views import links
from malachi_model.extensions.tools.explorer.views.links import version

OPEN = "open-rolled"
"""The scope that the explorer opens if the user asks for repairs, but names nothing to open."""
PORT = 8737
"""The default port. It is fixed so that a link also opens on a colleague's machine."""


@click.command()
@click.argument("what", nargs=-1)
@click.option(
    "--terminal",
    is_flag=True,
    help="Run in the terminal instead of a browser. You then choose steps by their numbers.",
)
@click.option(
    "--beside",
    metavar="RULE",
    help="Show a second copy of the run beside the first, with a seeded defect (D09) or an"
    " experimental fix (F1-remedy) applied.",
)
@with_option("Open the machine, a budget or a case with the change of the design in this file.")
@click.option(
    "--adapter",
    "has_adapter",
    is_flag=True,
    help="Open a budget, or a run that `check --adapter --out` has saved, with your frontend in the"
    " place of ours.",
)
@click.option(
    "--config", type=FILE, metavar="FILE", help="With --adapter, read this configuration."
)
@click.option(
    "--mapping",
    metavar="FILE",
    help="Convert a log of another format with this mapping file, as `judge` does.",
)
@int_option(
    "--port",
    least=0,
    most=65535,
    said=f"The port to listen on. The default is {PORT}, or a free port if that one is taken.",
)
@click.option(
    "--no-open", is_flag=True, help="Print the address of the page, but do not open a browser."
)
@click.option(
    "--list",
    "is_listed",
    is_flag=True,
    help="List the lessons, scopes, known bugs, counterexamples, seeded defects and assumptions"
    " that you can open.",
)
@protocol_name_options(
    "Choose Malachi's documented protocol (the default), the one that its code follows today, the"
    " documented one with all of our repairs, or the target protocol."
)
def explore(
    what: tuple[str, ...],
    beside: str | None,
    mapping: str | None,
    port: int | None,
    repairs: tuple[str, ...],
    *,
    terminal: bool,
    no_open: bool,
    is_listed: bool,
    protocol_name: str | None,
    files: tuple[Path, ...] = (),
    has_adapter: bool = False,
    config: Path | None = None,
) -> Exit:
    """Step through a protocol in your browser.

    You choose each step, see how the cluster changes, and can go back at any time. The page is
    served on 127.0.0.1 until you press Ctrl-C.

    Begin with `explore machine`, or give the machine a budget (machine:produce=1,roll=1), which
    may be saved in FILE.toml[:NAME]. If WHAT is a Python file, the explorer runs it, and opens the
    counterexample that its `check` of the machine finds, with your rules.

    WHAT can also be a lesson (lesson-1), a scope (roll), a seeded defect (D02), a known bug
    (expired-range), a counterexample (F6) or an assumption (A1). Or it is a case, its
    folder, a recording, event logs, or a link that you copied from the explorer.

    With --protocol target and no WHAT, you get the sandbox: a small cluster of the target protocol
    with a producer and a consumer at work, in which you inject the faults. For a large, idle
    cluster, pass `target` as WHAT. The target protocol's lessons (target-lesson-1 to
    target-lesson-4), seeded defects (T01) and cases also open without --protocol.
    """
    if is_listed:
        say("\n".join(menu_lines(catalog())))
        return Exit.OK
    is_target, is_today = protocol_name == "target", protocol_name == "today"
    if config and not has_adapter:
        raise CommandError("--config needs --adapter: add that, or leave it out")
    if has_adapter and (len(what) != 1 or mapping or is_target):
        raise CommandError("--adapter opens one budget or saved run: name it, and nothing else")
    if has_adapter and is_today:
        raise CommandError("--adapter does not take --protocol today: leave that out")
    if not (what or terminal or beside or mapping or repairs or is_target or is_today or files):
        return serve_explorer("", port, is_opened=not no_open)
    try:
        change = TriedChange(files)
        if has_adapter:
            from malachi_model.extensions.tools.explorer.stepping import own_frontend  # noqa: PLC0415 - slow to import

            opened = own_frontend.opened(what[0], config, repairs, change)
            link = click.get_current_context().with_resource(opened)
        else:
            link = link_to_model(what, mapping, repairs, change, protocol_name)
        text = str(replace(link, beside=beside or link.beside))
        screen = handle_request(ScreenRequest(text))
    except (links.ExplorerError, CaseError) as error:
        if isinstance(error.__cause__, RuleError):
            raise error.__cause__ from None
        raise CommandError(str(error)) from None
    if not terminal:
        return serve_explorer(text, port, is_opened=not no_open)
    with suppress(KeyboardInterrupt):
        Terminal(screen).run(sys.stdin or ())
    return Exit.OK


def link_to_model(
    what: tuple[str, ...],
    mapping: str | None,
    repairs: tuple[str, ...],
    change: TriedChange,
    protocol_name: str | None,
) -> links.Link:
    """Return the link for the arguments of a command that starts no adapter."""
    experiment, files = change.experiment, change.experiment.files
    is_target, is_today = protocol_name == "target", protocol_name == "today"
    if mapping or len(what) > 1:
        link = link_to_log([Path(each) for each in what], mapping)
    else:
        first = subjects.SANDBOX if is_target else OPEN if repairs else next(iter(lessons()))
        link = link_to("".join(what) or (MACHINE if files or is_today else first), experiment)
    link = link_for_files(link, files) if files else link
    refuse_other_protocol(link, is_target=is_target, has_repairs=bool(repairs))
    link = in_todays_protocol(link, experiment) if is_today else link
    link = with_repairs(link, repairs, experiment) if repairs else link
    return link_to_change(link, change) if files else link


def refuse_other_protocol(link: links.Link, *, is_target: bool, has_repairs: bool) -> None:
    """Raise CommandError if the options choose another protocol than that of the link."""
    if not (is_target or has_repairs):
        return
    is_of_target = not link.log and subjects.is_of_target(link.open, link.case)
    if is_target and not is_of_target:
        raise CommandError("this is no run of the target protocol: leave out --protocol target")
    if has_repairs and is_of_target:
        raise CommandError("the target protocol has no repairs: leave out that option")


def in_todays_protocol(link: links.Link, experiment: Experiment) -> links.Link:
    """Return a link to the same scope in today's protocol. A run has to be of that already."""
    is_other = link.log or subjects.is_of_target(link.open, link.case)
    subject = None if is_other else subjects.subject_of(link, experiment)
    if subject is not None and subject.scope:
        scope = subjects.require_scope(subject.scope, experiment)
        if protocol_of(scope) == TODAY:
            return link
        if not (subject.recorded or link.steps or link.open in subjects.PROGRAMS):
            (todays,) = with_protocol(TODAY, [scope], [scope.name], experiment)
            return replace(link, open=todays.name)
    raise CommandError("this is no run of today's protocol: leave out --protocol today")


def link_to(what: str, experiment: Experiment = NO_EXPERIMENT) -> links.Link:
    """Return the explorer link for a command-line argument: a file, a name or a link."""
    path = Path(what)
    is_file = os.path.isfile(what)  # noqa: PTH113 - a link is too long a name for Path
    if os.path.isdir(what) and all(what != it.name for it in catalog()):  # noqa: PTH112 - as above
        return link_to(str(only_case_in(path)), experiment)
    if path.suffix == ".py" and (is_file or not re.search("[#=]", what)):
        return link_to_program(path)
    if (in_file := IN_FILE.fullmatch(what)) and has_budget(in_file[1]):
        return link_to_budget(in_file[1], in_file[2], experiment)
    if what == "-" or (is_file and is_event_log(path)):
        return link_to_log([path])
    if not is_file and (
        "#" in what or (path.suffix not in {".toml", ".jsonl"} and "/" not in what)
    ):
        return links.parse_link(what)
    try:
        case = case_of_recording(path) if path.suffix == ".jsonl" else load_case(path)
    except (MalformedError, OSError) as error:
        raise CommandError(f"{path}: {getattr(error, 'strerror', error)}") from None
    return links.Link(case=links.pack(case_to_toml(case)))


def only_case_in(folder: Path) -> Path:
    """Return the case in a folder of `--out`. Raises CommandError if it has none or several."""
    cases = sorted(it for it in folder.glob("*.toml") if not it.name.endswith(".calls.toml"))
    if not cases:
        raise CommandError(f"{folder} is a folder without a case: name a file")
    if cases[1:]:
        raise CommandError(f"{folder} has several cases: name one of {listed([*map(str, cases)])}")
    return cases[0]


def has_budget(file: str) -> bool:
    """Return whether a file is one of scopes with a budget, and so no case."""
    if os.path.isfile(file):  # noqa: PTH113 - a link is too long a name for Path
        with suppress(DataFileError):  # the reader of cases will say what is wrong
            entries = read_entries_of(file).values()
            return any(isinstance(entry, dict) and "budget" in entry for entry in entries)
    return False


def link_to_budget(file: str, name: str | None, experiment: Experiment) -> links.Link:
    """Return a link to a saved budget, which opens without its file."""
    budgets = [it.scope for it in definitions_in(file, name, experiment) if it.scope.machine]
    if not budgets:
        raise CommandError(f"{file}: {name} has no `budget`: name a scope of the machine")
    if budgets[1:]:
        raise CommandError(f"{file} has several budgets: name one, as in {file}:{budgets[0].name}")
    return links.Link(budgets[0].full_name)


def with_repairs(link: links.Link, repairs: tuple[str, ...], experiment: Experiment) -> links.Link:
    """Return a link to the same scope with repairs; raise CommandError if it takes none.

    For a recorded run, the repaired rules are shown next to the run's own rules.
    """
    subject = None if link.log else subjects.subject_of(link, experiment)
    if subject is None or not (is_scripted(subject.scope) or is_of_machine(subject.scope)):
        counterexample = counterexample_named(subject.rule) if subject else None
        way = f"{OPEN} --repaired"
        if counterexample is not None and counterexample.remedy is not None:
            way = f"{counterexample.name} --beside {counterexample.name}{subjects.REMEDY}"
        raise CommandError(
            "only a scope that begins with machine, open- or client-, or a run of one, can have"
            f" repairs: try `{PROGRAM} explore {way}`"
        )
    if subject.recorded or link.steps or link.open in subjects.PROGRAMS:
        return replace(link, beside=subjects.rule_set_name(repairs))
    return links.Link(repaired_scope(subjects.require_scope(subject.scope, experiment), repairs)[0])


def is_event_log(path: Path) -> bool:
    """Return whether a file is an event log, judging by its first lines."""
    with suppress(UnreadableError):
        for _, line in islice(read_lines(path), 10_000):
            if OF_A_LOG.match(line):
                return True
            if re.search(rb"format.{1,9}malachi-", line):
                break
    return False


def link_to_log(paths: list[Path], mapping: str | None = None) -> links.Link:
    """Judge an event log, and return an explorer link that holds an excerpt of the log."""
    # Loading the checker of logs would slow the start of everything else.
    from malachi_model.extensions.observe.explorer.log_excerpts import excerpt_of  # noqa: PLC0415 - slow to import
    from malachi_model.extensions.observe.logs.reading.lines import events_from_files  # noqa: PLC0415 - slow to import
    from malachi_model.extensions.observe.logs.reading.mapping import read_mapping  # noqa: PLC0415 - slow to import

    if not paths or len(set(paths)) < len(paths):
        raise CommandError("name each file of the log once")
    for path in paths:
        if not os.path.isfile(path):  # noqa: PTH113 - a link is too long a name for Path
            raise CommandError(
                f"{path} is not a file: name one thing to open, or the files of one log (no pipe)"
            )
    rules = read_mapping(mapping) if mapping else None
    name = paths[0].name + f" and {len(paths) - 1} more" * (len(paths) > 1)
    with infrequent_gc(), METER.running():
        excerpt = excerpt_of(
            name, lambda report: with_progress(events_from_files(paths, report, rules))
        )
    return links.Link(version=version(), log=excerpt.pack())


def with_progress[Item](events: Iterable[Item]) -> Iterator[Item]:
    """Yield the events unchanged, and show a progress line for a long log."""
    for done, event in enumerate(events, 1):
        if done % 10_000 == 0:
            METER.show(f"reading the log: {done:,} events")
        yield event


def open_server(port: int | None) -> ExplorerServer:
    """Return a server on the given port. If none is given, use the default port or a free one."""
    if port is None:
        with suppress(OSError):
            return ExplorerServer(PORT)
    try:
        return ExplorerServer(port or 0)
    except OSError as error:
        raise CommandError(f"port {port} cannot be used ({error.strerror}): name another") from None


def serve_explorer(link: str, port: int | None, *, is_opened: bool) -> Exit:
    """Serve the explorer until the user interrupts; with `is_opened`, try to open a browser."""
    with open_server(port) as server, suppress(KeyboardInterrupt):
        address = server.register_url(link)
        say(f"{address}\nCtrl-C stops the explorer. Without a browser, add --terminal.")
        flush_stdout()
        # Without a screen Python would start a text browser, which runs no scripts.
        screens = {"DISPLAY", "WAYLAND_DISPLAY", "BROWSER"} & os.environ.keys()
        if is_opened and (screens or sys.platform != "linux"):
            Thread(target=webbrowser.open, args=(address,), daemon=True).start()
        server.serve_forever()
    return Exit.OK
