"""A stored patch is applied to the rules that it was written for, whatever today's rules are."""

import ast
import subprocess
import tomllib
from zipfile import ZipFile

import pytest

from malachi_model.checker.versions import recorded_rules
from malachi_model.checker.versions.record_format import decode_record
from testbed.checkouts import ROOT, Checkout
from testbed.pinned_patches import (
    BASES,
    REVISION_AT,
    PatchError,
    commit_of,
    patched,
    rules_at,
    with_additions,
)
from testbed.stored_edits import TABLE, listed_edits

EXAMPLES = ("idempotent_producers", "long_polls", "new_request", "contract_edits", "own_fixes")
"""These are applied to today's code: by readers of a guide, or to meet the recorded proof."""
PATCHES = sorted(
    path for path in (ROOT / "tests/data").rglob("*.patch") if path.parent.name not in EXAMPLES
)
STORE = "reference/target/store.py"
RECORD = recorded_rules.FILE


def test_the_table_lists_each_stored_patch_with_the_source_of_its_outcome():
    assert {edit.patch for edit in listed_edits()} == {*PATCHES}
    for group in tomllib.loads(TABLE.read_text("utf-8"))["group"]:
        assert group["source"].startswith(("measured: ", "required: ", "label"))


def test_each_stored_patch_names_a_commit_and_each_stored_commit_is_named():
    commits = {patch.name: commit_of(patch) for patch in PATCHES}

    assert [name for name, commit in commits.items() if commit is None] == []
    assert set(commits.values()) == {each.stem for each in BASES.glob("*.zip")}


@pytest.mark.slow
def test_each_stored_patch_fits_the_rules_of_its_commit(tmp_path):
    for base in BASES.glob("*.zip"):
        with ZipFile(base) as archive:
            archive.extractall(tmp_path / base.stem)

    for patch in PATCHES:
        command = ["git", "apply", "-C1", "--check", patch]
        done = subprocess.run(command, cwd=tmp_path / commit_of(patch), check=False)
        assert done.returncode == 0, patch.name


@pytest.mark.slow
def test_the_edit_is_just_the_patch_even_if_todays_role_is_rewritten(tmp_path):
    """Today's store is replaced by one line.

    The patch, written for commit b518dc47, adds a message `Hello`. While it is applied, the
    recorded store is that commit's plus the new line, and only the edited store has `Hello`.
    Afterwards both files are restored.
    """
    copy = Checkout(tmp_path)
    (copy.root / STORE).write_text("LATER = 1\n", "utf-8")
    record = (copy.root / RECORD).read_bytes()

    with patched(copy, ROOT / "tests/data/design_changes/correct-new-message.patch"):
        edited = (copy.root / STORE).read_text("utf-8")
        sources = decode_record((copy.root / RECORD).read_bytes()).sources
        recorded = sources["target/store.py"].decode()

    assert ("Hello" in edited, "Hello" in recorded) == (True, False)
    assert recorded.replace("LATER = 1\n", "") == rules_at("b518dc47")["target/store.py"]
    assert "LATER = 1\n" in edited
    assert (copy.root / STORE).read_text("utf-8") == "LATER = 1\n"
    assert (copy.root / RECORD).read_bytes() == record


@pytest.mark.slow
@pytest.mark.long_except("f7eb8e75")
@pytest.mark.parametrize("commit", REVISION_AT)
def test_the_checker_searches_the_newest_release_on_the_rules_of_a_commit(commit, tmp_path):
    edits = [it for it in listed_edits() if commit_of(it.patch) == commit]
    copy = Checkout(tmp_path)

    with max(edits, key=lambda it: it.is_of_target).applied_to(copy):
        done = copy.run("check", "machine:produce=1,callers=today")

    assert done.returncode == 0, done.stdout + done.stderr


def test_old_rules_get_what_was_added_since_and_keep_their_own_code():
    """A patch turns `base` into `edited`.

    The result gains what `today` added to `base`: `c`, `LIMIT`, `limit`, `g` and a module. It keeps
    the patch's `f` and `mine`, and does not bring back `dropped`.
    """
    base = "from a import b\nclass Tail:\n    end: int\ndef f(): return 1\ndef dropped(): ...\n"
    edited = "from a import b\nclass Tail:\n    end: int\n    mine: int = 0\ndef f(): return 2\n"
    today = (
        "from a import b, c\nLIMIT = c\nclass Tail:\n    end: int\n    limit: int = LIMIT\n"
        "def f(): return 3\ndef dropped(): ...\ndef g(): ...\n"
    )
    wanted = (
        "from a import b\nfrom a import c\nLIMIT = c\n"
        "class Tail:\n    end: int\n    mine: int = 0\n    limit: int = LIMIT\n"
        "def f(): return 2\ndef g(): ...\n"
    )

    rules = with_additions({"m.py": edited}, {"m.py": base}, {"m.py": today, "new.py": "X = 1\n"})

    assert ast.dump(ast.parse(rules["m.py"])) == ast.dump(ast.parse(wanted))
    assert rules["new.py"] == "X = 1\n"


def test_a_commit_whose_rules_are_not_stored_gets_the_command_that_stores_them():
    with pytest.raises(
        PatchError, match=r"git archive -o tests/data/patch_bases/abc123.zip abc123"
    ):
        rules_at("abc123")
