"""A request to a `Cluster` while it is under way, and the error if a request fails."""

from dataclasses import astuple, dataclass

from malachi_model.checker.model.network.wording import operation_text, result_text
from malachi_model.reference.target.messages import Operation, Result, Unavailable
from malachi_model.spec.replies import Refusal


class RequestError(Exception):
    """A request was refused, or has timed out."""

    reason: str
    """The name of the refusal, such as `no_such_topic`. After a timeout it is `unavailable`."""
    refusal: Refusal
    """The refusal with its facts, such as the `end_offset` of `Sealed`."""
    may_have_taken_effect: bool
    """If false, the request has certainly had no effect, and never will."""

    def __init__(self, operation: Operation | str, refusal: Refusal) -> None:
        super().__init__(operation, refusal)
        self.reason = refusal.name
        self.refusal = refusal
        self.may_have_taken_effect = not refusal.is_definite

    def __str__(self) -> str:
        operation, refusal = self.args
        effect = "may have taken" if self.may_have_taken_effect else "has had no"
        if isinstance(operation, str):  # the name of a call of a `Broker`
            said = " ".join(map(str, (refusal.name, *astuple(refusal))))
            return f"{operation}: {said}; it {effect} effect"
        return f"{operation_text(operation)}: {result_text(refusal)}; it {effect} effect"


@dataclass(slots=True, eq=False)
class Pending:
    """A request that `Cluster.submit` has sent."""

    operation: Operation
    _answer: Result | None = None

    @property
    def is_done(self) -> bool:
        """Whether the client has its answer."""
        return self._answer is not None

    def result(self) -> Result:
        """Return the answer. Raise RequestError if it is a refusal, or if there is none yet."""
        answer = Unavailable() if self._answer is None else self._answer
        if isinstance(answer, Refusal):
            raise RequestError(self.operation, answer)
        return answer
