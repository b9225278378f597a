"""Finds the settings `fixed` and `release` for `check` and `findings`."""

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from malachi_model.checker.support.output import complain
from malachi_model.checker.support.report_files import applied_configuration
from malachi_model.checker.support.wording import listed
from malachi_model.reference.releases import NEWEST, RELEASES, Release

if TYPE_CHECKING:
    from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes


def _settings_in(config: Path | None) -> Mapping[str, Any]:
    """Return those of the named or the default file. Raises CommandError."""
    path = config or applied_configuration()
    if path is None:
        return {}
    from malachi_model.checker.conform.frontend.playing.configuration import read_configuration  # noqa: PLC0415 - slow to import

    # The whole file is checked, so that a mistyped key cannot mean that nothing is fixed.
    return read_configuration(path)


def configured_release(config: Path | None) -> Release:
    """Return the release that `--protocol today` means. Raises CommandError."""
    release: Release = _settings_in(config).get("release", NEWEST)
    return release


def configured_fixes(config: Path | None, *, chooses_release: bool = False) -> DeclaredFixes | None:
    """Return the setting of the named or the default file, if it has one. Raises CommandError.

    It is for the release that the file names. With today's protocol, a missing list is empty.
    With `chooses_release`, a file that names none is for the newest release that has all its bugs.
    """
    settings = _settings_in(config)
    if not settings:
        return None
    from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES  # noqa: PLC0415 - slow to import

    default = NO_FIXES if settings.get("protocol") == "today" else None
    fixed: DeclaredFixes | None = settings.get("fixed", default)
    if fixed is None:
        return None
    fixed = fixed.on(settings.get("release", NEWEST))
    if not chooses_release or "release" in settings or not fixed.closed:
        return fixed
    # Fixes that belong together were written against the code that still had all those bugs.
    earlier = (fixed.on(release) for release in reversed(RELEASES))
    whole = next((it for it in earlier if not it.closed), None)
    if whole is None:
        return fixed
    bugs = listed([fix.bug.name for fix in fixed.closed])
    complain(
        f"Note: Malachi has fixed {bugs}, so `fixed` is checked on {whole.release.version}."
        f' To check it on {NEWEST.version}, add release = "{NEWEST.version}" to the configuration.'
    )
    return whole
