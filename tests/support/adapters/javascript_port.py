"""Runs `conform run` on the port to JavaScript (`testbed/javascript_port.py`)."""

import shutil

import pytest

from malachi_model.checker.commands.main import run
from testbed.javascript_port import port_command

needs_node = pytest.mark.skipif(
    not shutil.which("node"), reason="node is not installed: apt-get install nodejs"
)


def conform_port(*options, changes=(), level="L3"):
    """Return the exit code of `conform run` with these options, on the port with these changes."""
    command = ["conform", "run", "--jobs", "1", "--no-shrink", "--no-search", *map(str, options)]
    return run([*command, "--", *port_command(*changes, level=level)])
