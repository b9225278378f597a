"""The options of `conform live` and `conform demo-server`. `live_runner` carries them out."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from malachi_model.checker.commands.options import (
    FILE,
    FOLDER,
    format_option,
    int_option,
    repairs_named,
    seconds,
)
from malachi_model.checker.support.exits import Exit

EXISTING = click.Path(exists=True, dir_okay=False, path_type=Path)
generation_option = click.option(
    "--generation",
    type=click.Choice(["G1", "G3"], case_sensitive=False),
    metavar="G1|G3",
    help="The generation of Malachi's client protocol that the demo speaks. By default G3.",
)
wrong_option = click.option(
    "--wrong", metavar="DEFECT", help="Give the demo a defect, such as D02."
)
key_option = click.option("--key", type=EXISTING, help="The key of --cert, if that file lacks it.")
LONGEST_AGE = 10**10


def age(text: str) -> float:
    """Parse the age of a record in seconds, which may be 0."""
    with suppress(ValueError):
        if 0 <= float(text) <= LONGEST_AGE:
            return float(text)
    raise click.BadParameter(f"{text!r} is not an age: give seconds, from 0 to {LONGEST_AGE:,}")


@click.command()
@click.argument("addresses", nargs=-1, metavar="[HOST:PORT]...")
@click.option(
    "--seconds",
    type=seconds,
    help="How long the clients run. By default 30, or 10 with --demo, or until each fault"
    " has run once.",
)
@int_option(
    "--rate",
    least=0,
    most=10**6,
    said="Calls per second; 0 for no limit. By default 50, or 300 with --demo.",
)
@click.option("--faults", type=FILE, help="Run the fault commands of this TOML file.")
@click.option(
    "--scenario",
    metavar="NAME|FILE",
    help="Ask whether the cluster has one known bug: play these steps, and a control, in place of"
    " the random workload. NAME is a bug such as split-ids.",
)
@int_option("--seed", default=1, least=0, most=10**18, said="Seeds the faults and the workload.")
@click.option("--text", default="", help="Append this to the value of each record.")
@click.option(
    "--user", metavar="NAME", help="Log in as this user, with the password in $MALACHI_PASSWORD."
)
@click.option("--tls", is_flag=True, help="Use TLS, and verify the nodes' certificates.")
@click.option(
    "--ca", type=EXISTING, help="Trust the CA certificates in this file, not the system's."
)
@click.option(
    "--cert", type=EXISTING, help="A client certificate. Without --user, it is also used to log in."
)
@key_option
@click.option(
    "--server-name",
    metavar="NAME",
    help="The host name to expect in the certificate of every node.",
)
@click.option(
    "--map",
    "maps",
    multiple=True,
    metavar="HOST:PORT=HOST:PORT",
    help="Reach a node that advertises the first address at the second. Repeatable.",
)
@int_option(
    "--logins", default=10, least=2, most=10**6, said="How many logins per minute a node allows."
)
@click.option(
    "--timeout", type=seconds, default=10, help="Seconds to wait for an answer. By default 10."
)
@click.option(
    "--patience",
    type=seconds,
    help="Seconds to wait at the end for the cluster to recover. By default 30, or 10 with --demo.",
)
@click.option(
    "--retention",
    type=age,
    metavar="SECONDS",
    help="The cluster removes records from this age on; 0 if it has a size limit. Without it,"
    " records that expire count as lost before protocol G3.",
)
@click.option("--demo", is_flag=True, help="Test a built-in simulated cluster, with faults.")
@generation_option
@wrong_option
@click.option(
    "--repairs",
    metavar="NAME,...",
    help="With --demo and --scenario: add these repairs, and those that they depend on.",
)
@click.option("--repaired", "is_repaired", is_flag=True, help="The same with all repairs.")
@click.option(
    "--out",
    type=FOLDER,
    default="malachi-live",
    envvar="MALACHI_LIVE_OUT",
    help="The folder for the history and the HTML report. By default $MALACHI_LIVE_OUT, or"
    " malachi-live.",
)
@click.option("--junit", type=FILE, help="Write a JUnit file.")
@click.option("--markdown", type=FILE, help="Write a summary for CI.")
@format_option
def live(*, repairs: str | None, is_repaired: bool, **given: Any) -> Exit:  # noqa: ANN401 - the fields of Asked
    """Test a running Malachi cluster for lost, duplicated and reordered records.

    It creates its own topic, runs producers, consumers and a consumer group against all nodes,
    reads to the end, and judges the history. `--demo` needs no cluster. See
    docs/guides/check-a-cluster.md.

    With `--scenario`, the bug is shown (exit code 1), not shown (0) or undecided (3). The demo then
    has the bugs of today's Malachi, unless `--repairs` closes them.
    """
    from malachi_model.checker.commands.observe import live_runner  # noqa: PLC0415 - slow to import

    names = repairs_named(repairs, is_repaired=is_repaired)
    return live_runner.run_live_test(live_runner.LiveOptions(repairs=names, **given))


@click.command("demo-server")
@int_option(
    "--port",
    default=0,
    least=0,
    most=65_533,
    said="The first of three consecutive ports; 0 picks free ones.",
)
@generation_option
@wrong_option
@click.option(
    "--user", metavar="NAME", help="Accept only this user, with the password in $MALACHI_PASSWORD."
)
@click.option("--cert", type=EXISTING, help="Serve TLS with this certificate.")
@key_option
def demo_server(**given: Any) -> Exit:  # noqa: ANN401 - the arguments of `serve`
    """Serve a simulated Malachi cluster on this machine, until Ctrl-C.

    It speaks Malachi's client protocol, prints the addresses of its three nodes, and keeps all
    records in memory.
    """
    from malachi_model.checker.commands.observe import live_runner  # noqa: PLC0415 - slow to import

    return live_runner.serve_demo(**given)
