"""Which seeded defects of the target's safety do its default searches catch, without random runs?

    python -m bench.detection.searched_defects [--scopes PATTERN] [DEFECT ...]

Each scope is searched once with the true roles, and again only with those defects that would have
taken another step in it. The samples of liveness are left out.
"""

import re
from dataclasses import replace

from bench.arguments import new_parser, one_of
from bench.detection.target_defects import watching
from malachi_model.checker.commands.core.checking.check_searches import recorded_states
from malachi_model.checker.model.common.scope_levels import Level
from malachi_model.checker.model.scopes.scopes import TARGET_SCOPES
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.errors import ModelError
from malachi_model.extensions.target.model.defects.catalogue import TARGET_DEFECTS
from malachi_model.extensions.target.model.invariants.invariant_checker import SAFETY_INVARIANTS
from malachi_model.extensions.target.model.scope_model import build_model
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.scopes.target_scopes import bounds_of, target_entries

MOST_SECONDS = 90
"""A defect can make a search far larger. After so long, that scope counts as a miss."""


def searched(name: str, roles: Roles, max_seconds: float | None = None) -> Report:
    """Search a listed scope with these roles."""
    bounds = replace(bounds_of(name, target_entries()), service_samples=0)
    model = build_model(name, bounds, roles)
    return search(model, max_seconds=max_seconds, options=Options(workers=1))


def main() -> None:
    """Print the first scope that catches each defect, and the share that is caught."""
    parser = new_parser(__doc__)
    every = [each.name for each in TARGET_DEFECTS]
    parser.add_argument("names", nargs="*", type=one_of(every), metavar="DEFECT")
    parser.add_argument("--scopes", help="take the scopes whose names match, of any level")
    asked = parser.parse_args()
    safety = {each.__name__ for each in SAFETY_INVARIANTS}
    left = [each for each in TARGET_DEFECTS if each.caught_by in safety]
    left = [each for each in left if each.name in asked.names or not asked.names]
    total = len(left)
    scopes = [each for each in TARGET_SCOPES if each.level is Level.QUICK]
    if asked.scopes:
        scopes = [each for each in TARGET_SCOPES if re.search(asked.scopes, each.name)]
    for scope in sorted(scopes, key=recorded_states):
        roles, differing = watching(left)
        assert searched(scope.name, roles).verdict == "holds", scope.command
        for defect in differing:
            try:
                report = searched(scope.name, defect.roles, MOST_SECONDS)
            except ModelError as error:
                print(f"  {defect.name} in {scope.name}: {error}", flush=True)
                continue
            if report.stopped_by is not None:
                print(f"  {defect.name} in {scope.name}: {report.stopped_by}", flush=True)
            if report.trace is not None:
                left.remove(defect)
                found = f"{report.trace.law.name}, {len(report.trace.moves)} steps"
                print(f"{defect.name} {defect.title}: {scope.name}, {found}", flush=True)
    for defect in left:
        print(f"{defect.name} {defect.title}: MISSED")
    print(f"{total - len(left)} of {total} caught")


if __name__ == "__main__":
    main()
