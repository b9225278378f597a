"""How many calls a second does the client of `conform live` make, and does the demo keep its pace?

The client runs unthrottled against a server in another process that only keeps a list. It prints
the calls a second, and the calls for each second of the client's own CPU time.

    python -m bench.live [SECONDS]

With `demo` it runs the demo under faults, and prints CPU time and memory for each tenth of the run.

    python -m bench.live demo [SECONDS]
"""

import asyncio
import resource
import socket
import sys
import time
from contextlib import suppress
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory

from malachi_model.checker.observe.histories.history_judge import judge_history
from malachi_model.checker.observe.histories.native import read_events
from malachi_model.checker.observe.live import frames, live_run
from malachi_model.checker.observe.live.connections import Access, Address
from malachi_model.checker.observe.live.demo import servers
from malachi_model.checker.observe.live.frames import ApiKey, Fields, Push, Start
from malachi_model.checker.observe.live.positions import decode_token, encode_token

WANTED = 2_000
ACCESS = Access("bench", "bench", logins=10**6)
WINDOW = {"appends": 64, "bytes": 1 << 20}
ONES = ("version", "routes_version", "streams_on", "stream", "segment", "generation", "session_ms")
FIXED: Fields = {
    **dict.fromkeys(ONES, 1),
    **WINDOW,
    "token": "t",
    "vnodes": [],
    "brokers": [],
    "bits": 8,
    "ranges": [{"range": 0, "key_start": 0, "key_end": 256, "state": 0, "seg": None}],
}
"""The fields of all answers that never change."""


class ListServer:
    """One node with one range, which is a list."""

    def __init__(self, generation: str) -> None:
        self._unknown = ApiKey.CLUSTER_STATE if generation == "G1" else ApiKey.FETCH
        self._records: list[Fields] = []
        self._committed = self._opened = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer the requests of one connection."""
        with suppress(asyncio.IncompleteReadError, OSError):
            while True:
                body = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
                writer.write(self._frame(*frames.split_frame(frames.REQUEST, body)))

    def _frame(self, key: int, correlation: int, payload: bytes) -> bytes:
        if key == self._unknown:
            return frames.error_frame(correlation, "unknown_api_key")
        asked = frames.decode_payload(frames.LAYOUTS[key][0], payload)
        if key == ApiKey.OPEN_STREAM:
            self._opened = correlation
        if key != ApiKey.APPEND:
            answer = FIXED | asked | self._answer(key, asked)
            return frames.success_frame(frames.LAYOUTS[key][1], correlation, answer)
        self._records += (each["record"] for each in asked["batch"])
        ack = {"kind": Push.APPEND_ACK, "n": asked["sequence"] + 1, "errors": []}
        return frames.success_frame(frames.PUSH, self._opened, FIXED | ack)

    def _answer(self, key: int, asked: Fields) -> Fields:
        answer: Fields = {}
        if key == ApiKey.PRODUCE:
            self._records += asked["records"]
            answer = {"count": len(asked["records"])}
        elif key == ApiKey.FETCH:
            at = int(asked["cursor"] or (self._committed if asked["group"] else 0))
            records = self._records[at : at + asked["max"]]
            answer = {"records": records, "cursor": str(at + len(records))}
        elif key == ApiKey.COMMIT:
            self._committed = int(asked["cursor"])
        elif key == ApiKey.COMMIT_OFFSETS:
            self._committed = offset_in(asked["positions"][0]["token"], asked["topic"])
        elif key == ApiKey.JOIN_GROUP:
            answer = {"ranges": [0]}
        elif key == ApiKey.OPEN_CONSUME:
            answer = {"token": encode_token(asked["topic"], 0, (0, self._committed))}
        elif key == ApiKey.FETCH_RANGE:
            answer = {"page": self._page(asked)}
        return answer

    def _page(self, asked: Fields) -> Fields:
        start, topic = asked["start"], asked["topic"]
        at = offset_in(start["token"], topic) if start["kind"] == Start.TOKEN else 0
        batch = [
            {"pos": {"source": 0, "offset": offset}, "flags": 0, "record": each}
            for offset, each in enumerate(self._records[at : at + asked["max"]], at)
        ]
        end = at + len(batch)
        counts = {"skip": 0, "backlog": len(self._records) - end, "expired": 0, "exact": 1}
        after = {"next": encode_token(topic, 0, (0, end)), "ack": {"source": 0, "offset": end}}
        return {**after, **counts, "batch": batch}


def offset_in(token: bytes, topic: str) -> int:
    """Return the offset of one of the server's own tokens."""
    found = decode_token(token, topic)
    assert found is not None
    return found[1][1]


def serve(listener: socket.socket, generation: str) -> None:
    """Serve until the process is ended."""

    async def forever() -> None:
        server = await asyncio.start_server(ListServer(generation).serve, sock=listener)
        await server.serve_forever()

    asyncio.run(forever())


def speed(generation: str, seconds: float, history: Path) -> bool:
    """Measure the client, and return whether it is quick enough and its history passes."""
    with socket.create_server((servers.HOST, 0), backlog=9) as made, history.open("wb") as file:
        listener = socket.socket(proto=socket.IPPROTO_TCP, fileno=made.detach())  # for TCP_NODELAY
        server = get_context("fork").Process(target=serve, args=(listener, generation), daemon=True)
        server.start()
        addresses, began = [Address(*listener.getsockname())], time.process_time()
        settings = live_run.LiveSettings(seconds=seconds, rate=0)
        ran = asyncio.run(live_run.run_live(addresses, ACCESS, settings, file, live_run.Watcher()))
        used = time.process_time() - began
        server.terminate()
        listener.close()
    verdict = judge_history(read_events(history))
    calls = sum(each["ok"] for each in verdict.calls.values())
    print(
        f"{ran.generation}: {calls / ran.seconds:,.0f} calls a second, {calls / used:,.0f} for each"
        f" second of the client's CPU; the judge exits with {verdict.exit()}"
    )
    return calls / used >= WANTED and not verdict.exit()


async def endurance(generation: str, seconds: float, history: Path) -> None:
    """Run the demo and its client in this process, and print what each tenth of the run takes."""

    async def watch() -> None:
        while True:
            began = time.process_time()
            await asyncio.sleep(seconds / 10)
            share = (time.process_time() - began) / seconds * 10
            peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 10
            print(f"{generation}: {share:.0%} of a core, {peak} MB", flush=True)

    async with servers.running_demo(servers.DemoSettings(generation)) as demo:
        watching = asyncio.create_task(watch())
        settings = live_run.LiveSettings(seconds=seconds, rate=300, plan=demo.fault_plan(seconds))
        with history.open("wb") as file:
            await live_run.run_live(demo.addresses, ACCESS, settings, file, live_run.Watcher())
        watching.cancel()
    verdict = judge_history(read_events(history))
    print(f"{verdict.acknowledged:,} records acknowledged; the judge exits with {verdict.exit()}")


def main(arguments: list[str]) -> int:
    """Run what the arguments ask for, and return the exit code."""
    with TemporaryDirectory() as folder:
        history = Path(folder) / "history.jsonl"
        if arguments[:1] == ["demo"]:
            asyncio.run(endurance("G3", float(arguments[1]) if arguments[1:] else 300, history))
            return 0
        seconds = float(arguments[0]) if arguments else 10
        results = [speed(each, seconds, history) for each in ("G1", "G3")]
        return int(not all(results))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
