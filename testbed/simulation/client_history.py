"""Builds the client history of a simulated run.

The simulation reports *facts*, such as "these records were acknowledged". They become the lines
that real clients would have recorded.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from malachi_model.checker.json_codecs.wire_codecs import key_text
from malachi_model.checker.model.malachi.cluster.state import range_named
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.extensions.observe.histories.native import cursor_json
from malachi_model.spec.vocabulary import Page, Record, TopicName
from testbed.simulation.run_types import SeedRun


@dataclass(slots=True)
class PendingProduce:
    """A produce request that is still waiting for the answers to some of its records."""

    number: int
    records: tuple[Record, ...]
    left: int
    """How many of the records are still unanswered."""
    is_ok: bool = True


def records_json(records: Iterable[Record]) -> list[dict[str, str | None]]:
    """Convert records to their JSON form in a client history."""
    return [
        {
            "key": None if each.key is None else each.key.decode(errors="replace"),
            "value": each.value.decode(errors="replace"),
        }
        for each in records
    ]


class Clients:
    """Builds a run's client history."""

    def __init__(self, run: SeedRun) -> None:
        self.history: list[dict[str, Any]] = []
        """The events of the client history, in the format malachi-history/1."""
        self.events_until_deletion: int | None = None
        """The length of `history` when a topic was first deleted, if one was."""
        self._producing: dict[bytes, PendingProduce] = {}
        self._frontend = ""
        for each in run.seen:
            happened, self._time, self._is_final = each
            self._add_facts(happened)

    def _add_facts(self, happened: Iterable[Fact]) -> None:
        """Add the facts of one step to the history."""
        for fact in happened:
            match fact:
                case facts.Acting(name):
                    self._frontend = name
                case facts.Requested(topic, records):
                    number = self._add_produce(f"a producer at {self._frontend}", topic, records)
                    request = PendingProduce(number, records, len(records))
                    self._producing |= {each.value: request for each in records}
                case facts.Acknowledged(records) | facts.Refused(records):
                    self._answer_produce(records, is_ok=isinstance(fact, facts.Acknowledged))
                case facts.Stored(segment_id, records, is_duplicate=True):
                    # A store cannot tell a duplicate from a retry, so it is one more attempt.
                    self._add_produce("the network", segment_id.range_id.topic, records)
                case facts.Consuming():
                    for got in fact.ranges:
                        self._add_consume(fact, got)
                case facts.Set() | facts.Shown():
                    self._add_positions(fact)
                case facts.TopicDeleted() if self.events_until_deletion is None:
                    self.events_until_deletion = len(self.history)
                case _:
                    pass

    def _add_request(self, client: str, op: str, topic: str, **fields: object) -> int:
        """Add the start of a request to the history, and return the request's number."""
        number = len(self.history)
        line = {"invoke": number, "client": client, "op": op, "topic": topic, "time": self._time}
        self.history.append(line | fields)
        return number

    def _add_response(self, number: int, outcome: str, **fields: object) -> None:
        """Add the response (`ok`, `fail` or `lost`) to request `number` to the history."""
        self.history.append({outcome: number, "time": self._time, **fields})

    def _add_produce(self, client: str, topic: TopicName, records: tuple[Record, ...]) -> int:
        """Add the start of a produce to the history, and return the request's number."""
        return self._add_request(client, "produce", topic, records=records_json(records))

    def _answer_produce(self, records: tuple[Record, ...], *, is_ok: bool) -> None:
        """Note the answer to these records, and end each produce that is now fully answered."""
        for record in records:
            if (request := self._producing.pop(record.value, None)) is None:
                continue
            request.left -= 1
            request.is_ok = request.is_ok and is_ok
            if not request.left:
                self._add_response(request.number, "ok" if request.is_ok else "lost")

    def _add_consume(self, fact: facts.Consuming, got: facts.Pages) -> None:
        """Record a consumer's read of a range. Only reads that report skips enter the history."""
        client = fact.consumer or f"new consumer {len(self.history)} at {self._frontend}"
        stream, cursor = key_text(got.range_id), got.asked
        reader_fields = {"frontend": self._frontend, **({"final": True} if self._is_final else {})}
        answers: list[Page | None] = []  # None stands for a request that failed
        if fact.has_skips:
            answers += got.pages
            if got.error:
                answers.append(None)
        for page in answers:
            asked: dict[str, Any] = {"stream": stream, "from": cursor_json(cursor), **reader_fields}
            number = self._add_request(client, "consume", fact.topic, **asked)
            if page is None:
                self._add_response(number, "fail")
                break
            skip_sizes, cursor = [each.offsets for each in page.skips], page.cursor
            skipped = "unknown" if None in skip_sizes else sum(each or 0 for each in skip_sizes)
            read = records_json(page.records)
            position = cursor_json(cursor)
            self._add_response(number, "ok", records=read, cursor=position, skipped=skipped)

    def _add_positions(self, fact: facts.Set | facts.Shown) -> None:
        """Add a group's commits, or its lookups of a position, to the history."""
        for (topic, key), value in fact.values:
            # A position's key has the form "GROUP in RANGE". Other keys are not positions.
            group, _, name = key.partition(" in ")
            if not name or (value is None and group != "g"):
                continue
            stream = key_text(range_named(f"{name} of {topic}"))
            about = {"group": group, "stream": stream, "frontend": self._frontend}
            if isinstance(fact, facts.Set):
                number = self._add_request(
                    group, "commit", topic, cursor=cursor_json(value), **about
                )
                self._add_response(number, "ok" if fact.is_confirmed else "lost")
                continue
            request = self._add_request(group, "committed", topic, **about)
            self._add_response(request, "ok", cursor=cursor_json(value))
