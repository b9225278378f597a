"""The process that runs one function call on a Dask worker, using the client's source code.

It reads a pickled function and its argument from standard input. Every second it writes a pickled
progress string, possibly empty, to standard output. Finally it writes the outcome, as bytes. If
nobody reads the output any more, the worker is gone, and the process ends.
"""

import gc
import os
import pickle
import sys
import time
from contextlib import suppress
from pathlib import Path
from queue import Empty, Queue
from threading import Thread

from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.support.exits import CommandError, error_line
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.supervision import supervise_rules

SECONDS_BETWEEN_MESSAGES = 1.0


def main() -> None:
    """Run the pickled function from standard input, send its outcome, and end the process."""
    gc.set_threshold(50_000)  # imports make many objects, and no garbage
    if not INSTALLED.is_relative_to(Path(sys.argv[1]).resolve()):
        sys.exit(f"its Python imports the rules in {INSTALLED}, not those that were sent")
    # A SimpleQueue waits for ever if a signal, such as the watchdog's, comes as its timeout ends.
    news: Queue[str | bytes] = Queue()
    sender = Thread(target=_report_then_exit, args=(os.dup(1), news), daemon=True)
    os.dup2(2, 1)  # a rule may print
    sender.start()
    supervise_rules()
    try:
        work, task = pickle.load(sys.stdin.buffer)  # noqa: S301 - a worker runs what it is sent
        outcome = pickle.dumps(work(task, news.put))
    except BaseException as error:
        rule = as_rule_error(error)
        if rule is None and isinstance(error, ModuleNotFoundError | KeyboardInterrupt):
            raise
        outcome = pickle.dumps(rule or CommandError(*error_line(error)))
    sys.stdout.flush()
    news.put(outcome)
    sender.join()


def _report_then_exit(pipe: int, news: Queue[str | bytes]) -> None:
    """Write the latest progress to a pipe every second, then the outcome, and end the process."""
    try:
        with os.fdopen(pipe, "wb") as stream:
            message: str | bytes = ""
            while not isinstance(message, bytes):
                message, due = "", time.monotonic() + SECONDS_BETWEEN_MESSAGES
                with suppress(Empty):
                    while not isinstance(message, bytes):
                        message = news.get(timeout=max(0.0, due - time.monotonic()))
                pickle.dump(message, stream)
                stream.flush()
    finally:
        os._exit(0)


if __name__ == "__main__":
    main()
