"""Does the proof of the target refute defects that show only with large numbers?

    python -m bench.detection.blind_large_defects [NAME...]

Each defect of `blind_large_defects.toml` is made as an edit of a copy of the source. The
obligations of the edited role are tried first, and all others only if none of those is refuted.
"""

import tomllib
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser, one_of
from bench.detection.blind_defects import cpu_seconds_of_children
from testbed.checkouts import Checkout
from testbed.defects.blind_defects import text_with

DEFECTS = tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8"))["defect"]
ROLES = {
    "store": "store",
    **dict.fromkeys(("vnode", "topics"), "vnode"),
    **dict.fromkeys(("coordinator", "closing"), "coordinator"),
    **dict.fromkeys(("frontend", "jobs", "producing", "consuming", "operating"), "frontend"),
}
"""A role that runs the code of each module."""
VERDICTS = {0: "PASSED", 1: "refuted", 3: "unknown"}


def verdict_of(copy: Checkout, module: str) -> str:
    """Return what the proof says of an edited copy."""
    command = ("prove", "--protocol", "target", "--jobs", "1")
    if module in ROLES and copy.run(*command, ROLES[module]).returncode == 1:
        return VERDICTS[1]
    code = copy.run(*command).returncode
    return VERDICTS.get(code, f"exit code {code}")


def main() -> None:
    """Print a row for each defect, and the number of each verdict."""
    parser = new_parser(__doc__)
    every = [each["name"] for each in DEFECTS]
    parser.add_argument("names", nargs="*", type=one_of(every), metavar="NAME")
    names, verdicts = parser.parse_args().names, Counter[str]()
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        for defect in (each for each in DEFECTS if each["name"] in names or not names):
            begun = cpu_seconds_of_children()
            with copy.edited(defect["file"], text_with(defect, copy.root)):
                verdict = verdict_of(copy, Path(defect["file"]).stem)
            verdicts[verdict] += 1
            spent = cpu_seconds_of_children() - begun
            print(f"{defect['name']:<48} {spent:5.0f} CPU s  {verdict}", flush=True)
    print(", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common()))


if __name__ == "__main__":
    main()
