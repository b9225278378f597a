"""The CPU time of `conform run` on a compiled checkout of Malachi, with its adapter.

It compares that with another checkout of malachi-model, or with a Malachi that has some fixes. Each
run has a copy of Malachi, with what `conform init` writes there, and an empty cache.
"""

import json
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from testbed.checkouts import Checkout, cpu_seconds_of_children


def seconds_of(tool: Checkout, malachi: Path, fixed: Sequence[str] = ()) -> float:
    """Test a frontend, print the verdict, and return the CPU seconds."""
    with TemporaryDirectory() as folder:
        copy = shutil.copytree(malachi, Path(folder, "malachi"))
        tool.run("conform", "init", "--lang", "elixir", cwd=copy).check_returncode()
        subprocess.run(["mix", "compile"], cwd=copy, capture_output=True, check=True)
        with (copy / "malachi-conform.toml").open("a", encoding="utf-8") as file:
            file.write(f"fixed = {json.dumps([f'{bug}:own' for bug in fixed])}\n")
        shutil.rmtree(tool.cache, ignore_errors=True)
        before = cpu_seconds_of_children()
        done = tool.run("conform", "run", cwd=copy)
    seconds = cpu_seconds_of_children() - before
    verdict = done.stdout.rpartition("\n\n")[2] or done.stderr
    print(f"{seconds:.0f} s, exit code {done.returncode}: {verdict[:400]}", flush=True)
    return seconds


def main() -> None:
    """Measure, and print the ratios."""
    parser = new_parser(__doc__)
    parser.add_argument("malachi", type=Path, help="a compiled checkout without an adapter")
    parser.add_argument("--other", type=Path, help="a checkout of malachi-model to compare with")
    parser.add_argument("--fixed-in", type=Path, help="the same Malachi with fixes")
    parser.add_argument("--fixed", nargs="+", default=[], help="the bugs that it fixes")
    given = parser.parse_args()
    with TemporaryDirectory() as folder:
        tool = Checkout(Path(folder, "new"))
        ours = seconds_of(tool, given.malachi)
        if given.other:
            other = Checkout(Path(folder, "old"), given.other.resolve())
            print(f"against {given.other}: ratio {ours / seconds_of(other, given.malachi):.2f}")
        if given.fixed_in:
            with_fixes = seconds_of(tool, given.fixed_in, given.fixed)
            print(f"with the fixes: ratio {with_fixes / ours:.2f}")


if __name__ == "__main__":
    main()
