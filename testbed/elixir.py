"""The forms of the broker in `tests/elixir`, which stands in for Malachi.

`malachi` has the documented broker. `today` adds what Malachi has gained up to v0.28.3, and
`production` the bugs of its code. Each later release has a folder with its changes.
"""

import shutil
import subprocess
import sys
from pathlib import Path

import malachi_model.checker.conform.adapters
from malachi_model.checker.commands.main import run
from malachi_model.reference.releases import NEWEST, OLDEST, Release

ELIXIR = Path(__file__).parents[1] / "tests" / "elixir"
ADAPTER = Path(malachi_model.checker.conform.adapters.__file__).parent / "elixir/binding.exs"
ELIXIRC = shutil.which("elixirc")
PATIENT = ("--start-ms", "120000", "--turn-ms", "60000")
PROJECT = """defmodule Checkout.MixProject do
  use Mix.Project
  def project, do: [app: :malachi, version: "{version}"]
end
"""


def folders_of(release: Release) -> list[str]:
    """Return the folders that together behave as a release of Malachi."""
    later = (each.version.replace(".", "_") for each in release.history[1:])
    return ["malachi", "today", "production", *later]


def write_checkout(folder: Path, release: Release = OLDEST) -> None:
    """Make a folder a Mix project with the stand-in of a release of Malachi."""
    for source in folders_of(release):
        shutil.copytree(ELIXIR / source, folder / "lib/malachi", dirs_exist_ok=True)
    (folder / "mix.exs").write_text(PROJECT.format(version=release.version[1:]), "utf-8")
    (folder / "test").mkdir()
    (folder / "test/test_helper.exs").write_text("ExUnit.start()\n", "utf-8")


def sources_of(*folders: str) -> list[Path]:
    """Return the source files of these folders. A later file replaces one of the same name."""
    files = (file for folder in folders for file in sorted((ELIXIR / folder).glob("*.ex")))
    return list({file.name: file for file in files}.values())


def compiled(into: Path, *sources: Path) -> Path:
    """Compile Elixir sources into a folder, and return that folder."""
    into.mkdir(exist_ok=True)
    command = [ELIXIRC or "elixirc", "--ignore-module-conflict", "-pa", str(into), "-o", str(into)]
    subprocess.run([*command, *map(str, sources)], check=True, timeout=300)
    return into


def compiled_with_adapter(folder: Path, *sources: Path) -> Path:
    """Compile sources and the adapter's runtime: as a script it takes seconds to start."""
    compiled(folder / "adapter", *sorted(ADAPTER.parent.glob("runtime/*.ex")))
    return compiled(folder, *sources)


def program_of(modules: Path) -> list[str]:
    """The command line that runs the adapter on these modules, with their own binding if any."""
    own = modules / "adapter.exs"
    return [
        "elixir",
        "--erl",
        "-noinput",
        "-pa",
        str(modules),
        str(own if own.exists() else ADAPTER),
    ]


def compiled_program_of(modules: Path) -> list[str]:
    """The same for a folder of `compiled_with_adapter`."""
    *start, binding = program_of(modules)
    return [*start, "-pa", str(modules / "adapter"), binding]


def judged(modules: Path, *options: str, is_script: bool = False) -> int:
    """Run scenarios against the adapter on these modules."""
    program = program_of(modules) if is_script else compiled_program_of(modules)
    return run(["conform", "run", "--no-search", *PATIENT, *options, "--", *program])


if __name__ == "__main__":
    write_checkout(Path(sys.argv[1]), NEWEST)
