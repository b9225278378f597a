"""Collects the options of `conform run` from the command line and the configuration file.

It also works out which of them the command that replays a failure has to repeat.
"""

from typing import Any

from malachi_model.checker.commands.options import given_parameters, is_on_command_line
from malachi_model.checker.conform.frontend.playing import configuration
from malachi_model.checker.conform.frontend.playing.configuration import (
    NAMES_ADAPTER,
    AdapterSpec,
)
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.stages.options import ReportPaths, RunOptions, repeated_options
from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES
from malachi_model.checker.support.report_files import applied_configuration
from malachi_model.reference.releases import NAMED
from malachi_model.reference.repair_table import REPAIRS


def collect_options(given: dict[str, Any]) -> RunOptions:
    """Collect the command-line options into a `RunOptions`."""
    left = dict(given)
    named = {name: left[name] for name in AdapterSpec.__dataclass_fields__}
    left = {name: left[name] for name in left.keys() - named.keys() | {"repairs"}}
    written = {name: left.pop(name) for name in ReportPaths.__dataclass_fields__}
    adapter = AdapterSpec(**named)
    rerun = rerun_arguments(given, adapter)
    typed = frozenset(filter(is_on_command_line, given))
    reports = ReportPaths(**written)
    return RunOptions(adapter=adapter, reports=reports, rerun=rerun, typed=typed, **left)


def with_configured_options(given: dict[str, Any]) -> dict[str, Any]:
    """Return the options, with those that the user left out read from the configuration file.

    `config` is the file that applies, and `folder` is the working directory of its program.
    """
    path = given["config"] or applied_configuration()
    merged = {**given, "config": path, "folder": None, "fixed": NO_FIXES, "configured": frozenset()}
    name = merged.pop("protocol_name")
    chosen = configuration.protocol_settings(name if name in NAMED else "documented")
    merged |= {"release": None, **chosen}
    if path is None:
        return merged
    names_adapter = any(given[name] for name in NAMES_ADAPTER)
    left_out = {*NAMES_ADAPTER, "folder"} if names_adapter else set()
    if given["repairs"]:  # These options choose a protocol too.
        left_out.add("protocol")
    if merged["release"]:
        left_out.add("release")
    configured = {
        name: value
        for name, value in configuration.read_configuration(path).items()
        if name not in left_out and not is_on_command_line(name)
    }
    return merged | configured | {"configured": frozenset(configured)}


def rerun_arguments(given: dict[str, Any], adapter: AdapterSpec) -> Rerun:
    """Return the arguments that replay a scenario with this run's settings and adapter."""
    deciding = repeated_options(given["scopes"], given["profiles"])
    options = [] if given["config"] is None else ["--config", str(given["config"])]
    for each in given_parameters():
        if each.name in deciding:
            value = given[each.name]
            for one in value if isinstance(value, tuple) else (value,):
                options += [each.opts[0]] if one is True else [each.opts[0], str(one)]
    if repairs := given["repairs"]:
        options += repair_arguments(repairs)
    elif is_on_command_line("protocol"):
        release = adapter.release if adapter.today else None
        options += ["--protocol", release.version if release else adapter.protocol]
    if any(map(is_on_command_line, ("argv", "address", "reference"))):
        return Rerun(tuple(options), adapter.arguments)
    return Rerun(tuple(options), ("--tcp",) if is_on_command_line("tcp") else ())


def repair_arguments(repairs: tuple[str, ...]) -> list[str]:
    """Return the command-line options that select these repairs."""
    return ["--repaired"] if len(repairs) == len(REPAIRS) else ["--repairs", ",".join(repairs)]
