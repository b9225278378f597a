"""The inputs of the target's proof come from the types, and what it cannot try is not proved."""

import ast
from dataclasses import dataclass
from typing import Literal

import pytest

from malachi_model.checker.commands.proofs import after_edit, reaching
from malachi_model.checker.commands.proofs import target as command
from malachi_model.checker.model.network.nodes import Roles
from malachi_model.checker.prove.branches import branches_of
from malachi_model.checker.prove.paths import Explorer
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.prove.target import last_proof, names, narrowing
from malachi_model.checker.prove.target.constants import modules_in
from malachi_model.checker.prove.target.obligations import obligations
from malachi_model.checker.prove.target.proof import prove_obligation
from malachi_model.checker.prove.target.scene import Scene
from malachi_model.checker.prove.target.substitutes import edited_originals
from malachi_model.checker.prove.target.typed import UncoveredError, build, field_types
from malachi_model.checker.prove.target.uniformity import bounded_uses
from malachi_model.reference import target
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target import store, values
from malachi_model.reference.target.messages import Status
from malachi_model.reference.target.ring import owner_of
from malachi_model.spec.maps import Map
from tests.support.target_edits import edited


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
    with pytest.raises(UncoveredError, match=r"every float for new\.share"):
        outcomes(lambda it: it.share)


def test_only_a_listed_field_can_be_narrowed():
    with pytest.raises(UncoveredError, match=r"narrows New\.limit"):
        outcomes(lambda it: it.limit, limit=None)


def test_the_list_of_narrowings_names_what_exists_and_is_printed(capsys):
    command.print_narrowings(ProofSetup())
    shown = capsys.readouterr().out

    for kinds in narrowing.FIELDS.values():
        for kind, fields in kinds.items():
            assert fields.items() <= field_types(kind).items()
            assert all(f"{kind.__name__}.{name}" in shown for name in fields)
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
    assert bool(list(bounded_uses(ast.parse(statement)))) == is_bounded


def test_the_names_and_keys_of_the_proof_fall_where_it_says():
    settings = values.Settings((values.Disk("b1", 0),), 1, tokens=Map(names.TOKENS))
    owners = [owner_of(settings, {*names.TOKENS}, name) for name in (names.NAME, names.OTHER)]

    assert owners == [names.SUCCESSOR, names.OWNER]
    assert [position_of(key, 1 << names.BITS) // 2 for key in names.KEYS] == [0, 1]


@pytest.mark.parametrize(("module", "name"), [(values, "encoded_size"), (store, "len")])
def test_an_edit_of_a_replaced_function_is_reported(module, name, monkeypatch):
    def other(_):
        return 1

    assert list(edited_originals()) == []
    monkeypatch.setattr(module, name, other, raising=False)

    (said,) = edited_originals()
    assert said.startswith("the proof replaces")


@pytest.mark.slow
def test_a_value_that_no_input_stands_for_leaves_the_induction_open():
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
    with edited(*edit):
        result = prove_obligation(obligation)

    assert [law["law"] for law in result["laws"] if law["refuted"]] == [condition]


@pytest.mark.slow
def test_a_quorum_that_is_right_only_for_three_replicas_is_refuted():
    with edited("closing", ">= closing.segment.majority", ">= 2"):
        (law,) = prove_obligation("a majority is fenced")["laws"]

    assert "b1 b2 b3 b4" in law["refuted"]["before"][0]


@pytest.mark.slow
def test_the_recorded_proof_is_about_the_code_as_it_is():
    assert not last_proof.LastProof().edited, "run `malachi-model prove --protocol target --record`"


@pytest.mark.slow
def test_without_a_record_all_is_touched_and_the_limit_names_what_is_left(monkeypatch, tmp_path):
    monkeypatch.setattr(last_proof, "PATH", tmp_path / "missing.json")

    news = after_edit.proof_after_edit(1, limit=0.001)

    assert (news.verdict, news.not_tried) == ("unknown", list(obligations())[1:])
    assert any("not tried" in line for line in news.lines)


def test_a_failure_that_a_run_reaches_comes_with_that_run():
    reached = reaching.look_for_harm("T05", 1, 1)

    assert "does harm" in next(reached.lines())
    assert reached.as_json()[0]["moves"]
