"""Finds the compiled modules of a checkout."""

import hashlib
import re
from dataclasses import dataclass
from pathlib import Path

from malachi_model.checker.support.exits import CommandError

APPLICATION = "malachi"
VERSION = re.compile(r'\{vsn,\s*"([^"]+)"\}')


@dataclass(frozen=True, slots=True)
class Build:
    """What `mix compile` has left in a checkout."""

    checkout: Path
    folder: Path
    """The application's folder, such as `_build/dev/lib/malachi`."""

    @property
    def tested(self) -> Path:
        """The folder of the modules that run under the scheduler."""
        return self.folder / "ebin"

    @property
    def libraries(self) -> list[Path]:
        """The folders of the modules that run as they are."""
        others = [it for it in self.folder.parent.glob("*/ebin") if it != self.tested]
        return [*sorted(others), *self.folder.glob("consolidated")]

    @property
    def version(self) -> str | None:
        """The version in `mix.exs` at the time of the build."""
        resource = self.tested / f"{APPLICATION}.app"
        found = VERSION.search(resource.read_text(errors="replace")) if resource.is_file() else None
        return found[1] if found else None

    @property
    def digest(self) -> str:
        """A hash of the modules under test."""
        modules = sorted(self.tested.glob("*.beam"))
        return hashlib.sha256(b"".join(map(Path.read_bytes, modules))).hexdigest()

    @property
    def compiled_at(self) -> float:
        """When Mix last found the modules up to date."""
        files = [*self.folder.glob(".mix/compile.elixir"), *self.tested.glob("*.beam")]
        return max(it.stat().st_mtime for it in files)


def find_build(checkout: Path) -> Build:
    """Return the newest build of a checkout. Raises CommandError if there is no current one."""
    folders = checkout.absolute().glob(f"_build/*/lib/{APPLICATION}")
    builds = [Build(checkout, it) for it in sorted(folders) if any(it.glob("ebin/*.beam"))]
    if not builds:
        raise CommandError(
            f"{checkout} has no compiled Malachi in _build: name a checkout of Malachi, and run"
            " `mix compile` there"
        )
    build = max(builds, key=lambda it: it.compiled_at)
    compiled_at = build.compiled_at
    for source in sorted(checkout.glob("lib/**/*.ex")):
        # A pass would otherwise speak of code that did not run.
        if source.stat().st_mtime > compiled_at + 1:
            raise CommandError(f"{source} is newer than the build: run `mix compile` in {checkout}")
    return build
