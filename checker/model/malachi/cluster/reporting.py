"""What a step reports: facts for the observer, and phrases for the trace."""

from collections.abc import Hashable, Iterable, Sequence

from malachi_model.checker.calls.errors import error_of
from malachi_model.checker.model.malachi.cluster.state import Setup
from malachi_model.checker.model.malachi.cluster.variables import Variables
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.checker.rules.rules import Rules
from malachi_model.spec.vocabulary import Record, TopicName


class Reporting(Variables):
    """Collects the facts of one step."""

    def __init__(self, setup: Setup, rules: Rules, variables: Sequence[Hashable]) -> None:
        super().__init__(setup, rules, variables)
        self.facts: list[Fact] = []
        self._topic: TopicName | None = None
        """The topic of the last command that the current task has sent."""

    def report(self, fact: Fact) -> None:
        """Report a fact to the observer, which tracks what clients were told."""
        self.facts.append(fact)

    def report_disruption(self) -> None:
        """Report a fault with a lasting effect; requests may fail until the cluster settles."""
        self.report(facts.Disturbed())

    def say(self, phrase: str) -> None:
        """Add a phrase to this step's description in the trace."""
        self.report(phrase)

    def about(self, _topic: str, phrase: str) -> str:
        """Return a phrase that names ranges without their topic, as saved cases expect it.

        A report overrides this hook to learn the topic.
        """
        return phrase

    def detail(self, phrase: str) -> None:
        """Add a phrase about a single message to the trace, unless the act is atomic."""
        if not self.is_atomic:
            self.say(phrase)

    def report_reply(self, reply: object, *, is_overlapped: bool = False, what: str = "it") -> bool:
        """Report the reply to the request `what` to the observer; return whether it succeeded."""
        error = error_of(reply)
        self.report(facts.Responded(what, error, is_overlapped, self._topic))
        if error:
            self.say(f"{what} fails with {error}")
        return not error


def records_text(records: Iterable[Record]) -> str:
    """Return the records' values as one string for a trace, or `nothing` if there are none."""
    return " ".join(each.value.decode(errors="replace") for each in records) or "nothing"
