"""The bar that `progress` shows on a terminal. Only a terminal pays for the import of `rich`."""

from contextlib import suppress

from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn
from rich.table import Column

BAR_WIDTH = 20


class ProgressBar:
    """One line on standard error. It has no thread, so it moves only when it is drawn."""

    def __init__(self) -> None:
        text = Column(no_wrap=True, overflow="ellipsis", ratio=1)
        self._progress = Progress(
            BarColumn(BAR_WIDTH),
            TextColumn("{task.description}", markup=False, table_column=text),
            console=Console(stderr=True),
            auto_refresh=False,
            transient=True,
            expand=True,
            redirect_stdout=False,
            redirect_stderr=False,
        )
        self._task = self._progress.add_task("", total=1)

    def draw(self, share: float, text: str) -> None:
        """Show the share of the work that is done, and a text."""
        self._progress.update(self._task, completed=share, description=text)
        # RuntimeError means that the timer's signal has interrupted another write to the stream.
        with suppress(OSError, RuntimeError):
            self._progress.start()
            self._progress.refresh()

    def erase(self) -> None:
        """Take the bar off the screen, if it is there."""
        with suppress(OSError):
            self._progress.stop()
