"""Sort the mutants that pass `conform run`: do the random runs of `check` show them to do harm?

    python -m bench.generators.survivors (documented | target) [PREFIX...] [--runs N]

Each seed is played on the true rules, and again with each mutant that would change a call in it.
A mutant that breaks an invariant is a gap in the test. Its shrunk run joins the default runs, if
the mutant fails it there. A mutant in which nothing is found may still do harm.

The verdicts go to `sorted_survivors.json`. Run this after `bench.generators.selected_walks` and
after `bench.generators.role_runs`, which choose the default runs anew. A new walk may kill other
mutants too, so end with `python -m bench.generators.selected_walks --survivors --record`.
"""

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from bench.arguments import new_parser
from bench.generators.role_runs import update
from bench.generators.survivor_gaps import DocumentedGaps, Gaps, TargetGaps
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.extensions.tools.mutants.mutants import Mutant
from testbed.mutants.mutant_watch import MutantWatch, function_of, mutated_code, with_code

SORTED = Path(__file__).with_name("sorted_survivors.json")
RUNS = 500
MOST_PLAYS = 30
"""A mutant is given up after so many runs in which it changes a call."""
MOST_VIOLATIONS = 3
"""So many failing runs of a mutant are tried as tests."""


def verdicts(gaps: Gaps, mutants: Sequence[Mutant], seeds: range) -> Iterator[tuple[str, str]]:
    """Yield the name of each mutant with its verdict, and close the gaps on the way."""
    watch, left = MutantWatch(mutants), {each.name: each for each in mutants}
    plays, violations = Counter[str](), Counter[str]()
    found = dict.fromkeys(left, f"changes no call: in {len(seeds)} runs")
    for seed in seeds:
        for name in watch.differing_in(partial(gaps.broken_in, seed), left):
            plays[name] += 1
            is_closed = False
            if violation := _violation_in(gaps, left[name], seed):
                violations[name] += 1
                is_closed = gaps.close(left[name], seed)
                kind = "breaks a run, and now fails" if is_closed else "breaks a run, and passes"
                found[name] = f"{kind}: {violation}, seed {seed}"
            elif not violations[name]:
                found[name] = f"breaks nothing: in {plays[name]} runs in which it changes a call"
            if is_closed or plays[name] == MOST_PLAYS or violations[name] == MOST_VIOLATIONS:
                del left[name]
                yield name, found.pop(name)
    yield from found.items()


def _violation_in(gaps: Gaps, mutant: Mutant, seed: int) -> str | None:
    with with_code(function_of(mutant), mutated_code(mutant)):
        try:
            return min(gaps.broken_in(seed), default=None)
        except Exception:  # noqa: BLE001 - whatever the mutant raises
            return "a rule raises"


def main() -> None:
    """Sort the survivors, and count the verdicts."""
    parser = new_parser(__doc__)
    parser.add_argument("protocol", choices=("documented", "target"))
    parser.add_argument("prefixes", nargs="*", metavar="PREFIX", help="of the names of mutants")
    parser.add_argument("--runs", type=int, default=RUNS, help="how many seeds are played")
    given = parser.parse_args()
    gaps = DocumentedGaps() if given.protocol == "documented" else TargetGaps()
    mutants = [it for it in gaps.survivors() if it.name.startswith(tuple(given.prefixes) or "")]
    if not mutants:
        parser.error("no such mutant survives")
    stored = json.loads(SORTED.read_text("utf-8"))[given.protocol] if given.prefixes else {}
    with infrequent_gc():
        for name, verdict in verdicts(gaps, mutants, range(given.runs)):
            stored[name] = verdict
            update(SORTED, given.protocol, dict(sorted(stored.items())))
            print(f"{name}: {verdict}", flush=True)
    for kind, count in Counter(each.partition(":")[0] for each in stored.values()).most_common():
        print(f"{count:5} {kind}")


if __name__ == "__main__":
    main()
