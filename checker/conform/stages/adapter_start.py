"""Starts an adapter, reads its first line (the welcome), and explains any failure."""

from malachi_model.checker.conform.frontend.formats.terminal import last_lines
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.transport.channel import ChannelError, StrayOutputError
from malachi_model.checker.conform.transport.messages import Limits, Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import OutOfDateError, StartError
from malachi_model.checker.registry import OPTIONS
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.verdicts import Failed


class WelcomeError(CommandError):
    """Raised when an adapter has started, and its first line is no valid welcome."""

    @property
    def item(self) -> Failed:
        """The failure, for the verdict."""
        return Failed("the welcome", str(self))


def read_welcome(adapter: AdapterSpec, bench: Bench) -> Welcome:
    """Start the adapter if needed, and return its `Welcome`. Raises StartError or WelcomeError."""
    try:
        return bench.welcome()
    except OutOfDateError:
        raise
    except StartError:
        refuse_role_program(adapter, bench.limits)
        raise
    except ChannelError as error:
        refuse_role_program(adapter, bench.limits)
        said = f"{error.outcome}: the adapter {error}"
        if isinstance(error, StrayOutputError) and adapter.argv and not adapter.tcp:
            said += "; standard output is for messages alone: write logs to standard error"
        raise WelcomeError(said, Exit.BROKEN, last_lines(bench.stderr_tail())) from None


def refuse_role_program(adapter: AdapterSpec, limits: Limits) -> None:
    """Raise StartError if a program that gave no welcome turns out to need `--role`."""
    mistake = "conform run without --role"
    can_tell = adapter.argv and adapter.is_installed and mistake in OPTIONS.places()
    if can_tell and (hint := OPTIONS.part(mistake)(adapter, limits)):
        raise StartError(hint) from None


def start_error(error: StartError, after: str = "", code: Exit | None = None) -> CommandError:
    """Return the command error for an adapter that cannot be started, at once or `after` a part."""
    said = f"{after}: {error}" if after else f"{error}; no broker was tested"
    return CommandError(said, code or error.exit_code, last_lines(error.complaints))
