"""Carries out `conform live` and `conform demo-server`: checks the options, runs, and reports."""

import asyncio
import os
import re
import signal
import ssl
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from math import ceil
from pathlib import Path
from secrets import token_urlsafe
from tempfile import TemporaryDirectory
from typing import BinaryIO, NoReturn

from malachi_model.checker.commands.options import Format
from malachi_model.checker.observe.live import live_page, live_report, live_run
from malachi_model.checker.observe.live.connections import PASSWORD, Access, Address, describe_error
from malachi_model.checker.observe.live.demo import servers
from malachi_model.checker.observe.live.fault_commands import read_plan
from malachi_model.checker.observe.live.history_recorder import safe_text
from malachi_model.checker.observe.live.live_run import LiveSettings, RunFacts, Watcher
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.processes import REQUEST, handle_signal
from malachi_model.checker.support.wording import printable

ADDRESS = re.compile(r"(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9_.-]{1,253})):([0-9]{1,5})")
PORTS = range(1, 1 << 16)
DEMO = LiveSettings(seconds=10, rate=300, patience=10)
DEMO_LOGINS = 10**6
ROLL_MS = 3000
"""The age in milliseconds at which `conform demo-server` closes a segment.

It is long, because each new segment makes the routes of a slow client of protocol G3 stale.
"""
LONGEST_TEXT = 1000
"""The maximum length of `--text`. A reply with records of all ranges must fit into one frame."""
OTHER_SIGNALS = (
    *("SIGCHLD", "SIGCONT", "SIGINFO", "SIGURG", "SIGWINCH", "SIGTSTP", "SIGTTIN", "SIGTTOU"),
    *("SIGKILL", "SIGSTOP", "SIGBUS", "SIGFPE", "SIGILL", "SIGSEGV", "SIGSYS", "SIGTRAP"),
)
"""The signals that do not end a process, that cannot be caught, or that mean it has crashed."""
Run = Callable[[BinaryIO, Watcher], Awaitable[RunFacts]]


@dataclass(frozen=True, slots=True)
class LiveOptions:
    """The command-line options of `conform live`."""

    addresses: tuple[str, ...]
    seconds: float | None
    rate: int | None
    faults: Path | None
    seed: int
    text: str
    user: str | None
    tls: bool
    ca: Path | None
    cert: Path | None
    key: Path | None
    server_name: str | None
    maps: tuple[str, ...]
    logins: int
    timeout: float
    patience: float | None
    demo: bool
    generation: str | None
    wrong: str | None
    out: Path
    junit: Path | None
    markdown: Path | None
    form: Format
    retention: float | None = None

    def check_consistency(self) -> None:
        """Raise CommandError for options that do not go together, or too long a --text."""
        if self.demo == bool(self.addresses):
            raise CommandError("give either the HOST:PORT of one or more nodes, or --demo")
        of_tls = {
            "ca": self.ca,
            "cert": self.cert,
            "key": self.key,
            "server-name": self.server_name,
        }
        of_nodes = {"user": self.user, "map": self.maps, "faults": self.faults, **of_tls}
        for options, is_allowed, why in (
            (of_nodes, not self.demo, "is not for --demo"),
            ({"generation": self.generation, "wrong": self.wrong}, self.demo, "needs --demo"),
            (of_tls, self.tls, "needs --tls"),
            ({"key": self.key}, self.cert, "needs --cert"),
        ):
            for name in (name for name, value in options.items() if value and not is_allowed):
                raise CommandError(f"--{name} {why}")
        if len(self.text) > LONGEST_TEXT:
            raise CommandError(f"--text may have at most {LONGEST_TEXT:,} characters")

    def demo_name(self) -> str:
        """Return what the report calls the demo cluster, or an empty string without --demo."""
        defect = f" with the defect {self.wrong}" if self.wrong else ""
        return f"the demo{defect}{' over TLS' if self.tls else ''}" if self.demo else ""

    def run_settings(self) -> LiveSettings:
        """Return the run's settings, with defaults and the fault plan. Raises CommandError."""
        default = DEMO if self.demo else LiveSettings()
        return LiveSettings(
            seconds=self.seconds or default.seconds,
            rate=default.rate if self.rate is None else self.rate,
            seed=self.seed,
            patience=self.patience or default.patience,
            text=safe_text(self.text),
            plan=read_plan(self.faults) if self.faults else None,
            awaits_faults=self.demo or self.seconds is None,
            retention=self.retention,
        )

    def node_access(self) -> Access:
        """Return the credentials and connection settings for the nodes. Raises CommandError."""
        if self.user is None and self.cert is None:
            raise CommandError(f"a login is needed: give --user and set {PASSWORD}, or give --cert")
        mapped = {}
        for advertised, _, reached in (each.partition("=") for each in self.maps):
            mapped[parse_address(advertised, "--map")] = parse_address(reached, "--map")
        tls = client_tls_context(self.ca, self.cert, self.key) if self.tls else None
        password = "" if self.user is None else password_from_env()
        limits = self.timeout, self.logins
        return Access(self.user, password, tls, self.server_name, mapped, *limits, self.cert)


def parse_address(text: str, where: str = "an address") -> Address:
    """Parse `HOST:PORT`. The error hides a text with `@`, which may contain a password."""
    found = ADDRESS.fullmatch(text)
    if found is None or int(found[3]) not in PORTS:
        shown = "..." if "@" in text else text[:80]
        raise CommandError(f"{where} has {shown!r}: write HOST:PORT, such as node1:4040")
    return Address(found[1] or found[2], int(found[3]))


def password_from_env() -> str:
    """Return the password for --user from the environment; raise CommandError if it is unset."""
    if not os.environ.get(PASSWORD):
        raise CommandError(f"--user needs the password in the environment variable {PASSWORD}")
    return os.environ[PASSWORD]


def client_tls_context(
    ca: Path | None, cert: Path | None = None, key: Path | None = None
) -> ssl.SSLContext:
    """Return a TLS context that verifies servers and presents any `cert`. Raises CommandError."""
    try:
        context = ssl.create_default_context(cafile=ca)
    except OSError as error:
        raise CommandError(f"{ca} is not a certificate in PEM ({describe_error(error)})") from None
    # The default differs between Pythons: 3.13 refuses a CA without a key usage, and 3.11 refuses
    # an intermediate CA in --ca. Chain, dates and host name are checked in any case.
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    return load_certificate(context, cert, key) if cert else context


def load_certificate(context: ssl.SSLContext, cert: Path, key: Path | None) -> ssl.SSLContext:
    """Load a certificate into a TLS context and return the context. Raises CommandError."""

    def refuse_passphrase() -> NoReturn:
        """Raise CommandError because the key needs a passphrase."""
        raise CommandError(f"{key or cert} has a passphrase: give a key without one")

    try:
        context.load_cert_chain(cert, key, refuse_passphrase)
    except OSError as error:
        said = f"{cert} and {key or 'the key in it'} are not a certificate and its key in PEM"
        raise CommandError(f"{said} ({describe_error(error)})") from None
    return context


def server_tls_context(cert: Path, key: Path | None) -> ssl.SSLContext:
    """Return the TLS context of a demo node. Raises CommandError."""
    return load_certificate(ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), cert, key)


def run_live_test(asked: LiveOptions) -> Exit:
    """Test a live cluster or the demo with clients, judge their history, and write the reports."""
    asked.check_consistency()
    settings = asked.run_settings()
    run: Run = partial(_test_demo, asked, settings)
    if not asked.demo:
        addresses = list(map(parse_address, asked.addresses))
        run = partial(live_run.run_live, addresses, asked.node_access(), settings)
    for each in filter(None, (asked.junit, asked.markdown)):
        if not each.parent.is_dir():
            raise CommandError(f"{each} cannot be written: there is no folder {each.parent}")
    history = output.make_folder(asked.out) / f"{settings.topic}.jsonl"
    with REQUEST:
        with _signals_as_interrupts():
            ran = _run_and_record(run, history)
        result = live_report.judge_run(ran, history, asked.demo_name())
        _write_reports(asked, result)
    if ran.problems:
        raise CommandError("; ".join(ran.problems), result.exit)
    return result.exit


@contextmanager
def _signals_as_interrupts() -> Iterator[None]:
    """Treat each signal that would end the process as Ctrl-C, so injected faults get undone."""
    numbers = signal.valid_signals() - {getattr(signal, name, None) for name in OTHER_SIGNALS}
    fatal = [each for each in numbers if signal.getsignal(each) is signal.SIG_DFL]
    for each in fatal:
        signal.signal(each, handle_signal)
    try:
        yield
    finally:
        for each in fatal:
            signal.signal(each, signal.SIG_DFL)


def _run_and_record(run: Run, history: Path) -> RunFacts:
    """Perform the run while it writes the file `history`, which is removed if it stays empty."""

    async def run_with_progress(file: BinaryIO) -> RunFacts:
        """Perform the run, and show its progress line."""
        with output.progress_line() as show:
            return await run(file, Watcher(show or (lambda _: None), complain, _is_interrupted))

    try:
        with history.open("wb") as file:
            return asyncio.run(run_with_progress(file))
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None
    except OSError as error:
        raise CommandError(f"{history} cannot be written: {error.strerror or error}") from None
    finally:
        if history.exists() and not history.stat().st_size:
            history.unlink()


def _is_interrupted() -> bool:
    """Return whether the user has asked to stop, with Ctrl-C or another signal."""
    return REQUEST.is_made


async def _test_demo(
    asked: LiveOptions, settings: LiveSettings, file: BinaryIO, watcher: Watcher
) -> RunFacts:
    """Start a demo cluster, and run the test against it."""
    access = Access("demo", token_urlsafe(), timeout=asked.timeout, logins=DEMO_LOGINS)
    login = "demo", access.password
    generation = (asked.generation or "G3").upper()
    wanted = servers.DemoSettings(generation, asked.wrong, login, seed=asked.seed)
    if asked.retention is not None:
        wanted = replace(wanted, retention_ms=ceil(asked.retention * 1000))
    if asked.tls:
        with TemporaryDirectory() as folder:
            cert, key = servers.make_certificate(Path(folder))
            access = replace(access, tls=client_tls_context(cert))
            wanted = replace(wanted, tls=server_tls_context(cert, key))
    async with servers.running_demo(wanted) as demo:
        settings = replace(settings, plan=demo.fault_plan(settings.seconds))
        return await live_run.run_live(demo.addresses, access, settings, file, watcher)


def _write_reports(asked: LiveOptions, result: live_report.LiveResult) -> None:
    """Print the result, and write each requested report file."""
    if asked.form == "json":
        output.write_json("conform-live", live_report.json_report(result))
    else:
        is_in_action = os.environ.get("GITHUB_ACTIONS") == "true"
        for line in live_report.github_annotations(result) if is_in_action else ():
            output.say(printable(line))
        for line in live_report.report_lines(result):
            output.say("\n".join(live_report.wrap_line(printable(line))))
    for path, text in (
        (result.page, live_page.html_report),
        (asked.junit, live_report.junit_report),
        (asked.markdown, live_report.markdown_report),
    ):
        if path is not None:
            output.write_file(path, text(result))


def serve_demo(
    port: int,
    generation: str | None,
    wrong: str | None,
    user: str | None,
    cert: Path | None,
    key: Path | None,
) -> Exit:
    """Serve a simulated cluster and print its addresses; stop on an interrupt or a node's crash."""
    if key and not cert:
        raise CommandError("--key needs --cert")
    login = None if user is None else (user, password_from_env())
    tls = server_tls_context(cert, key) if cert else None
    wanted = servers.DemoSettings(
        (generation or "G3").upper(), wrong, login, tls, port, roll_ms=ROLL_MS
    )

    async def serve_until_interrupted() -> None:
        """Start the demo cluster, print its addresses, and wait for an interrupt or a crash."""
        async with servers.running_demo(wanted) as demo:
            output.say(" ".join(map(str, demo.addresses)))
            output.flush_stdout()
            while not _is_interrupted() and not demo.cluster.crash.done():  # noqa: ASYNC110
                await asyncio.sleep(live_run.TICK)

    with REQUEST:
        asyncio.run(serve_until_interrupted())
    return Exit.OK
