"""Describes the seeded defects and the invariants of the target protocol for `explain`."""

from functools import cache

from malachi_model.checker.report.lookup.catalogues import (
    Catalogue,
    Facts,
    IdEntry,
    Story,
    docstring_facts,
    ids_and_titles,
    spec_rule_sentences,
)
from malachi_model.checker.report.lookup.citations import ID
from malachi_model.extensions.target.model.defects.catalogue import (
    TARGET_DEFECTS,
    target_defect_named,
)
from malachi_model.extensions.target.model.invariants.retired_invariants import RETIRED_INVARIANTS
from malachi_model.extensions.target.model.invariants.statements import (
    ALL_INVARIANTS as TARGET_INVARIANTS,
)
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.report.target_defects import TargetResult, play_defect
from malachi_model.extensions.target.report.target_runs import script_lines
from malachi_model.extensions.target.report.target_stories import counterexample_lines

TARGET_DEFECT = "defect of the target"


def describe_target_defect(name: str) -> Facts:
    """Describe a defect of the target protocol, with a short run in which it does harm."""
    result = _shrunk_result(name)
    defect = result.defect
    yield "defect", f"{defect.name} {defect.title}, of the {defect.role}"
    yield "the change", defect.change
    yield from spec_rule_sentences([defect.rule_id])
    yield "the run", defect.shown_in.arrange.__doc__ or ""
    yield "changed", result.problem or ""
    if result.run.broken:
        player = result.run.player
        yield "cluster", wording.layout_text(player.network.layout)
        yield from ((f"step {at}", it) for at, it in enumerate(script_lines(result.run), 1))
        yield from (("harm", it) for it in wording.harm_lines(player.played, player.violations))
    yield "more", f"malachi-model explore {defect.name}"


@cache
def _shrunk_result(name: str) -> TargetResult:
    defect = target_defect_named(name)
    assert defect is not None
    return play_defect(defect, is_shrunk=True)


def _facts_and_story(entry: IdEntry) -> Story:
    """Tell the run of a defect as a story, in place of the facts that list its steps."""
    if not (result := _shrunk_result(entry.name)).run.broken:
        return entry.facts, []
    of_the_run = {"the run", "cluster", "step", "harm"}
    facts = tuple(fact for fact in entry.facts if fact[0].rstrip("0123456789 ") not in of_the_run)
    return facts, ["", *counterexample_lines(result.simplified().run)]


def target_invariants_of(rule_id: str) -> list[str]:
    """Return the names of the target's invariants that cite a rule."""
    return [
        name
        for name, each in TARGET_INVARIANTS.items()
        if rule_id in ID.findall(each.__doc__ or "")
    ]


def describe_target_invariant(name: str) -> Facts:
    """Describe an invariant of the target protocol."""
    yield from docstring_facts(TARGET_INVARIANTS[name])
    yield "check it", "malachi-model simulate --protocol target"


def describe_retired_invariant(name: str) -> Facts:
    """Describe an invariant of the target that an earlier release judged."""
    yield (
        "about",
        "It restated these rules. `check` now compares each step with the recorded rules instead.",
    )
    yield from spec_rule_sentences(RETIRED_INVARIANTS[name])
    yield "check an edit", "malachi-model check --protocol target"


def target_diagram(name: str) -> str | None:
    """Return the run of a defect of the target as a Mermaid diagram; None for any other id."""
    defect = target_defect_named(name.strip())
    return None if defect is None else play_defect(defect, is_shrunk=True).mermaid()


CATALOGUES = (
    Catalogue(
        TARGET_DEFECT,
        lambda: ids_and_titles(TARGET_DEFECTS),
        describe_target_defect,
        story=_facts_and_story,
        diagram=target_diagram,
    ),
    Catalogue(
        "invariant of the target",
        TARGET_INVARIANTS.keys,
        describe_target_invariant,
        checking=target_invariants_of,
    ),
    Catalogue("retired invariant", RETIRED_INVARIANTS.keys, describe_retired_invariant),
)
