"""The options of `conform live` and `conform demo-server`. `live_runner` carries them out."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from malachi_model.checker.commands.options import (
    FILE,
    OUTPUT,
    format_option,
    int_option,
    output_option,
    repairs_named,
    seconds,
)
from malachi_model.checker.support.exits import Exit

EXISTING = click.Path(exists=True, dir_okay=False, path_type=Path)
generation_option = click.option(
    "--generation",
    type=click.Choice(["G1", "G3", "G4"], case_sensitive=False),
    metavar="G1|G3|G4",
    help="The version of Malachi's client protocol that the demo cluster uses. The default is G3.",
)
wrong_option = click.option(
    "--wrong", metavar="DEFECT", help="Inject a seeded defect, such as D02, into the demo cluster."
)
key_option = click.option(
    "--key",
    type=EXISTING,
    help="The private key for --cert, if the certificate file does not contain it.",
)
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
    "--client",
    metavar="COMMAND",
    help="Test a broker other than Malachi, through the client program that this command starts."
    " extensions/observe/docs/live.md describes the lines of JSON that the program has to answer.",
)
@click.option(
    "--seconds",
    type=seconds,
    help="How long the clients run. The default is 30 seconds, or 10 with --demo. With --faults,"
    " the default is to run until each fault has hit each of its nodes.",
)
@int_option(
    "--rate",
    least=0,
    most=10**6,
    said="The number of client calls per second, or 0 for no limit. The default is 50, or 300 with"
    " --demo.",
)
@click.option(
    "--faults", type=FILE, help="Inject faults by running the commands in this TOML file."
)
@click.option(
    "--scenario",
    metavar="NAME|FILE",
    help="Test whether the cluster has one particular bug, instead of running the random workload."
    " Give the name of a known bug, such as split-ids, or a file of steps. The steps run both with"
    " and without the step that triggers the bug.",
)
@int_option(
    "--seed",
    default=1,
    least=0,
    most=10**18,
    said="The random seed for the faults and the workload.",
)
@click.option("--text", default="", help="Append this text to the value of each record.")
@click.option(
    "--user", metavar="NAME", help="Log in as this user, with the password in $MALACHI_PASSWORD."
)
@click.option("--tls", is_flag=True, help="Use TLS, and verify the nodes' certificates.")
@click.option(
    "--ca", type=EXISTING, help="Trust the CA certificates in this file, not the system's."
)
@click.option(
    "--cert",
    type=EXISTING,
    help="Present this client certificate. Without --user, the certificate is also used to log in.",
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
    help="If a node advertises the first address, connect to the second address instead. May be"
    " repeated.",
)
@int_option(
    "--logins", default=10, least=2, most=10**6, said="How many logins per minute a node allows."
)
@click.option(
    "--timeout",
    type=seconds,
    default=10,
    help="How many seconds to wait for a reply. The default is 10.",
)
@click.option(
    "--patience",
    type=seconds,
    help="How many seconds to wait at the end for the cluster to recover. The default is 30, or 10"
    " with --demo. More than 30 also waits longer for a failover.",
)
@click.option(
    "--retention",
    type=age,
    metavar="SECONDS",
    help="The age at which your cluster deletes records, or 0 if it deletes them by size. Without"
    " this option, expired records are reported as lost if the cluster's client protocol is older"
    " than G3.",
)
@click.option("--demo", is_flag=True, help="Test a built-in simulated cluster, with faults.")
@click.option(
    "--serve",
    is_flag=True,
    help="Form a real cluster of the target protocol, as `malachi-model serve` does, and test it"
    " under kills, pauses and wiped disks.",
)
@click.option(
    "--program",
    "programs",
    multiple=True,
    metavar="NODE=COMMAND",
    help="With --serve, run this program in the place of a node, as in 'b2=node store.js'. May be"
    " repeated.",
)
@generation_option
@wrong_option
@click.option(
    "--repairs",
    metavar="NAME,...",
    help="With --demo and --scenario, apply these repairs to the demo cluster, along with the"
    " repairs that they depend on.",
)
@click.option(
    "--repaired",
    "is_repaired",
    is_flag=True,
    help="With --demo and --scenario, apply all repairs to the demo cluster.",
)
@output_option(
    "--out",
    default="malachi-live",
    envvar="MALACHI_LIVE_OUT",
    help="The folder for the history and the HTML report. The default is $MALACHI_LIVE_OUT, or"
    " malachi-live if that is not set.",
)
@click.option("--junit", type=OUTPUT, help="Write a JUnit file.")
@click.option("--markdown", type=OUTPUT, help="Write a summary for CI.")
@format_option
def live(*, repairs: str | None, is_repaired: bool, **given: Any) -> Exit:  # noqa: ANN401 - the fields of Asked
    """Test a running cluster for lost, duplicated and reordered records.

    The command creates its own topic, and runs producers, consumers and a consumer group against
    all nodes. At the end it reads the entire topic, and compares what was received with what was
    sent. To try it without a cluster, pass `--demo`.
    See extensions/observe/docs/check-a-cluster.md.

    The cluster runs Malachi, unless you pass `--client` with a small program that produces to and
    consumes from another broker. See extensions/observe/docs/test-a-broker.md. With `--serve`, the
    command starts a cluster of the target protocol itself.
    See extensions/target/docs/run-a-cluster.md.

    With `--scenario`, the command tests for one particular bug. The exit code is then 1 if the bug
    appeared, 0 if it did not, and 3 if the test could not decide. In a scenario, the demo cluster
    has the bugs of today's Malachi, unless you fix them with `--repairs`.
    """
    from malachi_model.extensions.observe.commands import live_runner  # noqa: PLC0415 - slow to import

    names = repairs_named(repairs, is_repaired=is_repaired)
    return live_runner.run_live_test(live_runner.LiveOptions(repairs=names, **given))


@click.command("demo-server")
@int_option(
    "--port",
    default=0,
    least=0,
    most=65_533,
    said="The first of three consecutive ports to listen on, or 0 to pick free ports.",
)
@generation_option
@wrong_option
@click.option(
    "--user", metavar="NAME", help="Accept only this user, with the password in $MALACHI_PASSWORD."
)
@click.option("--cert", type=EXISTING, help="Serve TLS with this certificate.")
@key_option
def demo_server(**given: Any) -> Exit:  # noqa: ANN401 - the arguments of `serve`
    """Run a simulated Malachi cluster on this machine, until you press Ctrl-C.

    The cluster prints the addresses of its three nodes, which accept Malachi's client protocol. It
    keeps all records in memory.
    """
    from malachi_model.extensions.observe.commands import live_runner  # noqa: PLC0415 - slow to import

    return live_runner.serve_demo(**given)
