"""Runs scenarios as pytest items, with the same checks and messages as `conform run`.

PYTEST_DONT_REWRITE: this module has no test assertions.

For example, `pytest --conform-adapter "python3 adapter.py"` gets one test for each scenario, and a
known failure becomes an xfail. Results travel as properties of test reports, so that the summary
also works with worker processes.
"""

import os
import shlex
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from malachi_model.checker.conform.frontend import selection
from malachi_model.checker.conform.frontend.formats.terminal import (
    ending_lines,
    failure_with_rerun,
    last_lines,
)
from malachi_model.checker.conform.frontend.playing.bench import (
    needs_missing_hash,
    needs_optional_call,
)
from malachi_model.checker.conform.frontend.playing.configuration import (
    AdapterSpec,
    read_configuration,
    release_line,
)
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.results import known_failures
from malachi_model.checker.conform.frontend.results.claims import claim_in_words, claim_of_run
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.selection import ConformSettings
from malachi_model.checker.conform.plugin import CONFIG
from malachi_model.checker.conform.transport.channel import ChannelError
from malachi_model.checker.conform.transport.messages import Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import StartError
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.job_logs import without_commands
from malachi_model.checker.support.report_files import applied_configuration
from malachi_model.checker.support.wording import counted, printable
from malachi_model.reference.releases import OLDEST


def selected_scenarios(settings: ConformSettings) -> list[Scenario]:
    """Return the selected scenarios. Raises CommandError if a setting selects none."""
    if settings.adapter.needs_version:  # the oldest release needs the probes of all declared fixes
        settings = replace(settings, adapter=replace(settings.adapter, release=OLDEST))
    available = settings.available_scenarios()
    found = settings.select(available)
    if not found:
        text = ", ".join([*settings.profiles, *settings.only])
        raise CommandError(f"no scenario is selected by {text}")
    for option in settings.unmatched_options(available, found):
        # These are the scenarios of `exhaustive`, which only `conform run` generates.
        if not option.startswith("--only local-"):
            raise CommandError(f"no scenario is selected by {option}")
    return found


def read_known_failures(settings: ConformSettings) -> known_failures.KnownFailures:
    """Read the known failures that the settings name, as a dict. Raises CommandError."""
    known = settings.known_failures()
    settings.acceptance("L3")  # a wrong entry is an error of the collection too
    selection.check_known_names(known, settings.available_scenarios() if settings.files else ())
    return known_failures.index_entries(known)


def config_paths(config: pytest.Config, *, is_adapter_named: bool) -> list[Path]:
    """Return the configuration files named by pytest's arguments, options and ini file.

    If an adapter is named but no file, the default file of `conform run` is used.
    """
    start = config.invocation_params.dir
    found = [each for each in argument_paths(config) if each.name == CONFIG]
    option, line = config.getoption("conform_config"), config.getini("conform_config")
    if option or line:
        found.append(absolute_path(start / option if option else config.rootpath / line))
    if is_adapter_named and not found and (default := applied_configuration()):
        found.append(absolute_path(default))
    return list(dict.fromkeys(found))


def argument_paths(config: pytest.Config) -> list[Path]:
    """Return the absolute paths of the files and folders among pytest's arguments."""
    start = config.invocation_params.dir
    return [absolute_path(start / each.partition("::")[0]) for each in config.args]


def absolute_path(path: Path) -> Path:
    """Return an absolute path as pytest forms it, without resolving symbolic links."""
    return Path(os.path.abspath(path))  # noqa: PTH100 # resolve follows links


def adapter_command(config: pytest.Config) -> tuple[str, ...]:
    """Return the adapter's command from the command-line option, or else the ini file."""
    text = config.getoption("conform_adapter") or config.getini("conform_adapter")
    try:
        return tuple(shlex.split(text or ""))
    except ValueError as error:
        raise CommandError(f"the adapter's command {text!r} cannot be read: {error}") from None


def read_settings(path: Path | None, adapter: tuple[str, ...]) -> ConformSettings:
    """Read a file's settings; a given `adapter` replaces the file's. Raises CommandError."""
    found: dict[str, Any] = {} if path is None else read_configuration(path)
    if adapter:
        found = {**found, "argv": adapter, "address": None, "folder": None}
    given = {name: found[name] for name in AdapterSpec.__dataclass_fields__ if name in found}
    named = AdapterSpec(**given)
    options = () if path is None else ("--config", os.path.relpath(path))
    rerun = Rerun(options, named.arguments if adapter else ())
    wanted = {
        name: each for name, each in found.items() if name in ConformSettings.__dataclass_fields__
    }
    return ConformSettings(adapter=named, config=path, rerun=rerun, **wanted)


NODE = "conform"
"""The prefix of a scenario's node id when no configuration file is collected."""
ID, JUDGED = "conform_id", "conform_judged"
LEVEL, PROFILES, NOTES = "conform_level", "conform_profiles", "conform_notes"
"""Names of user properties on a test report, which other processes and JUnit files read."""

PATHS = pytest.StashKey[list[Path]]()
"""The key under which pytest's stash holds the configuration files of this run."""


class ScenarioFailure(Exception):  # noqa: N818 # what departs is the broker's mistake, not one of ours
    """Raised when a scenario ends unexpectedly; its message is the report for the terminal."""


def with_stderr_tail(text: str, complaints: bytes) -> str:
    """Return a message followed by the end of the adapter's standard error."""
    lines = [text, *(f"  {printable(line)}" for line in last_lines(complaints))]
    return without_commands("\n".join(lines))


class ScenarioPlayer:
    """Plays scenarios against one adapter for pytest. It starts the adapter on first use."""

    def __init__(self, settings: ConformSettings) -> None:
        self.settings = settings
        self._known: known_failures.KnownFailures = read_known_failures(settings)
        self._bench = settings.adapter.new_bench(settings.limits)
        self._start_error: BaseException | None = None
        self.notes: list[str] = []
        """The lines on the release, once the adapter has started."""

    def welcome(self) -> Welcome:
        """Return the adapter's `Welcome`; start the adapter once, and re-raise if that failed."""
        if self._start_error is None:
            try:
                return self._follow_release(self._bench.welcome())
            except StartError as error:
                text = with_stderr_tail(str(error), error.complaints)
                self._start_error = pytest.fail.Exception(text, pytrace=False)
            except ChannelError as error:
                text = f"{error.outcome}: the adapter {error}"
                self._start_error = ScenarioFailure(
                    with_stderr_tail(text, self._bench.stderr_tail())
                )
            self._bench.close()
        raise self._start_error.with_traceback(None)

    def _follow_release(self, welcome: Welcome) -> Welcome:
        """At the first welcome, settle the release of today's protocol."""
        adapter = self.settings.adapter
        if adapter.today and not self.notes:
            self.settings = replace(self.settings, adapter=adapter.after(welcome))
            self._bench.protocol = self.settings.adapter.declared
            self._known = read_known_failures(self.settings)
            self.notes = [release_line(adapter, welcome)]
            self.notes += self.settings.adapter.fixed.notes()
        return welcome

    def play_scenario(self, scenario: Scenario) -> tuple[known_failures.CheckedResult, str]:
        """Play or skip a scenario. Return its result, and a label with the adapter and level."""
        welcome = self.welcome()
        if needs_missing_hash(welcome, scenario):
            pytest.skip("topics are routed by another hash there")
        if needs_optional_call(welcome, scenario):
            pytest.skip("the adapter lacks a call of today's serving path")
        if scenario.repair in welcome.capabilities.unseen:
            pytest.skip("the adapter imitates the code that this repair changes")
        if scenario.repair and scenario.repair not in self.settings.adapter.shown_repairs:
            pytest.skip("this release has closed the bug for which the repair was declared")
        level = self.settings.level or welcome.level
        if not self._bench.acceptance.against:
            self._bench.acceptance, notes = self.settings.acceptance(level)
            self.notes += notes
        result = run_scenario(self._bench, scenario, level)
        checked = known_failures.compare_with_known(result, self._known, known_failures.today())
        return checked, f"{welcome.implementation}, tested at {level}"

    def finish(self) -> None:
        """Let the adapter end, if it runs. Any ending but exit code 0 is an error in pytest."""
        self._bench.finish()
        report = "\n".join(map(printable, ending_lines(self._bench.bad_endings)))
        self._bench.bad_endings.clear()
        if report:
            pytest.fail(without_commands(report), pytrace=False)

    def close(self) -> None:
        """Stop the adapter."""
        self._bench.close()


class ScenarioItem(pytest.Item):
    """A pytest item that plays one scenario."""

    def __init__(self, *, scenario: Scenario, player: ScenarioPlayer, **given: Any) -> None:  # noqa: ANN401 # pytest's own
        super().__init__(**given)
        self.scenario = scenario
        self.player = player
        self.user_properties.append((ID, scenario.id))
        self.extra_keyword_matches |= {*scenario.rule_ids, *scenario.reported_profiles}

    def setup(self) -> None:
        """Start the adapter. If it cannot be started, pytest reports an error, not a failure."""
        # Unlike a cleanup, a finalizer gets a report, also from a worker process.
        self.session.addfinalizer(self.player.finish)
        with suppress(ScenarioFailure):  # the item fails with it
            self.player.welcome()

    def runtest(self) -> None:
        """Play the scenario; fail if its result is unexpected, and xfail on a known failure."""
        checked, judged = self.player.play_scenario(self.scenario)
        self.user_properties += [
            (LEVEL, checked.result.level or ""),
            (PROFILES, "+".join(self.scenario.reported_profiles)),
            (JUDGED, judged),
        ]
        lacking = (f"not tested: {op}, which the adapter lacks" for op in checked.result.skipped)
        if notes := [*self.player.notes, *lacking]:
            self.user_properties.append((NOTES, "\n".join(dict.fromkeys(notes))))
        if not checked.is_expected:
            raise ScenarioFailure(
                "\n".join(failure_with_rerun(checked, self.player.settings.rerun))
            )
        if checked.known is not None:
            pytest.xfail(f"known: {checked.known.reason} ({checked.known.issue})")

    def repr_failure(self, excinfo: pytest.ExceptionInfo[BaseException], style: Any = None) -> Any:  # noqa: ANN401 # pytest's own
        """Return the description of a mismatch, without a traceback of the plugin's code."""
        if isinstance(excinfo.value, ScenarioFailure):
            return without_commands(str(excinfo.value))
        return super().repr_failure(excinfo, style)

    def reportinfo(self) -> tuple[Path, int, str]:
        """Return the location and heading of a failure.

        Pytest needs a line number in order to skip an item by a marker.
        """
        return self.path, 0, f"{NODE}: {self.scenario.id}"


class ConformFile(pytest.File):
    """Collects the scenarios that a configuration file selects, for its adapter."""

    def collect(self) -> Iterator[ScenarioItem]:
        """Yield a test item for each selected scenario."""
        try:
            settings = read_settings(self.path, adapter_command(self.config))
            yield from scenario_items(self, settings)
        except CommandError as error:
            raise self.CollectError(str(error)) from None


class ConformNode(pytest.Collector):
    """Collects the scenarios for an adapter that is named without a configuration file."""

    def collect(self) -> Iterator[ScenarioItem]:
        """Yield a test item for each selected scenario."""
        yield from scenario_items(self, read_settings(None, adapter_command(self.config)))


def scenario_items(parent: pytest.Collector, settings: ConformSettings) -> Iterator[ScenarioItem]:
    """Yield a test item for each scenario. They share one adapter until pytest exits."""
    player = ScenarioPlayer(settings)
    parent.config.add_cleanup(player.close)
    for scenario in selected_scenarios(settings):
        yield ScenarioItem.from_parent(parent, name=scenario.id, scenario=scenario, player=player)


class Evidence:
    """Counts the passed scenarios, so that pytest does not exit with 0 if none passed."""

    def __init__(self, config: pytest.Config) -> None:
        self._selected: set[str] = set()
        self._passed: set[str] = set()
        named = (str(each).partition("::")[0] for each in config.invocation_params.args)
        self._is_asked = any(
            each.startswith("--conform-") or each.endswith(CONFIG) for each in named
        )
        """Whether the command line names the adapter.

        If only the ini file does, `-k` may deselect all scenarios.
        """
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
        """Count the scenario of a test report, which may come from a worker process."""
        if ID in dict(report.user_properties):
            self._selected.add(report.nodeid)
            if report.when == "call" and report.passed:
                self._passed.add(report.nodeid)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Exit with pytest's code for `no tests` if scenarios were requested but none passed."""
        is_empty = self._is_judging and not self._passed and (self._is_asked or self._selected)
        if is_empty and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.NO_TESTS_COLLECTED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Print how many scenarios passed."""
        if self._is_judging:
            selected = counted(len(self._selected), "selected scenario")
            text = f"conform: {len(self._passed):,} of {selected} passed"
            terminalreporter.write_line(text if self._passed else f"{text}, so nothing is shown")


def pytest_configure(config: pytest.Config) -> None:
    """Validate the settings before any test runs, and make pytest collect the scenarios."""
    try:
        adapter = adapter_command(config)
        paths = config_paths(config, is_adapter_named=bool(adapter))
        files: list[Path | None] = [*paths] or [None]
        for path in files:
            check_runnable(read_settings(path, adapter))
    except CommandError as error:
        raise pytest.UsageError(f"conform: {error}") from None
    config.stash[PATHS] = paths
    config.pluginmanager.register(Evidence(config))
    config.args += [str(each) for each in paths if each not in argument_paths(config)]


def pytest_report_header(config: pytest.Config) -> list[str]:
    """Return a header line for each configuration file in use."""
    return [f"conform: configuration {os.path.relpath(each)}" for each in config.stash[PATHS]]


def check_runnable(settings: ConformSettings) -> None:
    """Raise CommandError if the adapter, the scenarios or the known failures are unusable."""
    settings.adapter.connector(settings.limits)
    selected_scenarios(settings)
    read_known_failures(settings)
    if not settings.adapter.is_installed:
        text = f"{settings.adapter.argv[0]!r} cannot be started: there is no such program"
        raise CommandError(text)


def pytest_collect_file(file_path: Path, parent: pytest.Collector) -> ConformFile | None:
    """Collect a configuration file, but only if it was explicitly requested."""
    if file_path in parent.config.stash[PATHS]:
        return ConformFile.from_parent(parent, path=file_path)
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(
    session: pytest.Session, config: pytest.Config, items: list[pytest.Item]
) -> None:
    """Add a test item for each scenario, if the adapter has no configuration file.

    This hook runs first, so that `-k` and `-m` also filter these items.
    """
    if not config.stash[PATHS]:
        items.extend(ConformNode.from_parent(session, name=NODE, nodeid=NODE).collect())


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the conformance level that each adapter reached, from the reports of all processes."""
    reports = [report for group in terminalreporter.stats.values() for report in group]
    results = [dict(report.user_properties) for report in reports if is_final_report(report)]
    # Only a scenario that was played has `JUDGED`, a label such as "my broker, tested at L3".
    played = [result for result in results if JUDGED in result]
    skipped_ids = {result[ID] for result in results if JUDGED not in result}
    for label in sorted({result[JUDGED] for result in played}):
        of_adapter = [result for result in played if result[JUDGED] == label]
        levels_and_profiles = [
            (result[LEVEL] or None, result[PROFILES].split("+")) for result in of_adapter
        ]
        # A skipped scenario does not apply to the adapter, so it does not make the test partial.
        covered_ids = skipped_ids.union(result[ID] for result in of_adapter)
        reached = claim_in_words(claim_of_run(levels_and_profiles, covered_ids))
        terminalreporter.write_line(f"{label}; level reached: {reached}")
    for note in sorted({line for result in played for line in result.get(NOTES, "").splitlines()}):
        terminalreporter.write_line(f"conform: {printable(note)}")
    if played:
        terminalreporter.write_line(
            "conform: not tested: the search of the machine for harm, which needs `conform run`"
        )
    # The plugin ignores a file's setting `exhaustive` (read as "scopes"). Say so, or the level
    # above would seem to include those tests.
    for path in terminalreporter.config.stash[PATHS]:
        configured = read_configuration(path) if played else {}
        if configured.get("protocol") == "today":
            terminalreporter.write_line(
                "conform: today's protocol, whose open bugs pass; `conform run` lists the rules"
                " that an adapter cannot show"
            )
        if fixed := configured.get("fixed"):
            terminalreporter.write_line(
                f"conform: {printable(fixed.title)}; a pass may not show these fixes:"
                " `conform run` lists those that it cannot see, and searches for their harm"
            )
        if configured.get("scopes"):
            terminalreporter.write_line(
                f"conform: not tested: `exhaustive` in {path.name}, which needs `conform run`"
            )


def is_final_report(report: object) -> bool:
    """Return whether a report is the final result of a scenario, played or skipped."""
    if not isinstance(report, pytest.TestReport):
        return False
    return report.when == "call" and ID in dict(report.user_properties)
