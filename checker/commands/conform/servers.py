"""`malachi-model conform servers`: tests Malachi's real servers under our scheduler."""

from pathlib import Path
from typing import Any

import click

from malachi_model.checker.check.configured_fixes import configured_fixes
from malachi_model.checker.commands import options
from malachi_model.checker.commands.options import FILE, FOLDER, OUTPUT, int_option
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import say, write_file, write_json


@click.command()
@click.argument("checkout", type=FOLDER, default=".")
@click.option(
    "--base",
    type=FOLDER,
    metavar="CHECKOUT",
    help="Also excuse a violation if this compiled checkout has the same one on the same schedule.",
)
@click.option(
    "--fixed",
    multiple=True,
    metavar="BUG",
    help="Do not excuse this known bug, and vary its stored schedules. This adds to the setting"
    " `fixed`. May be repeated.",
)
@click.option("--config", type=FILE, help="Read the setting `fixed` from this file.")
@click.option(
    "--schedule",
    "schedules",
    type=FILE,
    multiple=True,
    help="Play only this schedule, such as a saved case. May be repeated.",
)
@int_option(
    "--walks",
    said="Only let the servers follow this many random walks of the machine, and compare the two"
    " after each step.",
)
@click.option(
    "--follow",
    metavar="CASE|BUDGET",
    help="Only let the servers follow a saved run of the machine, or a budget's counterexample."
    " That confirms it, or says why it is impossible.",
)
@click.option("--no-stored", is_flag=True, help="Leave out the schedules of the known bugs.")
@int_option("--runs", least=0, said="Play this many random runs, however long they take.")
@click.option(
    "--max-seconds",
    type=options.seconds,
    help="Stop the random runs after this many seconds. The default is 60, unless you give --runs.",
)
@int_option("--seed", default=0, least=0, said="The seed of the random runs.")
@click.option(
    "--shard",
    type=options.parse_shard,
    metavar="I/N",
    help="Play only every Nth random run, from run I on, for example in one job of a CI matrix.",
)
@click.option(
    "--scheduler",
    metavar="ADDRESS",
    help="Play the runs on the workers of this Dask scheduler. Each needs Elixir, and the compiled"
    " checkout at the same path.",
)
@click.option(
    "--also",
    multiple=True,
    metavar="MOVE",
    help="Let random runs use split (of a range), wipe (a lost disk) or damage-active (a damaged"
    " copy of an active segment). May be repeated.",
)
@click.option(
    "--without",
    multiple=True,
    metavar="MOVE",
    help="Keep this fault or request out of the random runs. May be repeated.",
)
@int_option("-j", "--jobs", said="How many cores to use. The default is all of them.")
@click.option("--no-shrink", is_flag=True, help="Report a failing run as it is.")
@options.output_option(
    "--out",
    help="Save a failing run in this folder: as a case, as a diagram in SVG and Mermaid, and as a"
    " history for `judge`.",
)
@options.format_option
@click.option("--junit", "junit_path", type=OUTPUT, help="Write a JUnit file.")
@click.option(
    "--driver",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Start the nodes and send the requests with this Elixir file, in place of our malachi.ex.",
)
@click.option("--list", "is_listing", is_flag=True, help="Only list the stored schedules.")
def servers(
    *,
    fixed: tuple[str, ...],
    config: Path | None,
    no_stored: bool,
    no_shrink: bool,
    form: str,
    junit_path: Path | None,
    is_listing: bool,
    **given: Any,  # noqa: ANN401 - click's own
) -> int:
    """Test Malachi's real servers, with faults, under a deterministic scheduler.

    CHECKOUT is a checkout of Malachi in which `mix compile` has run, by default the current folder.
    The command plays a stored schedule for each known bug, and then random ones. The machine's
    invariants judge each run. It writes nothing into the checkout, and opens no port.
    `malachi-model spec servers.md` has the details.

    Exit codes: 0 only known bugs occurred; 1 a new violation; 2 an option, a file or the checkout
    cannot be used; 3 the code has left the scheduler, or does not start under it; 4 interrupted, or
    the time ran out before --runs.
    """
    from malachi_model.checker.conform.servers import library, stored_schedules  # noqa: PLC0415 - slow to import
    from malachi_model.checker.support.ci_formats import junit_of_items  # noqa: PLC0415 - slow to import

    if is_listing:
        for stored in stored_schedules.stored_schedules():
            say(f"{stored.name}: {stored.about}")
        return Exit.OK
    fixed = tuple(entry.partition(":")[0] for entry in fixed)  # here, any fix of a bug is the same
    if not (given["walks"] or given["follow"]) and (declared := configured_fixes(config)):
        fixed += tuple(fix.bug.name for fix in declared.entries if not fix.leaves)
    result = library.check_servers(fixed=fixed, stored=not no_stored, shrink=not no_shrink, **given)
    conclusion, text = result.conclusion, "\n".join(result.lines())
    if junit_path:
        write_file(junit_path, junit_of_items(conclusion, "servers", text))
    if form == "json":
        write_json("conform-servers", result.as_json())
        return conclusion.exit_code
    say(text)
    return conclusion.show()
