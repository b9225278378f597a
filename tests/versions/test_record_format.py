"""The recorded rules can be reviewed in a diff, and no merge gives a record that nobody checked."""

import os
import shutil
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.versions import recorded_rules
from malachi_model.checker.versions.record_format import RulesRecord, decode_record, encode_record
from malachi_model.checker.versions.recorded_rules import (
    record_rules,
    recorded_sources,
)
from testbed.checkouts import ROOT

PADDING = b"".join(b"# line %d\n" % number for number in range(20))
"""Keeps the edits of two branches so far apart that git could merge them."""
BASE = {"store.py": PADDING + b"QUORUM = 2\n", "target/vnode.py": PADDING + b"COPIES = 3\n"}
OURS = BASE | {"store.py": PADDING + b"QUORUM = 1\n"}
THEIRS = BASE | {"target/vnode.py": PADDING + b"COPIES = 5\n"}
PIECES = st.sampled_from([b"\n", b"\r\n", b"\r", b"|", b"x\n", b"\xff", b"module a.py\n"])
MODULES = st.dictionaries(st.sampled_from(["a.py", "b/ü c.py"]), st.lists(PIECES).map(b"".join))


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """A folder in which the rules `BASE` are recorded."""
    monkeypatch.setattr(recorded_rules, "PATH", tmp_path / recorded_rules.PATH.name)
    record_rules(BASE)
    return tmp_path


@pytest.fixture
def git(folder):
    """Runs git in a repository whose branches `ours` and `theirs` have each recorded an edit."""

    def run(*arguments, exit_code=0):
        command = ["git", "-c", "user.name=a", "-c", "user.email=a@example.org", *arguments]
        env = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
        done = subprocess.run(
            command, cwd=folder, env=env, capture_output=True, text=True, check=False
        )
        assert done.returncode == exit_code, done.stdout + done.stderr
        return done.stdout

    run("init", "--initial-branch=base")
    run("add", recorded_rules.PATH.name)
    run("commit", "-m", "base")
    for branch, rules in (("theirs", THEIRS), ("ours", OURS)):
        run("checkout", "-b", branch, "base")
        record_rules(rules)
        run("commit", "-am", branch)
    return run


@given(MODULES, MODULES)
def test_any_texts_are_read_back_byte_for_byte(sources, older):
    replaced = {name: text for name, text in older.items() if text != sources.get(name, b"")}
    record = RulesRecord(sources, replaced)

    assert decode_record(encode_record(record)) == record


def test_the_diff_shows_the_accepted_lines_and_not_the_rest_of_their_module(git, folder):
    shutil.copy(ROOT / ".gitattributes", folder)

    diff = git("diff", "--unified=0", "base", "ours")

    assert "\n-|QUORUM = 2\n+|QUORUM = 1\n" in diff
    assert "# line" not in diff


def test_a_merge_of_two_records_conflicts_and_keeps_one_of_them_whole(git, folder):
    shutil.copy(ROOT / ".gitattributes", folder)

    git("merge", "theirs", exit_code=1)

    assert recorded_sources() == OURS


@pytest.mark.parametrize(("options", "exit_code"), [([], 1), (["-Xours"], 0), (["-Xtheirs"], 0)])
def test_a_record_that_was_merged_line_by_line_is_refused(options, exit_code, git):
    """This happens where `.gitattributes` is ignored, or in an editor for conflicts."""
    git("merge", "--no-edit", *options, "theirs", exit_code=exit_code)

    assert {"|QUORUM = 1", "|COPIES = 5"} <= {*recorded_rules.PATH.read_text("utf-8").split("\n")}
    with pytest.raises(CommandError, match=r"merged.*restore the whole file"):
        recorded_sources()
    record_rules(OURS)
    assert recorded_sources() == OURS
