"""`check --record` leaves its files whole, also on a full disk and beside another such command."""

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from malachi_model.checker.support.exits import Exit
from malachi_model.checker.versions import recorded_rules
from testbed.checkouts import COMMAND, Checkout

pytestmark = pytest.mark.slow
SCOPES = "checker/model/scopes/scopes.toml"
RULES = recorded_rules.FILE


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    """A temporary copy of the project, whose files a test may edit."""
    return Checkout(tmp_path_factory.mktemp("recording"))


def test_two_commands_that_record_at_once_keep_each_others_sizes(copy):
    """Six scopes get a wrong size, and two concurrent commands record three each.

    The file is right again only if neither overwrites the other's work.
    """
    names = [f"client-{name}" for name in ("roll", "retry", "stale", "late", "age", "journal")]
    right = (copy.root / SCOPES).read_text("utf-8")
    outdated, count = re.subn(rf"(\[(?:{'|'.join(names)})\]\nsize = ).*", r"\1[1, 1, 1]", right)
    assert count == len(names)

    with copy.edited(SCOPES, outdated), ThreadPoolExecutor() as pool:
        commands = [pool.submit(copy.run, "check", "--record", *names[at::2]) for at in (0, 1)]

        assert [command.result().returncode for command in commands] == [Exit.OK, Exit.OK]
        assert (copy.root / SCOPES).read_text("utf-8") == right


@pytest.mark.parametrize(("option", "name"), [("--record", SCOPES), ("--record-rules", RULES)])
def test_a_record_that_cannot_be_written_stays_as_it_was(option, name, copy):
    before = (copy.root / name).read_bytes()
    commented = (copy.root / "reference/keyspace.py").read_text("utf-8") + "# a comment\n"
    # A limit on the size of files stands in for a full disk.
    limited = ["sh", "-c", 'ulimit -f 40; exec "$@"', "sh"]

    with copy.edited("reference/keyspace.py", commented):
        ended = subprocess.run(
            [*limited, *COMMAND, "check", "client-roll", option],
            cwd=copy.root,
            env=os.environ | copy.variables,
            capture_output=True,
            text=True,
            check=False,
        )

    assert ended.returncode == Exit.USAGE
    assert f"{name} cannot be written" in ended.stderr
    assert (copy.root / name).read_bytes() == before
