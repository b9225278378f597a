"""The observer's history while one step is judged, and the answers that the step yields."""

from collections.abc import Mapping
from typing import Any

from malachi_model.checker.model.malachi.guarantees.notes import Configuration, Exposure, History
from malachi_model.spec.answers import Answer, Written
from malachi_model.spec.vocabulary import TopicName

DUPLICATE = b"'"
"""A suffix added to the value of a record that the network duplicated, to tell the two apart."""


class Observation:
    """The observer's working state during one step.

    The history is held in objects with the fields of a `History` and of an `Exposure`, which are
    changed in place.
    """

    def __init__(
        self,
        configuration: Configuration,
        history: Any,  # noqa: ANN401 - see above
        exposures: Mapping[str, Any],
        *,
        is_wrong: bool,
    ) -> None:
        self.configuration, self.is_wrong = configuration, is_wrong
        self.history: History = history
        self.exposures: Mapping[str, Exposure] = exposures
        self.name = ""
        self.has_failed = False
        self.answers: list[Answer] = []
        self.topics: list[TopicName | None] = []
        """For each answer, the topic that it is about, if it names one."""
        self.phrases: list[str] = []

    @property
    def exposure(self) -> Exposure:
        """The record of what this step's frontend has been told."""
        return self.exposures[self.name]

    def answer(self, answer: Answer, topic: TopicName | None = None) -> None:
        """Give the invariants an answer. Only a bug that has touched `topic` can explain it."""
        self.answers.append(answer)
        self.topics.append(topic)

    def update(self, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Update the given fields of the observer's history."""
        vars(self.history).update(changes)

    def expose(self, name: str, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Update the given fields in the record of what the frontend `name` has been told."""
        vars(self.exposures[name]).update(changes)

    def mark_promised(self, values: set[bytes]) -> frozenset[Written]:
        """Mark the records with these values as known to a client, and return those records."""
        found = frozenset(each for each in self.history.written if each.value in values)
        if not found <= self.history.promised:
            self.update(promised=self.history.promised | found)
        return found
