"""Compiles the small replicated log on which `conform servers` is tested."""

import subprocess
from pathlib import Path

from malachi_model.checker.conform.servers.vm import VM_FLAGS

SOURCES = Path(__file__).parents[2] / "conform" / "servers"
DRIVER = SOURCES / "small_log_driver.ex"


def compiled_logs(folder, *mistakes):
    """Fill a folder with a compiled checkout for each mistake, and the correct one in `none`."""
    script = [SOURCES / "build_small_logs.exs", folder, "none", *mistakes]
    subprocess.run(["elixir", "--erl", VM_FLAGS, *script], check=True, capture_output=True)
    return folder
