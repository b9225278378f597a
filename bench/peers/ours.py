"""Our own search of FenceCore: `python -m bench.peers.ours 2 2 2` prints its counts as JSON."""

import json

from bench.arguments import new_parser
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.explore import FIRST_STATES, Options, search
from testbed.agreement import verdict


def main() -> None:
    """Search one size, with every invariant judged and traces kept."""
    parser = new_parser(__doc__)
    parser.add_argument("size", nargs=3, type=int, metavar="N", help="frontends, segments, batches")
    parser.add_argument("--workers", type=int, default=2)
    parser.add_argument("--symmetry", action="store_true")
    given = parser.parse_args()
    options = Options(
        engine="compiled",
        workers=given.workers,
        plain_states=FIRST_STATES,
        symmetry=given.symmetry,
    )
    report = search(fencecore(*given.size), options=options)
    print(
        json.dumps(
            {
                "states": report.states,
                "transitions": report.transitions,
                "depth": report.depth,
                # The peers check only invariants, so a rule that never fires is no failure.
                "verdict": verdict(report),
                "engine": report.engine,
            }
        )
    )


if __name__ == "__main__":
    main()
