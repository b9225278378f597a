"""The options of `conform run --role`, and the programs that they name."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from malachi_model.checker.commands.options import split_command
from malachi_model.checker.conform.frontend.results.rerun import shell_command
from malachi_model.checker.conform.frontend.selection import name_matches
from malachi_model.checker.conform.transport.channel import ChannelError
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import (
    StartError,
    start_over_pipes,
    start_over_tcp,
)
from malachi_model.checker.support.exits import CommandError, unknown_name
from malachi_model.extensions.target.commands import role_durability
from malachi_model.extensions.target.model.formats.envelopes import RECEIVED
from malachi_model.extensions.target.roles.durability import fault_injection as durability
from malachi_model.extensions.target.roles.durability.workloads import WORKLOADS
from malachi_model.extensions.target.roles.under_test.programs import (
    Process,
)
from malachi_model.extensions.target.roles.under_test.serving import RoleServer


@dataclass(frozen=True, slots=True)
class RoleOptions:
    """The options of `conform run` that apply to a role."""

    role: str | None
    argv: tuple[str, ...]
    programs: tuple[str, ...]
    """Each as `ROLE=COMMAND`."""
    reference: bool
    only: tuple[str, ...]
    files: tuple[Path, ...]
    walks: int | None
    seed: int | None
    no_shrink: bool
    save: Path | None
    junit_path: Path | None
    markdown_path: Path | None
    transcript_path: Path | None
    start_ms: int
    turn_ms: int
    tcp: bool
    require_durability: bool

    @property
    def limits(self) -> Limits:
        """The time limits of each process."""
        return replace(Limits(), start_ms=self.start_ms, turn_ms=self.turn_ms)

    def commands(self) -> dict[str, Sequence[str]]:
        """Return the command of each role that is tested. That of the reference is empty."""
        if self.role is None and (self.reference or self.argv):
            said = "--program takes its command in one word, as in --program 'store=node store.js'"
            raise CommandError(f"a PROGRAM or --reference needs --role; {said}")
        if self.role is not None and self.reference == bool(self.argv):
            raise CommandError("with --role, give either a PROGRAM after --, or --reference")
        commands: dict[str, Sequence[str]] = {} if self.role is None else {self.role: self.argv}
        for role, argv in map(read_program, self.programs):
            if role in commands:
                raise CommandError(f"two programs are given for the {role}: leave one out")
            commands[role] = argv
        if self.tcp and not any(commands.values()):
            raise CommandError("--tcp needs a PROGRAM: the reference runs inside the harness")
        return commands

    def starters(self) -> dict[str, Callable[[], Process]]:
        """Return the function that starts one process, for each role that is tested."""
        start = start_role_over_tcp if self.tcp else start_over_pipes
        return {
            role: partial(start, argv, self.limits) if argv else partial(RoleServer, role)
            for role, argv in self.commands().items()
        }

    def storing_commands(self) -> dict[str, Sequence[str]]:
        """Return the commands whose durability can be tested: those of a store and of a vnode."""
        return {role: argv for role, argv in self.commands().items() if argv and role in WORKLOADS}

    def durability_names(self) -> list[str]:
        """Return the selected runs of durability."""
        is_other_selection = not self.only and (self.walks is not None or self.seed is not None)
        if self.files or is_other_selection or not self.storing_commands():
            return []
        return [name for name in durability.NAMES if name_matches(name, self.only)]

    def command(self, *selection: str) -> str:
        """Return the command that tests the same programs in some runs."""
        words, program = ["malachi-model", "conform", "run"], []
        if self.role is not None:
            words += ["--role", self.role]
            program = ["--reference"] if self.reference else ["--", *self.argv]
        for each in self.programs:
            words += ["--program", each]
        words += selection
        if self.tcp:
            words.append("--tcp")
        if self.require_durability:
            words.append(role_durability.STRICT)
        # Whether a program hangs depends on these limits.
        if self.start_ms != Limits().start_ms:
            words += ["--start-ms", str(self.start_ms)]
        if self.turn_ms != Limits().turn_ms:
            words += ["--turn-ms", str(self.turn_ms)]
        return shell_command([*words, *program])


def start_role_over_tcp(argv: Sequence[str], limits: Limits) -> Process:
    """Start a process, and wait until it connects. Raises StartError."""
    try:
        return start_over_tcp(argv, limits)
    except ChannelError as error:
        raise StartError(f"the program did not start: it {error}") from None


def read_program(given: str) -> tuple[str, list[str]]:
    """Return the role and the words of the command in a `--program`."""
    role, _, command = given.partition("=")
    argv = split_command(command, f"--program {given}")
    if not argv:
        raise CommandError(f"--program {given}: write ROLE=COMMAND, as in 'store=node store.js'")
    if role not in RECEIVED:
        raise unknown_name("role", role, list(RECEIVED), "malachi-model conform run --help")
    return role, argv
