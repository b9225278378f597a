"""`malachi-model serve`: the roles of the target protocol as a real cluster on this machine."""

import os
import select
import shlex
from collections.abc import Collection, Iterable
from contextlib import closing
from pathlib import Path

import click

from malachi_model.checker.commands import options
from malachi_model.checker.commands.options import FOLDER, format_option_for, int_option
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import Format, complain, flush_stdout, say
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.wording import printable
from malachi_model.extensions.target.commands.serve_status import show_status
from malachi_model.extensions.target.runtime import folders
from malachi_model.extensions.target.runtime.deployment import Deployment
from malachi_model.extensions.target.runtime.folders import FRONTENDS, VNODE, Formation
from malachi_model.extensions.target.runtime.supervisor import Supervisor
from malachi_model.extensions.target.runtime.wire import HOST


@click.command()
@click.argument("root", type=FOLDER, metavar="DIR")
@int_option(
    "--port",
    default=7450,
    least=0,
    most=65_534,
    said="The port of the frontend f1. The frontend f2 takes the next one. With 0, both take free"
    " ports.",
)
@click.option(
    "--program",
    "programs",
    multiple=True,
    metavar="NODE=COMMAND",
    help="Run a program for `conform run --role` in the place of a node, as in"
    " 'b2=node store.js'. May be repeated.",
)
@int_option("--brokers", most=9, said="How many brokers a new cluster gets. The default is 3.")
@int_option(
    "--segment-bytes",
    most=16 * 2**20,
    said="The size at which the segments of a new cluster are full. The default is 4 MiB.",
)
@int_option(
    "--tick-ms",
    default=1_000,
    least=50,
    most=60_000,
    said="The period of each node's timer. All timeouts are counted in ticks.",
)
@click.option(
    "--until-stdin-ends",
    is_flag=True,
    help="Also stop when standard input is closed, so that the cluster cannot outlive a test.",
)
@click.option(
    "--status",
    is_flag=True,
    help="Start nothing, and show the nodes, topics, ranges, copies and consumer groups of the"
    " cluster that runs in DIR.",
)
@format_option_for("text", "json", said="With --status: print text for people, or one JSON object.")
def serve(
    root: Path,
    *,
    port: int,
    programs: tuple[str, ...],
    brokers: int | None,
    segment_bytes: int | None,
    tick_ms: int,
    until_stdin_ends: bool,
    status: bool,
    form: Format,
) -> Exit:
    """Run a real cluster of the target protocol on this machine, until you press Ctrl-C.

    The command forms a cluster if DIR is empty or missing, and otherwise starts the cluster that
    is there. Each node is a process that runs the checked rules, and keeps its data in DIR.

    The cluster is for development and tests. It listens only on the loopback, and its metadata is
    not replicated. See extensions/target/docs/run-a-cluster.md.
    """
    _refuse_unused_options(status=status)
    try:
        if status:
            return show_status(root, form)
        with REQUEST, folders.locked_folder(root):
            found = folders.read_formation(root)
            formation = found or folders.new_formation(
                brokers or folders.BROKERS, segment_bytes or folders.SEGMENT_BYTES
            )
            _refuse_changes(root, formation, brokers, segment_bytes)
            commands = read_programs(programs, formation.roles)
            deployment = Deployment(root, formation, tick_ms / 1000, commands)
            with closing(Supervisor(deployment)) as supervisor:
                supervisor.listen(port)
                if found is None:
                    folders.form(root, formation)
                supervisor.start()
                if not REQUEST.is_made:
                    _announce(deployment, supervisor, "Started" if found else "Formed")
                return _supervise(supervisor, until_stdin_ends=until_stdin_ends)
    except OSError as error:
        raise CommandError(f"{error.filename or root} cannot be used: {error.strerror}") from None


def read_programs(programs: Iterable[str], nodes: Collection[str]) -> dict[str, list[str]]:
    """Return the words of each node's command. Raises CommandError."""
    commands: dict[str, list[str]] = {}
    for given in programs:
        node, _, command = given.partition("=")
        words = options.split_command(command, f"--program {given}")
        if not words or node not in nodes:
            said = f"write NODE=COMMAND, where NODE is one of {', '.join(nodes)}"
            raise CommandError(f"--program {given}: {said}")
        if node in commands:
            raise CommandError(f"two programs are given for {node}: leave one out")
        commands[node] = words
    return commands


def _refuse_unused_options(*, status: bool) -> None:
    for option in options.given_parameters():
        if option.name == "form" and not status:
            raise CommandError("--format is only for --status: add that, or leave it out")
        if status and option.name not in {"root", "status", "form"}:
            raise CommandError(f"{option.opts[0]} is not for --status: leave one of them out")


def _refuse_changes(
    root: Path, formation: Formation, brokers: int | None, segment_bytes: int | None
) -> None:
    for option, given, fixed in (
        ("--brokers", brokers, len(formation.brokers)),
        ("--segment-bytes", segment_bytes, formation.settings.segment_max_bytes),
    ):
        if given not in {None, fixed}:
            said = f"the cluster in {root} was formed with {option} {fixed}"
            raise CommandError(f"{said}: leave the option out, or form another in an empty folder")


def _announce(deployment: Deployment, supervisor: Supervisor, verb: str) -> None:
    say(printable(f"{verb} the cluster {deployment.formation.cluster} in {deployment.root}."))
    for name, role in deployment.formation.roles.items():
        program = shlex.join(deployment.programs.get(name, ()))
        say(printable(f"  {name}  {role:<11}  {HOST}:{supervisor.ports[name]}  {program}".rstrip()))
    for file in folders.damaged_files(deployment.root):
        say(printable(f"A damaged file was set aside: {file}"))
    say(f"It is for development and tests: its metadata, on {VNODE}, is not replicated.")
    say(f"Ready for clients at {HOST}:{supervisor.ports[FRONTENDS[0]]}. Press Ctrl-C to stop.")
    flush_stdout()


def _supervise(supervisor: Supervisor, *, until_stdin_ends: bool) -> Exit:
    """Keep the nodes running until the user stops the cluster."""
    while not REQUEST.is_made and not (until_stdin_ends and _has_stdin_ended()):
        known = len(supervisor.failures)
        supervisor.poll()
        for failure in supervisor.failures[known:]:
            complain(failure)
    return Exit.USAGE if supervisor.failures else Exit.OK


def _has_stdin_ended() -> bool:
    return bool(select.select([0], [], [], 0)[0]) and not os.read(0, 4096)
