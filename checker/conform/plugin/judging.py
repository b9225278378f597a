"""Scenarios as items of pytest, judged as `conform run` does, and told in the same words.

PYTEST_DONT_REWRITE: no assertion here is one of a test.
"""

import os
import shlex
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from malachi_model.checker.conform.channel import ChannelError
from malachi_model.checker.conform.configuration import Adapter, read
from malachi_model.checker.conform.known import KnownFailures, Weighed, listed, weigh
from malachi_model.checker.conform.messages import Welcome
from malachi_model.checker.conform.plugin import CONFIG
from malachi_model.checker.conform.processes import StartError
from malachi_model.checker.conform.reports.summary import Rerun, claimed
from malachi_model.checker.conform.reports.terminal import last_lines, told_whole
from malachi_model.checker.conform.running import is_out_of_reach, run_one
from malachi_model.checker.conform.scenarios import Scenario
from malachi_model.checker.conform.selection import (
    Settings,
    known_failures,
    refuse_unmatched,
)
from malachi_model.checker.exits import CommandError
from malachi_model.checker.protocol.terms import printable
from malachi_model.checker.wording import counted


def scenarios_of(settings: Settings) -> list[Scenario]:
    """What is played. Raises CommandError where that is nothing."""
    found = settings.chosen(settings.available())
    if not found:
        said = ", ".join([*settings.profiles, *settings.only])
        raise CommandError(f"no scenario is selected by {said}")
    return found


def known_of(settings: Settings) -> KnownFailures:
    """The known failures by what they cover. Raises CommandError."""
    known = known_failures(settings.known_path)
    refuse_unmatched(known, settings.available() if settings.files else ())
    return listed(known)


def config_paths(config: pytest.Config, *, is_adapter_named: bool) -> list[Path]:
    """The configuration files of a run: of its arguments, its options, and its ini file.

    The one that stands where the run was started counts where an adapter is named and no file.
    """
    start = config.invocation_params.dir
    found = [each for each in arguments(config) if each.name == CONFIG]
    option, line = config.getoption("conform_config"), config.getini("conform_config")
    if option or line:
        found.append(absolute(start / option if option else config.rootpath / line))
    default = start / CONFIG
    if is_adapter_named and not found and default.exists():
        found.append(absolute(default))
    return list(dict.fromkeys(found))


def arguments(config: pytest.Config) -> list[Path]:
    """The files and folders among the arguments."""
    start = config.invocation_params.dir
    return [absolute(start / each.partition("::")[0]) for each in config.args]


def absolute(path: Path) -> Path:
    """A path as pytest writes it: whole, with its links left alone."""
    return Path(os.path.abspath(path))  # noqa: PTH100 # resolve follows links


def adapter_named(config: pytest.Config) -> tuple[str, ...]:
    """The command of the adapter that an option names, else that of the ini file."""
    said = config.getoption("conform_adapter") or config.getini("conform_adapter")
    try:
        return tuple(shlex.split(said or ""))
    except ValueError as error:
        raise CommandError(f"the adapter's command {said!r} cannot be read: {error}") from None


def settings_of(path: Path | None, adapter: tuple[str, ...]) -> Settings:
    """The settings of a file, with the adapter that is named in place of its own.

    Raises CommandError.
    """
    found: dict[str, Any] = {} if path is None else read(path)
    if adapter:
        found = {**found, "argv": adapter, "address": None, "folder": None}
    named = Adapter(**{name: found[name] for name in Adapter.__dataclass_fields__ if name in found})
    options = () if path is None else ("--config", os.path.relpath(path))
    rerun = Rerun(options, named.arguments if adapter else ())
    wanted = {name: each for name, each in found.items() if name in Settings.__dataclass_fields__}
    return Settings(adapter=named, config=path, rerun=rerun, **wanted)


NODE = "conform"
"""What stands before a scenario's id where no configuration file is collected."""
ID, JUDGED = "conform_id", "conform_judged"
LEVEL, PROFILES = "conform_level", "conform_profiles"
"""Properties of an item's report; other processes read them, and JUnit files hold them."""

PATHS = pytest.StashKey[list[Path]]()
"""The configuration files that are collected."""


class Departure(Exception):  # noqa: N818 # what departs is the broker's mistake, not one of ours
    """A result that is not as expected; its text is the one of the terminal report."""


class Unstarted(Exception):  # noqa: N818 # a failure of the environment, not of the broker
    """No adapter could be started; the text says why, and what it last wrote."""


def whole(said: str, complaints: bytes) -> str:
    """A sentence, and below it what the adapter last wrote on standard error."""
    return "\n".join([said, *(f"  {printable(line)}" for line in last_lines(complaints))])


class Judge:
    """One adapter in this process, started when the first scenario is played."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._known: KnownFailures = known_of(settings)
        self._bench = settings.adapter.bench(settings.limits)
        self._trouble: Departure | Unstarted | None = None

    def welcome(self) -> Welcome:
        """Who answers. Where nobody does, it is not tried again."""
        if self._trouble is None:
            try:
                return self._bench.welcome()
            except StartError as error:
                self._trouble = Unstarted(whole(str(error), error.complaints))
            except ChannelError as error:
                said = f"{error.outcome}: the adapter {error}"
                self._trouble = Departure(whole(said, self._bench.complaints()))
            self._bench.close()
        raise self._trouble

    def judge(self, scenario: Scenario) -> tuple[Weighed, str]:
        """Play one scenario; what came of it, and at which level it was judged."""
        welcome = self.welcome()
        if is_out_of_reach(welcome, scenario):
            pytest.skip("topics are routed by another hash there")
        level = self.settings.level or welcome.level
        result = run_one(self._bench, scenario, level)
        weighed = weigh(result, self._known, datetime.now(UTC).date())
        return weighed, f"{welcome.implementation}, judged at {level}"

    def close(self) -> None:
        """End the adapter."""
        self._bench.close()


class ScenarioItem(pytest.Item):
    """One scenario."""

    def __init__(self, *, scenario: Scenario, judge: Judge, **given: Any) -> None:  # noqa: ANN401 # pytest's own
        super().__init__(**given)
        self.scenario = scenario
        self.judge = judge
        self.user_properties.append((ID, scenario.id))
        self.extra_keyword_matches |= {*scenario.clauses, *scenario.spoken_for}

    def setup(self) -> None:
        """Start the adapter. Where that fails the item is in error: no broker was judged."""
        said = ""
        try:
            self.judge.welcome()
        except Unstarted as error:
            said = str(error)
        except Departure:
            pass  # the item fails with it
        if said:
            pytest.fail(said, pytrace=False)

    def runtest(self) -> None:
        """Play it."""
        weighed, judged = self.judge.judge(self.scenario)
        self.user_properties += [
            (LEVEL, weighed.result.level or ""),
            (PROFILES, "+".join(self.scenario.spoken_for)),
            (JUDGED, judged),
        ]
        if not weighed.is_expected:
            raise Departure("\n".join(told_whole(weighed, self.judge.settings.rerun)))
        if weighed.known is not None:
            pytest.xfail(f"known: {weighed.known.reason} ({weighed.known.issue})")

    def repr_failure(self, excinfo: pytest.ExceptionInfo[BaseException], style: Any = None) -> Any:  # noqa: ANN401 # pytest's own
        """What departs, without a trace of our own code."""
        if isinstance(excinfo.value, Departure):
            return str(excinfo.value)
        return super().repr_failure(excinfo, style)

    def reportinfo(self) -> tuple[Path, int, str]:
        """What stands above a failure. Pytest needs a line to skip an item by a marker."""
        return self.path, 0, f"{NODE}: {self.scenario.id}"


class ConformFile(pytest.File):
    """A configuration file: its adapter, and the scenarios that it selects."""

    def collect(self) -> Iterator[ScenarioItem]:
        """An item for each scenario."""
        try:
            settings = settings_of(self.path, adapter_named(self.config))
            yield from items_of(self, settings)
        except CommandError as error:
            raise self.CollectError(str(error)) from None


class ConformNode(pytest.Collector):
    """An adapter that is named without a file."""

    def collect(self) -> Iterator[ScenarioItem]:
        """An item for each scenario."""
        yield from items_of(self, settings_of(None, adapter_named(self.config)))


def items_of(parent: pytest.Collector, settings: Settings) -> Iterator[ScenarioItem]:
    """The items of an adapter, which is ended when pytest is."""
    judge = Judge(settings)
    parent.config.add_cleanup(judge.close)
    for scenario in scenarios_of(settings):
        yield ScenarioItem.from_parent(parent, name=scenario.id, scenario=scenario, judge=judge)


class Evidence:
    """Counts the scenarios that passed, so that a run in which none did does not end with 0."""

    def __init__(self, config: pytest.Config) -> None:
        self._selected: set[str] = set()
        self._passed: set[str] = set()
        named = (str(each).partition("::")[0] for each in config.invocation_params.args)
        self._is_asked = any(
            each.startswith("--conform-") or each.endswith(CONFIG) for each in named
        )
        """Whether the command line names the adapter. With the ini file, `-k` may leave it out."""
        options = (
            "collectonly",
            "setuponly",
            "showfixtures",
            "show_fixtures_per_test",
            "cacheshow",
        )
        is_idle = any(config.getoption(each, None) for each in options)
        self._is_judging = not is_idle and not hasattr(config, "workerinput")

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Count a report of this process or of a worker."""
        if ID in dict(report.user_properties):
            self._selected.add(report.nodeid)
            if report.when == "call" and report.passed:
                self._passed.add(report.nodeid)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Change the exit code to pytest's own for a run that tested nothing."""
        is_empty = self._is_judging and not self._passed and (self._is_asked or self._selected)
        if is_empty and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.NO_TESTS_COLLECTED

    def pytest_terminal_summary(self, terminalreporter: "pytest.TerminalReporter") -> None:
        """Say how many scenarios passed."""
        if self._is_judging:
            selected = counted(len(self._selected), "selected scenario")
            said = f"conform: {len(self._passed):,} of {selected} passed"
            terminalreporter.write_line(said if self._passed else f"{said}, so nothing is shown")


def pytest_configure(config: pytest.Config) -> None:
    """See before anything runs that there is something to judge, and have its files collected."""
    try:
        adapter = adapter_named(config)
        paths = config_paths(config, is_adapter_named=bool(adapter))
        files: list[Path | None] = [*paths] or [None]
        for path in files:
            see_that_it_runs(settings_of(path, adapter))
    except CommandError as error:
        raise pytest.UsageError(f"conform: {error}") from None
    config.stash[PATHS] = paths
    config.pluginmanager.register(Evidence(config))
    config.args += [str(each) for each in paths if each not in arguments(config)]


def pytest_report_header(config: pytest.Config) -> list[str]:
    """Name the configuration files that apply."""
    return [f"conform: configuration {os.path.relpath(each)}" for each in config.stash[PATHS]]


def see_that_it_runs(settings: Settings) -> None:
    """Raise CommandError where no adapter, no scenario or no program is there."""
    settings.adapter.connect(settings.limits)
    scenarios_of(settings)
    known_of(settings)
    if not settings.adapter.is_there:
        said = f"{settings.adapter.argv[0]!r} cannot be started: there is no such program"
        raise CommandError(said)


def pytest_collect_file(file_path: Path, parent: pytest.Collector) -> ConformFile | None:
    """Collect a configuration file that was asked for; one that is only there is left alone."""
    if file_path in parent.config.stash[PATHS]:
        return ConformFile.from_parent(parent, path=file_path)
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(
    session: pytest.Session, config: pytest.Config, items: list[pytest.Item]
) -> None:
    """Add the scenarios of an adapter that is named without a file, before any is left out."""
    if not config.stash[PATHS]:
        items.extend(ConformNode.from_parent(session, name=NODE, nodeid=NODE).collect())


def pytest_terminal_summary(terminalreporter: "pytest.TerminalReporter") -> None:
    """Say what was shown, from what all processes judged."""
    reports = [each for found in terminalreporter.stats.values() for each in found]
    ended = [dict(each.user_properties) for each in reports if is_ended(each)]
    judged = [each for each in ended if JUDGED in each]
    left_out = {each[ID] for each in ended if JUDGED not in each}
    for name in sorted({each[JUDGED] for each in judged}):
        own = [each for each in judged if each[JUDGED] == name]
        shown = [(each[LEVEL] or None, each[PROFILES].split("+")) for each in own]
        seen = left_out.union(each[ID] for each in own)
        terminalreporter.write_line(f"{name}; claim: {claimed(shown, seen)}")


def is_ended(report: object) -> bool:
    """Whether a report is that of a scenario that was played, or cannot be."""
    return (
        isinstance(report, pytest.TestReport)
        and report.when == "call"
        and ID in dict(report.user_properties)
    )
