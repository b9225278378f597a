"""Finds the places of the known bugs in a checkout, with Elixir's own parser."""

import shutil
import subprocess
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.conform.servers.vm import VM_FLAGS
from malachi_model.checker.support.exits import CommandError

SCRIPT = Path(__file__).parent / "definitions.exs"


class Definition(NamedTuple):
    """The head of a function."""

    file: str
    line: int
    module: str
    """The last part of its name."""
    name: str
    arities: range
    atoms: Sequence[str]


def read_definitions(checkout: Path, places: Iterable[str]) -> list[Definition]:
    """Return the heads in each file that may define one of these places. Raises CommandError."""
    starts = {
        f"{kind} {_function_of(it)[0]}(".encode() for it in places for kind in ("def", "defp")
    }
    files = [
        path.relative_to(checkout)
        for path in sorted(checkout.glob("lib/**/*.ex"))
        if path.is_file() and _has_any(path.read_bytes(), starts)
    ]
    if not files:
        return []
    ended = subprocess.run(  # noqa: S603 - our own command
        [shutil.which("elixir") or "elixir", "--erl", VM_FLAGS, SCRIPT, *files],
        cwd=checkout,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        check=False,
    )
    if ended.returncode:
        details = ended.stderr.splitlines()[:5]
        raise CommandError("elixir cannot parse the files in lib", details=details)
    rows = (line.split("\t") for line in ended.stdout.splitlines())
    return [
        Definition(file, int(line), module, name, range(int(low), int(high) + 1), atoms.split())
        for file, line, module, name, low, high, atoms in rows
    ]


def _has_any(text: bytes, parts: Collection[bytes]) -> bool:
    return any(part in text for part in parts)


def _function_of(place: str) -> tuple[str, int]:
    name, _, arity = place.partition(".")[2].partition("/")
    return name, int(arity)


def find_place(place: str, atom: str, definitions: Sequence[Definition]) -> Definition | None:
    """Return the first head of a place such as `Broker.put_cache/3` that has `atom`, if any.

    The function may have got another arity, or another file.
    """
    module, (name, arity) = place.partition(".")[0], _function_of(place)
    heads = [it for it in definitions if (it.module, it.name) == (module, name)]
    heads = [it for it in heads if not atom or atom in it.atoms]
    return min(heads, key=lambda it: arity not in it.arities, default=None)
