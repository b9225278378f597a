"""The parser of strace's output, on seeded traces that a printer in strace's format has made."""

import os
from random import Random

import pytest

from malachi_model.extensions.target.roles.durability.strace_lines import (
    UnreadableTraceError,
    bytes_in,
    descriptor_in,
    number_in,
    read_calls,
)
from tests.support.harness.sampling import sample_and_sweep

TRICKY = (
    b'"',
    b", ",
    b") = 3",
    b"\n",
    b"\\x41",
    b"<unfinished ...>",
    b"...",
    b"]}",
    b"\0",
    b"\xff",
)


def escaped(data):
    """Bytes in the hexadecimal notation of strace."""
    return "".join(f"\\x{byte:02x}" for byte in data)


def draw_bytes(dice):
    """Random bytes, mixed with pieces that could confuse the parser."""
    return b"".join(dice.choice([*TRICKY, dice.randbytes(3)]) for _ in range(dice.randrange(4)))


def draw_write(dice):
    """Return the text of a call before its result, and what a parser has to find in it."""
    number, path = dice.randrange(300), b"/" + draw_bytes(dice).replace(b"\0", b"")
    buffers = [draw_bytes(dice) for _ in range(dice.randrange(1, 4))]
    data = b"".join(buffers)
    descriptor = f"{number}<{escaped(path)}>{dice.choice(['', '(deleted)'])}"
    if dice.random() < 0.5:
        name, given = "write", f'"{escaped(data)}", {len(data)}'
    else:
        listed = ", ".join(f'{{iov_base="{escaped(it)}", iov_len={len(it)}}}' for it in buffers)
        name, given = "writev", f"[{listed}], {len(buffers)}"
    return f"{name}({descriptor}, {given}", (name, (number, os.fsdecode(path)), data)


def draw_trace(dice):
    """Return the lines of three threads whose calls overlap, and the calls that have returned."""
    lines, running, returned = [], {}, []
    for _ in range(30):
        thread = dice.choice([7, 4321, 1234567])
        result = dice.choice(["5", "0 (DELAYED)", "-1 EAGAIN (Resource temporarily unavailable)"])
        ending = f"){' ' * dice.randrange(1, 9)}= {result}"
        if thread in running:
            began, call = running.pop(thread)
            text = f"<... {call[0]} resumed>{ending}"
        else:
            began, (text, call) = len(lines), draw_write(dice)
            if dice.random() < 0.5:
                running[thread] = (began, call)
            text += " <unfinished ...>" if thread in running else ending
        if thread not in running:
            returned.append((thread, *call, not result.startswith("-"), began, len(lines)))
        lines.append(f"{thread:<5} {text}\n")
    return lines, returned


def parsed(lines):
    """The system calls in lines of strace output, as tuples that are easy to compare."""
    return [
        (
            *(call.thread, call.name, descriptor_in(call.arguments[0])),
            *(bytes_in(call.arguments[1]), call.has_succeeded, call.began, call.ended),
        )
        for call in read_calls(lines)
    ]


@sample_and_sweep("seeds", 40, 3000)
def test_overlapping_calls_with_any_data_are_read_back(seeds):
    for seed in range(seeds):
        lines, returned = draw_trace(Random(seed))

        assert parsed(lines) == returned, seed


@sample_and_sweep("seeds", 40, 3000)
def test_a_trace_that_is_cut_anywhere_gives_the_calls_before_the_cut(seeds):
    for seed in range(seeds):
        dice = Random(seed)
        lines, returned = draw_trace(dice)
        text = "".join(lines)
        cut = text[: dice.randrange(len(text))]

        # A call's last item is the index of the line on which it returned.
        complete = [call for call in returned if call[-1] < cut.count("\n")]
        assert parsed(cut.splitlines(keepends=True)) == complete, seed


@sample_and_sweep("seeds", 40, 3000)
def test_a_garbled_trace_raises_no_other_error_than_its_own(seeds):
    for seed in range(seeds):
        dice = Random(seed)
        lines, _ = draw_trace(dice)
        line = dice.randrange(len(lines))
        at = dice.randrange(len(lines[line]))
        lines[line] = lines[line][:at] + dice.choice('"(),<= x') + lines[line][at + 1 :]

        try:
            for call in read_calls(lines):
                descriptor_in(call.arguments[0])
                bytes_in(",".join(call.arguments))
        except UnreadableTraceError:
            continue


def test_a_string_that_strace_has_shortened_is_refused():
    with pytest.raises(UnreadableTraceError, match="too large"):
        bytes_in('"\\x61"...')


@pytest.mark.parametrize(("text", "number"), [("0x1f", 31), ("[7] => [9]", 7), ("-1", -1)])
def test_numbers_are_read_in_each_notation(text, number):
    assert number_in(text) == number
