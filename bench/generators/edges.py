"""Write the calls at the edges of the conditions of a frontend's functions, one a line.

python -m bench.generators.edges > checker/generated/edges.jsonl
"""

import sys

from bench.arguments import new_parser
from testbed.scenes.edges import (
    edges,
)


def main() -> None:
    """Write the cases."""
    new_parser(__doc__).parse_args()
    for line in edges():
        sys.stdout.write(line + "\n")


if __name__ == "__main__":
    main()
