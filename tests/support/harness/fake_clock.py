"""A clock for the progress meter that a test moves, and a record of when each line was printed."""

import io
from contextlib import contextmanager, redirect_stderr, redirect_stdout

from malachi_model.checker.support import progress

MOST_SILENCE = 20
"""The seconds for which a command in a pipe may print nothing."""


class FakeClock(io.StringIO):
    """The clock, and the pipe that both output streams lead to."""

    def __init__(self, monkeypatch):
        super().__init__()
        self.now = 0
        self.lines = []
        """Each line, with the time at which it was flushed."""
        monkeypatch.setattr(progress, "monotonic", lambda: self.now)
        monkeypatch.delenv(progress.SWITCH)

    def work(self, seconds):
        """Let time pass in work that reports nothing, while the timer fires."""
        for _ in range(seconds):
            self.now += 1
            progress.METER.tick()

    def flush(self):
        """Note the time of each new line: only now could a reader of the pipe see it."""
        self.lines += [(self.now, it) for it in self.getvalue().splitlines()[len(self.lines) :]]

    @contextmanager
    def listening(self):
        """Capture standard output and standard error within the block."""
        with redirect_stdout(self), redirect_stderr(self):
            yield
