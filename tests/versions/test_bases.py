"""Which checkout a command accepts, and which commit its edits are compared with."""

import json
import shutil
import subprocess

import pytest

from malachi_model.checker.support import checkouts
from malachi_model.checker.support.checkouts import FOLDERS, differing_file
from malachi_model.checker.versions import bases, edits
from malachi_model.checker.versions.edits import edited_definitions

RULES = "spec/laws/rules.py"
TEXT = "def first():\n    return 1\ndef second():\n    return 2\n"
pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="git is not installed")


def git(root, *words):
    """Run git with a test identity and without signing."""
    settings = ["-c", "user.name=test", "-c", "user.email=a@example.org", "-c", "commit.gpgsign=0"]
    command = ["git", *settings, *words]
    return subprocess.run(command, cwd=root, check=True, capture_output=True, text=True).stdout


@pytest.fixture
def root(tmp_path, monkeypatch):
    """A small checkout on the branch `trunk`, from which this program seems to be installed."""
    made = tmp_path.resolve() / "checkout"
    for name in (*(f"{each}/__init__.py" for each in FOLDERS), RULES):
        (made / name).parent.mkdir(parents=True, exist_ok=True)
        (made / name).write_text(TEXT if name == RULES else "")
    git(made, "init", "-qb", "trunk")
    git(made, "add", ".")
    git(made, "commit", "-qm", "Start")
    for name in ("GITHUB_BASE_REF", "GITHUB_EVENT_PATH", "GITHUB_ACTION_PATH"):
        monkeypatch.delenv(name, raising=False)
    install(made, monkeypatch)
    monkeypatch.setattr(edits, "differing_texts", dict)
    monkeypatch.chdir(made)
    return made


def install(folder, monkeypatch):
    """Make the checker treat `folder` as the place where it is installed."""
    for module in (bases, checkouts):
        monkeypatch.setattr(module, "INSTALLED", folder)


def commit_edit(root):
    """Commit an edit of the rules on a new branch."""
    git(root, "checkout", "-qb", "work")
    (root / RULES).write_text(TEXT.replace("1", "0"))
    git(root, "commit", "-qam", "Edit")


def edited():
    """The name of each edited definition, and of the version that it was compared with."""
    return [(each.name, each.base.name) for each in edited_definitions()]


def test_a_copy_outside_git_names_the_edits_of_a_pull_request(root, tmp_path, monkeypatch):
    """As in GitHub's action, the program runs from a copy without `.git`.

    It finds the base branch through the checkout in the current folder.
    """
    commit_edit(root)
    git(root, "update-ref", "refs/remotes/origin/trunk", "trunk")
    monkeypatch.setenv("GITHUB_BASE_REF", "trunk")
    copy = shutil.copytree(root, tmp_path / "copy", ignore=shutil.ignore_patterns(".git"))
    install(copy.resolve(), monkeypatch)

    assert edited() == [("first", "origin/trunk")]


def test_what_the_upstream_branch_has_changed_since_is_no_edit(root):
    """Our branch edits `first`, and its upstream `trunk` then edits `second`.

    Only `first` is our edit.
    """
    commit_edit(root)
    git(root, "branch", "-qu", "trunk")
    git(root, "checkout", "-q", "trunk")
    (root / RULES).write_text(TEXT.replace("2", "0"))
    git(root, "commit", "-qam", "Go on")
    git(root, "checkout", "-q", "work")

    assert edited() == [("first", "trunk")]


def test_a_push_is_compared_with_the_one_before(root, tmp_path, monkeypatch):
    commit_edit(root)
    event = tmp_path / "event.json"
    event.write_text(json.dumps({"before": git(root, "rev-parse", "trunk").strip()}))
    monkeypatch.setenv("GITHUB_EVENT_PATH", str(event))

    assert edited() == [("first", "the previous push")]


def test_a_file_that_is_not_yet_added_is_an_edit(root):
    (root / "spec/new.py").write_text("def third(): ...")

    assert edited() == [("third", "the last commit")]


def test_the_rules_are_compared_with_their_record_whatever_git_has(root, monkeypatch):
    """Files in `reference/` are compared with the recorded rules, and others with the last commit.

    The stub gives (recorded, current) texts. So `uncommitted.py` is not named, nor is `typo.py`,
    which does not parse.
    """
    (root / "reference/uncommitted.py").write_text(TEXT)
    (root / RULES).write_text(TEXT.replace("2", "0"))
    texts = {"store.py": (TEXT, TEXT.replace("1", "0")), "typo.py": (TEXT, "def (")}
    monkeypatch.setattr(edits, "differing_texts", lambda: texts)

    assert edits.edits_sentence(edited_definitions()) == (
        "Edited since the rules were recorded: first (reference/store.py:2);"
        f" since the last commit: second ({RULES}:4)"
    )


@pytest.mark.parametrize(
    ("name", "text", "differs"),
    [
        (RULES, TEXT.replace("1", "0"), True),
        (RULES, None, True),
        ("checker/model/malachi/cluster/acts.py", "", True),
        (RULES, TEXT.replace("\n", "\r\n"), False),
        ("reference/notes.txt", "", False),
    ],
    ids=["changed", "removed", "added", "line endings", "notes"],
)
def test_another_checkout_differs_if_its_model_does(root, tmp_path, name, text, differs):
    other = shutil.copytree(root, tmp_path / "other", ignore=shutil.ignore_patterns(".git"))
    (other / name).parent.mkdir(parents=True, exist_ok=True)
    if text is None:
        (other / name).unlink()
    else:
        (other / name).write_bytes(text.encode())

    assert differing_file(other) == (other / name if differs else None)
