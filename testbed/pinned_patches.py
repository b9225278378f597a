"""Applies a stored patch to the rules that it was written for, under today's checker.

A stored patch is an experiment: does the checker tell that this change of these rules is harmful?
On later rules, the patch may not fit, or it may do something else. So its first line names a commit
(`Written for: b518dc47`), and `tests/data/patch_bases` has the folder `reference` of that commit,
because a shallow clone has no history. A patch without that line is applied to today's rules.

For as long as a pinned patch is applied, a copy of the checkout has:

- the rules of that commit with the patch, in `reference`;
- the rules of that commit without the patch, as the recorded rules, so the edit is just the patch;
- today's machine and checker, which demands only what the revision of that commit guaranteed.
  Otherwise the known faults of that revision would make every patch look harmful.

Today's checker may import a message, a field or a function that the old rules lack. Both versions
therefore also get the definitions that have been added since, which the old roles never use.
"""

import ast
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from zipfile import ZipFile

from malachi_model.checker.versions import recorded_rules
from malachi_model.checker.versions.record_format import RulesRecord, encode_record
from testbed.checkouts import ROOT, Checkout

BASES = ROOT / "tests/data/patch_bases"
DESIGN_CHANGES = ROOT / "tests/data/design_changes"
LOSSY_EDITS = ROOT / "tests/data/lossy_edits"
REVISION_AT = {
    "b518dc47": 2,
    "13602e7d": 3,
    "15437a1e": 3,
    "317a1a99": 4,
    "c938da26": 4,
    "f7eb8e75": 4,
}
WIRING = ("reference/machine/", "reference/variants.py")
"""These only call and combine the rules. They change with the checker, so they are today's."""
TERMS = "extensions/target/model/invariants/terms.py"
Rules = Mapping[str, str]
"""The text of each module, by its path in `reference`."""


class PatchError(Exception):
    """A patch does not fit the rules."""


@contextmanager
def patched(copy: Checkout, patch: Path) -> Iterator[None]:
    """Apply a patch to the rules of a copy for a while. Raises PatchError."""
    folder, kept = copy.root / "reference", copy.root.parent / "unpatched"
    record = copy.root / recorded_rules.FILE
    recorded, today, commit = record.read_bytes(), _read(folder), commit_of(patch)
    terms = (copy.root / TERMS).read_text("utf-8")
    base = today if commit is None else rules_at(commit)
    edited = with_patch(base, patch)
    folder.rename(kept)
    try:
        _write(folder, with_additions(edited, base, today))
        if commit is not None:
            older = f"{terms}CURRENT = terms_of({REVISION_AT[commit]})\n"
            (copy.root / TERMS).write_text(older, "utf-8")
            sources = {
                name: text.encode()
                for name, text in with_additions(base, base, today).items()
                if not name.endswith("__init__.py")
            }
            record.write_bytes(encode_record(RulesRecord(sources, replaced={})))
        yield
    finally:
        record.write_bytes(recorded)
        (copy.root / TERMS).write_text(terms, "utf-8")
        shutil.rmtree(folder)
        kept.rename(folder)


def change_rules(root: Path, patch: Path) -> None:
    """Apply a patch to today's rules in a checkout for good, as an edit that is not recorded."""
    _write(root / "reference", with_patch(_read(root / "reference"), patch))


def commit_of(patch: Path) -> str | None:
    """Return the commit that a patch is pinned to, or None."""
    found = re.match(r"Written for: (\w+)", patch.read_text("utf-8"))
    return found[1] if found else None


def rules_at(commit: str) -> Rules:
    """Return the rules of a commit, without the parts in `WIRING`. Raises PatchError."""
    path = BASES / f"{commit}.zip"
    if not path.is_file():
        command = f"git archive -o {path.relative_to(ROOT)} {commit} reference"
        raise PatchError(f"the rules of {commit} are not stored: run `{command}`")
    with ZipFile(path) as archive:
        names = (it for it in archive.namelist() if it.endswith(".py"))
        names = (it for it in names if not it.startswith(WIRING))
        return {name.removeprefix("reference/"): archive.read(name).decode() for name in names}


def with_patch(rules: Rules, patch: Path) -> Rules:
    """Return rules with the part of a patch that concerns `reference`. Raises PatchError."""
    with TemporaryDirectory() as root:
        _write(Path(root, "reference"), rules)
        command = ["git", "apply", "-C1", "--include=reference/*", str(patch.resolve())]
        done = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
        if done.returncode:
            raise PatchError(done.stderr.strip().splitlines()[-1])
        return _read(Path(root, "reference"))


def edited_names(patch: Path) -> set[str]:
    """Return the definitions that a pinned patch adds or changes, such as `target.store.locate`."""
    commit = commit_of(patch)
    assert commit is not None, "the patch is pinned"
    base = rules_at(commit)
    names = set()
    for path, text in with_patch(base, patch).items():
        module = path.removesuffix(".py").replace("/", ".")
        old, new = (_by_name(ast.parse(each).body) for each in (base.get(path, ""), text))
        for name, statement in new.items():
            if isinstance(statement, ast.Import | ast.ImportFrom):
                continue
            if name not in old or ast.unparse(old[name]) != ast.unparse(statement):
                names.add(f"{module}.{name}")
    return names


def with_additions(rules: Rules, base: Rules, today: Rules) -> Rules:
    """Return some rules with each module and definition that today's have and the base lacks."""
    result = {name: text for name, text in today.items() if name not in base} | dict(rules)
    for name in rules.keys() & base.keys() & today.keys():
        if today[name] != base[name]:
            result[name] = _module_with_additions(rules[name], base[name], today[name])
    return result


def _module_with_additions(text: str, base: str, today: str) -> str:
    own, old, new = (ast.parse(each).body for each in (text, base, today))
    own_by_name, old_by_name = _by_name(own), _by_name(old)
    lines = text.splitlines(keepends=True)
    inserted = [""] * (len(lines) + 1)  # in front of each line, and after the last
    # What an addition needs stands above it today, so it goes below all of that here too.
    place = 0
    for statement in new:
        names = _names_of(statement)
        for twin in (own_by_name[name] for name in names if name in own_by_name):
            place = max(place, twin.end_lineno or 0)
        added = [name for name in names if name not in own_by_name and name not in old_by_name]
        if isinstance(statement, ast.ImportFrom):
            statement.names = [it for it in statement.names if (it.asname or it.name) in added]
        if added:
            inserted[place] += f"{ast.unparse(statement)}\n"
        elif isinstance(statement, ast.ClassDef):
            kind, was = own_by_name.get(statement.name), old_by_name.get(statement.name)
            if isinstance(kind, ast.ClassDef) and isinstance(was, ast.ClassDef):
                # New fields go last, because the old roles fill the others by position.
                members = _added_members(statement, {*_by_name(kind.body), *_by_name(was.body)})
                inserted[kind.end_lineno or 0] += members
    return "".join(before + line for before, line in zip(inserted, [*lines, ""], strict=True))


def _added_members(kind: ast.ClassDef, known: set[str]) -> str:
    members = (each for each in kind.body if not known.issuperset(_names_of(each)))
    return "".join(f"    {line}\n" for each in members for line in ast.unparse(each).splitlines())


def _by_name(body: list[ast.stmt]) -> dict[str, ast.stmt]:
    return {name: statement for statement in body for name in _names_of(statement)}


def _names_of(statement: ast.stmt) -> list[str]:
    """Return the names that a statement of a module or a class defines."""
    match statement:
        case ast.FunctionDef(name=name) | ast.ClassDef(name=name):
            return [name]
        case ast.Import(names=aliases) | ast.ImportFrom(names=aliases):
            return [each.asname or each.name for each in aliases]
        case ast.Assign(targets=[target, *_]) | ast.AnnAssign(target=target):
            return [each.id for each in ast.walk(target) if isinstance(each, ast.Name)]
        case _:
            return []


def _read(folder: Path) -> Rules:
    files = folder.rglob("*.py")
    return {each.relative_to(folder).as_posix(): each.read_text("utf-8") for each in files}


def _write(folder: Path, rules: Rules) -> None:
    for name, text in rules.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, "utf-8")
