"""A request to a `Cluster` while it is under way, and the error if a request fails."""

from dataclasses import astuple, dataclass

from malachi_model.checker.registry import REQUEST_WORDINGS
from malachi_model.reference.target.messages import (
    CheckHealth,
    Consume,
    Describe,
    GetCommitted,
    Operation,
    Result,
    Unavailable,
)
from malachi_model.spec.replies import Refusal

READS_OF_CLUSTER = (Consume, Describe, GetCommitted, CheckHealth)
READS_OF_BROKER = ("read", "read_consume", "stream_history", "read_history", "topic_policy_name")


class RequestError(Exception):
    """A request was refused, or has timed out."""

    reason: str
    """The name of the refusal, such as `no_such_topic`. After a timeout it is `unavailable`."""
    refusal: Refusal
    """The refusal with its details, such as the `end_offset` of `Sealed`."""
    may_have_taken_effect: bool
    """If false, the request certainly had no effect and never will. It is false for every read."""
    _is_under_way = False

    def __init__(self, operation: Operation | str, refusal: Refusal) -> None:
        super().__init__(operation, refusal)
        self.reason = refusal.name
        self.refusal = refusal
        is_read = isinstance(operation, READS_OF_CLUSTER) or operation in READS_OF_BROKER
        self.may_have_taken_effect = not (refusal.is_definite or is_read)

    def __str__(self) -> str:
        operation, refusal = self.args
        effect = "may have taken" if self.may_have_taken_effect else "has had no"
        if isinstance(operation, str):  # the name of a call of a `Broker`
            said = " ".join(map(str, (refusal.name, *astuple(refusal))))
            return f"{operation}: {said}; it {effect} effect"
        wording = REQUEST_WORDINGS.part("target")
        asked = wording.operation_text(operation)
        if self._is_under_way:
            return f"{asked}: there is no answer yet; call deliver or settle"
        return f"{asked}: {wording.result_text(refusal)}; it {effect} effect"


@dataclass(slots=True, eq=False)
class Pending:
    """A request that `Cluster.submit` has sent."""

    operation: Operation
    _answer: Result | None = None

    @property
    def is_done(self) -> bool:
        """Whether the client has received its response."""
        return self._answer is not None

    def result(self) -> Result:
        """Return the response. Raise RequestError if it is a refusal, or has not arrived yet."""
        answer = self._answer
        if answer is None:
            error = RequestError(self.operation, Unavailable())
            error._is_under_way = True  # noqa: SLF001 - it is this module's
            raise error
        if isinstance(answer, Refusal):
            raise RequestError(self.operation, answer)
        return answer
