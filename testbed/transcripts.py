"""Records what a real Malachi answers in the scenarios `today-*`, and plays that back.

Our CI has no Malachi, so these transcripts are what ties each release's rules to the real code.
They have only the messages of our own protocol, in the format of `conform run --transcript`.
`.ci/malachi CHECKOUT --record` writes them, and `xzless` shows one.
"""

import json
import lzma
import sys
from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.todays_calls import Today
from malachi_model.checker.conform.frontend.checking.variants import DeclaredProtocol
from malachi_model.checker.conform.frontend.playing.bench import (
    Bench,
    PlayResult,
    without_lacking_queries,
)
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.scenarios.defensive import realistic_scenario
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.targeted import todays_scenarios
from malachi_model.checker.conform.transport.channel import (
    AnswerFun,
    ChannelError,
    InProcess,
    Line,
    RecordingChannel,
    format_transcript,
)
from malachi_model.checker.conform.transport.messages import Limits, Message
from malachi_model.reference.releases import Release, release_for
from testbed.elixir import ADAPTER

FOLDER = Path(__file__).parents[1] / "tests/data/transcripts"
GREETING = "hello"
"""The name of the part that has the adapter's welcome."""
LIMITS = Limits(start_ms=120_000, turn_ms=60_000)
OUTDATED = "has no transcript of this message: run `.ci/malachi CHECKOUT --record` for each release"
Transcripts = Mapping[str, list[Line]]
"""The messages of each scenario."""


def path_of(release: Release) -> Path:
    """Return the file with the transcripts of a release."""
    return FOLDER / f"{release.version}.txt.xz"


def play(bench: Bench, scenario: Scenario) -> PlayResult:
    """Play a scenario as `conform run` does on a checkout."""
    playable, _ = without_lacking_queries(bench.welcome(), realistic_scenario(scenario))
    return bench.play(playable, playable.steps, "L3")


def record(checkout: Path) -> Path:
    """Record the scenarios on a compiled checkout, and return the file. Each has to pass."""
    adapter = AdapterSpec(("elixir", "--erl", "-noinput", str(ADAPTER)), folder=checkout)
    with closing(RecordingChannel(adapter.connector(LIMITS)())) as channel:
        bench = Bench(lambda: channel, LIMITS)
        release = release_for(bench.welcome().version)
        bench.protocol = DeclaredProtocol(Today(release=release))
        parts = [f"# {GREETING}\n".encode(), format_transcript(channel.lines)]
        for name, scenario in todays_scenarios().items():
            channel.lines.clear()
            if mismatch := play(bench, scenario).mismatch:
                raise SystemExit(f"{name}: {mismatch.signature}, so nothing was recorded")
            parts += (f"# {name}\n".encode(), format_transcript(channel.lines))
    path_of(release).write_bytes(lzma.compress(b"".join(parts)))
    return path_of(release)


def read(release: Release) -> Transcripts:
    """Return the transcripts of a release."""
    transcripts: dict[str, list[Line]] = {}
    lines: list[Line] = []
    for text in lzma.decompress(path_of(release).read_bytes()).decode().splitlines():
        sender, _, rest = text.partition(" ")
        if sender == "#":
            lines = transcripts[rest] = []
        else:
            lines.append((sender, json.loads(rest)))
    return transcripts


@dataclass
class Playback:
    """An adapter that says what the real one has said."""

    messages: deque[Message]
    has_other_answer: bool = False
    """Whether the harness has answered a request otherwise than it did in the recording."""

    def handle(self, message: Message, effect: AnswerFun) -> Message:
        """Repeat the recorded requests and reply. Raises ChannelError for another message."""
        if not self.messages or not _is_same(self.messages.popleft(), message):
            raise ChannelError("error/protocol", OUTDATED)
        while (said := self.messages.popleft())["type"] == "effect":
            self.has_other_answer |= not _is_same(self.messages.popleft(), effect(said))
        return said


def _is_same(recorded: Message, sent: Message) -> bool:
    """Compare as the adapter would have read it, because a message may hold encoded parts."""
    return bool(recorded == json.loads(format_transcript([("", sent)])))


def replay(transcripts: Transcripts, name: str, rules: Release) -> CallMismatch | None:
    """Judge one scenario's transcript by the rules of some release."""
    lines: Iterable[Line] = (*transcripts[GREETING], *transcripts[name])
    playback = Playback(deque(message for _, message in lines))
    bench = Bench(lambda: InProcess(playback), LIMITS, DeclaredProtocol(Today(release=rules)))
    mismatch = play(bench, todays_scenarios()[name]).mismatch
    if mismatch is None and playback.has_other_answer:
        return CallMismatch("error/protocol", 0, "", "", OUTDATED)
    return mismatch


if __name__ == "__main__":
    sys.stdout.write(f"wrote {record(Path(sys.argv[1]))}\n")
