"""Finds out which generation of Malachi's client protocol a node speaks.

A node does not send its version, so we try requests. They name a topic that does not exist yet,
and so have no effect. A node that knows a request refuses it for that reason, and any other node
answers `unknown_api_key`.
"""

from collections.abc import Mapping
from typing import Literal

from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.observe.live.connections import LiveNode, RefusedError
from malachi_model.extensions.observe.live.frames import ApiKey, Fields, Start

Generation = Literal["G1", "G2", "G3", "G4", "program"]
"""The generation of Malachi's client protocol, or `program` if a client program makes the calls."""
STREAMS = (ApiKey.TOPIC_ROUTES, ApiKey.OPEN_STREAM)
REQUESTS: Mapping[Generation, tuple[ApiKey, ...]] = {
    "G2": (ApiKey.FETCH, ApiKey.CLUSTER_STATE),
    "G1": (ApiKey.FETCH,),
    "G3": (ApiKey.FETCH_RANGE, ApiKey.OPEN_CONSUME, *STREAMS),
    "G4": (ApiKey.FETCH_STORED, ApiKey.OPEN_CONSUME_STORED, *STREAMS),
}
"""The requests that a node of each generation knows, in the order in which they are tried."""
PROBE: Fields = {
    **dict.fromkeys(("cursor", "group", "member", "producer_id", "label")),
    **dict.fromkeys(("range", "routes_version", "wait_ms", "codec"), 0),
    **dict.fromkeys(("max", "max_bytes", "accept", "window", "window_appends", "window_bytes"), 1),
    "start": {"kind": Start.EARLIEST},
}
"""A valid value for each field of those requests, except the topic."""


async def detect_generation(node: LiveNode, topic: str) -> Generation:
    """Return a node's generation. Raises CallError, and CommandError if we cannot speak it."""
    for generation in REQUESTS:
        if await speaks(node, generation, topic):
            return generation
    said = f"{node.name} speaks none of the client protocols that we know, G1 to G4"
    raise CommandError(f"{said}: upgrade malachi-model, or give a client program with --client")


async def speaks(node: LiveNode, generation: Generation, topic: str) -> bool:
    """Return whether a node knows the requests of a generation. Raises CallError."""
    for key in REQUESTS[generation]:
        try:
            await node.ask(key, topic=topic, **PROBE)
        except RefusedError as error:
            if error.word == "unknown_api_key":
                return False
    return True
