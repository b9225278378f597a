"""Is the checker of client histories right, and how fast is it?

Random histories of a small cluster, whose logs are damaged in several ways, are judged and compared
with an oracle that tries every order in which the records may have been stored. Prints how often
each verdict came for each shape of history, and ends with 1 if one of them is wrong.

    python -m bench.cross_checks.histories [oracle [LOGS]]

With `formats` it writes the same histories as Jepsen and as Kafka's tools do, with prefixes,
wrappers and foreign lines, and compares the exit codes of `judge` with an oracle for offsets. Where
it ends with 0, it also runs each COMMIT. If one of them ends with 1, or the history is broken in
our own format, it counts the reason. It ends with 1 if a verdict is wrong, or a reason is missing.

    python -m bench.cross_checks.histories formats [LOGS [COMMIT...]]

With `keys` it judges Jepsen's histories of so many keys, and of ten times as many.

    python -m bench.cross_checks.histories keys [KEYS]

With `speed` it judges one history of about so many events, and prints what that took.

    python -m bench.cross_checks.histories speed [EVENTS]
"""

import io
import json
import os
import resource
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout, suppress
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

from bench.arguments import new_parser
from malachi_model.checker.commands.main import run
from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.native import read_events
from testbed.checkouts import ROOT
from testbed.histories.generated_histories import SHAPES, compared
from testbed.histories.written_histories import many_keys, written

LOGS = 20_000
EVENTS = 1_000_000
KEYS = 3_000
SHOWN = 3
VERDICTS = ("sound", "open", "broken")
SERVER = """
import contextlib, io, json, sys
from malachi_model.checker.commands import main
assert main.__file__.startswith(sys.argv[1]), main.__file__
for line in sys.stdin:
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
        code = main.run(["conform", "history", *json.loads(line)])
    print(int(code), flush=True)
"""
"""A program that prints the exit code for each list of arguments in its standard input."""


def compare(logs: int) -> int:
    """Compare the checker with the oracle; the exit code."""
    table: Counter[tuple[str, str, str]] = Counter()
    wrong = 0
    for seed in range(logs):
        found = compared(seed)
        table[found.shape, found.right, found.said] += 1
        if found.mistake:
            wrong += 1
            if wrong <= SHOWN:
                print(f"seed {seed}, {found.shape}, {found.damage}: {found.mistake}")
                print("\n".join(map(json.dumps, found.lines)), end="\n\n")
    print(f"{'shape':<26}{'oracle':<10}" + "".join(f"{said:>10}" for said in VERDICTS))
    for shape in SHAPES:
        for right in VERDICTS:
            counts = [table[shape, right, said] for said in VERDICTS]
            if any(counts):
                print(f"{shape:<26}{right:<10}" + "".join(f"{count:>10,}" for count in counts))
    print(f"{logs:,} logs, {wrong:,} judged wrong")
    return int(wrong > 0)


def judged(arguments: Sequence[str]) -> int:
    """Run `judge` in this process; its exit code."""
    with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
        return int(run(["judge", *arguments]))


@contextmanager
def checker_of(commit: str) -> Iterator[Callable[[Sequence[str]], int]]:
    """The same with the sources of a commit, in one process for all calls."""
    with TemporaryDirectory() as name:
        folder = Path(name).resolve()
        archive = ["git", "archive", commit]
        packed = subprocess.run(archive, cwd=ROOT, capture_output=True, check=True).stdout
        subprocess.run(["tar", "x"], cwd=folder, input=packed, check=True)
        with subprocess.Popen(
            [sys.executable, "-c", SERVER, folder],
            env=os.environ | {"PYTHONPATH": str(folder / "src")},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as server:

            def ask(arguments: Sequence[str]) -> int:
                assert server.stdin
                assert server.stdout
                print(json.dumps(arguments), file=server.stdin, flush=True)
                return int(server.stdout.readline())

            yield ask


def formats(logs: int, commits: Sequence[str]) -> int:
    """Compare `judge` with the oracle and with earlier commits; the exit code."""
    table: Counter[tuple[str, str, int]] = Counter()
    reasons: Counter[tuple[str, str, str]] = Counter()
    answers: Counter[tuple[str, int]] = Counter()
    wrong = 0
    with suppress(KeyboardInterrupt), ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        earlier = {each: stack.enter_context(checker_of(each)) for each in commits}
        for seed, found in ((at, each) for at in range(logs) for each in written(at)):
            arguments = found.arguments(folder)
            code = judged(arguments)
            table[found.tool, found.right, code] += 1
            before = {name: old(arguments) for name, old in earlier.items() if not code}
            answers.update(before.items())
            why = found.reason or found.excuse
            blamers = {name: why for name, was in before.items() if was == 1}
            if not code and found.native == "broken":
                blamers["our format"] = found.reason
            reasons.update((name, found.tool, it or "NO REASON") for name, it in blamers.items())
            if not found.is_right(code) or not all(blamers.values()):
                wrong += 1
                said = f"{found.right}, ends with {code}, was 1 in {[*blamers]}"
                print(f"seed {seed}, {found.tool}, {found.form}: {said}", flush=True)
    for (tool, right, code), count in sorted(table.items()):
        print(f"{tool:<8}{right:<8}ends with {code}{count:>10,}")
    for (commit, code), count in sorted(answers.items()):
        print(f"{code} in {commit}, 0 now: {count:,}")
    for (blamer, tool, reason), count in sorted(reasons.items()):
        print(f"1 in {blamer}, 0 now: {count:,} of {tool}: {reason}")
    done = table.total() // 2
    print(f"{done:,} of {logs:,} histories in two formats, {wrong:,} wrong or without a reason")
    return int(wrong > 0 or done < logs)


def keys(count: int) -> None:
    """Judge histories of many keys, after a small one that loads the code."""
    with TemporaryDirectory() as folder:
        path = Path(folder) / "history.json"
        for each in (1, count, 10 * count):
            path.write_text(many_keys(each), "utf-8")
            began = time.process_time()
            code = judged([str(path)])
            print(
                f"{each:,} keys: {time.process_time() - began:.2f} s of one core, exit code {code}"
            )


def speed(count: int) -> None:
    """Judge one large history."""
    with TemporaryDirectory() as folder:
        path = Path(folder) / "history.jsonl"
        with path.open("w", encoding="utf-8") as file:
            file.writelines(json.dumps(line) + "\n" for line in large(count))
        began = time.process_time()
        verdict = judge_history(read_events(path))
        took = time.process_time() - began
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
    print(
        f"{verdict.events:,} events, {verdict.produced:,} records sent, {verdict.delivered:,} "
        f"delivered, {len(verdict.anomalies)} anomalies: {took:.1f} s of one core, {memory:.0f} MB"
    )


def large(count: int) -> Iterator[dict[str, Any]]:
    """A sound history of about so many events: a topic of 1,000 keys, and two readers."""
    random = Random(0)  # noqa: S311 # the same tomorrow
    log: list[dict[str, str]] = []
    places = [0, 0]
    number = 0
    yield {"format": "malachi-history/1"}

    def page(reader: int, *, is_final: bool) -> Iterator[dict[str, Any]]:
        at = places[reader]
        call = {"invoke": number, "client": f"c{reader}", "op": "consume", "topic": "t"}
        yield {**call, "stream": "t.0", "from": [0, at], "final": is_final}
        found = log[at : at + 5]
        places[reader] += len(found)
        yield {"ok": number, "records": found, "cursor": [0, places[reader]]}

    while 2 * number < count:
        number += 1
        if number % 2:
            batch = [
                {"key": f"k{random.randrange(1_000)}", "value": f"{number}.{index}"}
                for index in range(random.choice((1, 1, 2)))
            ]
            log += batch
            call = {"invoke": number, "client": "p", "op": "produce", "topic": "t"}
            yield {**call, "records": batch}
            yield {"ok": number}
        else:
            yield from page(number // 2 % 2, is_final=False)
    for reader, at in enumerate(places):
        for _ in range(at, len(log) + 5, 5):
            number += 1
            yield from page(reader, is_final=True)
    yield {"footer": {"events": 2 * number}}


def main() -> int:
    """Run the measurement that the command line names."""
    defaults = {"oracle": LOGS, "formats": LOGS, "keys": KEYS, "speed": EVENTS}
    parser = new_parser(__doc__)
    parser.add_argument("mode", nargs="?", choices=defaults, default="oracle")
    parser.add_argument("count", nargs="?", type=int, help="of logs, keys or events")
    parser.add_argument("commits", nargs="*", metavar="COMMIT", help="only with `formats`")
    given = parser.parse_args()
    if given.commits and given.mode != "formats":
        parser.error("only `formats` takes commits")
    count = given.count or defaults[given.mode]
    match given.mode:
        case "formats":
            return formats(count, given.commits)
        case "keys":
            keys(count)
        case "speed":
            speed(count)
        case _:
            return compare(count)
    return 0


if __name__ == "__main__":
    sys.exit(main())
