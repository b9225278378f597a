"""However an edit of the machine is written, the search finds what a plain walk finds."""

from collections import Counter

import pytest

from tests.support.harness.sampling import sample_and_sweep
from tests.support.machine.comparing import compared
from tests.support.machine.random_edits import RandomEdit

pytestmark = pytest.mark.slow


@sample_and_sweep("seeds", range(30), range(30, 400))
def test_verdict_length_and_counts_are_those_of_a_plain_walk(seeds, tmp_path):
    traced = Counter()
    for seed in seeds:
        edit = RandomEdit(seed)
        try:
            with edit.sources.imported(tmp_path) as machine:
                found = compared(machine, edit.budget, edit.protocol)
            assert not (edit.is_followed and found.fallbacks), found.fallbacks
        except Exception as error:
            error.add_note(f"The seed {seed} gives this edit: {edit}")
            raise
        if not found.fallbacks:
            traced["undecided" if found.report.missed_goals else found.report.verdict] += 1

    assert min(traced["holds"], traced["broken"]) >= len(seeds) // 6
    assert traced["undecided"]
