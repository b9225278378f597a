"""A user's scope does not pass if the requests, faults or goals that it names never happen.

A *scope* describes a small cluster whose runs are all searched. Its `first` lines set it up, and
its `requests`, `faults` and `ticks` then happen in any order. A *goal* is a state that some run
must reach, and `p1.1` is the first request of the client p1. A `network` table runs the target
protocol, and a `world` table runs Malachi.
"""

import json
import re
import time
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model import Roles, check
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.scopes import idle_faults
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.model.scopes.history_variables import SAFETY

NETWORK = "[mine.network]\nbrokers = 1\nreplicas = 1\n"
PRODUCE = 'requests = ["p1 asks f1 to produce a"]\n'
SCRIPT = '[mine.world]\nscript.together = [["f1 produces a0"]]\n'


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def written(text):
    """Write a scope file into the current folder, and return its name."""
    Path("mine.toml").write_text(text, "utf-8")
    return "mine.toml"


MISSED = {
    "closed": PRODUCE + 'goals.closed = ["t/r0/s0 is sealed"]',
    "roll t/r6": 'requests = ["p1 asks f1 to roll t/r6", "p2 asks f1 to produce a"]\n'
    "must_succeed = true",
    "split t/r7": 'requests = ["p1 asks f1 to split t/r7"]',
    "split t/r8": 'requests = ["p1 asks f1 to split t/r8"]\ngoals.race = ["p1.1 waits"]',
    "to produce a": PRODUCE + 'lost = ["f1 -> b1"]',
    "create t": PRODUCE + 'first = ["p0 asks f1 to create t"]',
    "t/r0/s5 damaged": PRODUCE + 'faults = ["f1 restarts", "b1 finds t/r0/s5 damaged"]',
    "Append": PRODUCE + 'lost = ["v1 -> f1: Append"]',
    "Response": PRODUCE + 'lost = ["* -> *: Response"]',
    "b1 ticks": 'first = ["b1 dies"]\nticks = ["v1 ticks", "b1 ticks"]',
    "needs one": 'ticks = ["v1 ticks"]\nmust_succeed = true',
    "Fence": PRODUCE + 'first = ["p0 asks f1 to produce a; lost: f1 -> b1: Fence"]',
}


@pytest.mark.slow
@pytest.mark.parametrize("words", MISSED)
def test_a_missed_goal_is_undecided_and_named_in_each_format(words, capsys, monkeypatch):
    """Each scope in `MISSED` names something that never happens.

    Every report must quote its key.
    """
    file = written(NETWORK + MISSED[words])
    monkeypatch.setenv("GITHUB_ACTIONS", "true")

    code = run(["check", file, "--markdown", "page.md", "--junit", "junit.xml"])

    printed, result = capsys.readouterr(), check(file)
    assert (code, result.verdict, bool(result)) == (Exit.UNDETERMINED, "undecided", False)
    (warning,) = (line for line in printed.out.splitlines() if line.startswith("::warning"))
    files = [Path(name).read_text("utf-8") for name in ("page.md", "junit.xml")]
    for text in (printed.out.splitlines()[-1], warning, str(result), *files):
        assert words in text
    assert run(["check", file, "--format", "json"]) == Exit.UNDETERMINED
    (scope,) = json.loads(capsys.readouterr().out)["scopes"]
    assert scope["verdict"] == "undetermined"
    assert [words in goal["name"] for goal in scope["goals"] if not goal["reached"]] == [True]


THREE_BROKERS = f'[mine.network]\nfirst = ["p0 asks f1 to produce a"]\n{PRODUCE}'


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind", ["", "repeats = true\nmost_segments = 1\n"], ids=["plain", "lossy"]
)
@pytest.mark.parametrize(
    ("patterns", "verdict"),
    [
        (["b3 -> b1: Replicate"], "holds"),
        (["* -> b1", "b3 -> b1"], "holds"),
        (["b1 -> b3: Replicate"], "undecided"),
        (["b3 -> b1", "b2 -> b1"], "undecided"),
        (["* -> b1", "b1 -> b3"], "undecided"),  # b1 never hears anything that it could answer
    ],
)
def test_each_pattern_of_lost_has_to_match_a_message_of_some_run(kind, patterns, verdict):
    """The primary is b3, so only b3 replicates, and the followers b1 and b2 never talk.

    In each undecided case, the last pattern is the one that matches nothing.
    """
    result = check(written(f"{THREE_BROKERS}{kind}lost = {json.dumps(patterns)}"))

    assert result.verdict == verdict
    assert (patterns[-1] in str(result)) == (verdict == "undecided")


def test_a_lost_message_may_be_one_that_the_first_lines_have_left_in_flight():
    """The only message from f1 to v1 is delayed in the setup. Losing it counts as a match."""
    late = 'first = ["p0 asks f1 to roll t/r0; late: f1 -> v1"]\ngoals.stuck = ["p0.1 waits"]\n'
    other = 'frontends = 2\nrequests = ["p1 asks f2 to produce a"]\n'

    assert check(written(f'{NETWORK}{late}{other}lost = ["f1 -> v1"]'))


@pytest.mark.slow
def test_samples_in_which_liveness_is_never_required_leave_a_scope_undecided(capsys):
    """Two of three disks are lost, so neither of the two sampled states has to make progress."""
    file = written(
        "[mine.network]\nrepeats = true\nmost_segments = 1\nservice_samples = 2\n"
        'first = ["p0 asks f1 to produce a", "b1 loses its disk", "b2 loses its disk"]\n'
        'requests = ["p1 asks f1 to describe t"]'
    )

    assert run(["check", file]) == Exit.UNDETERMINED
    assert "service_samples" in capsys.readouterr().out
    assert check(file).verdict == "undecided"


@pytest.mark.parametrize("setting", ["requests", "first"])
@pytest.mark.parametrize(
    "words",
    [
        "produce a up to 2",
        "produce a from 0:1",
        "produce a t/r0",
        "produce a and b",
        "produce a, b",
        "produce 2 records",
        "produce a lost: b1 -> f1",
        "produce a; b",
        "produce 100 messages",
        "produce three orders",
        "produce 3 a",
        "produce a x3",
        "produce a message",
        "produce a again",
        "produce a slowly",
        "bind t to keep,",
    ],
)
def test_a_word_of_another_line_is_not_taken_for_a_name(setting, words):
    """The words after "produce" are keys.

    These look like counts or options, so they are refused.
    """
    with pytest.raises(ValueError, match=rf"mine\.toml:\d.*{words}"):
        check(written(f'{NETWORK}{setting} = ["p1 asks f1 to {words}"]'))


def test_only_a_line_of_first_can_lose_messages():
    with pytest.raises(ValueError, match="only a line of `first`"):
        check(written(NETWORK + 'requests = ["p1 asks f1 to produce a; lost: b1 -> f1"]'))


@pytest.mark.parametrize("keys", ["user:7 order-1 42", "alice bob", "1 2", "x1 x2", "key"])
def test_a_key_may_have_any_other_name(keys):
    assert check(written(NETWORK + f'requests = ["p1 asks f1 to produce {keys}"]'))


@pytest.mark.parametrize("setting", ["requests", "first"])
@pytest.mark.parametrize("client", ["shop.eu", "p1#2", "zo\u00eb", "p" * 65])
def test_a_client_that_no_saved_case_could_name_is_refused(setting, client):
    with pytest.raises(ValueError, match=rf"mine\.toml:\d.*{client}.*name for its client"):
        check(written(f'{NETWORK}{setting} = ["{client} asks f1 to produce a"]'))


@pytest.mark.parametrize(
    ("result", "advice"),
    [
        ("Plaicement", "Placement"),
        ("nosuchtopic", "NoSuchTopic"),
        ("two records", "2 records"),
        ("Refusal", ""),
        ("???", "a class such as"),
    ],
)
def test_a_goal_with_an_unknown_result_is_refused(result, advice):
    with pytest.raises(ValueError, match=rf"mine\.toml:5.*is no result: .*{advice}"):
        check(written(f'{NETWORK}{PRODUCE}goals.stored = ["p1.1 gets {result}"]'))


@pytest.mark.parametrize("line", ["p1.2 gets Placement", "p1 waits", "q1.1 waits"])
def test_a_goal_about_a_request_that_nobody_makes_names_it(line):
    result = check(written(f'{NETWORK}{PRODUCE}goals.stored = ["{line}"]'))

    assert result.verdict == "undecided"
    assert f"no line makes the request {line.split()[0]}" in str(result)


NEEDS_A_RETRY = {
    "expired": """coordinators = 1
retention_max_bytes = 0
first = ["p0 asks f1 to produce a", "o0 asks f1 to roll t/r0", "c1 ticks"]
requests = ["r1 asks f1 to consume t/r0"]
ticks = ["c1 ticks", "c1 ticks", "f1 ticks"]""",
    "lost": 'first = ["p0 asks f1 to produce a; lost: f1 -> b1"]\nticks = ["v1 ticks"]',
}


@pytest.mark.slow
@pytest.mark.parametrize("cause", NEEDS_A_RETRY)
def test_a_request_that_only_lacks_a_tick_leaves_a_scope_undecided(cause, capsys):
    """A frontend retries only at a tick.

    These scopes run out of ticks, which is no protocol bug.
    """
    file = written(f"{NETWORK}must_succeed = true\n{NEEDS_A_RETRY[cause]}")

    assert run(["check", file]) == Exit.UNDETERMINED
    assert "The run has" in capsys.readouterr().out
    assert "not reached: a tick is left for each retry" in str(check(file))


@pytest.mark.slow
def test_a_request_that_no_tick_helps_breaks_a_scope():
    """The store ignores every message, so no number of retries could make the produce succeed."""
    file = written(f"{NETWORK}{PRODUCE}must_succeed = true")

    result = check(file, roles=Roles(store=lambda node, _event: (node, ())))

    assert result.invariant == "every_valid_request_succeeds"


@pytest.mark.parametrize(
    ("lines", "untested"),
    [
        (PRODUCE, ()),
        ('first = ["p0 asks f1 to produce a"]\nfaults = ["b1 restarts"]', SAFETY.of_answers),
        ('requests = ["p1 asks f1 to describe t"]', SAFETY.of_segments + SAFETY.of_changes),
    ],
)
def test_a_lossy_scope_says_which_invariants_had_no_case(lines, untested, capsys):
    """Without a request, no reply is checked. Without a produce, no segment or change is."""
    run(["check", written(f"{NETWORK}repeats = true\nmost_segments = 1\n{lines}"), "-v"])

    named = re.findall(r"not tested \S+ (\w+): 0 cases", capsys.readouterr().out)
    assert set(named) == {invariant.__name__ for invariant in untested}


@pytest.mark.slow
@pytest.mark.parametrize(("brokers", "slack"), [(2, 0), (2, 20), (3, 0)])
def test_a_counter_without_a_bound_does_not_hide_the_violation_that_it_causes(brokers, slack):
    """This primary counts a follower's confirmations, instead of noting the confirmed offset.

    Duplicates raise that count for ever, so the search has no end. It must still report that the
    count passes the primary's end by more than `slack`.
    """

    def count_follower(node, message):
        lead = node.leads.get(message.segment.id)
        if lead is None:
            return node, ()
        held = lead.held.set(message.disk, lead.held.get(message.disk, 0) + 1)
        leads = node.leads.set(message.segment.id, replace(lead, held=held))
        return replace(node, leads=leads), ()

    def no_follower_is_ahead(truth, segment):
        return all(
            end <= node.copies[segment.id].span.end + slack
            for node in truth.stores.values()
            if segment.id in node.leads
            for end in node.leads[segment.id].held.values()
        )

    cluster = f"[mine.network]\nbrokers = {brokers}\nreplicas = {brokers}\n"
    file = written(f"{cluster}{PRODUCE}repeats = true\nmost_segments = 1")

    rules = {"store.count_follower": count_follower}
    result = check(file, rules=rules, invariants=[no_follower_is_ahead])

    assert result.invariant == "no_follower_is_ahead"


@pytest.mark.parametrize(
    "text",
    [
        f"{NETWORK}{PRODUCE}repeats = true\nmust_succeed = true",
        '[mine.network]\nlike = "target-service"\nrepeats = true',
        '[mine.network]\nlike = "target-repeats"\nmust_succeed = true',
    ],
)
def test_duplicates_that_all_have_to_arrive_are_refused(text):
    """`must_succeed` is checked once all messages have arrived, which `repeats` never allows."""
    with pytest.raises(ValueError, match=r"mine\.toml:\d.*has no end"):
        check(written(text))


@pytest.mark.slow
def test_the_time_limit_also_stops_the_searches_that_confirm_a_fault(monkeypatch, capsys):
    """Extra searches confirm that a fault can happen. Here the clock jumps an hour after one."""
    clock, search = time.perf_counter, idle_faults.search

    def slow_search(model, **options):
        report = search(model, **options)
        monkeypatch.setattr(time, "perf_counter", lambda: clock() + 3600)
        return report

    monkeypatch.setattr(idle_faults, "search", slow_search)
    file = written('[mine.world]\nbatches = [[1], []]\nfaults = 1\nkinds = ["loss"]')

    assert run(["check", file, "--max-seconds", "600", "--format", "json"]) == Exit.UNFINISHED
    (scope,) = json.loads(capsys.readouterr().out)["scopes"]
    assert (scope["stopped_by"], scope["seconds"] > 3600) == ("max_seconds", True)


def test_a_goal_can_expect_a_refusal():
    text = f'{NETWORK}{PRODUCE}first = ["p0 asks f1 to delete t"]\n'
    text += 'goals.refused = ["p1.1 gets NoSuchTopic"]\n'

    assert check(written(text))
    assert check(written(text + "must_succeed = true"))


def test_a_goal_can_expect_that_a_request_stays_unanswered():
    assert check(written(NETWORK + PRODUCE + 'lost = ["f1 -> b1"]\ngoals.stuck = ["p1.1 waits"]'))


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        NETWORK + PRODUCE + 'faults = ["b1 finds t/r0/s0 damaged"]',
        NETWORK + 'requests = ["p1 asks f1 to produce a", "p2 asks f1 to delete t"]',
        SCRIPT + 'faults = 1\nscript.unreliable = ["batches"]',
        '[mine.world]\nbatches = [[1], []]\nfaults = 1\nkinds = ["loss"]',
    ],
)
def test_a_scope_passes_if_its_events_happen_in_only_some_runs(text):
    assert check(written(text))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("setting", "same"),
    [
        ("patience = 0", "patience = 1"),
        ("timeout = 0", "timeout = 1"),
        ("timeout = 1000000", ""),
        ("most_faults = 2", ""),
    ],
)
def test_a_limit_that_is_reached_at_once_or_never_is_accepted(setting, same):
    """Each extreme `setting` must give as many states as its ordinary equivalent, `same`."""
    text = f'{NETWORK}{PRODUCE}ticks = ["f1 ticks"]\n'

    result = check(written(text + setting))

    assert (result.verdict, result.states) == ("holds", check(written(text + same)).states)


IDLE = {
    "`followers`": SCRIPT + 'faults = 1\nscript.unreliable = ["batches", "followers"]',
    "`disk`": '[mine.world]\nbatches = [[1], []]\nfaults = 1\nkinds = ["loss", "disk"]',
    "`loss`": '[mine.world]\nbatches = [[1], []]\nkinds = ["loss"]',
    "`expiries`": "[mine.world]\nbatches = [[1], []]\nexpiries = 1",
    "f2 restarts": '[mine.world.script]\nfirst = ["f2 restarts, but the batch is lost"]\n'
    'acts = 1\nanytime = ["roll"]',
    "`most_faults`": NETWORK + PRODUCE + 'faults = ["b1 restarts"]\nmost_faults = 0',
}


@pytest.mark.slow
@pytest.mark.parametrize("words", IDLE)
def test_a_fault_that_can_never_happen_is_refused(words, capsys):
    file = written(IDLE[words])

    assert run(["check", file]) == Exit.USAGE

    assert words in capsys.readouterr().err
    with pytest.raises(ValueError, match=rf"mine\.toml:\d.*{words}"):
        check(f"{file}:mine-repaired" if "script" in IDLE[words] else file)


@pytest.mark.parametrize(
    "setting",
    [
        "network.segment_max_bytes = 0",
        "network.timeout = 1000000000",
        "network.patience = 1000000000",
        "network.brokers = 1000000000",
        "world.segments = 1000000000",
        "world.bits = 1000000000",
        "world.bits = 0",
        "world.batches = [[1000000000], []]",
        "world.refreshes = [0, 1000000000]",
        "world.future.rolls = 1000000000",
        "world.budgets = [0]",
        "world.script.acts = 1000000000",
    ],
)
def test_an_absurd_setting_is_refused_with_its_line(setting, capsys):
    key = setting.split()[0].rpartition(".")[2]

    assert run(["check", written(f"[mine]\n{setting}")]) == Exit.USAGE

    assert f"mine.toml:2: in mine, `{key}` has to be" in capsys.readouterr().err


CONFLICTS = {
    "there has to be one": "batches = []\nrefreshes = []",
    "is a key from": "reshapes = [[0]]",
    "names r7": 'like = "split"\nreshapes = [[7]]',
    "or two to merge": 'like = "split"\nreshapes = [[0, 1, 2]]',
    "do not go together": 'like = "heal"\nreshapes = [[0]]',
    "needs `duties`": "reads = 1",
    "come from `future`": "budgets = [1]",
    "needs a consumer": "troubles.failures = 1",
    "raise `bits`": "future.keys = [9]",
    "cannot restart": "restarts.f1 = 1",
}


@pytest.mark.parametrize("words", CONFLICTS)
def test_settings_that_do_not_fit_together_are_refused(words):
    with pytest.raises(ValueError, match=rf"mine\.toml:\d.*{words}"):
        check(written(f"[mine.world]\n{CONFLICTS[words]}"))


def test_a_scope_can_add_consumer_failures_to_inherited_settings():
    text = "[calm.world]\nfuture.keys = [0]\n"
    file = written(text + '[mine.world]\nlike = "calm"\ntroubles.failures = 1')

    assert check(f"{file}:mine").states > check(f"{file}:calm").states
