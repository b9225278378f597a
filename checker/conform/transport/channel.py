"""The interface and the errors of a channel, the connection to an adapter.

The harness and the adapter alternate: each sends one message and waits for the other's.

For example, the harness sends the call `produce`, the adapter requests an append, the harness
answers that request, and the adapter replies to the call. All that is one `exchange`.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Literal, Protocol

from malachi_model.checker.conform.transport.messages import Message
from malachi_model.checker.json_codecs.terms import to_json_line
from malachi_model.checker.support.rule_errors import as_rule_error

AnswerFun = Callable[[Message], Message]
"""A function that returns the harness's answer when the adapter requests an effect.

An effect is a command, an append, a read or a policy lookup.
"""


Fault = Literal["error/exit", "error/timeout", "error/protocol"]


class ChannelError(Exception):
    """Raised when an adapter exits, times out or sends an invalid message."""

    def __init__(self, outcome: Fault, text: str) -> None:
        super().__init__(text)
        self.outcome: Fault = outcome


class StrayOutputError(ChannelError):
    """Raised for a line that was hardly meant as a message, such as one of a log."""


class Channel(Protocol):
    """A connection to an adapter. The two sides alternate, with one message each."""

    def exchange(self, message: Message, answer: AnswerFun | None = None) -> Message:
        """Send a message, answer the adapter's requests, and return its final reply."""

    def close(self) -> None:
        """Close the channel and stop any process that was started for it."""

    def stderr_tail(self) -> bytes:
        """Return the end of what the adapter wrote on standard error."""


class PythonAdapter(Protocol):
    """The interface of an adapter that is written in Python."""

    def handle(self, message: Message, effect: AnswerFun) -> Message | None:
        """Handle a message from the harness and return the reply, or None for `bye`.

        To send a command, append, read or look up a policy, the adapter calls `effect`.
        """


class InProcess:
    """A channel that calls a Python adapter directly, in this process."""

    def __init__(self, adapter: PythonAdapter, effects: int = 10_000) -> None:
        self._adapter = adapter
        self._effects = effects

    def exchange(self, message: Message, answer: AnswerFun | None = None) -> Message:
        """Pass a message to the adapter, answer its requests, and return its reply."""
        asked = 0

        def ask(effect: Message) -> Message:
            """Answer one request of the adapter; raise ChannelError if it may not send it."""
            nonlocal asked
            asked += 1
            if answer is None or asked > self._effects:
                why = forbidden_request_message(asked, answer is not None)
                raise ChannelError("error/protocol", why)
            return answer(effect)

        try:
            reply = self._adapter.handle(message, ask)
        except ChannelError:
            raise
        except Exception as error:
            if (rule := as_rule_error(error)) is not None:
                raise rule from error
            reason = f"the adapter raised {type(error).__name__}: {error}"
            raise ChannelError("error/exit", reason) from error
        if reply is None:
            raise ChannelError("error/exit", "the adapter answered nothing")
        return reply

    def close(self) -> None:
        """Do nothing: there is no process to stop."""

    def stderr_tail(self) -> bytes:
        """Return no bytes: an in-process adapter has no standard error of its own."""
        return b""


def forbidden_request_message(asked: int, is_call: bool) -> str:
    """Return the error message for too many requests in a call, or for one outside any call."""
    if is_call:
        return f"asked for {asked:,} effects in one call"
    return "asked for an effect outside a call"


Line = tuple[str, Message]
"""A message with its sender: `>` for the harness, `<` for the adapter."""


@dataclass(slots=True)
class RecordingChannel:
    """A channel that records every message that passes through another channel."""

    channel: Channel
    lines: list[Line] = field(default_factory=list)

    def exchange(self, message: Message, answer: AnswerFun | None = None) -> Message:
        """Send a message through the wrapped channel, and record it and all that follow."""
        self.lines.append((">", message))
        kept = None if answer is None else partial(self._record_answer, answer)
        received = self.channel.exchange(message, kept)
        self.lines.append(("<", received))
        return received

    def close(self) -> None:
        """Close the wrapped channel."""
        self.channel.close()

    def stderr_tail(self) -> bytes:
        """Return the end of what the adapter wrote on standard error."""
        return self.channel.stderr_tail()

    def _record_answer(self, answer: AnswerFun, effect: Message) -> Message:
        self.lines.append(("<", effect))
        answered = answer(effect)
        self.lines.append((">", answered))
        return answered


def format_transcript(lines: Iterable[Line]) -> bytes:
    """Format recorded messages for a transcript file: one line each, with sender and JSON."""
    return b"".join(who.encode() + b" " + to_json_line(message) for who, message in lines)
