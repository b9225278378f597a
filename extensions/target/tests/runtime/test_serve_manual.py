"""The lines of the manual run a real cluster, from an installed wheel."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.harness.installs import PLAIN, environment, variables

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[4]
START = "malachi-model serve my-cluster &\n"
ADDRESS = "127.0.0.1:7450"


def script_of(page):
    """Return the page's commands after the one that starts the cluster."""
    text = (ROOT / page).read_text("utf-8")
    script = "".join(re.findall(r"test_serve_manual.py::\w+ -->\n\n```sh\n([^`]*)```", text))
    assert script.startswith(START)
    files = re.findall(r"`(\w+\.py)`:\n\n```python\n([^`]*)```", text)
    saving = "".join(f"cat > {name} <<'END'\n{code}END\n" for name, code in files)
    return saving + script.removeprefix(START)


@pytest.fixture
def shell(tmp_path, tmp_path_factory):
    """Runs a script beside a cluster, which takes free ports instead of the default ones."""
    there = {"cwd": tmp_path, "env": variables(environment(tmp_path_factory, PLAIN)), "text": True}
    command = [*START.split()[:-1], "--port=0", "--until-stdin-ends"]

    def run(script):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(command, **pipes, **there) as serve:
            ready = next(line for line in serve.stdout if line.startswith("Ready"))
            script = script.replace(ADDRESS, re.search(r"[\d.]+:\d+", ready)[0])
            return subprocess.check_output(["bash", "-ec", script], timeout=300, **there)

    return run


def test_a_record_survives_a_kill_of_all_nodes_and_a_restart(shell):
    """Each call of `shell` starts the cluster on the same folder.

    The second only repeats the read.
    """
    script = script_of("extensions/target/docs/serve.md")

    assert shell(script) == "b'paid'\n"
    assert shell(script[script.rindex("python -c") :]) == "b'paid'\n"


@pytest.mark.long
def test_the_guide_works(shell):
    printed = shell(script_of("extensions/target/docs/run-a-cluster.md"))

    assert printed.startswith("b'placed'\nb'paid'\nhealed\nThe cluster ")
    assert printed.count("the group billing lags by 0 records") == 3
