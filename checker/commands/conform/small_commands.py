"""The smaller subcommands of `malachi-model conform`, such as `smoke`, `list` and `init`."""

from dataclasses import replace
from pathlib import Path

import click

from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.commands.conform.run import limit_option, tcp_option
from malachi_model.checker.commands.options import role_option
from malachi_model.checker.conform.frontend.formats import event_stream
from malachi_model.checker.conform.frontend.formats.event_stream import read_events
from malachi_model.checker.conform.frontend.formats.terminal import ending_lines
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.playing.coverage import measure_coverage
from malachi_model.checker.conform.frontend.results.caught_defects import (
    earliest_catch as where_caught,
)
from malachi_model.checker.conform.frontend.results.claims import claim_in_words
from malachi_model.checker.conform.frontend.results.known_failures import (
    read_known,
    today,
    unscoped_warning,
)
from malachi_model.checker.conform.frontend.results.rerun import shell_command
from malachi_model.checker.conform.frontend.scenarios.defensive import DEFENSIVE
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    shipped_scenarios,
)
from malachi_model.checker.conform.frontend.scenarios.selected_walks import selected_walk_names
from malachi_model.checker.conform.frontend.scenarios.targeted import todays_scenarios
from malachi_model.checker.conform.frontend.skeletons import (
    ALIASES,
    CONFIG,
    SKELETONS,
    TODAY,
    configuration_text,
    why_not_today,
)
from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS
from malachi_model.checker.conform.stages.adapter_start import (
    WelcomeError,
    start_error,
    try_first_calls,
)
from malachi_model.checker.conform.transport.messages import PROTOCOL, Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import StartError
from malachi_model.checker.registry import OPTIONS
from malachi_model.checker.report.common.endings import end_with_verdict
from malachi_model.checker.support.exits import CommandError, Exit, unknown_name
from malachi_model.checker.support.output import complain, say
from malachi_model.checker.support.verdicts import (
    Checklist,
    protocol_title,
)
from malachi_model.checker.support.wording import counted, listed, printable

FEW = 6
"""`conform list --caught` counts the defects that a run of at most this many calls shows."""
CHOSE_TODAY = (
    'Chose protocol = "today", because this checkout has the functions of the read horizon.'
    " Its version will choose the release. For the guide, run"
    " `malachi-model spec check-malachi-in-ci.md`."
)
WORKFLOW = ("mix compile", "malachi-model conform run")
"""The commands that Malachi's maintainers run after each change."""


@click.command("smoke", context_settings={"ignore_unknown_options": True})
@click.argument("argv", nargs=-1, type=click.UNPROCESSED, required=True, metavar="[--] PROGRAM...")
@tcp_option
@limit_option("start_ms", Limits().start_ms, "Milliseconds to wait for the adapter to start.")
@limit_option("turn_ms", Limits().turn_ms, "Milliseconds to wait for the adapter to reply.")
def smoke_command(argv: tuple[str, ...], start_ms: int, turn_ms: int, *, tcp: bool) -> int:
    """Check that the adapter PROGRAM starts, opens a frontend and creates a topic."""
    limits = replace(Limits(), start_ms=start_ms, turn_ms=turn_ms)
    adapter = AdapterSpec(argv, tcp=tcp)
    bench = adapter.new_bench(limits)
    try:
        item = try_first_calls(adapter, bench)
        bench.finish()
    except StartError as error:
        raise start_error(error) from None
    except WelcomeError as error:
        complain(str(error), error.details)
        item = error.item
    finally:
        bench.close()
    for line in ending_lines(bench.bad_endings):
        say(printable(line))
    checklist = Checklist(
        protocol=protocol_title("documented"),
        claim=f"the adapter speaks version {PROTOCOL} of the wire protocol",
        items=[item, *(ending.item for ending in bench.bad_endings)],
        limits="This tries only `open` and `create_topic`. `conform run` tests the rules.",
    )
    return end_with_verdict(checklist)


@click.command("list")
@click.option(
    "--wrong",
    is_flag=True,
    help="List the defective frontends, which are copies of the reference implementation with one"
    " seeded defect each.",
)
@click.option(
    "--caught",
    is_flag=True,
    help="Test each defective frontend, and show which scenario catches it.",
)
@click.option(
    "--coverage",
    "is_covered",
    is_flag=True,
    help="Show what the scenarios cover, and what they miss.",
)
@role_option("List the runs that test this role of the target protocol, for `conform run --only`.")
def list_command(role: str | None, *, wrong: bool, caught: bool, is_covered: bool) -> int:
    """List the built-in test scenarios, the rules that they test, and each profile's calls."""
    if role is not None:
        return print_role_runs(role, has_other_options=wrong or caught or is_covered)
    if caught:
        return print_catching_scenarios()
    if wrong:
        for broker in FAULTY_BROKERS:
            bug = (
                (f": the reference itself, with the known bug {broker.protocol_bug}")
                if broker.protocol_bug
                else ""
            )
            say(f"{broker.name:<5} {broker.title} ({', '.join(broker.calls)}){bug}")
        return Exit.OK
    if is_covered:
        for kind in measure_coverage(shipped_scenarios()):
            for line in kind.lines():
                say(line)
        return Exit.OK
    for scenario in (*shipped_scenarios(), *todays_scenarios().values()):
        rule_ids = ", ".join(scenario.rule_ids)
        say(f"{scenario.id:<60} {'+'.join(scenario.reported_profiles):<18} {rule_ids}")
    for profile in PROFILES:
        ops = [each.name for each in OPERATIONS.values() if each.profile == profile]
        say(f"{profile}: {', '.join(ops)}")
    say(f"{DEFENSIVE}: the scenarios with inputs that no caller and no control plane produce")
    say(f"today-*: {len(todays_scenarios())} further scenarios, only for --protocol today")
    selected = f"{len(selected_walk_names())} selected random runs"
    say(f"{len(shipped_scenarios())} scenarios; `run` adds {selected}, and `--runs` random ones")
    return Exit.OK


def print_role_runs(role: str, *, has_other_options: bool) -> int:
    """Print the runs that test a role of the target protocol."""
    if has_other_options:
        raise CommandError("--wrong, --caught and --coverage do not apply to --role")
    OPTIONS.part("conform list --role")(role)
    return Exit.OK


def print_catching_scenarios() -> int:
    """Print the scenario that catches each defective frontend; return BROKEN if one survives."""
    every = [(broker, where_caught(broker, shipped_scenarios())) for broker in FAULTY_BROKERS]
    say(f"{'':<5} {'defect':<34} level calls shrunk scenario")
    for broker, found in every:
        if found is None:
            where = "survives"
        else:
            where = f"{found.level:<5} {found.calls:>5} {found.shrunk:>6} {found.scenario}"
        say(f"{broker.name:<5} {broker.title:<34} {where}")
    caught = [found for _, found in every if found is not None]
    few = sum(found.shrunk <= FEW for found in caught)
    say(f"{len(caught)} of {len(every)} defective frontends are caught")
    say(
        f"{few} of {len(every)} ({few / len(every):.0%}) are shown in {FEW} calls or fewer, none of"
        " which can be left out"
    )
    return Exit.OK if len(caught) == len(every) else Exit.BROKEN


@click.command("init")
@click.option(
    "--lang",
    metavar="LANGUAGE",
    help=f"The language of the adapter, which is one of {', '.join(SKELETONS)}.",
)
@role_option("Instead of an adapter, write a Python program for this role of the target protocol.")
@click.argument("folder", type=click.Path(path_type=Path, file_okay=False), default=Path())
def init_command(lang: str | None, role: str | None, folder: Path) -> None:
    """Write the skeleton of an adapter and a configuration file into FOLDER.

    For --lang elixir, FOLDER is a checkout of Malachi, whose functions decide the protocol.
    `malachi-model spec check-malachi-in-ci.md` prints the guide.
    """
    language = None if lang is None else ALIASES.get(lang.lower(), lang.lower())
    if role is not None:
        if language not in {None, "python"}:
            raise CommandError("the skeleton of a role is in Python: leave --lang out")
        found = {f"{role}.py": OPTIONS.part("conform init --role")(role)}
        arguments = ["--role", role, "--", "python3", str(folder / f"{role}.py")]
    elif lang is None or language is None:
        raise click.UsageError("Missing option '--lang' or '--role'")
    elif (skeleton := SKELETONS.get(language)) is None:
        raise unknown_name("skeleton for", lang, SKELETONS, "malachi-model conform init --help")
    else:
        found = {**skeleton.texts(), CONFIG: configuration_text(skeleton)}
        arguments = ["--config", str(folder / CONFIG)]
    commands = [shell_command(["malachi-model", "conform", "run", *arguments])]
    choice = ""
    if language == "elixir" and (reason := why_not_today(folder)):
        choice = f"Chose the documented protocol, and not today's, because {reason}."
    elif language == "elixir":
        choice = CHOSE_TODAY
        found[CONFIG] += TODAY
        commands = [] if folder == Path() else [shell_command(["cd", str(folder)])]
        commands += WORKFLOW
    if language == "elixir" and (folder / CONFIG).is_file():
        choice = f"Kept {CONFIG}."
        del found[CONFIG]
    write_new_files(found, folder)
    if choice:
        say(printable(choice))
    say(f"wrote {listed(list(found))}; next:")
    for command in commands:
        say(f"  {command}")


def write_new_files(texts: dict[str, str], folder: Path) -> None:
    """Write some files by name. Raises CommandError, and writes nothing, if one exists."""
    try:
        for name in texts:
            if (folder / name).exists():
                raise CommandError(f"{folder / name} already exists: nothing was written")
        folder.mkdir(parents=True, exist_ok=True)
        for name, text in texts.items():
            (folder / name).write_text(text, "utf-8")
    except OSError as error:
        raise CommandError(f"{error.filename} cannot be written: {error.strerror}") from None


@click.command("known")
@click.argument("path", type=click.Path(path_type=Path))
def known_command(path: Path) -> int:
    """Print the known failures that the file PATH lists.

    The command fails if the file has no entries, or if an entry is past its expiry date.
    """
    found = read_known(path)
    day = today()
    for each in found:
        until = f"until {each.until}" if day <= each.until else f"EXPIRED on {each.until}"
        say(printable(f"{each.id}: {each.signature} {until}, {each.issue}: {each.reason}"))
    for line in unscoped_warning(found):
        say(line)
    if not found:
        raise CommandError(f"{path} lists no failure", Exit.NOTHING)
    expired = sum(day > each.until for each in found)
    say(f"{counted(len(found), 'known failure')}, {expired} of them expired")
    return Exit.BROKEN if expired else Exit.OK


@click.command("diff")
@click.argument("before", type=click.Path(path_type=Path))
@click.argument("after", type=click.Path(path_type=Path))
def diff_command(before: Path, after: Path) -> int:
    """Compare the results of two test runs.

    BEFORE and AFTER are files that `conform run --events` wrote.

    Exit codes: 0 no result changed; 1 the result of a scenario changed; 3 a run was interrupted, or
    no scenario has a result in both runs; 5 the files hold no results.
    """
    old, new = read_events(before), read_events(after)
    if not old.results and not new.results:
        raise CommandError(f"{before} and {after} hold no results to compare", Exit.NOTHING)
    changed = list(event_stream.changed_results(old, new))
    for change in changed:
        say(printable(f"{change.name}: {change.reason}"))
    levels = " -> ".join(claim_in_words(str(each.footer["claim"])) for each in (old, new))
    compared = event_stream.count_decided_in_both(old, new)
    say(f"{counted(compared, 'scenario')} compared between the two runs")
    say(printable(f"{counted(len(changed), 'scenario')} changed; level reached: {levels}"))
    return end_with_verdict(event_stream.difference_checklist(old, new))
