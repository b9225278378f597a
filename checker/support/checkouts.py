"""Finds the installed sources, and the git checkout in which the user is working."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

REQUIRED = ("spec", "reference", "checker")
"""The source roots that every checkout of every release has."""
EXTENDING: tuple[str, ...] = ()
"""The further source roots, which a checkout may lack."""
FOLDERS = (*REQUIRED, *EXTENDING)
"""All source roots. Whatever hashes, compares or ships the sources takes its folders from here."""
PROGRAM_FOLDERS = ("checker", *EXTENDING)
"""The source roots with the code that checks the rules."""
SCOPED = (
    *(f"checker/model/malachi/{each}" for each in ("mechanisms", "scopes", "defects")),
    *(f"checker/model/malachi/{each}" for each in ("bugs", "counterexamples", "fixes")),
    "checker/model/scopes",
    "checker/model/target/defects",
)
"""The folders of the scopes, with their steps, defects and known counterexamples."""
MACHINE = "reference/machine/"
"""The state machine. It calls the rules, and only its own scopes call it."""
MODELLED = ("spec", "reference", *SCOPED)
"""The source folders that define the models."""
CHECKED = ("spec", "reference", "checker/model", "checker/generated", *EXTENDING)
"""The source folders on which a verdict about the protocol depends."""
FROZEN = "checker/versions/released"
"""The folder with the archive of each earlier revision of the target protocol."""
DATA = (".py", ".toml", ".md", ".txt")
"""The suffixes of their code, scopes, chapters and recorded numbers."""
INSTALLED = Path(__file__).resolve().parents[2]
GENERATED = INSTALLED / "checker/generated"
"""The folder of the data that commands write."""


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
    """Yield the files of `CHECKED` with these suffixes, apart from the hidden ones of editors."""
    for folder in CHECKED:
        yield from (each for each in (root / folder).rglob("[!.]*") if each.suffix in suffixes)


def module_name(path: str, package: str = "malachi_model") -> str:
    """Return the full name of the module at a path in a package, such as `reference/store.py`."""
    return f"{package}.{path.removesuffix('.py').replace('/', '.')}"


def path_in_model(file: str) -> str | None:
    """Return a file's path relative to the installed sources, or None if it is not in the model."""
    path = Path(file).resolve()
    is_modelled = any(path.is_relative_to(INSTALLED / each) for each in (*MODELLED, FROZEN))
    return path.relative_to(INSTALLED).as_posix() if is_modelled else None
