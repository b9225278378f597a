"""A digest tells frontends apart that show the same snapshot, and is equal for equal ones."""

import json
import shutil
import subprocess
import time
from contextlib import closing
from itertools import count

import jsonschema_rs
import pytest

from malachi_model.checker.calls.environment import ANSWERS, CommandAnswer
from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.conform.frontend.checking.logged_views import command_log
from malachi_model.checker.conform.frontend.checking.todays_calls import Today
from malachi_model.checker.conform.frontend.scenarios.targeted import steps_of
from malachi_model.checker.conform.frontend.skeletons import SKELETONS
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    ReferenceAdapter,
    todays_adapter,
)
from malachi_model.checker.conform.transport import messages
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.pipes_and_sockets import start_over_pipes
from malachi_model.reference import vnodes
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.replies import Ok
from testbed import elixir
from testbed.javascript_port import port_command
from tests.conform.adapters.test_conform_adapters import changed
from tests.support.adapters.conformance import PATIENT, created, judged, opened

pytestmark = pytest.mark.slow

OPEN, PRODUCE, READ = steps_of(["open", "produce", "read"])
RECORDS, ROOT = PRODUCE.args["records"], READ.args["range"]
VIEW, _ = vnodes.command(vnodes.single(), CreateTopic(ROOT.topic, 2), 0)
SCHEMA = jsonschema_rs.Draft202012Validator(messages.protocol_schema())


class Conversation:
    """Makes calls that ask for a digest, and accepts every command of the frontend."""

    def __init__(self, channel):
        self.channel, self.ids = channel, count(1)
        self.welcome = messages.read_welcome(channel.exchange(messages.hello_message(PATIENT)))

    def reply(self, name, op, args, **asked):
        """Make a call, and return the message of its reply."""
        terms = WIRE_OPERATIONS[op].encode(args)
        message = messages.call_message(next(self.ids), name, op, terms, 0, **asked)
        reply = self.channel.exchange(message, self._answer)
        SCHEMA.validate(message)
        SCHEMA.validate(reply)
        return reply

    def call(self, name, op, **args):
        """Make a call, and return the digest after it."""
        digest = messages.read_digest(self.reply(name, op, args, digest=True))
        assert digest is not None
        return digest

    def options(self, **others):
        """Return the arguments of `open`."""
        view = command_log(VIEW) if self.welcome.capabilities.view == "log" else VIEW
        return {**OPEN.args, "view": view, **others}

    def open(self, name, **others):
        """Open a frontend, and return its digest."""
        return self.call(name, "open", **self.options(**others))

    def fork(self, name, source):
        """Copy a frontend."""
        self.channel.exchange(messages.fork_message(next(self.ids), name, source))

    def _answer(self, effect):
        answers = {
            "command": ANSWERS["command"].encode(CommandAnswer(Ok(), "apply")),
            "policy": ANSWERS["policy"].encode(None),
            messages.FETCH: messages.FETCHED.encode(None),
        }
        return messages.answer_message(effect["id"], answers[effect["kind"]])


@pytest.fixture(scope="module")
def stand_in(tmp_path_factory):
    """The Elixir stand-in of today's Malachi, whose `due_rolls` writes to its table."""
    need("elixirc")
    folder = tmp_path_factory.mktemp("ebin")
    sources = {it.name: it for it in elixir.sources_of("malachi", "today", "production")}
    text = sources["broker.ex"].read_text("utf-8")
    text = changed(text, "journal: nil", "journal: nil, table: nil, epoch: nil")
    text = changed(
        text,
        "Signatures.opened()\n",
        "broker = %{broker | table: Signatures.opened(), epoch: make_ref()}\n",
    )
    text = changed(
        text,
        "defdelegate due_rolls(broker), to: Rolling",
        "def due_rolls(broker), do: :ets.insert(broker.table, {:asked}) && []",
    )
    sources["broker.ex"] = folder / "broker.ex"
    sources["broker.ex"].write_text(text, "utf-8")
    elixir.compiled_with_adapter(folder, *sources.values())
    return elixir.compiled_program_of(folder)


def need(program):
    if shutil.which(program) is None:
        pytest.skip(f"{program} is not installed")


@pytest.fixture
def adapter(request, tmp_path, monkeypatch):
    """A conversation with the adapter that the test's parameter names."""
    monkeypatch.chdir(tmp_path)
    if request.param == "reference":
        yield Conversation(InProcess(todays_adapter(Today())))
        return
    if request.param == "stand-in":
        program = request.getfixturevalue("stand_in")
    elif request.param == "port":
        need("node")
        program = port_command()
    else:
        program = list(SKELETONS[request.param].program)
        need(program[0])
        for name, text in SKELETONS[request.param].texts().items():
            (tmp_path / name).write_text(text, "utf-8")
    with closing(start_over_pipes(program, PATIENT)) as channel:
        yield Conversation(channel)


WHOLE = ["reference", "port", "stand-in"]


@pytest.mark.parametrize("adapter", [*WHOLE, *sorted({*SKELETONS} - {"elixir"})], indirect=True)
def test_a_digest_has_the_options_and_comes_only_when_asked(adapter):
    first, same = adapter.open("a"), adapter.open("b")

    assert first == same != adapter.open("c", segment_max_bytes=12345)
    assert "digest" not in adapter.reply("d", "open", adapter.options())


@pytest.mark.parametrize("adapter", WHOLE, indirect=True)
def test_frontends_that_open_a_segment_at_different_times_are_equal(adapter):
    def planned(name):
        adapter.open(name)
        return adapter.call(name, "produce_plan", topic=ROOT.topic, records=RECORDS)

    first = planned("a")
    time.sleep(0.005)

    assert planned("b") == first != adapter.open("c")


@pytest.mark.parametrize("adapter", ["reference", "stand-in"], indirect=True)
def test_a_digest_has_the_mark_that_a_snapshot_lacks(adapter):
    adapter.open("a")
    found = {"range": ROOT, "next_offset": 2, "min_seq": 0}

    before = adapter.reply("a", "seed_counter", found, show=True, digest=True)
    after = adapter.reply(
        "a", "seed_durable", {"range": ROOT, "end_offset": 1}, show=True, digest=True
    )

    assert before["state"] == after["state"]
    assert before["digest"] != after["digest"]


@pytest.mark.parametrize("adapter", ["stand-in"], indirect=True)
def test_a_table_counts_by_its_rows_and_a_fork_gets_its_own(adapter):
    empty = adapter.open("a")
    adapter.fork("b", "a")
    assert adapter.call("b", "has_mark", range=ROOT) == empty

    filled = adapter.call("b", "due_rolls")
    adapter.fork("c", "b")

    assert adapter.call("a", "has_mark", range=ROOT) == empty != filled
    assert adapter.call("c", "has_mark", range=ROOT) == filled


def test_the_reference_counts_and_forks_a_refresh_that_is_under_way():
    adapter = Conversation(InProcess(todays_adapter(Today(), ("fetch-topic", "no-replay"))))
    for name in "ab":
        adapter.open(name)
    adapter.call("a", "put_cache", view=VIEW, unreachable=())
    adapter.fork("c", "a")

    begun, idle, forked = (adapter.call(name, "due_rolls") for name in "abc")

    assert begun == forked != idle


def test_the_digest_in_go_follows_pointers_and_tells_nil_from_empty(tmp_path):
    need("go")
    texts = SKELETONS["go"].texts()
    texts["adapter.go"] = """package main
    import ("encoding/json"; "os")
    type held struct { head *int; names []string; marks map[string]int }
    func main() {
        one, other := 1, 1
        found := []string{digest(held{head: &one}), digest(held{head: &other})}
        one = 2
        for _, each := range []held{{head: &one}, {}, {names: []string{}}, {names: []string{"a b"}},
            {names: []string{"a", "b"}}, {marks: map[string]int{"a": 1}},
            {marks: map[string]int{"a": 2}}} {
            found = append(found, digest(each))
        }
        json.NewEncoder(os.Stdout).Encode(found)
    }"""
    for name, text in texts.items():
        (tmp_path / name).write_text(text, "utf-8")

    first, *others = json.loads(subprocess.check_output(["go", "run", *texts], cwd=tmp_path))

    assert first == others[0]
    assert len({*others}) == len(others)


@pytest.mark.parametrize(("digest", "outcome"), [("7", None), (7, "error/protocol")])
def test_conform_run_ignores_a_digest_unless_it_is_no_string(digest, outcome, monkeypatch):
    handle = ReferenceAdapter.handle

    def with_digest(adapter, message, effect):
        reply = handle(adapter, message, effect)
        return {**reply, "digest": digest} if reply["type"] == "reply" else reply

    monkeypatch.setattr(ReferenceAdapter, "handle", with_digest)

    assert getattr(judged(opened(), created()), "outcome", None) == outcome
