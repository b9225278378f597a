"""Connections to the nodes of a cluster: TLS, the login and its limit, requests and pushes.

`Nodes` is the cluster, and picks a node for each call. A `LiveNode` reconnects when needed, but
stays within the server's limit of logins per minute. A `Connection` matches replies with requests.
A *push* is a frame that the server sends on an open stream without being asked.

The type of an error tells the history whether a call may have taken effect: see `CallError` and its
subclasses.
"""

import asyncio
import os
import re
import ssl
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Literal, NamedTuple

import orjson

from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.observe.histories.anomalies import shorten
from malachi_model.extensions.observe.live import frames
from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.frames import ApiKey, Fields, FrameError
from malachi_model.extensions.observe.live.waiting_calls import USUAL_WAITING, WaitingCalls

PASSWORD = "MALACHI_PASSWORD"  # noqa: S105 - the name of the variable
LOGIN_BYTES, FRAME_BYTES = 1 << 16, 32 << 20
"""The size limits for the reply to a login and for any other frame. Pages are far smaller."""
LOGIN_WINDOW = 61.0
"""The period, in seconds, over which the server limits logins: a minute, plus a margin.

The margin of one second allows for network delay.
"""
RETRY_SECONDS, BUSY_SECONDS = 0.25, 5.0
"""The seconds to wait before reconnecting: after a failure, and after a node says it is busy."""
BUSY = frozenset({"rate_limit_exceeded", "connection_limit_exceeded", "global_limit_exceeded"})
"""The login errors that mean that the node is busy. Only these logins are retried."""
TLS_ALERT = b"\x15\x03"
"""How a TLS alert begins. A node that wants TLS answers a plain request with one."""
ADVICE: Mapping[str, str] = {
    "invalid_credentials": f"check --user and {PASSWORD}",
    "account_locked": "wait until the lock ends, by default 5 minutes",
    "rate_limit_exceeded": "wait a minute",
    "connection_limit_exceeded": "close other clients, or raise the node's limit",
    "mtls_auth_disabled": f"give --user and {PASSWORD}",
}
UNTRUSTED: Mapping[int, str] = {
    **dict.fromkeys((2, 18, 19, 20, 21), "give the CA that signed it with --ca"),
    **dict.fromkeys((9, 10), "check its dates, those of its CA, and this machine's clock"),
    **dict.fromkeys((62, 64), "give the name that it has with --server-name"),
}
"""Advice on a node's certificate, by OpenSSL's verification code (`X509_V_ERR_...`)."""
ABOUT_CERTIFICATE = re.compile(r"alert .*(certificate|unknown ca|access denied|decrypt error)")
"""Matches the TLS alerts with which a server refuses a client certificate, or the lack of one."""
CLOSED = "the connection was closed"
SHUT_DOWN = "the node shuts down"
JSON_OBJECT = b'{"'
"""How a line of JSON begins. Read as a frame's length, that would be far above any limit."""
HANG_UPS = (CLOSED, "connection reset by peer", "broken pipe")
Lane = Literal["writes", "reads"]
"""Selects one of the two connections to a node: one for writes, and one for reads.

They are separate because a server stops reading a connection while a stream on it has too many
unacknowledged appends.
"""
OnPush = Callable[[Fields | None], None]
"""A callback for each frame that the server pushes on a stream. It gets None on a failure."""


class CallError(Exception):
    """Raised when a call fails; the call may still have taken effect."""


class UnsentError(CallError):
    """Raised when a call could not be sent, and so had no effect."""


class RefusedError(CallError):
    """Raised when the server answers a call with an error."""

    @property
    def word(self) -> str:
        """Return the first word of the server's error, such as `sealed`."""
        return frames.error_word(str(self))


class Address(NamedTuple):
    """The host and port on which a node listens."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True)
class Access:
    """The credentials and connection settings for the nodes."""

    user: str | None
    """The user name; None if the client certificate names the user."""
    password: str = field(repr=False)
    tls: ssl.SSLContext | None = None
    server_name: str | None = None
    mapped: Mapping[Address, Address] = field(default_factory=dict)
    """The address at which we reach each address that the cluster advertises (`--map`)."""
    timeout: float = 10
    logins: int = 10
    """The number of logins that a node allows per minute."""
    cert: Path | None = None
    """The file of the client certificate in `tls`."""

    def redact(self, text: str) -> str:
        """Make a server's or a command's output safe to print: mask the password and shorten it."""
        return shorten(self.mask(text))

    def mask(self, text: str) -> str:
        """Return a text with stars in place of the password."""
        if not self.password:
            return text
        # Output is decoded as UTF-8, whereas the environment is decoded as the locale says.
        echoed = self.password.encode(errors="surrogateescape").decode(errors="backslashreplace")
        return text.replace(self.password, "***").replace(echoed, "***")


class Connection:
    """One connection to a node. Requests may overlap: replies are matched by correlation id."""

    def __init__(
        self, node: LiveNode, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._node, self._writer = node, writer
        self._correlation = 0
        self._waiting: dict[int, tuple[ApiKey, asyncio.Future[Fields], OnPush | None]] = {}
        """For each pending request by correlation id: its API key, its reply, its push callback."""
        self._streams: dict[int, OnPush] = {}
        self._frame_limit = LOGIN_BYTES
        self.is_logged_in = False
        self.ended = ""
        """Why the connection was closed; empty while it is open."""
        self._listener = asyncio.create_task(self._listen(reader))

    def send(
        self, key: ApiKey, fields: Fields, on_push: OnPush | None = None
    ) -> asyncio.Future[Fields]:
        """Send a request and return a future for its reply; `on_push` gets a stream's pushes."""
        if self.ended:
            raise UnsentError(self.ended)
        self._correlation += 1
        answer: asyncio.Future[Fields] = asyncio.get_running_loop().create_future()
        self._waiting[self._correlation] = key, answer, on_push
        correlation = self._correlation
        answer.add_done_callback(lambda _: self._waiting.pop(correlation))
        self._writer.write(frames.request_frame(key, correlation, fields))
        return answer

    async def wait(self, answer: asyncio.Future[Fields]) -> Fields:
        """Wait for a reply and return it. Raises CallError; a timeout closes the connection."""
        seconds = self._node.access.timeout
        silent = f"no answer in {seconds:g} s"
        timer = asyncio.get_running_loop().call_later(seconds, self.close, silent)
        try:
            return await answer
        finally:
            timer.cancel()

    async def ask(self, key: ApiKey, on_push: OnPush | None = None, /, **fields: object) -> Fields:
        """Send a request and return its answer. Raises CallError."""
        return await self.wait(self.send(key, fields, on_push))

    def unsubscribe(self, on_push: OnPush) -> None:
        """Stop passing a stream's pushed frames to the callback `on_push`."""
        self._streams = {own: each for own, each in self._streams.items() if each != on_push}

    def close(self, why: str) -> None:
        """Close the connection, fail its pending calls and streams, and delay reconnecting."""
        if self.ended:
            return
        self.ended = why
        self._node.back_off(RETRY_SECONDS, why)
        self._writer.transport.abort()
        self._listener.cancel()
        for _, answer, _ in self._waiting.values():
            if not answer.done():
                answer.set_exception(CallError(why))
        for on_push in self._streams.values():
            on_push(None)

    async def _listen(self, reader: asyncio.StreamReader) -> None:
        """Read and handle frames until the connection ends; an unreadable frame ends the run."""
        head = b""
        try:
            while True:
                head = await reader.readexactly(frames.LENGTH.size)
                if head.startswith(JSON_OBJECT) and await _is_goodbye(head, reader):
                    self.close(SHUT_DOWN)
                    return
                if (size := int.from_bytes(head)) > self._frame_limit:
                    raise FrameError(f"it would have {size:,} bytes")  # noqa: TRY301 - handled like other bad frames
                frame = await reader.readexactly(size)
                self._handle_frame(*frames.split_frame(frames.RESPONSE, frame))
                self._frame_limit = FRAME_BYTES
        except FrameError as error:
            if head.startswith(TLS_ALERT):
                self._node.end_run("wants TLS: add --tls")
            else:
                said = f"sends a frame that is not of Malachi's protocol ({error})"
                self._node.end_run(f"{said}: is this the client port of a node?")
            self.close("the answer was unreadable")
        except (asyncio.IncompleteReadError, OSError) as error:
            self.close(describe_error(error))

    def _handle_frame(self, correlation: int, code: int, payload: bytes) -> None:
        """Pass a frame to the request or stream that awaits it; raise FrameError if invalid."""
        # The code is 0 for success and 1 for an error. Only an error may have correlation id 0,
        # which means that it concerns the whole connection.
        if code > 1 or correlation > self._correlation or not (code or correlation):
            raise FrameError("it answers no request")
        key, answer, on_push = self._waiting.get(correlation, (ApiKey.AUTH, None, None))
        is_awaited = answer is not None and not answer.done()
        if code:
            reason = frames.decode_payload(frames.ERROR, payload)["reason"] or "nil"
            self._handle_error(correlation, RefusedError(reason), answer if is_awaited else None)
        elif answer is not None and is_awaited:
            answer.set_result(frames.decode_payload(frames.LAYOUTS[key][1], payload))
            if on_push is not None:
                self._streams[correlation] = on_push
        elif correlation in self._streams:
            self._streams[correlation](frames.decode_payload(frames.PUSH, payload))

    def _handle_error(
        self, correlation: int, error: RefusedError, answer: asyncio.Future[Fields] | None
    ) -> None:
        """Pass an error to its request or stream; some errors end the connection or the run."""
        if error.word == "permission_denied":
            self._node.end_run("answers permission_denied: the user needs `produce` and `consume`")
        if answer is not None:
            answer.set_exception(error)
        elif correlation in self._streams:
            self._streams.pop(correlation)(None)
        elif not correlation:
            self.close(self._node.access.redact(str(error)))


async def _is_goodbye(head: bytes, reader: asyncio.StreamReader) -> bool:
    """Read the rest of a line of JSON, and return whether it announces the node's shutdown.

    A node that stops gracefully writes such a line to each client, without a length before it.
    """
    try:
        line = orjson.loads(head + await reader.readline())
    except ValueError:  # it is no JSON, or longer than the reader's buffer
        return False
    return line.get("shutdown") is True


class LiveNode:
    """One node of the tested cluster, and the connections to it."""

    def __init__(self, nodes: Nodes, address: Address, certified: str) -> None:
        self._nodes, self.access = nodes, nodes.access
        self.address, self.name = address, str(address)
        self._tls_name = nodes.access.server_name or certified
        self._connections: dict[Lane, Connection] = {}
        self._logins: deque[float] = deque(maxlen=nodes.access.logins)
        """The times of the latest logins, as many as the node allows per minute."""
        self._lock = asyncio.Lock()
        self._backoff_until, self._backoff_reason = 0.0, ""
        self.calls = WaitingCalls()

    @property
    def next_login_at(self) -> float:
        """The earliest time at which another login may be sent to this node."""
        is_full = len(self._logins) == self._logins.maxlen
        return max(self._backoff_until, self._logins[0] + LOGIN_WINDOW if is_full else 0)

    @property
    def is_backing_off(self) -> bool:
        """Whether a connection has ended, and a new login is under way or not yet allowed."""
        are_all_open = not any(each.ended for each in self._connections.values())
        return not are_all_open and (self._lock.locked() or self.next_login_at > monotonic())

    @property
    def open_connection(self) -> Connection | None:
        """The connection for reads, if it is open and logged in."""
        found = self._connections.get("reads")
        return found if found and found.is_logged_in and not found.ended else None

    def back_off(self, seconds: float, why: str) -> None:
        """Block new connections to this node for at least `seconds`, and keep the reason `why`."""
        self._backoff_until = max(self._backoff_until, monotonic() + seconds)
        self._backoff_reason = why

    def end_run(self, why: str) -> None:
        """End the run for a problem that the user must fix. Only the first one is reported."""
        self._nodes.trouble = self._nodes.trouble or f"{self.name} {why}"

    async def connection(self, lane: Lane) -> Connection:
        """Return the connection for reads or writes, logging in if needed. Raises UnsentError."""
        existing = self._connections.get(lane)
        if existing is not None and not existing.ended and not self._lock.locked():
            return existing
        async with self._lock:  # one login at a time, so that a wrong password is sent once
            if lane not in self._connections or self._connections[lane].ended:
                await self._connect(lane)
        return self._connections[lane]

    async def ask(self, key: ApiKey, /, **fields: object) -> Fields:
        """Send a request over the connection for reads, and return its answer."""
        return await (await self.connection("reads")).ask(key, **fields)

    async def _connect(self, lane: Lane) -> None:
        """Connect and log in, or raise UnsentError. A failure may delay logins or end the run."""
        access = self.access
        if self._nodes.trouble:
            raise UnsentError("the run has ended")
        if monotonic() < self.next_login_at:
            is_limited = self.next_login_at > self._backoff_until
            raise UnsentError(
                f"{access.logins} logins a minute are used" if is_limited else self._backoff_reason
            )
        try:
            async with asyncio.timeout(access.timeout):
                streams = await asyncio.open_connection(
                    *self.address, ssl=access.tls, server_hostname=access.tls and self._tls_name
                )
        except (OSError, ValueError) as error:
            self.back_off(RETRY_SECONDS, describe_error(error))
            raise UnsentError(self._backoff_reason) from error
        self._logins.append(monotonic())
        connection = self._connections[lane] = Connection(self, *streams)
        key = ApiKey.MTLS_AUTH if access.user is None else ApiKey.AUTH
        try:
            await connection.ask(key, user=access.user, password=access.password)
        except CallError as error:
            connection.close(access.redact(str(error)))
            if isinstance(error, RefusedError) and error.word in BUSY:
                self.back_off(BUSY_SECONDS, error.word)
            elif isinstance(error, RefusedError):
                self.end_run(self._explain_failure(error))
            raise UnsentError(connection.ended) from error
        connection.is_logged_in = True

    async def check_login(self, advice: str = "check the address, and that the node runs") -> None:
        """Check that the node accepts a login. Raises CommandError with advice if it does not."""
        try:
            await self.connection("reads")
        except UnsentError as error:
            said = f"{self.name} {self._explain_failure(error.__cause__ or error, advice)}"
            raise CommandError(self._nodes.trouble or said) from None

    def _explain_failure(self, error: BaseException, advice: str = "") -> str:
        """Return why a connection or a login failed, and what to do."""
        reason, is_plain = self.access.redact(describe_error(error)), self.access.tls is None
        if isinstance(error, RefusedError) or reason in BUSY:
            word = frames.error_word(str(error))
            return f"refuses the login with {reason}: {ADVICE.get(word, 'see its log')}"
        if isinstance(error, ssl.SSLCertVerificationError):
            advice = UNTRUSTED.get(error.verify_code, "it, or its CA, has to be issued again")
            return f"has a certificate that fails the check ({reason}): {advice}"
        if not is_plain and (why := self._tls_refusal(error, reason)):
            return why
        if isinstance(error, CallError):
            lacking = " It may want --tls" if is_plain else ""
            return f"does not answer the login ({reason}): is it Malachi?{lacking}"
        return f"cannot be reached ({reason}): {advice}"

    def _tls_refusal(self, error: BaseException, reason: str) -> str:
        """Return why the node broke off a TLS connection, and what to do; empty if it did not.

        A node may refuse a client certificate without an alert. It then hangs up: with TLS 1.3
        after the handshake, and with TLS 1.2 during it, like a node that has no TLS.
        """
        cert = self.access.cert
        is_in_handshake = isinstance(error, ssl.SSLError | ConnectionResetError)
        check = "check its dates, and that the node trusts its CA"
        if ABOUT_CERTIFICATE.search(reason):
            if cert:
                return f"rejects the client certificate {cert} ({reason}): {check}"
            return f"wants a client certificate ({reason}): give --cert"
        guess = f"rejected the client certificate {cert}" if cert else "expected --cert"
        if is_in_handshake:
            if reason in HANG_UPS or "handshake failure" in reason:
                return f"ends the TLS handshake ({reason}): it has no TLS, or it {guess}"
            advice = "see its log" if "alert" in reason else "leave out --tls if the node has none"
            return f"fails the TLS handshake ({reason}): {advice}"
        if reason in HANG_UPS:
            message = f"hangs up after the TLS handshake: it probably {guess}"
            return f"{message}; {check}" if cert else message
        return ""

    def close(self) -> None:
        """Close the connections to this node."""
        for each in self._connections.values():
            each.close("the run has ended")


class Nodes:
    """The nodes of a cluster."""

    def __init__(self, addresses: Sequence[Address], access: Access) -> None:
        self.access = access
        self.trouble = ""
        """Why the run cannot continue, such as a refused password. Once set, no login is tried."""
        self.known: dict[Address, LiveNode] = {}
        self.in_use = list(dict.fromkeys(map(self.node_at, addresses)))
        self.chosen: LiveNode | None = None
        """The node that gets every call which may go to any node; None to take turns."""
        self._turns = count()

    def node_at(self, address: Address) -> LiveNode:
        """Return the node at an address, translated by `--map`; add the node if it is new."""
        target = self.access.mapped.get(address, address)
        if target not in self.known:
            self.known[target] = LiveNode(self, target, address.host)
        return self.known[target]

    def next_node(self, *, may_probe: bool = False, failing: Collection[LiveNode] = ()) -> LiveNode:
        """Pick the node that is likeliest to answer. Nodes that are equally likely take turns.

        With `may_probe`, a silent node is picked now and then. The nodes in `failing` have just
        failed a call.
        """
        if self.chosen is not None:
            return self.chosen
        longest_untried = sorted(self.in_use, key=lambda node: node.calls.last_tried)
        if all(node.calls.is_silent for node in self.in_use):
            return longest_untried[0]
        if may_probe:
            for node in longest_untried:
                if node.calls.claim_probe():
                    return node

        def doubts(node: LiveNode) -> tuple[bool, bool, int]:
            """Return what speaks against a node. Silence costs a client more than a refusal."""
            has_failed = node.is_backing_off or node in failing
            return node.calls.is_silent, has_failed, max(USUAL_WAITING, len(node.calls.unanswered))

        ranks = {node: doubts(node) for node in self.in_use}
        best = [node for node in self.in_use if ranks[node] == min(ranks.values())]
        return best[next(self._turns) % len(best)]

    def close(self) -> None:
        """Close every connection."""
        for each in self.known.values():
            each.close()


def describe_error(error: BaseException) -> str:
    """Return a short description of a connection error."""
    match error:
        case ssl.SSLCertVerificationError():
            return error.verify_message
        case ssl.SSLError():
            return (error.reason or "TLS failed").lower().replace("_", " ")
        case TimeoutError():
            return "no connection in time"
        case OSError(errno=int(number)) if number > 0:
            return os.strerror(number).lower()
        case asyncio.IncompleteReadError():
            return CLOSED
        case _:
            return getattr(error, "strerror", None) or str(error) or CLOSED
