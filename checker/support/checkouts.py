"""Finds the installed sources, and the git checkout in which the user is working."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

REQUIRED = ("spec", "reference", "checker")
"""The source roots that every checkout of every release has."""
EXTENDING: tuple[str, ...] = ("extensions",)
"""The further source roots, which a checkout may lack."""
FOLDERS = (*REQUIRED, *EXTENDING)
"""All source roots. Whatever hashes, compares or ships the sources takes its folders from here."""
PROGRAM_FOLDERS = ("checker", *EXTENDING)
"""The source roots with the code that checks the rules."""
NO_SOURCE = frozenset({"__pycache__", "tests", "docs"})
"""The folders in a source root on which no verdict depends."""
SCOPED = (
    *(f"checker/{each}" for each in ("bugs", "defects")),
    *(f"checker/model/malachi/{it}" for it in ("scopes", "defects", "counterexamples", "fixes")),
    "checker/machine/scopes",
    "checker/model/scopes",
    *(f"extensions/archive/{each}" for each in ("mechanisms", "scopes", "assumptions")),
    "extensions/target/model/defects",
    "extensions/target/scopes",
)
"""The folders of the scopes, with their steps, defects and known counterexamples."""
MACHINE = "reference/machine/"
"""The state machine. It calls the rules, and only its own scopes call it."""
MODELLED = ("spec", "reference", *SCOPED)
"""The source folders that define the models."""
JUDGING = (
    *(f"checker/{each}" for each in ("json_codecs", "rules", "calls", "invariants", "bugs")),
    *(f"checker/{each}" for each in ("defects", "scope_files", "machine", "model")),
)
"""The folders of the checker that connect the rules to a search, or judge what they do."""
CHECKED = ("spec", "reference", *JUDGING, "checker/generated", *EXTENDING)
"""The source folders on which a verdict about the protocol depends."""
FROZEN = "extensions/target/released"
"""The folder with the archive of each earlier revision of the target protocol."""
DATA = (".py", ".toml", ".md", ".txt")
"""The suffixes of their code, scopes, chapters and recorded numbers."""
INSTALLED = Path(__file__).resolve().parents[2]
GENERATED = INSTALLED / "checker/generated"
"""The folder of the data that commands write."""
TARGET_GENERATED = INSTALLED / "extensions/target/generated"


def has_sources(folder: Path) -> bool:
    """Return whether a folder holds the model's sources: a checkout or the installed package."""
    with suppress(OSError):
        return all((folder / each / "__init__.py").is_file() for each in REQUIRED)
    return False


def working_copy() -> Path:
    """Return the checkout that contains the current folder, or else the installed package."""
    with suppress(OSError):  # the current folder may have been deleted
        return next(filter(has_sources, (Path.cwd(), *Path.cwd().parents)), INSTALLED)
    return INSTALLED


def ignored_edited_file() -> Path | None:
    """Return a model file of the current checkout that differs from the installed one, or None.

    This process runs the installed copy, so it ignores the user's edits to that file.
    """
    return differing_file(working_copy())


def differing_file(root: Path) -> Path | None:
    """Return a file that makes a checkout's model differ from the installed one, or None.

    It may be changed, added or removed. Line endings do not count.
    """
    if root.resolve() == INSTALLED:
        return None
    names = {it.relative_to(INSTALLED) for it in _model_files(INSTALLED, DATA)}
    names |= {it.relative_to(root) for it in _model_files(root, (".py",))}
    for name in sorted(names):
        try:
            if (root / name).read_bytes().splitlines() != (
                INSTALLED / name
            ).read_bytes().splitlines():
                return root / name
        except OSError:
            return root / name
    return None


def _model_files(root: Path, suffixes: tuple[str, ...]) -> Iterator[Path]:
    """Yield the files of `CHECKED` with these suffixes."""
    return (file for file in source_files(root, *CHECKED) if file.suffix in suffixes)


def source_files(root: Path, *folders: str) -> Iterator[Path]:
    """Yield the files of some source folders, without `NO_SOURCE` and editors' hidden files."""
    for top in folders:
        for folder, below, names in os.walk(root / top, followlinks=True):
            below[:] = sorted({*below} - NO_SOURCE)
            yield from (Path(folder, name) for name in sorted(names) if not name.startswith("."))


def folders_named(name: str, root: Path = INSTALLED) -> list[Path]:
    """Return the core's folder `tests` or `docs`, and then that of each extension."""
    return [root / name, *sorted(it for top in EXTENDING for it in root.glob(f"{top}/*/{name}"))]


def module_name(path: str, package: str = "malachi_model") -> str:
    """Return the full name of the module at a path in a package, such as `reference/store.py`."""
    return f"{package}.{path.removesuffix('.py').replace('/', '.')}"


def path_in_model(file: str) -> str | None:
    """Return a file's path relative to the installed sources, or None if it is not in the model."""
    path = Path(file).resolve()
    is_modelled = any(path.is_relative_to(INSTALLED / each) for each in (*MODELLED, FROZEN))
    return path.relative_to(INSTALLED).as_posix() if is_modelled else None
