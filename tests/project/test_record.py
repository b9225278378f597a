"""`make record` writes each size where it belongs, and nothing while an invariant is broken.

A *figure* is a number of states that a file records for one search. `with_states` returns the text
of that file with another number in its place.
"""

from types import SimpleNamespace

import pytest

from malachi_model.checker.calls.unread_fields import names_read
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from tests import record
from tests.record import ROOT, RefusedError, figures, record_figures, with_states


@pytest.fixture(scope="module")
def smallest():
    """The smallest figure of each file, by the file."""
    return {each.file: each for each in sorted(figures(), key=lambda each: -each.states)}


@pytest.mark.slow
def test_each_figure_is_written_to_a_line_of_its_own():
    """A marker number is written for each figure in turn, and no two may land in the same place."""
    texts = {each: (ROOT / each).read_text("utf-8") for each in record.RECORDS}
    every = list(figures())

    places = {
        (it.file, with_states(texts[it.file], it, 987654321).index("987_654")) for it in every
    }

    assert len(places) == len(every) > 0


@pytest.mark.slow
@pytest.mark.parametrize(
    "file", [record.COUNTEREXAMPLES_FILE, record.NECESSITY_FILE, record.ARCHIVED_FILE]
)
def test_a_wrong_figure_is_recorded_again(file, smallest, tmp_path):
    right, figure = (ROOT / file).read_text("utf-8"), smallest[file]
    (tmp_path / file).parent.mkdir(parents=True)
    (tmp_path / file).write_text(with_states(right, figure, 987), "utf-8")

    record_figures([figure._replace(states=987)], tmp_path)

    assert (tmp_path / file).read_text("utf-8") == right


@pytest.mark.slow
def test_a_figure_whose_search_now_breaks_an_invariant_is_refused(smallest, tmp_path):
    """The figure's model is replaced by one with the seeded defect D02, whose search finds a
    violation.
    """
    figure = smallest[record.COUNTEREXAMPLES_FILE]._replace(build=DEFECTS_BY_NAME["D02"].build)

    with pytest.raises(RefusedError, match=figure.name):
        record_figures([figure], tmp_path)


def test_sizes_that_a_failing_check_has_written_are_taken_back(tmp_path, monkeypatch):
    def write_and_fail(*_):
        (tmp_path / "sizes").write_text("new")
        raise RefusedError("it broke")

    (tmp_path / "sizes").write_text("old")
    monkeypatch.setattr(record, "RECORDS", [tmp_path / "sizes"])
    monkeypatch.setattr(record, "figures", list)
    monkeypatch.setattr(record, "run_command", write_and_fail)

    assert record.main() == "nothing is recorded: it broke"
    assert (tmp_path / "sizes").read_text() == "old"


@pytest.mark.parametrize(("edited", "times"), [(set(), 0), ({"target.store.append"}, 1)])
def test_only_a_stale_proof_is_repeated(edited, times, monkeypatch):
    commands = []
    monkeypatch.setattr(record, "recorded_claims", lambda protocol: protocol != "today" or None)
    monkeypatch.setattr(record, "LastProof", lambda: SimpleNamespace(edited=edited))
    monkeypatch.setattr(record, "run_command", lambda *words: commands.append(" ".join(words)))

    record.record_proof()

    assert commands.pop(0) == "prove --protocol=today --contracts --edited --record"
    assert commands == ["prove --protocol target --record"] * times


@pytest.mark.slow
def test_a_command_that_fails_is_a_refusal():
    with pytest.raises(RefusedError, match="check nowhere"):
        record.run_command("check", "nowhere")


@pytest.mark.parametrize(
    ("source", "is_read"),
    [
        ("front.shown", True),
        ('getattr(front, "shown")', True),
        ("case Frontend(\n    shown=True,\n):", True),
        ("shown: bool = False", False),
        ("replace(front, shown=True)", False),
        ("front.shown_at", False),
    ],
)
def test_a_field_is_read_by_an_attribute_a_string_or_a_pattern(source, is_read):
    assert ("shown" in names_read(source)) is is_read


def test_no_scope_is_recorded_whose_size_is_kept_elsewhere():
    """`check --record` refuses such a scope, and nothing at all would be recorded."""
    names = {scope.name for scope in record.recordable_scopes()}

    assert "fencecore-2-1-1" not in names
    assert {"recovery", "target-failover", "machine-counter-off-edge-repaired"} <= names
