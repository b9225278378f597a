"""Carries out `conform live` and `conform demo-server`: checks the options, runs, and reports."""

import asyncio
import os
import re
import signal
import ssl
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from math import ceil
from pathlib import Path
from secrets import token_urlsafe
from tempfile import TemporaryDirectory
from typing import Any, NoReturn

from malachi_model.checker.commands.options import split_command
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.job_logs import is_on_github
from malachi_model.checker.support.output import Format, complain
from malachi_model.checker.support.processes import REQUEST, handle_signal
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.wording import printable
from malachi_model.extensions.observe.live import live_page, live_report, live_run, served_faults
from malachi_model.extensions.observe.live.client_programs import ClientCommand
from malachi_model.extensions.observe.live.connections import (
    PASSWORD,
    Access,
    Address,
    Nodes,
    describe_error,
)
from malachi_model.extensions.observe.live.demo import servers
from malachi_model.extensions.observe.live.fault_commands import read_plan
from malachi_model.extensions.observe.live.history_recorder import safe_text
from malachi_model.extensions.observe.live.live_report import LiveResult
from malachi_model.extensions.observe.live.live_run import LiveSettings, RunFacts, Watcher
from malachi_model.extensions.observe.live.scenarios import reports
from malachi_model.extensions.observe.live.scenarios.experiment import (
    Experiment,
    Testbed,
    run_experiment,
)
from malachi_model.extensions.observe.live.scenarios.files import check_fit, load_scenario
from malachi_model.extensions.observe.live.scenarios.steps import ExpiredStep, Scenario
from malachi_model.extensions.target.runtime.folders import FRONTENDS
from malachi_model.extensions.target.runtime.served_cluster import ServedCluster
from malachi_model.reference.repair_table import REPAIRS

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
SCENARIO_RETENTION_MS = 1000
"""The demo's age limit in a scenario that waits for records to expire."""


@dataclass(frozen=True, slots=True)
class Formats[Result]:
    """The functions that format one kind of result."""

    schema: str
    json: Callable[[Result], dict[str, object]]
    lines: Callable[[Result], Iterator[str]]
    annotations: Callable[[Result], Iterator[str]]
    junit: Callable[[Result], str]
    markdown: Callable[[Result], str]


OF_WORKLOAD = Formats(
    "conform-live",
    live_report.json_report,
    live_report.report_lines,
    live_report.github_annotations,
    live_report.junit_report,
    live_report.markdown_report,
)
OF_SCENARIO = Formats(
    "conform-live-scenario",
    reports.json_report,
    reports.report_lines,
    reports.github_annotations,
    reports.junit_report,
    reports.markdown_report,
)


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
    scenario: str | None = None
    repairs: tuple[str, ...] = ()
    client: str | None = None
    serve: bool = False
    programs: tuple[str, ...] = ()

    def check_consistency(self) -> None:
        """Raise CommandError for options that do not go together, or too long a --text."""
        if self.serve:
            self._check_serve_options()
        elif self.client is not None:
            self._check_client_options()
        elif self.demo == bool(self.addresses):
            said = "give either the HOST:PORT of one or more nodes, or --demo, or --serve"
            raise CommandError(said)
        of_tls = {
            "ca": self.ca,
            "cert": self.cert,
            "key": self.key,
            "server-name": self.server_name,
        }
        of_nodes = {"user": self.user, "map": self.maps, "faults": self.faults, **of_tls}
        of_workload = {"seconds": self.seconds, "rate": self.rate is not None, "text": self.text}
        is_directed = self.scenario is not None
        for options, is_allowed, why in (
            (of_nodes, not self.demo, "is not for --demo"),
            ({"generation": self.generation, "wrong": self.wrong}, self.demo, "needs --demo"),
            (of_workload, not is_directed, "is not for --scenario"),
            ({"repairs": self.repairs}, self.demo and is_directed, "needs --demo and --scenario"),
            ({"program": self.programs}, self.serve, "needs --serve"),
            (of_tls, self.tls, "needs --tls"),
            ({"key": self.key}, self.cert, "needs --cert"),
        ):
            for name in (name for name, value in options.items() if value and not is_allowed):
                raise CommandError(f"--{name} {why}")
        if len(self.text) > LONGEST_TEXT:
            raise CommandError(f"--text may have at most {LONGEST_TEXT:,} characters")

    def _check_serve_options(self) -> None:
        """Raise CommandError for the options that describe some other cluster."""
        others = {
            "HOST:PORT": self.addresses,
            "--client": self.client is not None,
            "--demo": self.demo,
            "--faults": self.faults,
            "--map": self.maps,
            "--retention": self.retention is not None,
            "--scenario": self.scenario is not None,
            "--tls": self.tls,
            "--user": self.user,
        }
        for name, value in others.items():
            if value:
                raise CommandError(f"{name} is not for --serve, which brings its own cluster")

    def _check_client_options(self) -> None:
        """Raise CommandError for the options that only a test of Malachi can have."""
        for name, is_given in {"demo": self.demo, "scenario": self.scenario is not None}.items():
            if is_given:
                raise CommandError(f"--{name} is only for Malachi, and not for --client")
        for name, value in {"user": self.user, "tls": self.tls, "map": self.maps}.items():
            if value:
                raise CommandError(
                    f"--{name} is not for --client: your program makes the connections"
                )
        if not self.addresses:
            raise CommandError("--client needs the HOST:PORT of one or more nodes")

    def client_command(self, settings: LiveSettings) -> ClientCommand | None:
        """Return how to start the client program, or None without one. Raises CommandError."""
        if self.client is None:
            return None
        words = split_command(self.client, "--client is not a command")
        if not words:
            raise CommandError("--client is empty: give the command that starts your program")
        for fault in settings.plan.faults if settings.plan else ():
            if fault.needs_range:
                said = f"{self.faults}: [{fault.name}] needs a range, which only Malachi has"
                raise CommandError(f"{said}: with --client, avoid $RANGE and the name `split`")
        return ClientCommand(words, self.out / f"{settings.topic}.log")

    def demo_name(self) -> str:
        """Return what the report calls the demo cluster, or an empty string without --demo."""
        defect = f" with the defect {self.wrong}" if self.wrong else ""
        today = "" if self.scenario is None else " of today's Malachi"
        added = "all repairs" if len(self.repairs) == len(REPAIRS) else ", ".join(self.repairs)
        today += f" with {added}" if added else ""
        return f"the demo{today}{defect}{' over TLS' if self.tls else ''}" if self.demo else ""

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
            awaits_faults=self.demo or self.serve or self.seconds is None,
            retention=self.retention,
        )

    def node_access(self) -> Access:
        """Return the credentials and connection settings for the nodes. Raises CommandError."""
        if self.client is not None:  # the program may use the password, so reports must mask it
            return Access(None, os.environ.get(PASSWORD, ""), timeout=self.timeout)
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
    # Python's default refuses a CA without a key usage.
    # Chain, dates and host name are checked in any case.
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
    scenario = None if asked.scenario is None else load_scenario(asked.scenario)
    command = asked.client_command(settings)
    real = None
    if asked.addresses:
        addresses = list(map(parse_address, asked.addresses))
        if scenario is not None:
            check_fit(scenario, settings.plan, len(addresses), str(asked.faults))
        real = Testbed(addresses, asked.node_access(), settings, asked.out)
    for each in filter(None, (asked.junit, asked.markdown)):
        if not each.parent.is_dir():
            raise CommandError(f"{each} cannot be written: there is no folder {each.parent}")
    output.make_folder(asked.out)
    with REQUEST:
        if scenario is None:
            code, problems = _test_with_workload(asked, settings, real, command)
        else:
            code, problems = _test_with_scenario(asked, settings, real, scenario)
    if problems:
        raise CommandError("; ".join(problems), code)
    return code


def _test_with_workload(
    asked: LiveOptions, settings: LiveSettings, real: Testbed | None, command: ClientCommand | None
) -> tuple[Exit, list[str]]:
    """Run the random workload, and report; return the exit code and the user's problems."""
    history = asked.out / f"{settings.topic}.jsonl"

    async def run(watcher: Watcher) -> RunFacts:
        """Run the clients against the real cluster, or else against a new one of our own."""
        if asked.serve:
            return await _run_on_served_cluster(asked, settings, history, watcher)
        async with nullcontext(real) if real else _demo_testbed(asked, settings) as bed:
            with live_run.history_file(history) as file:
                if command is not None:
                    nodes = Nodes(bed.addresses, bed.access)
                    return await live_run.run_with_program(command, nodes, settings, file, watcher)
                given = bed.addresses, bed.access, bed.settings
                return await live_run.run_live(*given, file, watcher)

    result = live_report.judge_run(_run_with_progress(run), history, asked.demo_name())
    _write_reports(asked, result, [result], OF_WORKLOAD)
    return result.conclusion.exit_code, result.ran.problems


async def _run_on_served_cluster(
    asked: LiveOptions, settings: LiveSettings, history: Path, watcher: Watcher
) -> RunFacts:
    """Form a cluster of the target protocol beside the history, and run the workload on it."""
    options = [*served_faults.OPTIONS, *(f"--program={program}" for program in asked.programs)]
    client = ClientCommand(served_faults.CLIENT, history.with_suffix(".log"))
    root = history.with_suffix(".cluster")
    with ServedCluster(root, *options) as cluster, live_run.history_file(history) as file:
        cluster.is_interrupted = watcher.is_interrupted
        commands = dict(program.split("=", 1) for program in asked.programs)
        plan, stores = served_faults.fault_plan(cluster, commands)
        settings = replace(settings, plan=plan)
        addresses = [parse_address(cluster.address(name)) for name in FRONTENDS]
        nodes = Nodes(addresses, Access(None, "", timeout=asked.timeout))
        try:
            ran = await live_run.run_with_program(client, nodes, settings, file, watcher)
        except CommandError as error:
            raise CommandError("; ".join([*cluster.complaints(), str(error)])) from None
    # A node that has failed also makes the later faults fail, and fails anew at each undo.
    ran.problems = list(dict.fromkeys(cluster.complaints())) or ran.problems
    ran.stores = [store.item for store in stores]
    ran.broker, ran.cluster_folder = "the target protocol", root
    return ran


def _test_with_scenario(
    asked: LiveOptions, settings: LiveSettings, real: Testbed | None, scenario: Scenario
) -> tuple[Exit, list[str]]:
    """Play a scenario, and report; return the exit code and the user's problems."""

    async def run(watcher: Watcher) -> Experiment:
        """Play on the real cluster, or else on a new demo."""
        async with nullcontext(real) if real else _demo_testbed(asked, settings, scenario) as bed:
            return await run_experiment(scenario, bed, watcher)

    experiment = _run_with_progress(run)
    _write_reports(asked, experiment, [each.result for each in experiment.runs], OF_SCENARIO)
    return experiment.conclusion.exit_code, experiment.problems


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


def _run_with_progress[Result](run: Callable[[Watcher], Coroutine[Any, Any, Result]]) -> Result:
    """Perform a run, show its progress line, and let it notice signals."""
    try:
        with _signals_as_interrupts(), METER.running():
            return asyncio.run(run(Watcher(METER.show, complain, _is_interrupted)))
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None


def _is_interrupted() -> bool:
    """Return whether the user has asked to stop, with Ctrl-C or another signal."""
    return REQUEST.is_made


@asynccontextmanager
async def _demo_testbed(
    asked: LiveOptions, settings: LiveSettings, scenario: Scenario | None = None
) -> AsyncIterator[Testbed]:
    """Run a demo cluster for the workload or for a scenario. Raises CommandError."""
    access = Access("demo", token_urlsafe(), timeout=asked.timeout, logins=DEMO_LOGINS)
    login = "demo", access.password
    generation = (asked.generation or "G3").upper()
    wanted = servers.DemoSettings(generation, asked.wrong, login, seed=asked.seed)
    if scenario is not None:
        expires = any(isinstance(each, ExpiredStep) for each in scenario.steps)
        retention_ms = SCENARIO_RETENTION_MS if expires else None
        wanted = replace(wanted, todays_repairs=asked.repairs, retention_ms=retention_ms)
        if expires and settings.retention is None:
            settings = replace(settings, retention=SCENARIO_RETENTION_MS / 1000)
    if asked.retention is not None:
        wanted = replace(wanted, retention_ms=ceil(asked.retention * 1000))
    if asked.tls:
        with TemporaryDirectory() as folder:
            cert, key = servers.make_certificate(Path(folder))
            access = replace(access, tls=client_tls_context(cert))
            wanted = replace(wanted, tls=server_tls_context(cert, key))
    async with servers.running_demo(wanted) as demo:
        if scenario is None:
            plan = demo.fault_plan(settings.seconds)
        else:
            plan = demo.scenario_plan()
            check_fit(scenario, plan, len(demo.addresses), "the demo")
        settings = replace(settings, plan=plan)
        yield Testbed(demo.addresses, access, settings, asked.out, asked.demo_name())


def _write_reports[Reported: (LiveResult, Experiment)](
    asked: LiveOptions, result: Reported, runs: Sequence[LiveResult], formats: Formats[Reported]
) -> None:
    """Write the page of each run and each requested report file, and print the result."""
    conclusion = result.conclusion
    if asked.form != "json":
        for line in formats.annotations(result) if is_on_github() else ():
            output.say(line)
        for line in formats.lines(result):
            output.say("\n".join(live_report.wrap_line(printable(line))))
    # A file that cannot be written changes the exit code, so the verdict comes after the files.
    for each in runs:
        output.write_file(each.page, live_page.html_report(each, conclusion))
    for path, text in ((asked.junit, formats.junit), (asked.markdown, formats.markdown)):
        if path is not None:
            output.write_file(path, text(result))
    if asked.form == "json":
        report = {**formats.json(result), "conclusion": conclusion.as_json()}
        output.write_json(formats.schema, report)
    else:
        output.say("")
        conclusion.show()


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
            while not _is_interrupted() and not demo.cluster.crash.done():  # noqa: ASYNC110 - polls a flag
                await asyncio.sleep(live_run.TICK)

    with REQUEST:
        asyncio.run(serve_until_interrupted())
    return Exit.OK
