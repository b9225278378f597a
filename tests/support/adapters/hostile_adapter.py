"""An adapter program that violates the wire protocol, to test how `conform run` reports that.

Its argument names one of the functions below, as in `hostile_adapter.py half_a_line`. Most of them
complete the handshake, and misbehave at the first call. A final sleep keeps the process alive, so
that the harness reports the misbehaviour and not an exit. An *effect* is a request that an adapter
sends to the harness during a call. Only the standard library is used.
"""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable

WELCOME = {
    "type": "welcome",
    "protocol": 1,
    "implementation": "hostile",
    "ops": ["open", "create_topic", "active_range_ids"],
    "level": "L3",
}
OK = {"tag": "ok", "value": {"#tup": []}}


def write(text: str) -> None:
    """Write text to standard output at once."""
    sys.stdout.write(text)
    sys.stdout.flush()


def say(message: dict[str, object]) -> None:
    """Write a message."""
    write(json.dumps(message) + "\n")


def hear() -> dict[str, object]:
    """Read a message, or exit at the end of the input."""
    line = sys.stdin.readline()
    if not line:
        sys.exit(0)
    message: dict[str, object] = json.loads(line)
    return message


def greeted() -> dict[str, object]:
    """Answer the handshake and any resets correctly, and return the first other message."""
    while True:
        message = hear()
        if message["type"] == "hello":
            say(WELCOME)
        elif message["type"] == "reset":
            say({"type": "ready", "id": message["id"]})
        else:
            return message


def effect(number: object, call: object) -> dict[str, object]:
    """Return an effect that no call needs: a command that creates the topic u."""
    command = {"tag": "create_topic", "value": {"topic": "u", "bits": 1}}
    args = {"command": command}
    return {"type": "effect", "id": number, "call": call, "kind": "command", "args": args}


def log_lines() -> None:
    """Log on standard output."""
    greeted()
    write("[info] broker is starting\n")


def half_a_line() -> None:
    """Stop in the middle of a line."""
    greeted()
    write('{"type": "rep')
    time.sleep(60)


def half_a_line_and_leave() -> None:
    """Exit in the middle of a line."""
    greeted()
    write('{"type": "rep')


def silence() -> None:
    """Never reply to the first call."""
    if greeted()["type"] != "bye":
        time.sleep(60)


def flood() -> None:
    """Write on standard error for ever, and answer nothing."""
    greeted()
    while True:
        os.write(2, b"x" * 65536)


def chatter() -> None:
    """Write megabytes to standard error, and then exit."""
    greeted()
    for _ in range(200):
        os.write(2, b"y" * 65536)
    os.write(2, b"the last word")


def leave() -> None:
    """Exit with the code 3 instead of replying."""
    greeted()
    sys.exit(3)


def killed() -> None:
    """Die of SIGKILL instead of replying."""
    greeted()
    os.kill(os.getpid(), signal.SIGKILL)


def grandchild() -> None:
    """Exit, while a child process keeps the pipes open."""
    greeted()
    subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)", *sys.argv[2:]])
    os._exit(4)


def not_a_number() -> None:
    """Answer NaN."""
    call = greeted()
    write(f'{{"type": "reply", "id": {call["id"]}, "value": NaN}}\n')


def a_fraction() -> None:
    """Answer a fraction."""
    call = greeted()
    write(f'{{"type": "reply", "id": {call["id"]}, "value": 1.5}}\n')


def a_key_twice() -> None:
    """Reply with a JSON object that has a duplicate key."""
    call = greeted()
    write(f'{{"type": "reply", "id": {call["id"]}, "id": 7, "value": 1}}\n')


def deep() -> None:
    """Reply with lists that are nested 100,000 deep."""
    greeted()
    write("[" * 100_000 + "]" * 100_000 + "\n")


def huge() -> None:
    """Answer a line that has no end."""
    greeted()
    while True:
        write("x" * 65536)


def many_values() -> None:
    """Reply with a line of 12 MB that takes far more memory once it is parsed."""
    greeted()
    write("[" + "{}," * 4_000_000 + "{}]\n")


def many_digits() -> None:
    """Answer a number of a million digits."""
    call = greeted()
    write(f'{{"type": "reply", "id": {call["id"]}, "value": {"9" * 1_000_000}}}\n')


def wrong_id() -> None:
    """Reply with the id of a call that was never made."""
    greeted()
    say({"type": "reply", "id": 999, "value": OK})


def a_reply_too_many() -> None:
    """Reply to one call twice."""
    call = greeted()
    write(2 * (json.dumps({"type": "reply", "id": call["id"], "value": OK}) + "\n"))
    time.sleep(60)


def effect_after_reply() -> None:
    """Ask for an effect after the call is over."""
    call = greeted()
    reply = {"type": "reply", "id": call["id"], "value": OK}
    write(json.dumps(reply) + "\n" + json.dumps(effect(1, call["id"])) + "\n")
    time.sleep(60)


def effect_of_another_call() -> None:
    """Ask for an effect in the name of another call."""
    greeted()
    say(effect(1, 999))
    time.sleep(60)


def endless_effects() -> None:
    """Ask for effects without end."""
    call = greeted()
    number = 0
    while True:
        number += 1
        say(effect(number, call["id"]))
        hear()


def slow_drip() -> None:
    """Write a byte at a time, for ever."""
    greeted()
    while True:
        write(" ")
        time.sleep(0.02)


def not_utf8() -> None:
    """Write bytes that are not valid UTF-8."""
    greeted()
    os.write(1, b'{"type": "\xff\xfe"}\n')


def unknown_type() -> None:
    """Send a message of a type that the protocol does not have."""
    call = greeted()
    say({"type": "banana", "id": call["id"]})


def not_an_object() -> None:
    """Answer a list."""
    greeted()
    write("[1, 2]\n")


def another_protocol() -> None:
    """Announce an unsupported version of the protocol."""
    hear()
    say({**WELCOME, "protocol": 2})
    time.sleep(60)


def deaf() -> None:
    """Read nothing, ever."""
    time.sleep(60)


def banner() -> None:
    """Print a startup banner before the handshake."""
    write("broker 1.0 is starting\n")
    time.sleep(60)


def old_id() -> None:
    """Reply with the id of the previous message."""
    call = greeted()
    say({"type": "reply", "id": int(str(call["id"])) - 1, "value": OK})


def closed_input() -> None:
    """Close standard input, and then reply."""
    call = greeted()
    os.close(0)
    say({"type": "reply", "id": call["id"], "value": OK})
    time.sleep(60)


def closed_output() -> None:
    """Close standard output, and keep running."""
    greeted()
    os.close(1)
    time.sleep(60)


def flood_behind_closed_output() -> None:
    """Close standard output, and write to standard error for ever."""
    greeted()
    os.close(1)
    while True:
        os.write(2, b"z" * 65536)


def daemon() -> None:
    """Exit, while a daemon outside this process group keeps the pipes open."""
    greeted()
    if os.fork() == 0:
        os.setsid()
        if os.fork() == 0:
            time.sleep(10)
        os._exit(0)
    os.wait()
    os._exit(0)


def deaf_to_signals() -> None:
    """Never reply, and ignore the signals that ask a process to end."""
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGPIPE):
        signal.signal(number, signal.SIG_IGN)
    silence()


def stopped() -> None:
    """Suspend this process with SIGSTOP."""
    greeted()
    os.kill(os.getpid(), signal.SIGSTOP)


def odd_signal() -> None:
    """Be ended by a signal that has no name."""
    greeted()
    os.kill(os.getpid(), signal.SIGRTMIN + 5)


def crash() -> None:
    """Answer every call with a well-formed report of a crash."""
    while True:
        call = greeted()
        if call["type"] == "bye":
            return
        say({"type": "crash", "id": call["id"], "kind": "KeyError", "message": "no such thing"})


BEHAVIOURS: dict[str, Callable[[], None]] = {
    name: each
    for name, each in dict(globals()).items()
    if callable(each) and getattr(each, "__module__", "") == __name__
}

if __name__ == "__main__":
    BEHAVIOURS[sys.argv[1]]()
