"""Recognises the program of a role that was given in the place of an adapter."""

from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.results.rerun import PROGRAM, shell_command
from malachi_model.checker.conform.transport.channel import ChannelError
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import (
    StartError,
    start_over_pipes,
    start_over_tcp,
)
from malachi_model.extensions.target.model.formats.envelopes import RECEIVED
from malachi_model.extensions.target.roles.under_test.programs import ProgramError, Programs

MOST_START_MS = 10_000
"""A hint is not worth a second long wait for an adapter that hangs."""


def role_hint(adapter: AdapterSpec, limits: Limits) -> str:
    """Return what to run instead if the program answers the handshake of a role, or else nothing.

    The handshake does not say which role a program has, so only its command can suggest one.
    """
    names = " ".join(Path(word).name.lower() for word in adapter.argv)
    role = next((role for role in RECEIVED if role in names), None)
    if not _answers_as(role or "store", adapter, limits):
        return ""
    command = shell_command([*PROGRAM, "--role", role or "ROLE", *adapter.arguments])
    hint = f"this program is a role of the target protocol, not an adapter: run `{command}`"
    return hint if role else f"{hint}, where ROLE is one of {', '.join(RECEIVED)}"


def _answers_as(role: str, adapter: AdapterSpec, limits: Limits) -> bool:
    """Start the program once more, and return whether it completes the handshake of this role."""
    limits = replace(limits, start_ms=min(limits.start_ms, MOST_START_MS))
    # The user has seen the program's output at its first start.
    transport = partial(start_over_tcp, is_quiet=True) if adapter.tcp else start_over_pipes
    start = partial(transport, adapter.argv, limits, adapter.folder)
    with (
        TemporaryDirectory(prefix="malachi-role-", ignore_cleanup_errors=True) as root,
        closing(Programs({role: start}, Path(root))) as programs,
    ):
        try:
            programs.handshake()
        except ChannelError, ProgramError, StartError:
            return False
    return True
