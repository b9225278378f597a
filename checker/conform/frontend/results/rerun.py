"""The command line that plays a failed scenario again."""

import os
import shlex
import string
from collections.abc import Iterable
from dataclasses import dataclass
from glob import escape

PROGRAM = ("malachi-model", "conform", "run")


@dataclass(frozen=True, slots=True)
class Rerun:
    """The `conform run` command line of a run, without its selection of scenarios."""

    options: tuple[str, ...] = ()
    """The options that change a scenario's result, or that say where its file is."""
    adapter: tuple[str, ...] = ()
    """The arguments that name the adapter, at the end of the command."""

    def command_for(self, scenario: str) -> str:
        """Return the command line that plays only this scenario."""
        # `--only` takes patterns, and the name of a file may look like one.
        only = ("--only", escape(scenario))
        return shell_command((*PROGRAM, *self.options, *only, *self.adapter))


def shell_command(words: Iterable[str]) -> str:
    """Join words into a shell command on one line, with unprintable characters escaped."""
    return " ".join(
        shlex.quote(each) if each.isprintable() else quote_with_escapes(each) for each in words
    )


def quote_with_escapes(word: str) -> str:
    """Quote a word that has control characters, using the shell's `$'...'` syntax."""
    kept = frozenset(string.printable.encode()) - frozenset(b"\t\n\r\x0b\x0c\\'")
    escapes = (chr(one) if one in kept else f"\\x{one:02x}" for one in os.fsencode(word))
    return f"$'{''.join(escapes)}'"
