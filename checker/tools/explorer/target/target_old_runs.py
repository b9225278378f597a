"""The clusters and stored runs that links of an earlier revision refer to by name.

Such a link only says "the next step of the stored run". Today's defects and scopes have other runs,
so the archive of each revision keeps its own.
"""

import json
from functools import cache
from typing import Any

from malachi_model.checker.model.cases.case_types import Heading, TargetCase
from malachi_model.checker.model.target.simulator.revisions import frozen
from malachi_model.checker.tools.explorer.views.links import ExplorerError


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


@cache
def _runs(revision: int) -> dict[str, dict[str, Any]]:
    return dict(json.loads(frozen(revision).texts["stored_runs.json"]))
