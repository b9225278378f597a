"""The options of `conform live` and `conform demo-server`. `live_runs` carries them out."""

from pathlib import Path
from typing import Any

import click

from malachi_model.checker.commands.options import FILE, FOLDER, format_option, number, seconds
from malachi_model.checker.exits import Exit

EXISTING = click.Path(exists=True, dir_okay=False, path_type=Path)
generation_option = click.option(
    "--generation",
    type=click.Choice(["G1", "G3"], case_sensitive=False),
    metavar="G1|G3",
    help="The protocol that the demo speaks [G3].",
)
wrong_option = click.option(
    "--wrong", metavar="DEFECT", help="Give the demo a defect, such as D02."
)
key_option = click.option("--key", type=EXISTING, help="The key of --cert, if that file lacks it.")


@click.command()
@click.argument("addresses", nargs=-1, metavar="[HOST:PORT]...")
@click.option(
    "--seconds",
    type=seconds,
    help="How long the clients work [30, the demo 10, or until each fault has had a turn].",
)
@number("--rate", least=0, most=10**6, said="Calls a second; 0 for no limit [50; the demo 300].")
@click.option("--faults", type=FILE, help="Run the fault commands of this TOML file.")
@number("--seed", default=1, least=0, most=10**18, said="Seeds the faults and the workload.")
@click.option("--text", default="", help="Append this to the value of each record.")
@click.option("--user", metavar="NAME", help="Log in as this user, with $MALACHI_PASSWORD.")
@click.option("--tls", is_flag=True, help="Use TLS, and verify the nodes' certificates.")
@click.option("--ca", type=EXISTING, help="Trust these certificates, and not the system's.")
@click.option("--cert", type=EXISTING, help="A client certificate; without --user it logs in.")
@key_option
@click.option("--server-name", metavar="NAME", help="The name in the certificates of all nodes.")
@click.option(
    "--map",
    "maps",
    multiple=True,
    metavar="HOST:PORT=HOST:PORT",
    help="Reach a node that advertises the first address at the second. Repeatable.",
)
@number("--logins", default=10, least=2, most=10**6, said="Logins a minute that a node allows.")
@click.option("--timeout", type=seconds, default=10, help="Seconds to wait for an answer [10].")
@click.option(
    "--patience",
    type=seconds,
    help="At the end, seconds to wait for the cluster to recover [30; the demo 10].",
)
@click.option("--demo", is_flag=True, help="Test the model's own cluster, under faults.")
@generation_option
@wrong_option
@click.option(
    "--out",
    type=FOLDER,
    default="malachi-live",
    envvar="MALACHI_LIVE_OUT",
    help="The folder for the history and the HTML page [malachi-live, or $MALACHI_LIVE_OUT].",
)
@click.option("--junit", type=FILE, help="Write a JUnit file.")
@click.option("--markdown", type=FILE, help="Write a summary for CI.")
@format_option
def live(**given: Any) -> Exit:  # noqa: ANN401 - the fields of Asked
    """Test a running Malachi cluster for lost, duplicated and reordered records.

    It creates a topic of its own, runs producers, consumers and a group through all nodes, reads to
    the end, and judges the history. `--demo` needs no cluster. See docs/live.md.
    """
    from malachi_model.checker.commands.conform import live_runs  # noqa: PLC0415 - slow to import

    return live_runs.test(live_runs.Asked(**given))


@click.command("demo-server")
@number("--port", default=0, least=0, most=65_533, said="The first of three ports; 0: free ones.")
@generation_option
@wrong_option
@click.option("--user", metavar="NAME", help="Let in only this user, with $MALACHI_PASSWORD.")
@click.option("--cert", type=EXISTING, help="Serve TLS with this certificate.")
@key_option
def demo_server(**given: Any) -> Exit:  # noqa: ANN401 - the arguments of `serve`
    """Serve the model's cluster on the loopback in Malachi's client protocol, until Ctrl-C.

    It prints the addresses of its three nodes, and keeps all records in memory.
    """
    from malachi_model.checker.commands.conform import live_runs  # noqa: PLC0415 - slow to import

    return live_runs.serve(**given)
