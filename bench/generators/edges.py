"""Write the calls at the edges of the conditions of a frontend's functions, one a line.

python -m bench.generators.edges > checker/generated/edges.jsonl
"""

import sys

from testbed.scenes.edges import (
    edges,
)


def main() -> None:
    """Write the cases."""
    for line in edges():
        sys.stdout.write(line + "\n")


if __name__ == "__main__":
    main()
