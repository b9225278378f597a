"""The row of today's Malachi in `check`: what it runs, what it tolerates, and what it catches.

In a script, f1 is a frontend, b1 a broker, t the topic, r0 its first range, and a0 a record. Each
operation has a number. It either finishes "at once", or advances by one message at each "N: goes
on".
"""

import json
import re
from collections import Counter
from dataclasses import replace

import pytest

from malachi_model.checker.bugs.bugs import BUGS, OPEN_BUGS
from malachi_model.checker.bugs.plan import step_of
from malachi_model.checker.bugs.today import BROKEN_BY_CODE_BUG
from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.findings.budgets import budget_showing
from malachi_model.checker.model.malachi.cluster.known_bugs import OPENINGS
from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.fixes.fix_check import CASES, harms_in, script_named
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of
from malachi_model.checker.model.malachi.random.arguments import is_offered
from malachi_model.checker.model.malachi.random.experiments import causes_in
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer
from malachi_model.checker.model.malachi.random.shrinking import script_of
from malachi_model.checker.model.malachi.scopes.naming import name_of_run
from malachi_model.checker.model.parallel.campaign import Sample, Tally
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.protocols.protocols import DOCUMENTED, RUNS, TODAY, protocol_of_release
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.rules.rules import with_changes
from malachi_model.checker.rules.todays_rules import (
    rules_for_callers,
    todays_rules_with,
)
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.releases import OLDEST
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.vnodes import merged
from testbed.checkouts import ROOT, Checkout
from testbed.pinned_patches import patched


def test_a_random_run_has_todays_callers_and_a_frontend_on_each_node():
    script = script_of(TODAY.sampler().sample(range(1), None).sampler.play(1))

    assert script.callers == "today"
    assert script.frontends >= script.brokers


def test_a_run_with_many_nodes_can_be_replayed_by_its_name():
    name = "run:frontends=5,callers=today,steps=1: f5 produces a0 at once"

    assert run(["check", name]) == Exit.OK


@pytest.mark.parametrize("line", ["f1 seals t", "f1 deletes t"])
@pytest.mark.parametrize(("protocol", "is_drawn"), [(DOCUMENTED, True), (TODAY, False)])
def test_a_random_run_ends_a_topic_only_if_a_caller_can(protocol, is_drawn, line):
    player = protocol.sampler().new_player(1, Script())

    assert is_offered(line, player.situation()) == is_drawn


def test_a_late_seal_of_a_topic_is_a_flaw_of_the_design_and_no_listed_bug_today():
    """The refusal also triggers refused-command, which is innocent."""
    script = script_named(
        "run:messages=apart,steps=1: t begins to move to a new vnode;"
        " 2: f1 seals t at once, but seal_topic is duplicated;"
        " 3: t does not move to a new vnode; 2: goes on"
    )

    def causes(protocol):
        return set(causes_in(protocol.sampler().new_player(1, script).play_script()).values())

    assert causes(DOCUMENTED) == {"late-deletion"}
    assert causes(TODAY) == {"unlisted"}


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [DOCUMENTED, TODAY])
def test_a_retired_range_takes_a_record_if_a_follower_has_forgotten_its_fence(protocol):
    """The failover fences only b1, whose copy expires. The old primary b3 then counts on b1."""
    script = script_named(
        "run:brokers=3,replicas=2,frontends=4,leaders=hashed,messages=apart,steps="
        "1: f3 produces a0 at once; 2: f4 fails over from b3 at once; 3: f2 splits r0;"
        " 4: f3 produces b0; 5: f3 expires what is more than 1 bytes at once,"
        " but the order misses b3; 4: goes on"
    )
    sampler = replace(protocol.sampler(), repairs=frozenset({"enough-fences"}))

    player = sampler.new_player(0, script).play_script()

    causes = {violation.invariant: bug for violation, bug in causes_in(player).items()}
    assert causes["a_retired_range_takes_no_record"] == "forgotten-fence"
    assert not sampler.new_violations(player)


@pytest.mark.parametrize("protocol", [DOCUMENTED, protocol_of_release(OLDEST)])
def test_a_slow_failover_lists_a_replica_that_healing_has_replaced(protocol):
    script = script_named(
        "run:brokers=4,replicas=3,messages=apart,steps=1: f1 produces a0 and waits at once;"
        " 2: b1 stops and f1 fails over; 2: goes on; 3: f2 fails over at once;"
        " 4: f2 replaces b3 by b4 in r0.s0 at once; 2: goes on"
    )
    sampler = protocol.sampler()

    player = sampler.new_player(0, script).play_script()

    causes = {violation.invariant: bug for violation, bug in causes_in(player).items()}
    assert causes["a_new_replica_is_named_only_once_it_is_copied"] == "late-move"
    assert not sampler.new_violations(player)


@pytest.mark.parametrize(
    ("fixes", "is_lost"),
    [((), True), (("late-move",), True), (("fetch-topic", "expected-replicas"), False)],
)
def test_only_the_repair_keeps_a_slow_failover_from_losing_a_record(fixes, is_lost):
    """The local fix takes the move for a mere reordering, and so names no old set."""
    script = script_named(
        "run:callers=v0.28.3,brokers=4,replicas=2,messages=apart,steps="
        "1: f1 produces a0 and waits at once; 2: f1 fails over from b1;"
        " 3: f2 fails over from b1 at once; 4: f2 replaces b1 by b3 in r0.s0 at once;"
        " 5: f2 replaces b2 by b4 in r0.s0 at once; 2: goes on"
    )

    player = Player(script, todays_rules_with(fixes, release=OLDEST)).play_script()

    assert ("no_acknowledged_record_is_lost" in player.broken) == is_lost


RARE_HARMS = {
    # A refresh replays a move, which sends a read to a deleted copy.
    ("stale-replay", "a_consumer_is_never_stuck"): (
        "brokers=2,steps=1: f1 produces a0 at once; 2: f1 rolls at once;"
        " 3: f2 replaces b1 by b2 in r0.s0 at once; 4: f2 replaces b2 by b1 in r0.s0 at once;"
        " 5: f1 replaces b1 by b2 in r0.s0 at once; 6: f2 refreshes at once;"
        " 7: the consumer reads through f2"
    ),
    # The refresh has read during a migration, and so refuses the replayed registration.
    ("stale-replay", "no_consumer_is_caught_up_while_records_are_stored"): (
        "steps=1: t is held by its vnode; 2: f1 refreshes; 3: t is released by its vnode;"
        " 4: f1 produces a0 at once; 2: goes on; 5: the consumer reads through f1"
    ),
    # f1 believes its refused seal, and hands out a cursor that f2 refuses.
    ("refused-command", "a_consumer_is_never_stuck"): (
        "brokers=2,replicas=2,roll_at=1,frontends=5,steps=1: f4 produces a0 b3;"
        " 1: goes on with message 2; 1: goes on with message 2;"
        " 1: goes on, but the batch is duplicated; 1: goes on with message 2;"
        " 2: f2 fails over from b1 at once; 1: goes on; 1: goes on; 1: goes on;"
        " 3: f1 fences at once; 4: consumer 8 reads a page of 3 through f1;"
        " 5: consumer 8 reads a page of 3 through f2"
    ),
    # f1 believes its refused start offset. No copy is then complete, so none is healed.
    ("refused-command", "records_are_kept_where_the_operator_asked"): (
        "brokers=4,replicas=3,frontends=4,steps=1: t begins at offset 253 in segment 5 at once;"
        " 2: f4 produces a4 and waits; 3: f4 rolls at once;"
        " 4: f2 expires what is older than 0 at once;"
        " 5: f1 expires what is more than 0 records at once; 6: f2 produces b0 and waits;"
        " 7: f3 rolls at once; 8: b3 stops at once"
    ),
}


@pytest.mark.parametrize(("bug", "invariant"), RARE_HARMS)
def test_a_rare_harm_of_a_bug_is_known_and_ends_with_its_repairs(bug, invariant):
    release = BUGS[bug].last_release
    settings = f"callers={release.version},messages=apart"
    script = script_named(f"run:{settings},{RARE_HARMS[bug, invariant]}")
    sampler = protocol_of_release(release).sampler()

    player = sampler.new_player(0, script).play_script()

    causes = {violation.invariant: cause for violation, cause in causes_in(player).items()}
    assert causes[invariant] == bug
    assert not sampler.new_violations(player)


@pytest.mark.slow
def test_only_its_own_fix_ends_the_refusal_of_a_valid_cursor_before_a_recovery():
    sampler, step = TODAY.sampler(), step_of(BUGS["refused-cursor"])

    player = sampler.play(12027)
    before, after = (
        Player(script_of(player), todays_rules_with(changes)).play_script()
        for changes in (step.before, step.after)
    )

    assert not sampler.new_violations(player)
    assert "refused-cursor" in causes_in(player).values()
    assert (before.broken, after.broken) == ({"a_consumer_is_never_stuck"}, set())


def test_a_bug_that_malachi_has_fixed_excuses_nothing():
    """Random runs tolerate the violations of known bugs.

    Malachi has fixed the first three bugs here, and still has the other two.
    """
    documented, today = ({*dict(each.sampler().tolerance.bugs)} for each in (DOCUMENTED, TODAY))

    assert {"dead-replica", "moved-head", "older-read"} <= documented - today
    assert {"expired-range", "low-horizon"} <= today


@pytest.mark.parametrize(
    ("command", "code"),
    [
        ("check client-today-failover --protocol today", Exit.OK),
        ("check client-low-horizon:callers=today --protocol documented", Exit.OK),
        ("check client-retry --protocol today", Exit.USAGE),
        ("simulate client-retry --protocol today", Exit.USAGE),
        ("check --protocol today --repaired", Exit.USAGE),
        ("prove --protocol today --segments 2", Exit.USAGE),
    ],
)
def test_the_option_is_refused_where_it_would_not_check_todays_rules(command, code):
    assert run(command.split()) == code


@pytest.mark.slow
def test_the_table_counts_each_bug_of_malachi_that_this_check_has_reproduced(monkeypatch, capsys):
    """The scope shows expired-range, and the runs add only low-horizon.

    Malachi has fixed recreated-topic, so it is not among its bugs.
    """
    in_runs = Counter(["expired-range", "low-horizon", "recreated-topic"])
    monkeypatch.setattr(
        selected_scopes, "SCOPES", [scope_named("open-expired:acts=2,callers=today")]
    )
    monkeypatch.setattr(Sample, "play", lambda it: Tally(runs=len(it.seeds), bugs=in_runs))
    losing = [it for it in TODAY.expected_searches() if it.bug == "blank-primary"]
    monkeypatch.setattr(expectations, "expected_records", lambda: losing)
    monkeypatch.setitem(RUNS, Level.QUICK, 1)

    assert run(["check", "--protocol", "today", "--jobs", "1", "--no-cache"]) == Exit.OK

    assert (
        f"2 of {sum(not it.no_run for it in OPEN_BUGS.values())} modelled bugs"
        in capsys.readouterr().out
    )


def run_of(case):
    """Return the name of the run that has the lines of a stored case, one after the other."""
    script = script_named(CASES[case])
    lines = (
        re.sub(r"(, but .*)?$", r" at once\1", it, count=1) for it in script.first + script.last
    )
    steps = tuple(f"{number}: {line}" for number, line in enumerate(lines, 1))
    return name_of_run(replace(script, first=(), last=Script().last, steps=steps), ())


@pytest.mark.parametrize(
    ("bug", "name"),
    [
        ("mute-ancestor", CASES["mute-ancestor"]),
        ("gap-before-empty", CASES["gap-before-empty"]),
        ("gap-before-empty", CASES["gap-before-empty"] + "; 9: f1 splits r0"),
        *((bug, run_of(case)) for bug in BROKEN_BY_CODE_BUG for case in BUGS[bug].scripts),
    ],
    ids=lambda value: value.partition(":")[0],
)
def test_a_bug_that_only_malachis_code_has_does_its_harm_and_gets_the_blame(bug, name, capsys):
    """The run is harmless with the bug's fix, and then triggers no excuse for it either."""
    script = script_named(name)
    sampler = protocol_of_release(script.release).sampler()

    player = TracedPlayer(script, sampler.rules).play_script()
    fixed = TracedPlayer(script, todays_rules_with({bug}, release=script.release)).play_script()

    blamed = {sampler.tolerance.protocol_bug_of(it, player.history.holes) for it in player.broken}
    assert blamed == {bug}
    assert run(["check", name]) == Exit.OK
    assert re.search(rf"known violations? by [-\w, ]*{bug}", capsys.readouterr().out)
    assert not fixed.broken
    assert bug not in fixed.history.holes


@pytest.mark.parametrize(
    "case", ["client-stale-append", "mute-ancestor", "gap-before-empty", "client-blank-primary"]
)
def test_the_rules_of_the_check_lose_a_record_where_malachi_does(case):
    assert "loss" in harms_in(CASES[case], TODAY.sampler().rules)


def test_a_stale_head_violates_the_rules_of_a_refresh_only_without_its_fix():
    """f2 caches s0 and owes its roll. It next refreshes when only the sealed s1 is listed."""
    script = script_named(
        "run:callers=today,steps=1: f2 produces a0 at once;"
        " 2: f2 rolls at once, but the fence is lost; 3: f1 rolls at once;"
        " 4: f1 produces b0 at once; 5: f1 rolls at once; 6: f1 drops r0.s0 at once;"
        " 7: f2 refreshes at once"
    )

    player = TracedPlayer(script, TODAY.sampler().rules).play_script()
    fixed = TracedPlayer(script, todays_rules_with({"stale-head"})).play_script()

    assert "stale-head" in player.history.holes
    assert player.doubted >= {
        "no_sealed_head_survives_a_refresh",
        "a_roll_is_dropped_exactly_when_it_is_superseded",
    }
    assert not fixed.doubted | fixed.broken


def test_each_bug_has_a_case_or_a_budget_unless_it_harms_no_client_or_is_outside_the_model():
    lacking = {name for name, bug in BUGS.items() if not (cases_of(bug) or budget_showing(name))}

    assert lacking == {"expired-fence", *(name for name, bug in BUGS.items() if bug.no_run)}


def test_each_bug_of_the_code_has_a_detector_and_a_list_of_invariants():
    detected = {opening.protocol_bug for _, opening in OPENINGS if opening.repair is None}

    assert detected == BROKEN_BY_CODE_BUG.keys() == TODAY.sampler().rules.code_bugs


def test_a_roll_stays_pending_if_its_segment_expires_before_the_fence_is_answered():
    """This is the bug expired-fence, which no client sees."""
    steps = (
        "1: f1 produces a0 at once",
        "2: f1 rolls",
        "3: f2 rolls at once",
        "4: f2 drops r0.s0 at once",
        *["2: goes on"] * 2,
    )
    script = Script(callers="today", messages="apart", steps=steps)

    def is_pending(rules):
        player = TracedPlayer(script, rules)
        for step in steps:
            player.play(parse_step(step))
        assert not player.broken
        assert ("expired-fence" in player.history.holes) == bool(player.frontend("f1").rolling)
        return bool(player.frontend("f1").rolling)

    assert is_pending(TODAY.sampler().rules)
    assert not is_pending(todays_rules_with({"expired-fence"}))


def test_a_produce_may_fail_if_its_topic_is_sealed_while_it_waits_for_a_fence():
    """A roll overtakes a produce, and the topic is sealed before the produce can try again.

    The run must reach today's rule `plan_at_the_leader`, and violate no invariant.
    """
    steps = ("1: f1 produces a0", "2: f1 rolls at once", *["1: goes on"] * 2, "3: f1 seals t")
    script = Script(callers="today", messages="apart", steps=(*steps, "1: goes on"))

    player = TODAY.sampler().new_player(1, script).play_script()

    assert "plan_at_the_leader" in player.reached
    assert not player.broken
    assert not player.violations


@pytest.mark.parametrize(("start", "waits"), [("f2 refreshes", False), ("f2 restarts", True)])
def test_a_mute_primary_blocks_reads_only_at_a_node_that_knows_no_end(start, waits):
    """Frontend f2 learns where r0 ends.

    It then refreshes or restarts while the primary does not answer. Only the restart forgets the
    end, so only then does the consumer wait and get no cursor.
    """
    steps = (
        "1: f1 produces a0 at once",
        "2: f2 refreshes at once",
        f"3: {start} at once, but the primary of r0 is mute",
        "4: f1 rolls at once",
        "5: f2 refreshes its view at once",
        "6: consumer 9 reads through f2",
    )
    script = Script(callers="today", messages="apart", steps=steps)

    player = TODAY.sampler().new_player(1, script).play_script()

    assert not player.broken
    assert not player.violations
    assert any(who == "consumer 9" for who, _ in player.callers.cursors) != waits


def sending_only_the_seal(send_failover, heal, front, plan, tell):
    """A defect: a failover sends its first command, the seal, and drops the rest."""
    return send_failover(heal, front, plan[:1], tell)


def test_a_failover_must_put_the_holder_first_although_its_commands_are_sent_apart():
    """After the seal, a failover must move a replica that holds the records to the front of the
    replica set.

    The real rules do so when b1 stops. Rules that send only the seal violate the invariant.
    """
    steps = ("1: f1 produces a0 at once", "2: b1 stops", "3: f2 fails over at once")
    script = Script(callers="today", frontends=3, brokers=3, replicas=3, steps=steps)
    rules = TODAY.sampler().rules
    wrong = with_changes(rules, {"send_failover": sending_only_the_seal})

    assert not TracedPlayer(script, rules).play_script().broken
    assert TracedPlayer(script, wrong).play_script().broken == {"a_failover_puts_the_holder_first"}


def test_a_late_failover_undoes_no_move_although_its_commands_are_sent_apart():
    """[REP-15] While f2 fails over, f1 seals the segment and moves a replica from b1 to b3."""
    steps = (
        "1: f1 produces a0 at once",
        "2: f2 fails over from b1",
        "3: b1 stops and f1 fails over at once",
        "4: f1 heals at once",
        "2: goes on",
    )
    script = Script(callers="today", frontends=3, brokers=3, replicas=2, steps=steps)

    player = TracedPlayer(script, rules_for_callers("today", frozenset(REPAIRS))).play_script()

    _, first = min(merged(player.control).segments.items())
    assert sorted(first.replica_set) == ["b2", "b3"]
    assert not player.broken
    assert not player.unmet


@pytest.mark.slow
@pytest.mark.long_except("no-append")
@pytest.mark.parametrize("mistake", ["no-append", "foreign-append"])
def test_check_fails_after_a_harmful_edit_of_todays_rules(tmp_path, mistake):
    copy, name = Checkout(tmp_path), "reference/today.py"
    if mistake == "no-append":
        edit = copy.edited(name, copy.with_first_line(name, "takes_append", "return False"))
    else:
        edit = patched(copy, ROOT / f"tests/data/todays_mistakes/{mistake}.patch")

    with edit:
        done = copy.run("check", "-x", "--protocol", "today", "--format", "json")

    assert (done.returncode, json.loads(done.stdout)["edit"]["outcome"]) == (Exit.BROKEN, "broken")


def test_a_report_says_todays_protocol_and_json_keeps_its_released_title(capsys):
    assert run(["check", "machine:produce=1,callers=today", "--format", "json"]) == 0

    conclusion = json.loads(capsys.readouterr().out)["conclusion"]
    assert "(today's protocol, Malachi v0.30.0;" in conclusion["lines"][0]
    assert (conclusion["protocol"], conclusion["release"]) == ("present-day protocol", "v0.30.0")
