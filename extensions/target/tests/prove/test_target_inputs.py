"""The inputs of the target's proof come from the types, and what it cannot try is not proved.

To *narrow* a field is to give it hand-written values in place of all values of its type.
`Sampler(n)` tries about n random paths with wider bounds. `edited(module, old, new)` replaces text
in a role, and `look_for_harm(defect, most_runs, workers)` plays real runs.
"""

import ast
from dataclasses import dataclass
from typing import Literal

import pytest

from malachi_model.checker.prove.engine.branches import branches_of
from malachi_model.checker.prove.engine.paths import Explorer
from malachi_model.checker.prove.engine.type_hints import alternatives
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.prove.reports import after_edit
from malachi_model.extensions.target.commands import prove as command
from malachi_model.extensions.target.commands import reaching
from malachi_model.extensions.target.commands.prove import prove_until_refuted
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.prove import last_proof
from malachi_model.extensions.target.prove.bounds import narrowing
from malachi_model.extensions.target.prove.bounds.constants import modules_in
from malachi_model.extensions.target.prove.bounds.sampling import Sampler
from malachi_model.extensions.target.prove.induction.obligations import obligations, steps_of_roles
from malachi_model.extensions.target.prove.inputs.scene import Scene
from malachi_model.extensions.target.prove.inputs.typed import UncoveredError, build, field_types
from malachi_model.extensions.target.prove.proof import prove_obligation
from malachi_model.extensions.target.prove.substitutes import edited_originals
from malachi_model.extensions.target.prove.symbolic import names
from malachi_model.extensions.target.prove.uniformity import bounded_parts, bounded_uses
from malachi_model.reference import target
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target import store, values
from malachi_model.reference.target.messages import Status, Unavailable
from malachi_model.reference.target.ring import owner_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Refusal
from testbed.defects.target_edits import edited


@dataclass(frozen=True)
class New:
    """Fields of which the proof has never heard."""

    is_urgent: bool = False
    limit: int | None = None
    mode: Literal["all", "one"] = "all"
    status: Status = Status.OPEN
    label: str = ""
    ends: tuple[int, ...] = ()
    flags: Map[str, bool] = Map()
    share: float = 0.5


def outcomes(read, **narrowed):
    """The values that `read` returns over all symbolic instances of `New`."""
    explorer = Explorer()

    def run():
        return read(build(Scene(explorer, narrowing.Bounds(), Roles()), New, "new", **narrowed))

    return {path.outcome for path in explorer.paths(run)}


@pytest.mark.parametrize(
    ("read", "expected"),
    [
        (lambda it: it.is_urgent, {False, True}),
        (lambda it: None if it.limit is None else it.limit < -(10**9), {None, False, True}),
        (lambda it: it.mode, {"all", "one"}),
        (lambda it: it.status, {*Status}),
        (lambda it: (it.label == "a") + 2 * (it.label == "b"), {0, 1, 2}),
        (lambda it: len(it.ends), {0, 1, 2}),
        (lambda it: it.flags.get(it.label), {None, False, True}),
    ],
)
def test_a_new_field_takes_every_value_of_its_type(read, expected):
    assert outcomes(read) == expected


def test_a_field_that_cannot_be_chosen_never_gets_its_default():
    """The proof cannot try every float. Using the default 0.5 would silently prove too little."""
    with pytest.raises(UncoveredError, match=r"every float for new\.share"):
        outcomes(lambda it: it.share)


def test_only_a_listed_field_can_be_narrowed():
    """`limit=None` fixes a field that is not in the published list of narrowings."""
    with pytest.raises(UncoveredError, match=r"narrows New\.limit"):
        outcomes(lambda it: it.limit, limit=None)


def test_the_list_of_narrowings_names_what_exists_and_is_printed(capsys):
    """The tables in `narrowing` have no stale entry.

    `FIELDS` and `FIXED` must name real fields, `CASES` real obligations, and `UNTAKEN` real
    branches or functions.
    """
    command.print_narrowings(ProofSetup())
    shown = capsys.readouterr().out

    for kinds in narrowing.FIELDS.values():
        for kind, fields in kinds.items():
            assert fields.items() <= field_types(kind).items()
            assert all(f"{kind.__name__}.{name}" in shown for name in fields)
    for kinds in narrowing.FIXED.values():
        assert all(fields.keys() <= field_types(kind).keys() for kind, fields in kinds.items())
    assert narrowing.CASES.keys() <= obligations().keys()
    branches = branches_of(modules_in(target))
    assert narrowing.UNTAKEN.keys() <= {name for it in branches for name in (it.name, it.function)}


@pytest.mark.parametrize(
    ("statement", "is_bounded"),
    [
        ("for each in some: flag = each", True),
        ("followers = ordered[1:]", True),
        ("first = sorted(segment.replicas)", True),
        ("vnode = replace(vnode, handovers=Map())", True),
        ("if a: size *= chosen.min_domains", True),
        ("place = settings.tokens[name]", True),
        ("store = replace(store, copies=store.copies.set(key, copy))", False),
        ("sends = tuple(Send(disk.broker, hello) for disk in segment.replicas)", False),
        ("end = max(end, message.end)", False),
    ],
)
def test_a_statement_that_could_tell_small_inputs_from_large_ones_is_found(statement, is_bounded):
    """The proof tries only small collections and fixed settings.

    So code that could depend on those bounds, such as a slice or a loop, is flagged. Updating one
    key or mapping each element alike is not.
    """
    assert bool(list(bounded_uses(ast.parse(statement)))) == is_bounded


def test_a_bound_counts_for_its_whole_function_but_not_for_the_other_cases_of_a_match():
    # `parts` returns the code that a maintainer must accept again after an edit. The slice ties
    # case 1 to the first line, but not to case 2. A `len` in the first line affects both cases.
    def parts(first, other):
        source = f"def f(x):\n {first}\n match x:\n  case 1: return x[1:]\n  case 2: {other}"
        return [ast.dump(part) for part, _, _ in bounded_parts(ast.parse(source).body[0])]

    assert parts("y = 1", "return y") == parts("y = 1", "return 0") != parts("y = 2", "return y")
    assert parts("y = len(x)", "return y") != parts("y = len(x)", "return y - 1")


@pytest.mark.slow
def test_a_sample_with_wider_bounds_refutes_what_needs_a_third_vnode():
    """The edit makes one vnode's confirmation drop all pending handovers.

    That is wrong only with a handover to a third vnode, so the proof misses it and the sample finds
    it. A sample's branches do not count as covered ("taken").
    """
    name, sampler = "a vnode gets Joined", Sampler(450, {"target.vnode._receive"})
    with edited("vnode", "if pair[0] != sender", "if sender not in vnode.handovers"):
        proof, sample = prove_obligation(name), prove_obligation(name, sampler=sampler)

    assert {invariant["verdict"] for invariant in proof["laws"]} == {"proved"}
    refuted = [invariant["law"] for invariant in sample["laws"] if invariant["refuted"]]
    assert refuted == ["a_handover_stays_until_it_is_confirmed"]
    assert not sample["taken"]


@pytest.mark.long
@pytest.mark.parametrize("name", list(steps_of_roles()))
def test_a_sample_with_wider_bounds_finds_nothing_in_the_reference(name):
    result = prove_obligation(name, sampler=Sampler(150))

    assert result["unknown"] is None
    assert {invariant["verdict"] for invariant in result["laws"]} == {"proved"}


def test_a_copy_of_a_refusal_does_not_take_the_place_of_the_imported_one():
    """Loading an older revision defines a second class with the same name and module.

    The proof must leave it out when it lists the subclasses of `Refusal`.
    """
    twin = type("Unavailable", (Refusal,), {"__module__": Unavailable.__module__})

    found = alternatives.__wrapped__(Refusal)

    assert Unavailable in found
    assert twin not in found


def test_the_names_and_keys_of_the_proof_fall_where_it_says():
    # The proof has precomputed hashes for its sample names and keys. Compare them with the real
    # ones.
    settings = values.Settings((values.Disk("b1", 0),), 1, tokens=Map(names.TOKENS))
    owners = [owner_of(settings, {*names.TOKENS}, name) for name in (names.NAME, names.OTHER)]

    assert owners == [names.SUCCESSOR, names.OWNER]
    assert [position_of(key, 1 << names.BITS) // 2 for key in names.KEYS] == [0, 1]
    assert all(position_of(key, 1 << names.BITS) == at for key, at in names.POSITIONS.items())
    assert all(position_of(name.encode(), 1 << 32) == at for name, at in names.HASHES.items())


@pytest.mark.parametrize(("module", "name"), [(values, "encoded_size"), (store, "len")])
def test_an_edit_of_a_replaced_function_is_reported(module, name, monkeypatch):
    """The proof substitutes its own versions of these functions, so it would miss an edit."""

    def other(_):
        return 1

    assert list(edited_originals()) == []
    monkeypatch.setattr(module, name, other, raising=False)

    (said,) = edited_originals()
    assert said.startswith("the proof replaces")


@pytest.mark.slow
def test_an_output_outside_the_modelled_inputs_leaves_the_induction_undecided():
    """The vnode now sends `CheckDisk(None)`, but no receiver was proved for that value."""
    with edited("vnode", "Send(broker, CheckDisk(disk))", "Send(broker, CheckDisk(None))"):
        result = prove_obligation("a vnode gets Tick")

    assert "not closed: CheckDisk.disk is a NoneType" in result["unknown"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("edit", "obligation", "condition"),
    [
        (
            ("coordinator", "range_id in topic.metadata.ranges:", "topic.is_active(range_id):"),
            "a coordinator gets Tick",
            "the_guarantee_of_expire",
        ),
        (
            ("values", "self.policies.get(listed.policy, ", "{}.get(listed.policy, "),
            "a coordinator gets Tick",
            "the_guarantee_of_expire",
        ),
        (
            ("topics", "name, metadata, logs", "name, replace(metadata, ranges=Map()), logs"),
            "a vnode gets Operate",
            "only_a_deletion_unlists_a_range",
        ),
    ],
)
def test_the_roles_have_no_say_in_what_was_requested(edit, obligation, condition):
    # Each edit changes a role's idea of what may be deleted. A proof that took this idea from the
    # roles would still hold.
    with edited(*edit):
        result = prove_obligation(obligation)

    assert [invariant["law"] for invariant in result["laws"] if invariant["refuted"]] == [condition]


@pytest.mark.slow
def test_a_quorum_that_is_right_only_for_three_replicas_is_refuted():
    """Two fenced copies are no majority of four, so the counterexample has four brokers."""
    with edited("closing", ">= closing.segment.majority", ">= 2"):
        (invariant,) = prove_obligation("a majority is fenced")["laws"]

    assert "b1 b2 b3 b4" in invariant["refuted"]["before"][0]


@pytest.mark.long
def test_the_number_of_paths_does_not_depend_on_the_hash_seed(monkeypatch):
    def paths_with(seed):
        monkeypatch.setenv("PYTHONHASHSEED", seed)
        (result,) = prove_until_refuted(["a frontend gets Audited"], ProofSetup(), None, 1)
        return result["paths"]

    assert paths_with("0") == paths_with("3")


@pytest.mark.slow
def test_the_recorded_proof_is_about_the_code_as_it_is():
    assert not last_proof.LastProof().edited, "run `malachi-model prove --protocol target --record`"


@pytest.mark.slow
def test_without_a_recorded_proof_a_timeout_lists_all_remaining_obligations_as_untried(
    monkeypatch, tmp_path
):
    """With no record, everything needs proving. The time runs out in the first obligation."""
    monkeypatch.setattr(last_proof, "PATH", tmp_path / "missing.json")

    news = after_edit.proof_after_edit(1, limit=0.001)

    assert (news.verdict, news.not_tried) == ("unknown", list(obligations())[1:])
    assert any("not tried" in line for line in news.lines)


def test_a_failure_that_a_run_reaches_comes_with_that_run():
    """The seeded defect T05 loses a record, and the report has the steps that lead there."""
    reached = reaching.look_for_harm("T05", 1, 1)

    assert "violates a safety property" in next(reached.lines())
    assert reached.as_json()[0]["moves"]


def test_a_run_refutes_an_undecided_proof_only_if_it_harms_records():
    # The defect T05 loses a record, while T92 only stalls.
    (loss,) = reaching.look_for_harm("T05", 1, 1).as_results()
    (stall,) = reaching.look_for_harm("T92", 1, 1).as_results()

    assert loss["laws"][0]["verdict"] == "refuted"
    assert not stall["laws"]
    assert "other harm" in stall["unknown"]
