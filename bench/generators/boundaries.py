"""Write the cases at the edges of every function's conditions, one a line.

python -m bench.generators.boundaries > tests/data/boundaries.json
"""

import json

from bench.arguments import new_parser
from testbed.scenes.scene_cases import cases, explored
from testbed.scenes.scenes import SCENES


def main() -> None:
    """Write the cases of all scenes."""
    new_parser(__doc__).parse_args()
    lines = [
        json.dumps([case.scene, case.why, dict(case.picks), dict(sorted(case.values.items()))])
        for scene in SCENES
        for case in cases(scene, explored(scene))
    ]
    print("[\n" + ",\n".join(lines) + "\n]")


if __name__ == "__main__":
    main()
