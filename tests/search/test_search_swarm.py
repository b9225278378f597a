"""The draw of a swarm run's kinds and settings.

A swarm run uses only a few kinds of requests and faults, which `draw_kinds(dice, table, count)`
chooses. The tables have `Kind(name, needs)` and `Setting(name, usual_value, other_values)`.
"""

from random import Random

from malachi_model.checker.search.swarm import (
    Affinities,
    Kind,
    Setting,
    draw_kinds,
    draw_settings,
    varied_settings,
)

KINDS = (Kind("merge", ("split",)), Kind("split", ("bits",)), *map(Kind, "abcdefghij"))
SETTINGS = (Setting("bits", 0, (2, 3)), Setting("replicas", 3, (1, 5)))


def test_a_kind_brings_all_its_prerequisites():
    """A merge needs a split, which needs the setting "bits". The kinds a to j need nothing."""
    drawn = {draw_kinds(Random(seed), KINDS, 1) for seed in range(200)}

    assert drawn == {("bits", "merge", "split"), ("bits", "split"), *map(tuple, "abcdefghij")}


def test_a_needed_setting_is_always_varied_and_another_sometimes():
    drawn = [draw_settings(Random(seed), SETTINGS, ["bits"]) for seed in range(50)]

    varied = {varied_settings(SETTINGS, values) for values in drawn}

    assert varied == {("bits",), ("bits", "replicas")}


def test_only_the_kind_that_edited_code_needs_is_preferred():
    # Every run reaches the edited code's "entry", but only those with the kind c reach its
    # "branch".
    affinities = Affinities()
    for seed in range(200):
        kinds = draw_kinds(Random(seed), KINDS, 2)
        affinities.note(kinds, ["entry", "branch"] if "c" in kinds else ["entry"])

    preferences = affinities.preferences()
    later = [draw_kinds(Random(seed), KINDS, 2, preferences) for seed in range(100)]

    assert [name for name, factor in preferences if factor > 2] == ["c"]
    assert 60 < sum("c" in kinds for kinds in later) < 100
