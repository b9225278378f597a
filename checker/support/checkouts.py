"""Finds the installed sources, and the git checkout in which the user is working."""

from contextlib import suppress
from pathlib import Path

FOLDERS = ("spec", "reference", "checker")
SCOPED = tuple(f"checker/model/{each}" for each in ("mechanisms", "scopes", "defects", "findings"))
"""The folders of the scopes, with their steps, defects and findings."""
MODELLED = ("spec", "reference", *SCOPED)
"""The source folders that define the models."""
INSTALLED = Path(__file__).resolve().parents[2]


def has_sources(folder: Path) -> bool:
    """Return whether a folder holds the model's sources: a checkout or the installed package."""
    with suppress(OSError):
        return all((folder / each / "__init__.py").is_file() for each in FOLDERS)
    return False


def working_copy() -> Path:
    """Return the checkout that contains the current folder, or else the installed package."""
    return next(filter(has_sources, (Path.cwd(), *Path.cwd().parents)), INSTALLED)


def ignored_edited_file() -> Path | None:
    """Return a model file of the current checkout that differs from the installed one, or None.

    This process runs the installed copy, so it ignores the user's edits to that file.
    """
    with suppress(OSError):
        root = working_copy()
        patterns = [f"{each}/**/*.{end}" for each in MODELLED for end in ("py", "toml")]
        for path in sorted(p for each in patterns if root != INSTALLED for p in root.glob(each)):
            own = INSTALLED / path.relative_to(root)
            if not own.is_file() or own.read_bytes() != path.read_bytes():
                return path
    return None


def path_in_model(file: str) -> str | None:
    """Return a file's path relative to the installed sources, or None if it is not in the model."""
    path = Path(file).resolve()
    is_modelled = any(path.is_relative_to(INSTALLED / each) for each in MODELLED)
    return path.relative_to(INSTALLED).as_posix() if is_modelled else None
