"""The proof of the target protocol: it holds, it is complete, and it fails where it should.

An *obligation* is a lemma or one step of a role, such as "a store gets Fence". A message's
*guarantee* is what its sender must prove and its receiver may assume. `seeded` plants a named
defect, with `is_large` only for large numbers.
"""

import json
import re
from multiprocessing import get_context
from random import Random
from typing import get_args

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.commands import prove as command
from malachi_model.extensions.target.model.invariants.guarantees import GUARANTEES
from malachi_model.extensions.target.prove import last_proof
from malachi_model.extensions.target.prove.argument import invariant
from malachi_model.extensions.target.prove.argument.conditions import guarantee_of
from malachi_model.extensions.target.prove.bounds.narrowing import CASES, SHARED_CLOSING, Bounds
from malachi_model.extensions.target.prove.induction import lemmas
from malachi_model.extensions.target.prove.induction.obligations import obligations
from malachi_model.extensions.target.prove.proof import prove_obligation
from malachi_model.extensions.target.prove.symbolic.records import Piece, Records, Requests
from malachi_model.reference.target import messages
from malachi_model.reference.target.values import RequestId, Span
from malachi_model.spec.vocabulary import RangeId, SegmentId
from testbed.defects.target_edits import EDITS, LARGE, edited, seeded

PROVE = ["prove", "--protocol", "target", "--jobs", "1"]


def refuted_by(result):
    """The entries of the refuted invariants in the result of an obligation."""
    return [invariant for invariant in result["laws"] if invariant["verdict"] == "refuted"]


@pytest.mark.long
@pytest.mark.early
def test_the_target_is_proved_and_each_guaranteeing_message_is_sent_on_a_possible_path(
    capsys, monkeypatch, tmp_path
):
    """Run the whole proof, and record it in a temporary file.

    Each guarantee must be checked in some step of a role, or it would only ever be assumed. The
    committed record must list every function of the roles that an obligation calls, and the new
    record must leave nothing to prove again.

    CI only checks that the committed record is of the present rules, types and prover.
    """
    recorded = last_proof.LastProof().calls
    monkeypatch.setattr(last_proof, "PATH", tmp_path / "last_proof.json")
    code = run([*PROVE, "--record", "--assume-uniform", "--format", "json"])
    report = json.loads(capsys.readouterr().out)

    assert (code, report["verdict"]) == (Exit.OK, "proved")
    assert [each["step"] for each in report["steps"]] == list(obligations())
    of_roles = [each for each in report["steps"] if each["step"] not in lemmas.LEMMAS]
    shown = {invariant["law"] for each in of_roles for invariant in each["laws"]}
    assert {guarantee_of(kind).name for kind in GUARANTEES} <= shown
    for name, calls in last_proof.LastProof().calls.items():
        assert {each for each in calls if each.startswith("target.")} <= recorded[name], name
    assert last_proof.LastProof().touched(obligations()) == []


@pytest.mark.longest
@pytest.mark.long_except("a vnode gets Expire")
@pytest.mark.slow
@pytest.mark.parametrize("name", obligations())
def test_each_obligation_holds_with_five_replicas(name):
    # The time limit is 7,200 seconds.
    # In this process, pytest makes a role's failed `assert` print its unknowns, which costs paths.
    with get_context("spawn").Pool(1) as pool:
        result = pool.apply(prove_obligation, (name, Bounds(replicas=5), 7_200))

    assert (result["unknown"], refuted_by(result)) == (None, [])


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.early
def test_two_jobs_with_any_operations_can_share_a_closing(monkeypatch):
    """Two requests at a frontend may wait for the same segment to be fenced and sealed.

    The usual proof fixes the operation in this case, and None lifts that restriction.
    """
    name = "a frontend gets Fenced"
    monkeypatch.setitem(CASES, name, (SHARED_CLOSING._replace(operation=None),))

    result = prove_obligation(name, timeout=3_600)

    assert (result["unknown"], refuted_by(result)) == (None, [])


@pytest.mark.slow
@pytest.mark.long_except("a-blank-store-votes-large", "a-deleted-copy-forgets-its-fence-large")
@pytest.mark.parametrize(
    ("name", "is_large"),
    [
        pytest.param(name, is_large, id=f"{name}-{'large' if is_large else 'always'}")
        for name in EDITS
        for is_large in (False, True)
    ],
)
def test_an_edit_that_breaks_the_theorem_is_refuted(name, is_large):
    with seeded(name, is_large=is_large):
        assert refuted_by(prove_obligation(EDITS[name].obligation))


@pytest.mark.slow
def test_a_counterexample_has_the_event_the_values_and_the_condition_on_one_screen(capsys):
    """With this defect, a store that is no replica answers a fence, at offsets above `LARGE`."""
    with seeded("a-blank-store-votes", is_large=True):
        (invariant,) = refuted_by(prove_obligation("a store gets Fence"))
    command.print_counterexample(invariant)
    shown = capsys.readouterr().out

    assert shown.startswith("REFUTED where a store gets Fence: Fenced guarantees:")
    assert "sends to the one who asked: Fenced(" in shown
    assert any(word.isdigit() and int(word) > LARGE for word in shown.replace(">", " ").split())
    assert shown.count("\n") <= 24


@pytest.mark.slow
def test_a_counterexample_explains_disks_that_its_message_does_not_name(capsys):
    """The edit lets a copy that is not open accept replicated records.

    The counterexample shows the message's replicas, and then the real state in a line "in truth".
    It must explain a difference between the two exactly if there is one, and use only the numbers 0
    to 9.
    """
    with edited("store", "if copy.status is not Status.OPEN:", "if False:"):
        invariant, *_ = refuted_by(prove_obligation("a store gets Replicate"))
    command.print_counterexample(invariant)

    event, *rest = invariant["refuted"]["before"]
    truth = next(line for line in rest if line.startswith("in truth"))
    named = re.search("<head \\S+ on (.*) from", event)[1]
    listed = " ".join(re.findall(r"(b\d'*) is ", truth))
    assert (f"was opened on {named} but lists other disks" in truth) == (named != listed)
    assert named.split() == ["b1", "b2", "b3"]
    assert not re.search(r"\d\d|-\d", " ".join(rest))
    assert '"In truth" is' in capsys.readouterr().out


def test_there_is_an_obligation_for_each_role_and_each_message_that_it_takes():
    names = obligations()
    takes = {
        "store": messages.ToStore,
        "vnode": messages.ToVnode,
        "frontend": messages.ToFrontend,
        "coordinator": messages.ToCoordinator,
    }
    for role, kinds in takes.items():
        for event in (*(kind.__name__ for kind in get_args(kinds)), "Tick", "Start"):
            assert f"a {role} gets {event}" in names
    assert "a store gets Damage" in names


def test_a_step_whose_time_is_used_up_is_not_proved():
    result = prove_obligation("a store gets Append", timeout=0.001)

    assert result["unknown"] is not None
    assert all(invariant["verdict"] == "unknown" for invariant in result["laws"])


@pytest.mark.slow
def test_a_step_that_needs_the_value_of_an_unknown_is_not_proved():
    """`int(limit)` needs a concrete value, which a symbolic integer does not have."""
    with edited("store", "if limit <= message.start:", "if int(limit) <= message.start:"):
        result = prove_obligation("a store gets Read")

    assert "cannot run on unknown values" in result["unknown"]


@pytest.mark.slow
@pytest.mark.parametrize("line", ["assert False", "{}['x']", "closing.ends['x']"])
def test_a_rule_that_crashes_on_every_path_is_not_proved(line, monkeypatch):
    """A line that always raises is put into `is_agreed`. The error names that place."""
    name = "a coordinator gets Fenced"
    monkeypatch.setattr(command, "obligations", lambda: [name])
    monkeypatch.setattr(command, "prove_until_refuted", lambda *_: [prove_obligation(name)])

    with (
        edited("closing", "    agreeing = [", f"    {line}\n    agreeing = ["),
        pytest.raises(RuleError, match=r"closing\.py:\d+: is_agreed .*raises"),
    ):
        command.prove_target((), ProofSetup(), None, 1, command.TargetOptions())


def test_a_step_that_no_state_takes_is_not_proved(monkeypatch):
    monkeypatch.setitem(lemmas.LEMMAS, "impossible", _impossible)

    assert "no state takes this step" in prove_obligation("impossible")["unknown"]


def _impossible(scene):
    """An obligation with a false assumption, so that it has no feasible path."""
    scene.assume(False)
    lemmas.conclude(scene)


def test_the_theorem_is_false_without_its_premise_on_lost_copies(monkeypatch):
    monkeypatch.setitem(lemmas.LEMMAS, "without the premise", _without_the_premise)

    assert refuted_by(prove_obligation("without the premise"))


def _without_the_premise(scene):
    """An obligation that claims durability without assuming that a majority of copies survives."""
    # `conclude` sets up the theorem's state. Replace its claims by one in which any set of copies
    # counts as a majority.
    with pytest.MonkeyPatch.context() as patch:
        lemmas.conclude(scene)
        scene.claims.clear()
        it = scene.before.segment(scene.segment_ids[0])
        patch.setattr(invariant, "majority", lambda _: True)
        scene.require(invariant.a_durable_record_stays_stored, it, scene.integer("end"))


@pytest.mark.slow
def test_a_part_of_the_proof_is_neither_the_theorem_nor_a_failure_of_the_solver(capsys):
    """Only the obligation for `Joined` is chosen. It holds, but that does not prove the theorem."""
    assert run([*PROVE, "Joined"]) == Exit.UNDETERMINED
    said = capsys.readouterr()
    assert "UNDECIDED (partial proof): the theorem: it needs the other" in said.out
    assert "the chosen obligation holds" in said.out
    assert "unknown" not in said.out.lower()
    assert f"1 of {len(obligations())} obligations to prove; the full proof takes" in said.err


def test_a_role_and_an_event_choose_that_event_at_that_role():
    def chosen(words):
        return command.chosen_obligations(list(obligations()), words.split())

    assert chosen("store Tick") == ["a store gets Tick"]
    assert len(chosen("store vnode Tick Start")) == len(chosen("Tick")) == 4
    assert chosen("") == list(obligations())


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [
        "nothing",
        "store Joined",
        "--list",
        "--mode raft",
        "--defect D02",
        "--edited store",
        "--record --replicas 2",
        "--record --edited",
    ],
)
def test_what_the_proof_of_the_target_cannot_do_is_refused_in_one_line(arguments, capsys):
    assert run([*PROVE, *arguments.split()]) == Exit.USAGE
    assert capsys.readouterr().err.count("\n") == 1


# The stand-in for records, against tuples.


class PlainContents:
    """Each record is its source and its place there. The n-th request has the offsets 2n, 2n+1."""

    def find(self, piece, request):
        """The place of a request's first record in a piece."""
        requests = [request_of(each) for each in records_in(piece)]
        return requests.index(request) if request in requests else None


def records_in(*pieces):
    """Expand runs of records into single records, each as (source, index)."""
    return tuple((it.source, it.first + place) for it in pieces for place in range(it.length))


def request_of(record):
    """The request that wrote a record. In a segment, each two records share one."""
    source, place = record
    return source if isinstance(source, RequestId) else RequestId("p1", place // 2)


def both_spans(dice):
    """A random span in two forms: with plain tuples, and with the prover's compact records."""
    source = dice.choice([SegmentId(RangeId("t", 0), 0), RequestId("p1", dice.randrange(4))])
    start, piece = dice.randrange(6), Piece(source, dice.randrange(6), dice.randrange(5))
    records, contents = records_in(piece), PlainContents()
    stand_in = Span(start, Records(contents, piece), Requests(contents, piece))
    return Span(start, records, tuple(map(request_of, records))), stand_in


@pytest.mark.parametrize("seed", range(3))
def test_a_span_of_pieces_behaves_like_a_span_of_tuples(seed):
    """Apply the same random concatenations and slices to both forms of a span of records."""
    dice = Random(seed)
    for _ in range(150):
        real, stand_in = both_spans(dice)
        for _ in range(4):
            if dice.random() < 0.5:
                more, more_pieces = both_spans(dice)
                real, stand_in = real.followed_by(more), stand_in.followed_by(more_pieces)
            else:
                bounds = dice.randrange(-2, 9), dice.randrange(-2, 14)
                real, stand_in = real.between(*bounds), stand_in.between(*bounds)
            request = RequestId("p1", dice.randrange(5))
            assert records_in(*stand_in.records.pieces) == real.records
            assert (stand_in.start, stand_in.records.size) == (real.start, len(real.records))
            assert stand_in.offset_of(request) == real.offset_of(request)
