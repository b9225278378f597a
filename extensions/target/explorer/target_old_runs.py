"""The clusters and stored runs that links of an earlier release refer to by name.

Such a link only says "the next step of the stored run". Today's defects and scopes have other runs,
so the archive of each revision keeps its own. For the latest revision, `replaced_runs.toml` does.
"""

import json
from dataclasses import replace
from functools import cache
from typing import Any

from malachi_model.checker.model.cases.case_types import Heading, TargetCase
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.extensions.target.model.defects.catalogue import target_defect_named
from malachi_model.extensions.target.model.simulator.revisions import frozen
from malachi_model.extensions.tools.explorer.views.links import ExplorerError, Link, pack

REVISION_OF_REPLACED_RUNS = 4


def old_run(name: str, revision: int) -> TargetCase:
    """Return what a name opened in an earlier revision. Raises ExplorerError."""
    run = _runs(revision).get(name.lower())
    if run is None:
        raise ExplorerError(
            f"this link is of revision {revision} of the target protocol,"
            f" which has no stored run {name!r}: open that name alone"
        )
    heading = Heading(run["title"], about=run["about"])
    return TargetCase(heading, run["layout"], tuple(run["steps"]), defect=run["defect"])


def with_replaced_run(link: Link) -> Link:
    """If a link follows a stored run that has since been replaced, put that run into the link."""
    defect = target_defect_named(link.open)
    if defect is None or link.revision != REVISION_OF_REPLACED_RUNS:
        return link
    case = _replaced_runs().get(link.version, {}).get(defect.name)
    return link if case is None else replace(link, open="", case=pack(case))


@cache
def _replaced_runs() -> dict[str, dict[str, str]]:
    return shipped_toml("malachi_model.extensions.target.explorer", "replaced_runs.toml")


@cache
def _runs(revision: int) -> dict[str, dict[str, Any]]:
    return dict(json.loads(frozen(revision).texts["stored_runs.json"]))
