"""Checks of one's own: `check FILE`, and `malachi_model.check`.

A *scope* is a small cluster and workload whose runs are all searched. In `SCOPES`, `batch` runs the
target protocol. `overtake` and `strict` run Malachi as documented, and `strict` fails because it
tolerates no known bug. A *rule* is a function of a protocol, and a *role* is a node's step
function.
"""
# ruff: noqa: ARG001, ARG005 - the names of its parameters say when an invariant is checked

from dataclasses import replace
from functools import partial

import pytest

from malachi_model import FunctionError, Roles, check
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.reference import repairs, rolling
from malachi_model.reference.target import producing, ring, store, values

SCOPES = """
[batch.network]
first = ["p0 asks f1 to produce a"]
requests = ["p1 asks f1 to produce a"]

[overtake.world.script]
together = [["f1 produces a0"], ["f1 rolls"]]

[strict]
findings = []
world.like = "race"
"""


@pytest.fixture(autouse=True)
def file(tmp_path, monkeypatch):
    """Write `SCOPES` into a temporary working folder, and return the path."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "mine.toml"
    path.write_text(SCOPES, "utf-8")
    return path


def on_the_primary(_segment, copy, _lead):
    """A defect: the high-water mark is the primary's end, whatever the followers have."""
    return copy.span.end


def test_the_command_reads_a_file_with_bom_and_crlf(file, capsys):
    file.write_bytes(SCOPES.replace("\n", "\r\n").encode("utf-8-sig"))

    assert run(["check", "mine.toml"]) == Exit.BROKEN

    printed = capsys.readouterr().out
    for words in ("batch: holds", "overtake: holds", "strict: broken", "check mine.toml:strict"):
        assert words in printed
    assert str(check("mine.toml:strict")) in printed


def test_a_script_in_a_file_takes_repairs(capsys):
    assert run(["check", "mine.toml:overtake", "--repaired"]) == Exit.OK

    assert "overtake-repaired: holds" in capsys.readouterr().out


BAD = {
    "mine.toml has no scope": "",
    "mine.toml:1: not TOML": "[a\n",
    "malachi-model judge": 'title = "a case"',
    "mine.toml:2: in a, there is no setting 'fault'": "[a.world]\nfault = 1",
    "mine.toml:2: in a, `size` is only": "[a]\nsize = [1, 1, 1]\nworld = {}",
    "a table `budget`, `world` or `network` is missing": "[a]",
    "that of a listed scope": "[roll.world]",
    "no suffix": "[a-repaired.world]",
    "in 'a\\nb', the name": '["a\\nb".world]',
    "no finding 'F0'": '[a]\nfindings = ["F0"]\nworld = {}',
    "mine.toml:2: in a, no world 'b'": '[a.world]\nlike = "b"',
    "mine.toml:3: in a, 'p1 sings'": '[a.network]\nbrokers = 3\nrequests = ["p1 sings"]',
    "mine.toml:2: in a, ": '[a.world.script]\nfirst = ["f1 sings"]',
    "`coordinators` has to be": "[a.network]\ncoordinators = 1000000",
    "happens in no run": '[a.world.script]\nfirst = ["f2 restarts, but the batch is lost"]',
}


@pytest.mark.parametrize("words", BAD)
def test_a_bad_file_gets_one_line(words, file, capsys):
    file.write_text(BAD[words], "utf-8")

    assert run(["check", "mine.toml"]) == Exit.USAGE

    (line,) = capsys.readouterr().err.splitlines()
    assert words in line
    with pytest.raises(ValueError, match=r"mine\.toml") as raised:
        check(file.name)
    assert str(raised.value) in line


@pytest.mark.parametrize("command", [["check"], ["simulate", "--runs", "1"]], ids=" ".join)
def test_a_run_passes_only_if_its_fault_occurs(command, capsys):
    """Without `and waits`, the batch is still in flight when the step ends, and is never lost."""
    unmet = "run:steps=1: f1 produces a0, but the batch is lost"
    met = "run:steps=1: f1 produces a0 and waits, but the batch is lost"

    assert run([*command, unmet]) == Exit.USAGE
    with pytest.raises(ValueError, match="the batch is lost") as raised:
        check(unmet)
    assert str(raised.value) in capsys.readouterr().err

    assert run([*command, met]) == Exit.OK
    assert check(met)


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("check absent.toml", "absent.toml cannot be read"),
        ("check mine.toml:batc", "no scope 'batc'"),
        ("check mine.toml:strict --repaired", "only scripts take repairs"),
        ("check mine.toml:strict:faults=2", "in the file, not in the name"),
        ("check mine.toml ./mine.toml", "both have a scope batch"),
        ("check mine.toml --shard 1/2", "--shard needs a listed scope"),
        ("check mine.toml --out saved", "--out needs a listed scope, and overtake"),
        ("graph mine.toml", "Only `check` reads"),
    ],
)
def test_unsupported_uses_of_a_scope_file_are_refused(arguments, words, capsys):
    assert run(arguments.split()) == Exit.USAGE

    assert words in capsys.readouterr().err


def test_a_replaced_rule_gives_a_counterexample_and_leaves_the_reference_alone():
    result = check("mine.toml:batch", rules={"store.committed_end": on_the_primary})

    assert (bool(result), result.invariant) == (False, "no_acknowledged_record_is_lost")
    assert "Stored p1.1" in result.steps[-1]
    assert str(result).startswith("What happened: The client p1 asked to produce")
    assert check("mine.toml:batch")


def test_a_rule_is_replaced_where_another_module_calls_it():
    """The frontend calls both rules. An offset that is one too high shows that ours is called."""

    def too_far(produce, stored):
        return producing.acknowledge(produce, replace(stored, offset=stored.offset + 1))

    assert check("mine.toml:batch", rules={"producing.acknowledge": too_far}).verdict == "broken"
    assert check("mine.toml:batch", rules={"ring.routed": ring.routed})


def same_append(state, frontend, message):
    """A replacement for `store.append` that changes nothing."""
    return store.append(state, frontend, message)


def calling(original):
    """A new function that only calls `original`."""
    return lambda *given: original(*given)  # noqa: PLW0108 - the indirect call is what is tested


SAME = {
    "module": same_append,
    "itself": store.append,
    "helper": lambda *given: same_append(*given),  # noqa: PLW0108 - the indirect call is what is tested
    "closure": calling(store.append),
    "default": lambda *given, original=store.append: original(*given),
    "partial": partial(store.append),
}


@pytest.mark.parametrize("way", SAME)
def test_a_replaced_rule_applies_below_the_original_of_another(way):
    """The user's `append` only calls the original, in each of the ways in `SAME`.

    That original must call the user's faulty `committed_end`, so a record is lost.
    """
    rules = {"store.committed_end": on_the_primary, "store.append": SAME[way]}

    assert check("mine.toml:batch", rules=rules).invariant == "no_acknowledged_record_is_lost"


def test_a_replaced_rule_applies_below_a_role():
    """The user's store wraps the built-in one, which must still call the replaced rules."""
    search = partial(check, "mine.toml:batch", roles=Roles(store=calling(store.step)))

    assert search(rules={"store.committed_end": on_the_primary}).verdict == "broken"
    assert search(rules={"store.committed_end": store.committed_end, "store.append": same_append})


def test_a_rule_that_is_bypassed_leaves_the_search_undecided():
    """The checker cannot redirect the calls inside a method.

    So `Mine.append` reaches the original `committed_end`, and finding no violation proves nothing
    about the replacement.
    """

    class Mine:
        def append(self, *given):
            return store.append(*given)

    rules = {"store.committed_end": on_the_primary, "store.append": Mine().append}

    result = check("mine.toml:batch", rules=rules)

    assert result.verdict == "undecided"
    assert "the original of store.committed_end" in str(result)


def test_a_rule_that_a_method_of_the_target_calls_never_holds():
    """A method calls `values.owns`, and the checker cannot redirect that call to a replacement."""
    result = check("mine.toml:batch", rules={"values.owns": values.owns})

    assert (result.verdict, "the original of values.owns" in str(result)) == ("undecided", True)


@pytest.mark.slow
@pytest.mark.parametrize("scope", ["by-size", "by-size-repaired"])
def test_a_documented_rule_applies_where_the_reference_calls_it(scope, file):
    """A full segment is sealed through `record_fence`, which calls `record_seal`.

    A `record_seal` that drops the last record must be caught, even if `record_fence` is replaced by
    a wrapper. Replacements that change nothing give the usual result.
    """

    def too_short(front, roll, end, *rest):
        return rolling.record_seal(front, roll, end - 1, *rest)

    script = 'roll_at = 1\nbrokers = 3\nreplicas = 3\nfirst = ["f1 produces a0", "f2 restarts"]'
    file.write_text(f"[by-size.world.script]\n{script}", "utf-8")
    search = partial(check, f"mine.toml:{scope}")
    same = {"record_fence": calling(rolling.record_fence)}

    assert search(rules={"record_seal": too_short}).verdict == "broken"
    assert search(rules={**same, "record_seal": too_short}).verdict == "broken"
    unchanged = search(rules={**same, "record_seal": rolling.record_seal})
    assert str(unchanged).endswith(str(search()))  # the repaired protocol has a warning first


@pytest.mark.parametrize(
    ("invariant", "words"),
    [
        (lambda truth, segment: not truth.calls, "truth.calls is only"),
        (lambda truth, call: truth.stores.get("b1") is None, "truth.stores is only"),
        (lambda truth, change: all(truth.stores.values()), "truth.stores is only"),
        (lambda truth, call: all(it.since <= call.since for it in truth.calls.values()), "since"),
        (lambda truth, segment: not truth.suspected, "does not track suspicions"),
        (lambda truth, change: "b1" not in truth.suspected, "does not track suspicions"),
        (lambda truth, call: frozenset() == truth.suspected, "does not track suspicions"),
        (lambda truth, segment: not truth.suspected & {"b1"}, "does not track suspicions"),
        (lambda truth, segment: not {"b1"} - truth.suspected, "does not track suspicions"),
        (lambda truth, segment: truth.suspected.issubset({"b1"}), "does not track suspicions"),
    ],
)
def test_an_invariant_that_reads_what_is_withheld_gets_an_error(invariant, words):
    """To keep its states few, a search gives each kind of invariant only a part of `truth`."""
    with pytest.raises(FunctionError, match=words):
        check("mine.toml:batch", invariants=[invariant])


def test_an_invariant_sees_its_own_call_and_the_results_of_earlier_ones():
    """The scope's setup has stored offset 0, so the invariant sees that result and the new one."""

    def is_last(truth, call):
        ends = [each.result.last for each in truth.calls.values()]
        return truth.calls[call.request] == call and sorted(ends) == [0, call.result.last]

    assert check("mine.toml:batch", invariants=[is_last])


def test_a_replaced_role_gives_a_counterexample():
    """Only a primary has `leads`, so this store's followers confirm records and forget them."""

    def forgetful(state, event):
        after, sends = store.step(state, event)
        return (after if after.leads else state), sends

    assert check("mine.toml:batch", roles=Roles(store=forgetful)).verdict == "broken"


def test_a_rule_of_the_documented_protocol_is_replaced():
    """This fence always reports the end 0 and 0 bytes, whatever the log has."""
    result = check("race-raft", rules={"fence": lambda log: (log, 0, 0)})

    assert result.invariant == "a_fence_answers_where_the_log_ends"


@pytest.mark.slow
def test_a_rule_that_only_a_repair_has_may_return_its_result():
    """Only the repaired protocol calls `confirmed_end`. Its result must not raise a type error."""
    rules = {"confirmed_end": repairs.confirmed_end}

    result = check("open-rolled-repaired", rules=rules, max_states=300)

    assert "never calls" not in str(result)


def short(truth, segment):
    """A user's invariant that fails once a segment ends above offset 1."""
    return "it is long" if truth.content(segment).end > 1 else None


def unanswered(truth, call):
    """A user's invariant that fails once a request has a result."""
    return "it is answered" if call.result else None


def unchanged(truth, change):
    """A user's invariant that fails at any change."""
    return "it has changed"


def unlisted(metadata):
    """A user's invariant that fails once the metadata lists a segment."""
    return "it is listed" if metadata.segments else None


def headless(metadata, frontend):
    """A user's invariant that fails once a frontend caches an active segment."""
    return not frontend.heads


@pytest.mark.parametrize(
    ("scope", "invariant", "harm"),
    [
        ("batch", short, "it is long"),
        ("batch", unanswered, "it is answered"),
        ("batch", unchanged, "it has changed"),
        ("overtake", unlisted, "it is listed"),
        ("strict", headless, "at f1, headless returns False"),
    ],
)
def test_an_invariant_of_ones_own_is_broken_in_a_few_lines(scope, invariant, harm):
    result = check(f"mine.toml:{scope}", invariants=[invariant])

    assert (result.verdict, result.invariant) == ("broken", invariant.__name__)
    assert str(result).endswith(f"Harm: {harm}.")
    assert len(str(result).splitlines()) < 25


def test_a_true_invariant_holds():
    result = check("mine.toml:overtake", invariants=[lambda metadata: len(metadata.topics) == 1])

    assert str(result) == f"overtake: holds, {result.states} states"


def test_a_search_that_shows_nothing_is_undecided():
    """One search never calls the replaced rule, and the other stops after its first state."""
    unused = check("mine.toml:batch", rules={"store.heal": store.heal})
    stopped = check("race-raft", max_states=1)

    assert (unused.verdict, stopped.verdict, bool(unused)) == ("undecided", "undecided", False)
    assert "never calls heal" in str(unused)


def mine(truth, segment):
    """A user's invariant that raises, because it reads a missing attribute."""
    return segment.nope


def without_span(segment, _copy, _lead):
    """A user's rule that raises, because a segment has no attribute `span`."""
    return segment.span


FAILING = {
    r"^mine \(an invariant\) raises AttributeError": ("batch", {"invariants": [mine]}),
    "an invariant. returns 0, and must return str or bool or None": (
        "overtake",
        {"invariants": [lambda metadata: 0]},
    ),
    r"^without_span \(the rule store.committed_end\) raises": (
        "batch",
        {"rules": {"store.committed_end": without_span}},
    ),
    "store.committed_end. returns None, and must return int": (
        "batch",
        {"rules": {"store.committed_end": lambda *_: None}},
    ),
    r"the rule fence. returns 0, and must return \(Log, int, int\)": (
        "overtake",
        {"rules": {"fence": lambda _: 0}},
    ),
    "the role store. returns None": ("batch", {"roles": Roles(store=lambda *_: None)}),
    "after a call of <lambda> .the rule fence.": (
        "overtake",
        {"rules": {"fence": lambda log: (replace(log, records=None), 0, 0)}},
    ),
}


@pytest.mark.parametrize("words", FAILING)
def test_a_failing_function_of_the_users_is_named(words):
    scope, options = FAILING[words]

    with pytest.raises(FunctionError, match=words) as raised:
        check(f"mine.toml:{scope}", **options)

    assert isinstance(raised.value.__cause__, AttributeError) == ("raises" in words)


WRONG = {
    "name of a bug, not of a scope: `malachi-model findings": lambda: check("expired-range"),
    "no scope 'rol'": lambda: check("rol"),
    "scope must be str": lambda: check(3),
    "has 3 scopes": lambda: check("mine.toml"),
    "runs no rules": lambda: check("fencecore-2-1-1"),
    "invariants must be a list": lambda: check("race", invariants=short),
    "an invariant must be a function": lambda: check("race", invariants=["short"]),
    "must have the parameters": lambda: check("race", invariants=[short]),
    "two invariants have the name": lambda: check("race", invariants=[unlisted] * 2),
    "store.committed_end": lambda: check("mine.toml:batch", rules={"store.commited_end": short}),
    "must take .segment, copy, lead.": lambda: check(
        "mine.toml:batch", rules={"store.committed_end": short}
    ),
    "has no roles": lambda: check("race", roles=Roles()),
}


@pytest.mark.parametrize("cause", WRONG)
def test_a_wrong_argument_raises_with_its_cause(cause):
    with pytest.raises((TypeError, ValueError), match=cause):
        WRONG[cause]()


def test_a_fence_that_leaves_its_copy_open_is_a_violation_and_no_crash():
    script = "run:steps=1: f1 produces a0 at once; 2: f1 rolls at once"

    found = check(script, rules={"fence": lambda log: (log, log.end, 0)})

    assert found.verdict == "broken"
    assert "a_fence_answers_where_the_log_ends" in str(found)
