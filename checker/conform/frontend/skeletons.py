"""The files that `conform init` writes: an adapter with places to fill in, and a configuration."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path

from malachi_model.reference.releases import NEWEST

CONFIG = "malachi-conform.toml"
ELIXIR = ("elixir", "--erl", "-noinput +sbwt none", "adapter.exs")
"""Starts the adapter of a checkout. Without `+sbwt none`, the VM spins while it waits for us."""
FIRST = f"""profiles = ["core"]
level = "L1"
walks = 0
# The release of Malachi whose rules apply once you add: protocol = "today"
release = "{NEWEST.version}"
"""
"""The initial settings for a new adapter that implements only the first few calls."""
FULL = "# The adapter loads what `mix compile` has built for MIX_ENV.\nwalks = 3\n"
"""The settings for a frontend that is already complete."""
SLOW = "start_ms = 120_000\n"
"""A longer start timeout for adapters that are compiled at startup, which can be slow."""
TODAY = """protocol = "today"
# After each fix of `malachi-model findings --plan`, add its entry to `fixed` here.
"""
"""The settings for a checkout of today's Malachi."""
TODAYS_FUNCTIONS = ("consume_view", "read_consume_view", "mark_durable", "seed_durable")
"""The functions of the read horizon, which neither v0.7.8 nor the documented frontend has."""
GO_WIRE = ("wire_types.go", "wire_codec.go")


@dataclass(frozen=True, slots=True)
class Skeleton:
    """The adapter template for one language."""

    file: str
    program: tuple[str, ...]
    """The command that starts the adapter from its own folder."""
    template: str
    asked: str = FIRST
    """The settings that are written to the configuration file."""
    complete: tuple[str, ...] = ()
    """The files beside the adapter that have nothing to fill in."""

    def text(self) -> str:
        """Return the text of the file that the user fills in."""
        return shipped_text(self.template)

    def texts(self) -> dict[str, str]:
        """Return the text of each source file, by its name."""
        others = {name: shipped_text(f"{name}.txt") for name in self.complete}
        return {self.file: self.text(), **others}


def shipped_text(name: str) -> str:
    """Return the text of a shipped adapter file."""
    return files("malachi_model.checker.conform.adapters").joinpath(name).read_text("utf-8")


SKELETONS: Mapping[str, Skeleton] = {
    "python": Skeleton("adapter.py", ("python3", "adapter.py"), "skeleton.py.txt"),
    "javascript": Skeleton("adapter.js", ("node", "adapter.js"), "skeleton.js"),
    "go": Skeleton(
        "adapter.go",
        ("go", "run", *GO_WIRE, "adapter.go"),
        "skeleton.go.txt",
        "# Add your own files to `program`, or name a binary.\n" + FIRST + SLOW,
        GO_WIRE,
    ),
    "elixir-port": Skeleton("adapter.exs", ("elixir", "adapter.exs"), "skeleton.exs", FIRST + SLOW),
    "elixir": Skeleton("adapter.exs", ELIXIR, "elixir/binding.exs", FULL + SLOW),
}
ALIASES: Mapping[str, str] = {
    **dict.fromkeys(("py", "python3"), "python"),
    **dict.fromkeys(("js", "node", "nodejs", "node.js"), "javascript"),
    "golang": "go",
}
"""Other common names of the languages in `SKELETONS`."""


def configuration_text(skeleton: Skeleton) -> str:
    """Return the text of the configuration file for a skeleton."""
    program = ", ".join(f'"{part}"' for part in skeleton.program)
    return f"program = [{program}]\n{skeleton.asked}"


def why_not_today(checkout: Path) -> str:
    """Return why a folder is no checkout of today's Malachi, or nothing if it is one.

    This reads the source, because the checkout may not be compiled yet.
    """
    try:
        sources = sorted([*checkout.glob("lib/**/*.ex"), *checkout.glob("apps/*/lib/**/*.ex")])
    except OSError as error:
        return f"{checkout} cannot be read ({error.strerror})"
    for source in sources:
        try:
            text = source.read_text("utf-8", errors="replace")
        except OSError:
            continue  # such as an editor's lock, which is a broken link
        if re.search(r"(?m)^defmodule Malachi\.Broker do", text):
            defined = re.findall(r"(?m)^[ \t]*def(?:delegate)?[ (]+(\w+)", text)
            lacking = [name for name in TODAYS_FUNCTIONS if name not in defined]
            return f"{source} lacks {', '.join(lacking)}" if lacking else ""
    return f"no readable file in {checkout / 'lib'} defines Malachi.Broker"
