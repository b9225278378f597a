"""Tests `conform live` on three real NATS nodes, with a real fault and one that does nothing.

    python -m bench.detection.live_nats [--runs 5]

Each run has a new cluster on the loopback, its own seed, and the default settings of the command.
The pause should pass, with calls at the other two nodes throughout. The partition, whose command
is `true`, should be undecided. It needs `nats-server`, and takes about 45 seconds for each run.
"""

import json
import os
import shlex
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from malachi_model.extensions.observe.live.examples import nats_jetstream
from malachi_model.extensions.observe.live.fault_evidence import Traffic

HOST = "127.0.0.1"
FAULTS = {
    "pause": ('kill -STOP "$(cat "$NODE.pid")"', 'kill -CONT "$(cat "$NODE.pid")"'),
    "partition": ("true", "true"),
}
SETTLE_SECONDS = 5
"""The time in which the nodes elect a leader, and tell it how much space they have."""


@contextmanager
def cluster(server: str, folder: Path) -> Iterator[list[str]]:
    """Run three nodes, and yield their addresses. `ADDRESS.pid` has the process id of each."""
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(6)]
        ports = [each.getsockname()[1] for each in held]
    routes = [f"nats://{HOST}:{port}" for port in ports[3:]]
    with ExitStack() as stack:
        for port, route in zip(ports[:3], routes, strict=True):
            options = f"-a {HOST} -p {port} -n n{port} -js -sd data{port} -l {port}.log"
            options += f" -P {HOST}:{port}.pid --cluster_name bench --cluster {route}"
            command = [server, *options.split(), "--routes", ",".join(routes)]
            stack.callback(stack.enter_context(subprocess.Popen(command, cwd=folder)).kill)
        for _ in range(600):
            if any("metadata leader" in log.read_text() for log in folder.glob("*.log")):
                break
            time.sleep(0.1)
        time.sleep(SETTLE_SECONDS)
        yield [f"{HOST}:{port}" for port in ports[:3]]


def run_once(server: str, fault: str, seed: int, folder: Path) -> None:
    """Run the test with one fault, and print its verdict and the load during each injection."""
    do, undo = FAULTS[fault]
    client = shlex.join([sys.executable, "-IS", nats_jetstream.__file__])
    with cluster(server, folder) as nodes:
        plan = f"nodes = {json.dumps(nodes)}\n[{fault}]\ndo = '{do}'\nundo = '{undo}'\n"
        (folder / "faults.toml").write_text(plan)
        command = [sys.executable, "-m", "malachi_model.checker", "conform", "live", *nodes]
        command += ["--client", client, "--faults=faults.toml", f"--seed={seed}", "--format=json"]
        done = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, check=False)
    print(f"{fault}, seed {seed}: exit code {done.returncode}")
    report = json.loads(done.stdout or "{}")
    if fault not in report.get("evidence", {}):
        return
    print(f"  {report['conclusion']['lines'][0]}")
    calls = Traffic(folder / report["history"]).calls_by_node
    for injection in report["evidence"][fault]["injections"]:
        since, until = injection["from"], injection["to"]
        gaps = []
        for node in set(nodes) - {injection["node"]}:
            starts = sorted(call.began for call in calls[node] if since < call.began < until)
            gaps += [later - earlier for earlier, later in pairwise([since, *starts, until])]
        print(
            f"  {until - since:.1f} s, {'noticed' if injection['confirmed'] else 'not noticed'}:"
            f" {injection['calls_began']} calls began, {injection['calls_acknowledged']}"
            f" acknowledged; each other node got a call at least every {max(gaps):.1f} s"
        )


def main() -> None:
    """Run each fault several times."""
    parser = new_parser(__doc__)
    parser.add_argument("--runs", type=int, default=5)
    runs = parser.parse_args().runs
    server = shutil.which("nats-server", path=f"{os.environ['PATH']}:/usr/sbin")
    if server is None:
        sys.exit("nats-server is not installed: apt-get install nats-server")
    for fault in FAULTS:
        for seed in range(1, runs + 1):
            with TemporaryDirectory() as folder:
                run_once(server, fault, seed, Path(folder))


if __name__ == "__main__":
    main()
