"""Starts an adapter, reads its welcome, explains any failure, and tries it for `conform smoke`."""

from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.checking.mismatches import summarise
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall
from malachi_model.checker.conform.frontend.formats.terminal import last_lines
from malachi_model.checker.conform.frontend.playing.bench import Bench, PlayResult
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenario
from malachi_model.checker.conform.transport.channel import ChannelError, StrayOutputError
from malachi_model.checker.conform.transport.messages import Limits, Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import OutOfDateError, StartError
from malachi_model.checker.registry import OPTIONS
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import say
from malachi_model.checker.support.verdicts import Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import printable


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


FIRST = frozenset({"open", "create_topic"})
"""The calls that `conform smoke` makes to see whether an adapter speaks the protocol."""


def try_first_calls(adapter: AdapterSpec, bench: Bench) -> Item:
    """Greet an adapter and make the first calls. Raises StartError or WelcomeError."""
    name = "the first calls"
    welcome = read_welcome(adapter, bench)
    count = len(welcome.ops & OPERATIONS.keys())
    say(printable(f"{welcome.implementation}: {count} of {len(OPERATIONS)} calls"))
    if missing := sorted(FIRST - welcome.ops):
        return Untested(name, f"the adapter's welcome does not list {', '.join(missing)} in `ops`")
    played = run_smoke_test(bench)
    if played.mismatch is None:
        return Passed(name, played.calls, "call")
    if played.mismatch.outcome == "inconclusive":
        return Untested(name, played.mismatch.text)
    for line in played.mismatch.lines():
        say(printable(line))
    return Failed(name, summarise(played.mismatch))


def run_smoke_test(bench: Bench) -> PlayResult:
    """Run the smoke test: open a frontend and create a topic. Only the replies are checked."""
    name = "core-a-topic-is-created-with-one-range"
    scenario = shipped_scenario(name)
    first = tuple(
        step for step in scenario.steps if isinstance(step, BrokerCall) and step.op in FIRST
    )
    return bench.play(scenario, first, "L1")
