"""Finds the setting `fixed` for `check` and `findings`."""

from pathlib import Path
from typing import TYPE_CHECKING

from malachi_model.checker.support.report_files import applied_configuration
from malachi_model.reference.releases import NEWEST

if TYPE_CHECKING:
    from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes


def configured_fixes(config: Path | None) -> DeclaredFixes | None:
    """Return the setting of the named or the default file, if it has one. Raises CommandError.

    It is for the release that the file names. With today's protocol, a missing list is empty.
    """
    path = config or applied_configuration()
    if path is None:
        return None
    from malachi_model.checker.conform.frontend.runner.configuration import read_configuration  # noqa: PLC0415 - slow to import
    from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES  # noqa: PLC0415 - slow to import

    # The whole file is checked, so that a mistyped key cannot mean that nothing is fixed.
    settings = read_configuration(path)
    default = NO_FIXES if settings.get("protocol") == "today" else None
    fixed: DeclaredFixes | None = settings.get("fixed", default)
    return fixed if fixed is None else fixed.on(settings.get("release", NEWEST))
