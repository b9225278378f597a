"""Write the porting walks: the selected walks with inputs of real size and shape.

    python -m bench.generators.porting_walks

Each family in `porting/` fixes what happens, and draws the names, keys and numbers from a seed of
its own. `testbed/walks/pitfalls.py` measures which calls those values reach.
"""

import json
from collections.abc import Iterator
from random import Random

from bench.arguments import new_parser
from bench.generators.porting.failed_reads import failed_reads
from bench.generators.porting.names import names, policies, racks
from bench.generators.porting.refusals import refusals
from bench.generators.porting.rolls import rolls
from bench.generators.porting.shared_state import shared_state
from bench.generators.porting.sizes import lineage, ranges, segments, topics
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.selected_walks import PORTING_FILE, PREFIX
from testbed.checkouts import ROOT
from testbed.walks.walk_lines import encode_walk

FAMILIES = {
    rolls: "rolls in topics with like names, with times and offsets of each size",
    names: "topics, groups and policies with like names",
    racks: "placement with awkward names of brokers and racks",
    failed_reads: "a store's read fails at each place within a page",
    policies: "each kind of policy, with each setting of the frontend that it may override",
    refusals: "a replay of each command that the view has to refuse",
    ranges: "many ranges in a large keyspace",
    segments: "many segments, or many records",
    lineage: "a range with many ancestors",
    topics: "many topics, or many vnodes",
    shared_state: "siblings of a deep lineage change without a new view, and are read again",
}


def porting_walks() -> Iterator[Scenario]:
    """Yield the walks, which are the same each time."""
    for family, about in FAMILIES.items():
        name = family.__name__.replace("_", "-")
        for number, tour in enumerate(family(Random(name)), 1):  # noqa: S311 - no secret
            yield tour.draft.as_scenario(f"{PREFIX}{name}-{number}", about)


def main() -> None:
    """Write the file."""
    new_parser(__doc__).parse_args()
    lines = (line for walk in porting_walks() for line in encode_walk(walk))
    text = "".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines)
    (ROOT / "checker/generated" / PORTING_FILE).write_text(text, "utf-8")


if __name__ == "__main__":
    main()
