"""A harmful edit is not proved, even if it uses a value in a way that the rules never did."""

import inspect

import pytest

from malachi_model.checker.rules.rules import REFERENCE
from malachi_model.extensions.archive.prove.obligations import obligations
from malachi_model.extensions.archive.prove.proving import prove_obligation
from malachi_model.reference import producing, store


def proof_after_edit(monkeypatch, step, function, old, new):
    source, names = inspect.getsource(function), dict(function.__globals__)
    assert old in source
    exec(source.replace(old, new), names)  # noqa: S102 - our own rule
    monkeypatch.setattr(function, "__code__", names[function.__name__].__code__)
    return prove_obligation(step, obligations(REFERENCE, 1)[step])


@pytest.mark.slow
@pytest.mark.parametrize("mistake", ["- set(range_id)", "& {range_id}", "| set()"])
def test_an_edit_with_which_no_range_recovers_is_refuted(monkeypatch, mistake):
    edit = "unrecovered - {range_id}", f"unrecovered {mistake}"

    result = proof_after_edit(monkeypatch, "f1 recovers", producing.learn_end, *edit)

    assert result.invariants["a_recovery_that_learns_the_end_ends_the_wait"].refuted


@pytest.mark.slow
@pytest.mark.parametrize(
    "mistake",
    [
        "stored[:100]",
        "stored[::-1]",
        "(stored[0],)",
        "(() if b'x' in [*stored][0].value else stored)",
    ],
)
def test_an_edit_that_needs_single_records_is_undecided(monkeypatch, mistake):
    edit = "log.records + stored", f"log.records + {mistake}"

    result = proof_after_edit(monkeypatch, "f1.1 reaches s0", store.append_past_latch, *edit)

    assert result.unknown.startswith("the reference cannot run on unknown values")
