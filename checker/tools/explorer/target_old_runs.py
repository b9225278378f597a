"""The clusters and stored runs that links of revision 1 refer to by name.

Such a link only says "the next step of the stored run". Today's defects and scopes have other runs,
so those of revision 1 are kept as data.
"""

import json
from functools import cache
from importlib.resources import files
from typing import Any

from malachi_model.checker.model.cases.case_types import Heading, TargetCase
from malachi_model.checker.tools.explorer.links import ExplorerError


def old_run(name: str) -> TargetCase:
    """Return what a name opened in revision 1. Raises ExplorerError."""
    run = _runs().get(name.lower())
    if run is None:
        raise ExplorerError(
            f"this link is of revision 1 of the target protocol, which has no stored run {name!r}:"
            " open that name alone"
        )
    heading = Heading(run["title"], about=run["about"])
    return TargetCase(heading, run["layout"], tuple(run["steps"]), defect=run["defect"])


@cache
def _runs() -> dict[str, dict[str, Any]]:
    file = files("malachi_model.checker.tools.explorer") / "target_old_runs.json"
    return dict(json.loads(file.read_text("utf-8")))
