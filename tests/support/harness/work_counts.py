"""Measures the work of a call without a clock, so that the machine's load cannot fail a test.

To show that an algorithm is linear, compare its work on a small input and on a larger one.
"""

import sys
import tracemalloc

from malachi_model.checker.support.checkouts import PROGRAM_FOLDERS


def lines_run(function, *arguments):
    """Return how many lines of the checker a call runs. Any other Python function counts as one."""
    return _sum_over_lines(lambda: 1, function, arguments)


def bytes_allocated(function, *arguments):
    """Return the sum of the memory that each line of a call takes, even if it is freed again.

    One line of NumPy can pass over a whole array. The temporary arrays that it makes show that.
    """
    held = 0

    def taken_by_last_line():
        nonlocal held
        now, peak = tracemalloc.get_traced_memory()
        tracemalloc.reset_peak()
        taken = peak - held
        held = now
        return taken

    tracemalloc.start()
    try:
        return _sum_over_lines(taken_by_last_line, function, arguments)
    finally:
        tracemalloc.stop()


def _sum_over_lines(cost, function, arguments):
    total = 0

    def trace(frame, _event, _argument):
        nonlocal total
        total += cost()
        is_ours = any(root in frame.f_code.co_filename for root in PROGRAM_FOLDERS)
        return trace if is_ours and "/tests/" not in frame.f_code.co_filename else None

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        function(*arguments)
    finally:
        sys.settrace(before)
    return total
