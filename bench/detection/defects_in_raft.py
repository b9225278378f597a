"""Put each seeded fault into the counted variants of its scope, and say which invariant notices it.

Faults are recorded in the scopes in which they were first shown, most of them in the mode
`authoritative`. This shows that the mode `raft` shows them too, and that the signature of no
known counterexample hides one. Run it as `python -m bench.detection.defects_in_raft`.
"""

import sys
from collections import Counter

from bench.arguments import new_parser
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.malachi.scopes.naming import scope_entry
from malachi_model.checker.search.chosen_invariants import invariant_names_of, judged_by
from malachi_model.checker.search.explore import search
from testbed.defects.default_scopes import defaults_for


def noticed(fault: Defect) -> tuple[Scope, str] | None:
    """The first of those scopes in which an invariant breaks, and that invariant."""
    for scope in defaults_for(fault):
        model = fault.put_into(scope.name)
        trace = search(judged_by(model, invariant_names_of(model))).trace
        if trace is not None:
            return scope, trace.law.name
    return None


def main() -> int:
    """Print a line for each fault, and the totals by mode. Fail if one is not noticed."""
    parser = new_parser(__doc__)
    parser.add_argument("names", nargs="*", choices=DEFECTS_BY_NAME, metavar="DEFECT")
    totals = Counter[str]()
    for name in parser.parse_args().names or DEFECTS_BY_NAME:
        if not scope_entry(DEFECTS_BY_NAME[name].scope):
            print(name, f"needs {DEFECTS_BY_NAME[name].scope}, which is larger than the default")
            totals["beyond the default"] += 1
            continue
        found = noticed(DEFECTS_BY_NAME[name])
        totals["not noticed" if found is None else f"in {found[0].mode}"] += 1
        print(name, "not noticed" if found is None else f"{found[0].name} {found[1]}", flush=True)
    print(", ".join(f"{count} {where}" for where, count in totals.items()))
    return int("not noticed" in totals)


if __name__ == "__main__":
    sys.exit(main())
