"""Watches a user's functions in a search: whether it calls them, and which of them fails."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import wraps

from malachi_model.checker.model.common.refused_reads import WithheldError
from malachi_model.checker.overrides.result_types import fits, wrong_result
from malachi_model.checker.rules.rules import Function
from malachi_model.checker.support.errors import ModelError


class FunctionError(Exception):
    """A function that you gave to `check` raised an exception or returned a wrong type of value.

    The message names your function. If the function raised an exception, that exception is the
    `__cause__`.
    """


class Watch:
    """Notes which of the user's functions a search calls. One that it skips is not checked."""

    def __init__(self) -> None:
        self.bypassed: set[str] = set()
        """The replaced rules whose original has run in their place."""
        self.warnings: list[str] = []
        """What a report has to say before its verdict."""
        self._names: dict[Function, str] = {}
        self._uncalled: dict[Function, str] = {}
        self._raised: list[tuple[Exception, str]] = []
        """Each exception that has left a function, with its name. The innermost comes first."""

    def add(self, what: str, function: Function, result_type: object) -> Function:
        """Return a function that does the same, notes its calls, and checks its results."""
        name = f"{getattr(function, '__name__', type(function).__name__)} ({what})"

        @wraps(function)
        def watched(*values: object, **named: object) -> object:
            self._uncalled.pop(watched, None)
            try:
                result = function(*values, **named)
            except Exception as error:
                self._raised.append((error, name))
                raise
            if not fits(result, result_type):
                wrong = FunctionError(f"{name} {wrong_result(result, result_type)}")
                self._raised.append((wrong, name))
                raise wrong
            return result

        self._names[watched] = self._uncalled[watched] = name
        return watched

    def doubts(self) -> Iterator[str]:
        """Yield a line for each function that was never called, or not wherever it was due."""
        for name in self._uncalled.values():
            yield f"this scope never calls {name}"
        for name in sorted(self.bypassed):
            yield (
                f"the original of {name} still runs: a rule is replaced only below plain functions"
                " that have their imports outside, and not below a method"
            )

    def with_warnings(self, report: str) -> str:
        """Return a report that begins with the warnings."""
        return "\n".join([*dict.fromkeys(self.warnings), report])

    @contextmanager
    def blaming(self) -> Iterator[None]:
        """Raise FunctionError if the block fails because of a watched function.

        The search itself blames the step or the invariant of the scope that has called it.
        """
        try:
            yield
        except Exception as error:
            chain = list(_chain(error))
            for cause in chain:
                # The invariant may have caught this error, which is then not in `_raised`.
                if isinstance(cause, WithheldError) and cause.reader:
                    said = f"{cause.reader} (an invariant) reads what the search leaves out"
                    raise FunctionError(f"{said}: {cause}") from cause
            for raised, name in self._raised:
                if not any(raised is each for each in chain):
                    continue
                if isinstance(raised, FunctionError):
                    raise FunctionError(str(raised)) from None
                said = f"{name} raises {type(raised).__name__}: {raised}"
                raise FunctionError(said.removesuffix(": ")) from raised
            # A result of the right type may have a wrong field, which fails where it is used.
            called = [name for each, name in self._names.items() if each not in self._uncalled]
            if isinstance(error, ModelError) and called:
                raise FunctionError(f"after a call of {' and '.join(called)}, {error}") from error
            raise


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an exception, and then each that has led to the one before."""
    seen = set()  # An error that is raised again can become the cause of its own cause.
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ or error.__context__
