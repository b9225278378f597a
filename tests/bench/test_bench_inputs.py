"""The benchmarks still understand the stored bugs, and the reports of today's commands."""

from dataclasses import replace

import pytest

from bench.detection import edits, frontend_edits
from testbed.elixir import sources_of
from testbed.stored_edits import DATA, edits_in

pytestmark = pytest.mark.slow


def test_each_stored_edit_of_the_elixir_stand_in_still_fits():
    sources = {
        it.name: it.read_text("utf-8") for it in sources_of("malachi", "today", "production")
    }

    for name, edit in frontend_edits.EDITS.items():
        assert all(sources[it["file"]].count(it["old"]) == 1 for it in edit["changes"]), name


@pytest.mark.long
def test_the_runner_fails_if_a_patch_has_another_outcome_than_is_expected(capsys):
    """One scripted run shows the store's mistake, while we claim that it should pass."""
    (edit,) = edits_in(DATA / "role_changes/harmful-store-locate-at-seal.patch")

    assert (edit.method, edit.expected) == ("role", ("fails",))
    assert not edits.judge_all(
        [replace(edit, expected=("passes",))], ["--only=batch-after-the-fences"]
    )
    assert "EXPECTED passes; FAIL" in capsys.readouterr().out
