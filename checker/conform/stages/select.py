"""The first stage: greets the adapter, settles the protocol, and chooses the scenarios."""

from dataclasses import dataclass, replace

from malachi_model.checker.conform.frontend.playing.bench import (
    Bench,
    needs_missing_hash,
    needs_optional_call,
)
from malachi_model.checker.conform.frontend.playing.configuration import release_line
from malachi_model.checker.conform.frontend.results.known_failures import KnownFailure
from malachi_model.checker.conform.frontend.scenarios.exhaustive import (
    SOURCES,
    Exhaustive,
    exhaustive_suite,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.selection import (
    check_known_names,
    load_known_failures,
    name_matches,
    profiles_named,
)
from malachi_model.checker.conform.stages.adapter_start import WelcomeError, read_welcome
from malachi_model.checker.conform.stages.options import RunOptions, unmet_items, unmet_requests
from malachi_model.checker.conform.transport.messages import LEVELS, Level, Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import StartError
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.output import flush_stdout, say
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import printable


@dataclass(frozen=True, slots=True)
class Inputs:
    """What a run reads from files."""

    known: tuple[KnownFailure, ...]
    carried: tuple[KnownFailure, ...]
    """Those of `known` that the file of `--write-known` lacks."""
    available: tuple[Scenario, ...]


@dataclass(frozen=True, slots=True)
class Plan:
    """The work of one run."""

    asked: RunOptions
    """The options, with the release that the adapter's version has settled."""
    bench: Bench
    """The running adapter, with the protocol and the accepted changes. The caller closes it."""
    welcome: Welcome | StartError | WelcomeError
    level: Level
    inputs: Inputs
    scenarios: tuple[Scenario, ...]
    """Those that are to be played."""
    exhausted: tuple[Exhaustive, ...] = ()
    left_out: tuple[str, ...] = ()
    """The scenarios that need a hash which the adapter lacks."""
    unmatched: tuple[str, ...] = ()
    unmet: tuple[Untested, ...] = ()
    """What was asked for, and has no scenario."""


def select(asked: RunOptions) -> Plan:
    """Return the plan for some options. Raises CommandError."""
    if asked.config is not None:
        _announce(f"configuration: {asked.config}")
    asked.refuse_conflicts()
    bench = asked.adapter.new_bench(asked.limits, keep_lines=asked.reports.need_messages)
    try:
        # Without a release to settle, a wrong file is refused before any program starts.
        inputs = None if asked.adapter.today else _read_inputs(asked)
        welcome = read_welcome(asked.adapter, bench)
        if inputs is None:
            _announce(release_line(asked.adapter, welcome))
            asked = replace(asked, adapter=asked.adapter.after(welcome))
            # The bench was made before the welcome, and may have assumed another release.
            bench.protocol, inputs = asked.adapter.declared, _read_inputs(asked)
        return _plan_for(asked, bench, welcome, inputs)
    except (StartError, WelcomeError) as error:
        inputs, level = _read_inputs(asked), asked.level or LEVELS[0]
        return Plan(asked, bench, error, level, inputs, tuple(asked.select(inputs.available)))
    except BaseException:
        bench.close()
        raise


def _announce(*lines: str) -> None:
    for line in lines:
        say(printable(line))
    flush_stdout()


def _read_inputs(asked: RunOptions) -> Inputs:
    known, output = asked.known_failures(), asked.reports.write_known
    # A file that is no such list is refused here, and so never overwritten.
    in_output = load_known_failures(output if output and output.is_file() else None)
    with infrequent_gc():
        available = asked.available_scenarios()
    check_known_names(known, available)
    return Inputs(known, tuple(it for it in known if it not in in_output), tuple(available))


def _plan_for(asked: RunOptions, bench: Bench, welcome: Welcome, inputs: Inputs) -> Plan:
    """Choose the scenarios that an adapter supports."""
    level = asked.level or welcome.level
    bench.acceptance, of_changes = asked.acceptance(level)
    _announce(*asked.adapter.fixed.lines(), *of_changes)
    with infrequent_gc():
        exhausted = tuple(_suite_of(scope, asked, bench) for scope in asked.scopes)
    generated = (it for suite in exhausted for it in suite.scenarios)
    wanted = [
        *asked.select(inputs.available),
        *(it for it in generated if name_matches(it.id, asked.only)),
    ]
    left_out = tuple(it.id for it in wanted if needs_missing_hash(welcome, it))
    imitated = welcome.capabilities.unseen
    scenarios = [it for it in wanted if it.id not in left_out and it.repair not in imitated]
    # If only such scenarios were selected, the report has to say that they are unsupported.
    scenarios = [it for it in scenarios if not needs_optional_call(welcome, it)] or scenarios
    return Plan(
        asked=asked,
        bench=bench,
        inputs=inputs,
        welcome=welcome,
        level=level,
        scenarios=tuple(scenarios),
        exhausted=exhausted,
        left_out=left_out,
        unmatched=asked.unmatched_options(inputs.available, wanted) if scenarios else (),
        unmet=tuple(
            unmet_items(asked, unmet_requests(asked, inputs.available, exhausted, scenarios))
        ),
    )


def _suite_of(scope: str, asked: RunOptions, bench: Bench) -> Exhaustive:
    profiles = profiles_named(asked.profiles)
    if scope in SOURCES:
        return exhaustive_suite(scope, bench.welcome(), profiles)
    from malachi_model.checker.conform.searching import suites  # noqa: PLC0415 - slow to import

    if asked.adapter.address is not None:  # it may take one connection at a time
        bench.close()
    return suites.suite_of(scope, asked.adapter, asked.limits, profiles)
