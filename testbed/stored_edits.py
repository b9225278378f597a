"""The stored edits of the rules, and the outcomes that `tests/data/patches.toml` expects."""

import re
import tomllib
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path

from testbed.checkouts import ROOT, Checkout
from testbed.defects.blind_defects import text_with
from testbed.pinned_patches import patched

DATA = ROOT / "tests/data"
TABLE = DATA / "patches.toml"


@dataclass(frozen=True, kw_only=True)
class Edit:
    """A patch, or one entry in a file of defects."""

    name: str
    files: tuple[str, ...]
    """The files of `reference` that it changes."""
    applied_to: Callable[[Checkout], AbstractContextManager[None]]
    patch: Path | None = None
    role: str | None = None
    """The role that it changes, if it was written for `conform run --role`."""
    protocol: str | None = None
    """The only protocol to check, if the table names one."""
    method: str = "check"
    """What should judge it: a key of `METHODS` in `edit_trials.py`."""
    expected: tuple[str, ...] = ()
    """The outcomes that this method may have. It is empty if none is on record."""

    @property
    def is_of_target(self) -> bool:
        """Whether it changes only the target protocol."""
        return all(file.startswith("reference/target/") for file in self.files)


@cache
def listed_edits() -> tuple[Edit, ...]:
    """Return an edit for each patch in each group of the table."""
    return tuple(
        replace(
            _of_patch(DATA / group["folder"] / f"{name}.patch"),
            name=f"{group['folder']}/{name}",
            protocol=group.get("protocol"),
            method=group["method"],
            expected=tuple(group["outcomes"]),
        )
        for group in tomllib.loads(TABLE.read_text("utf-8"))["group"]
        for name in group["patches"]
    )


def edits_in(path: Path) -> Iterator[Edit]:
    """Yield the edits in a patch, a folder of patches, or a TOML file with `[[defect]]` tables."""
    if path.suffix == ".toml":
        yield from map(_of_defect, tomllib.loads(path.read_text("utf-8")).get("defect", ()))
        return
    for patch in sorted(path.glob("*.patch")) if path.is_dir() else [path]:
        listed = (edit for edit in listed_edits() if edit.patch == patch.resolve())
        yield next(listed, None) or _of_patch(patch)


def _of_patch(patch: Path) -> Edit:
    role = re.match(r"(?:harmful|correct)-(store|vnode|frontend|coordinator)-", patch.stem)
    return Edit(
        name=patch.stem,
        files=tuple(re.findall(r"(?m)^\+\+\+ b/(reference/\S+)", patch.read_text("utf-8"))),
        applied_to=partial(patched, patch=patch),
        patch=patch,
        role=role[1] if role else None,
    )


def _of_defect(defect: dict[str, str]) -> Edit:
    return Edit(
        name=defect["name"],
        files=(defect["file"],),
        applied_to=lambda copy: copy.edited(defect["file"], text_with(defect, copy.root)),
        role=defect.get("role"),
    )
