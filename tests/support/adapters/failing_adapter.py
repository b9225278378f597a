"""An adapter program that is correct, but exits at the operation that its argument names."""

import os
import sys

from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.stand_ins.serving import ReferenceAdapter, serve
from malachi_model.checker.conform.transport.channel import AnswerFun
from malachi_model.checker.conform.transport.messages import Message

FATAL = sys.argv[1]


class Failing(ReferenceAdapter):
    """The reference's adapter, with a crash in each call of the operation `FATAL`."""

    def handle(self, message: Message, effect: AnswerFun) -> Message | None:
        """Exit without a reply if the call is fatal; otherwise answer as the reference does."""
        if message.get("op") == FATAL:
            os._exit(9)
        return super().handle(message, effect)


serve(Failing(OPERATIONS, {}), sys.stdin.buffer, sys.stdout.buffer)
