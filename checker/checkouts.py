"""Which copy of the sources runs, and which one the user stands in."""

from contextlib import suppress
from pathlib import Path

FOLDERS = ("spec", "reference", "checker")
MODELLED = ("spec", "reference", "checker/world")
"""The folders that models are made of."""
INSTALLED = Path(__file__).resolve().parents[1]


def is_version(folder: Path) -> bool:
    """Whether a folder is a checkout, or the installed package."""
    with suppress(OSError):
        return all((folder / each / "__init__.py").is_file() for each in FOLDERS)
    return False


def working_copy() -> Path:
    """The checkout that the current folder is in; else what is installed."""
    return next(filter(is_version, (Path.cwd(), *Path.cwd().parents)), INSTALLED)


def unused_edit() -> Path | None:
    """A file of the working copy's models that differs from the one that runs, if there is any."""
    with suppress(OSError):
        root = working_copy()
        patterns = [f"{each}/**/*.{end}" for each in MODELLED for end in ("py", "toml")]
        for path in sorted(p for each in patterns if root != INSTALLED for p in root.glob(each)):
            own = INSTALLED / path.relative_to(root)
            if not own.is_file() or own.read_bytes() != path.read_bytes():
                return path
    return None


def in_model(file: str) -> str | None:
    """The path of a file within the sources that run, if models are made of it."""
    path = Path(file).resolve()
    is_modelled = any(path.is_relative_to(INSTALLED / each) for each in MODELLED)
    return path.relative_to(INSTALLED).as_posix() if is_modelled else None
