"""An adapter that ends at once gets the same verdict, however early it ends."""

import os
from contextlib import ExitStack

import pytest

from malachi_model.checker.conform.transport.channel import ChannelError
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import Streams


@pytest.mark.parametrize("is_input_closed", [False, True])
@pytest.mark.parametrize(("printed", "outcome"), [(b"hi\n", "error/protocol"), (b"", "error/exit")])
def test_what_an_adapter_printed_before_its_end_is_read(printed, outcome, is_input_closed):
    (its_input, write_to), (read_from, its_output) = os.pipe(), os.pipe()
    os.write(its_output, printed)
    os.close(its_output)
    with ExitStack() as stack:
        requests = stack.enter_context(os.fdopen(write_to, "wb"))
        replies = stack.enter_context(os.fdopen(read_from, "rb"))
        if is_input_closed:
            os.close(its_input)
        else:
            stack.callback(os.close, its_input)
        streams = Streams((requests, replies), Limits(), None)

        with pytest.raises(ChannelError) as raised:
            streams.exchange({"type": "hello"})

    assert raised.value.outcome == outcome
