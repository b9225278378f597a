"""The clock of a run. It is the event loop's clock, so that a test can simulate time."""

import asyncio
from contextlib import suppress


def monotonic() -> float:
    """Return the seconds on the clock of the running event loop."""
    return asyncio.get_running_loop().time()


async def wait_for_event(event: asyncio.Event, seconds: float) -> bool:
    """Wait at most `seconds` for an asyncio event, and return whether it is set."""
    with suppress(TimeoutError):
        await asyncio.wait_for(event.wait(), seconds)
    return event.is_set()
