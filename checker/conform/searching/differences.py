"""Names the first call of a counterexample in which a user's frontend differs from ours.

The scenarios of `strict.py` judge each call by the specification. But their stores hold only what
the frontend has asked for, so a read that asks for too little passes there. For that, our own
frontend plays the same run in the machine, and the replies are compared.
"""

from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace

from malachi_model.checker.calls.calls import Arguments
from malachi_model.checker.conform.frontend.checking.variants import local_fixes_of
from malachi_model.checker.conform.frontend.playing.bench import OPTIONAL_READS, Bench
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.searching import strict
from malachi_model.checker.conform.searching.frontend import Done, ForeignFrontend, Perform
from malachi_model.checker.conform.searching.process import FrontendError, Process
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.wording import listed
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repair_table import READS
from malachi_model.spec.replies import Refusal

FIRST = "The first call that differs from the reference is"


@dataclass
class LoggedFrontend(ForeignFrontend):
    """A frontend for one run, which keeps the name and the reply of each call."""

    merges: bool = False
    log: list[tuple[str, object]] = field(default_factory=list)

    def call(self, front: Frontend, op: str, args: Arguments, perform: Perform) -> Done:
        """Return the frontend after a call, and the reply. Raises FrontendError."""
        done = super().call(front, op, args, perform)
        self.log.append((op, done.reply))
        return done


def first_difference(
    adapter: AdapterSpec, theirs: LoggedFrontend, play: Callable[[LoggedFrontend], object]
) -> list[str]:
    """Return lines on a run that `theirs` has played, compared with the protocol of `adapter`."""
    if mismatch := strict.first_mismatch(adapter, theirs.process, theirs):
        # Its number counts calls, which are not the steps of the machine's run.
        lines = (theirs.names.in_words(f"  {line}") for line in mismatch.lines(has_step=False))
        return [f"{FIRST} {mismatch.op}:", *lines]
    reference = adapter.reference_with(adapter.repairs, local_fixes_of(adapter.fixed))
    options = theirs.names.with_own_hash(reference.blank.options)
    reference.blank = replace(reference.blank, options=options)
    lacking = OPTIONAL_READS - theirs.process.welcome.ops
    reference.operations = {op: it for op, it in reference.operations.items() if op not in lacking}
    limits = theirs.process.bench.limits
    with closing(Bench(lambda: InProcess(reference, limits.effects), limits)) as bench:
        ours = LoggedFrontend(Process(bench), theirs.names)
        with suppress(FrontendError, ModelError):  # the calls up to there can still be compared
            play(ours)
    if ours.log == theirs.log:
        return ["No call of this run differs from the reference."]
    for (op, reply), (our_op, our_reply) in zip(theirs.log, ours.log, strict=False):
        if op != our_op:
            break
        if op in READS and _read(reply) != _read(our_reply):
            said = f"  it returns {_read(reply)}, where the reference returns {_read(our_reply)}"
            return [f"{FIRST} {op}:", said]
    return ["Some calls differ from the reference, but we found none that its rules forbid."]


def _read(reply: object) -> str:
    if isinstance(reply, Refusal):
        return f"the error {type(reply).__name__}"
    values = [it.value.decode(errors="replace") for it in getattr(reply, "records", ())]
    return listed(values) if values else "no record"
