"""Is the cache exact? Change the sources, and check with it and without.

Changes of helpers, constants, defaults, invariants of harm and scripts, and reported faults, are
drawn until so many of each kind have changed a result. Exits with 1 if the two checks ever differ.
"""

import ast
import random
import re
import sys
from collections import Counter
from collections.abc import Collection, Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from testbed.checkouts import Checkout, reported_faults
from testbed.outcomes import result

SCOPES = (
    "moves",
    "split-again",
    "read-overrun",
    "overlap",
    "client-retry",
    "client-retention",
    "client-groups",
)
FILES = (
    "reference/*.py",
    "reference/releases/**/*.py",
    "spec/vocabulary.py",
    "extensions/archive/mechanisms/variables.py",
    "extensions/archive/mechanisms/control_plane.py",
)


def places(tree: ast.Module) -> Iterator[tuple[str, ast.expr]]:
    """The conditions of private helpers, and the numbers and flags of constants and defaults."""
    for node in tree.body:
        values: list[ast.expr | None] = []
        match node:
            case ast.FunctionDef():
                values = [*node.args.defaults, *node.args.kw_defaults]
                for each in ast.walk(node) if node.name.startswith("_") else ():
                    if isinstance(each, ast.If | ast.IfExp):
                        yield "helper", each.test
            case ast.ClassDef():
                values = [each.value for each in node.body if isinstance(each, ast.AnnAssign)]
            case ast.Assign() | ast.AnnAssign():
                values = [node.value]
            case _:
                pass
        for each in (each for value in values if value for each in ast.walk(value)):
            if isinstance(each, ast.Constant) and isinstance(each.value, int):
                yield "default" if hasattr(node, "body") else "constant", each


def changes(root: Path) -> Iterator[tuple[str, str, int, str]]:
    """Each change as its kind, its file, its line, and the new text of the file."""
    for path in sorted(path for pattern in FILES for path in root.glob(pattern)):
        text = path.read_text("utf-8")
        for kind, node in places(ast.parse(text)):
            old, lines = ast.unparse(node), text.split("\n")
            new = str(int(old) + 1) if old.isdigit() else f"(not ({old}))"
            if node.lineno == node.end_lineno:
                line = lines[node.lineno - 1]
                lines[node.lineno - 1] = line[: node.col_offset] + new + line[node.end_col_offset :]
                yield kind, str(path.relative_to(root)), node.lineno, "\n".join(lines)


def changes_for_clients(root: Path, scopes: Collection[str]) -> Iterator[tuple[str, str, int, str]]:
    """The same of invariants of harm, of these scopes' scripts, and of the faults they notice."""
    for fault, name, line, text in reported_faults(root):
        if fault["scope"] in scopes:
            yield "fault", name, line, text
    scripts = rf"\[(?:{'|'.join(map(re.escape, scopes))})\.world\.script\].*?\n\n"
    for kind, name, within, old, new in (
        ("harm", "spec/laws/harm.py", ".+", "    return ", "    return not "),
        ("script", "checker/model/scopes/scopes.toml", scripts, "f1", "f2"),
    ):
        text = (root / name).read_text("utf-8")
        for part in re.finditer(within, text, re.DOTALL):
            for found in re.compile(old).finditer(text, *part.span()):
                before, after = text[: found.start()], text[found.end() :]
                yield kind, name, before.count("\n") + 1, before + new + after


def main() -> int:
    """Try changes, and print a line for each."""
    parser = new_parser(__doc__)
    parser.add_argument("--each", type=int, default=15, help="changes of a result, by kind (15)")
    parser.add_argument("scopes", nargs="*", default=SCOPES)
    given = parser.parse_args()
    noticed, tried, wrong = Counter[str](), 0, 0
    with TemporaryDirectory() as folder:
        copy = Checkout(Path(folder))
        drawn = [*changes(copy.root), *changes_for_clients(copy.root, given.scopes)]
        random.Random(0).shuffle(drawn)  # noqa: S311 - the same every time
        for kind, name, line, text in drawn:
            if noticed[kind] >= given.each:
                continue
            before = result(copy, *given.scopes)  # so the old verdicts are in the cache
            assert before[0] == 0, "the unchanged rules hold"
            with copy.edited(name, text):
                cached, fresh = (
                    result(copy, *given.scopes, *more) for more in ((), ("--no-cache",))
                )
            tried, wrong = tried + 1, wrong + (cached != fresh)
            noticed[kind] += cached == fresh != before
            said = "WRONG" if cached != fresh else "noticed" if fresh != before else "no effect"
            print(f"{said:<10} {kind:<9} {name}:{line}, exit {fresh[0]}", flush=True)
    print(f"{tried} changes, {wrong} wrong; with an effect, and noticed: {dict(noticed)}")
    return int(wrong > 0)


if __name__ == "__main__":
    sys.exit(main())
