"""The one clock of a run. It is the event loop's, so that a test can simulate it."""

import asyncio


def monotonic() -> float:
    """Return the seconds on the clock of the running event loop."""
    return asyncio.get_running_loop().time()
