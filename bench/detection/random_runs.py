"""The CPU time until random runs find the bug of each repair that is left out.

    python -m bench.detection.random_runs [--seconds 150] [--seed 0] [REPAIR ...]

Only a broken promise to a client counts: no invariant of a repair or a rule is checked.
"""

import statistics
import time

from bench.arguments import new_parser
from malachi_model.reference.repair_table import REPAIRS
from testbed.defects.missing_repairs import runs_without


def main() -> None:
    """Print a row for each repair. End with 1 if a bug is not found in time."""
    parser = new_parser(__doc__)
    parser.add_argument("repairs", nargs="*", choices=REPAIRS, metavar="REPAIR")
    parser.add_argument("--seconds", type=float, default=150, help="the CPU time for each repair")
    parser.add_argument("--seed", type=int, default=0)
    given, times = parser.parse_args(), []
    for repair in given.repairs or REPAIRS:
        begun = time.process_time()
        seed, broken = next(
            (seed, broken)
            for seed, broken in runs_without(repair, given.seed)
            if broken or time.process_time() - begun > given.seconds
        )
        spent, said = time.process_time() - begun, " ".join(sorted(broken)) or "NOT FOUND"
        times.append(spent if broken else float("inf"))
        print(f"{repair:<18} {spent:6.1f} s  seed {seed:<8} {said}", flush=True)
    print(f"median {statistics.median(times):.1f} s, longest {max(times):.1f} s")
    raise SystemExit(max(times) == float("inf"))


if __name__ == "__main__":
    main()
