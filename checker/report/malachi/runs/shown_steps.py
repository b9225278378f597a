"""A step of a run with its messages, as text, diagrams and the explorer show it."""

from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Literal

from malachi_model.checker.bugs.protocol_bugs import ProtocolBug
from malachi_model.checker.machine.steps import labels
from malachi_model.spec.vocabulary import SegmentId

CLIENT, PLANE, OTHER = "client", labels.PLANE, "other caller"
LANES = (CLIENT, r"f\d+", OTHER, PLANE, ".*")
"""The patterns of the participants' names, in the order of their lanes. Brokers come last."""
Kind = Literal["says", "answers", "loses", "does"]


@dataclass(frozen=True, slots=True)
class Message:
    """A request, an answer, a lost message, or (`does`) a note on one participant."""

    kind: Kind
    sender: str
    receiver: str
    """The same as the sender for a note."""
    text: str
    request: tuple[str, SegmentId] | None = field(default=None, compare=False)
    """For a request to a broker that a later call answers: `append` or `fence`, and the segment."""
    is_printed: bool = field(default=False, compare=False)
    """For a note, whether text shows it too. Text has the changes of state for most notes."""
    is_only_drawn: bool = False
    """Whether text leaves it out, because the step's label or its changes tell the same."""

    @property
    def participants(self) -> tuple[str, ...]:
        """The sender and the receiver; for a note, only the sender."""
        return (self.sender,) if self.kind == "does" else (self.sender, self.receiver)


@dataclass(frozen=True, slots=True)
class ShownStep:
    """One step of a run, with its messages."""

    label: str
    messages: tuple[Message, ...] = ()
    bugs: tuple[ProtocolBug, ...] = ()
    """The bugs that open in this step."""
    acts: tuple[ShownStep, ...] = ()
    """For a failed audit, each of its acts that says or changes something."""
    place: int = 0
    """For an act of an audit, its place among all acts of that audit, counted from 1."""
    is_settling: bool = False
    """Whether things settle in it. Its label then says little, so all its changes are printed."""
    changes: tuple[str, ...] = ()
    """For an act of an audit in which things settle, how it changes the state."""
    mark: tuple[str, ...] = ()
    """The lines that show it with and without an edit or a seeded defect, if that matters here."""
    triggered: frozenset[str] = frozenset()
    """The names of all known bugs that it triggers, of the protocol or of Malachi's code."""
    senders: Mapping[Hashable, str] = field(default_factory=dict, compare=False)
    """In the machine, who has sent each message that this step puts into the network."""

    @property
    def warnings(self) -> list[str]:
        """The sentences that a diagram highlights: the bugs, and the marks."""
        marks = [*(line for act in self.acts for line in act.mark), *self.mark]
        return [*self.bug_sentences, *(" ".join(it.lstrip("^").split()) for it in marks)]

    @property
    def bug_sentences(self) -> list[str]:
        """A sentence for each bug that opens in this step."""
        return [
            f"This step triggers the known bug {each.name}: {each.title}." for each in self.bugs
        ]

    def lines(self) -> Iterator[str]:
        """Yield a line for each exchange between servers, then one for each bug that opens.

        In an audit, each act comes before its exchanges.
        """
        for act in self.acts:
            yield f"- {act.label}"
            yield from (f"    {line}" for line in (*act.lines(), *act.changes, *act.mark))
        messages = () if self.acts else self.messages
        yield from exchange_lines(it for it in messages if CLIENT not in it.participants)
        yield from self.bug_sentences


def exchange_lines(messages: Iterable[Message]) -> Iterator[str]:
    """Yield a line for each request with its reply, and for each note that text shows."""
    left = [it for it in messages if it.is_printed or not (it.kind == "does" or it.is_only_drawn)]
    while left:
        first = left.pop(0)
        if first.kind == "does":
            yield f"{first.sender} {first.text}"
            continue
        line = f"{first.sender} to {first.receiver}: {first.text}"
        is_request = first.kind == "says"
        if is_request and left and left[0].kind != "says" and left[0].sender == first.receiver:
            line += f" => {left.pop(0).text}"
        yield line


def note_on(participant: str, text: str, *, is_printed: bool = False) -> Message:
    """Return a note on what a participant does, as a `Message` to itself."""
    return Message("does", participant, participant, text, is_printed=is_printed)
