"""All that we install in a process that does not use us: one finder, behind Python's own.

`import spec.commands` has to work without an `import malachi_model` before it. So Python imports
this module when it starts, by malachi_model.pth, and from 3.15 on by malachi_model.start. The
finder waits for an old name that nobody else provides, and only then loads `old_names`.
"""

import sys

TYPE_CHECKING = False  # typing would take longer to import than all the rest
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec

SHORT_NAMES = ("spec", "reference", "checker")
_WITH_OLD_PATHS = ("malachi_model.checker.", "malachi_model.extensions.")


class LastFinder:
    """Finds our modules by their short names, and those of the checker by their former paths."""

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> "ModuleSpec | None":
        """Tell where a module is, if it is one of ours under an old name."""
        del path, target
        first = name.partition(".")[0]
        # Python takes any folder for a package without a file, even a `spec/` of Markdown.
        is_short = first in SHORT_NAMES and not getattr(sys.modules.get(first), "__file__", None)
        if not (is_short or name.startswith(_WITH_OLD_PATHS)):
            return None
        from malachi_model.old_names import MOVED, SHORT  # noqa: PLC0415 - only now is it needed

        return SHORT.find_spec(name) if is_short else MOVED.find_spec(name)


def install() -> None:
    """Answer for the old names from now on."""
    if LastFinder not in sys.meta_path:
        sys.meta_path.append(LastFinder)


install()
