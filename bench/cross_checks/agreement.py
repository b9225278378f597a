"""Do searches up to symmetry agree with whole ones? `python -m bench.cross_checks.agreement`.

Every listed scope up to a size, and every named defect, is searched in both ways if its model
declares symmetries and has no progress goals. The verdicts must be the same, and where they hold,
the goals too. It prints a line for each model, with the share of its states that was left, and
exits with 1 where two searches disagree.
"""

import sys
from collections.abc import Iterator

from bench.arguments import new_parser
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.search.model import Model
from testbed.agreement import compared


def models(most: int) -> Iterator[tuple[str, Model]]:
    """Answer the scopes of at most so many states, and all defects."""
    for scope in SCOPES:
        if scope.size is not None and scope.size.states <= most:
            yield scope.name, scope.build()
    for defect in DEFECTS:
        yield f"defect {defect.name}", defect.build()


def main() -> int:
    """Compare all models; answer 1 where any searches disagree."""
    parser = new_parser(__doc__)
    parser.add_argument("--most", type=int, default=60_000, help="states of a scope (60,000)")
    disagreements: list[str] = []
    has_compared = False
    for name, model in models(parser.parse_args().most):
        if found := compared(name, model):
            print(found.line(), flush=True)
            disagreements += found.disagreements()
            has_compared = True
    if not has_compared:
        parser.error("no scope of that size has symmetries: raise --most")
    for each in disagreements:
        print(f"WRONG: {each}", file=sys.stderr)
    return 1 if disagreements else 0


if __name__ == "__main__":
    sys.exit(main())
