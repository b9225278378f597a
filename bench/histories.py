"""Is the judge of client histories right, and how fast is it?

Random histories of a small cluster, whose logs are damaged in several ways, are judged and compared
with an oracle that tries every order in which the records may have been stored. Prints how often
each verdict came for each shape of history, and ends with 1 if one of them is wrong.

    python -m bench.histories [LOGS]

With `speed` it judges one history of about so many events, and prints what that took.

    python -m bench.histories speed [EVENTS]
"""

import json
import resource
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

from malachi_model.checker.judge.history import events
from malachi_model.checker.judge.verdict import judge
from tests.generated_histories import SHAPES, compared

LOGS = 20_000
EVENTS = 1_000_000
SHOWN = 3
VERDICTS = ("sound", "open", "broken")


def compare(logs: int) -> int:
    """Compare the judge with the oracle; the exit code."""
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


def speed(count: int) -> None:
    """Judge one large history."""
    with TemporaryDirectory() as folder:
        path = Path(folder) / "history.jsonl"
        with path.open("w", encoding="utf-8") as file:
            file.writelines(json.dumps(line) + "\n" for line in large(count))
        began = time.process_time()
        verdict = judge(events(path))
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


if __name__ == "__main__":
    arguments = sys.argv[1:]
    if arguments[:1] == ["speed"]:
        speed(int(arguments[1]) if arguments[1:] else EVENTS)
    else:
        sys.exit(compare(int(arguments[0]) if arguments else LOGS))
