"""The clock of a run. It is the event loop's clock, so that a test can simulate time."""

import asyncio


def monotonic() -> float:
    """Return the seconds on the clock of the running event loop."""
    return asyncio.get_running_loop().time()
