"""Ways to bring each proof to each verdict. Most prove one obligation, which keeps them short."""

from functools import cache

from malachi_model.checker.commands.core import prove
from malachi_model.checker.prove.reports import inductive as reports
from malachi_model.checker.prove.reports import obligation_runs
from malachi_model.extensions.archive.prove import command as archived
from tests.commands.verdicts.example import Example

TARGET = ["--protocol=target", "--jobs=1", "--runs=0"]
SMALL = ["--segments=1", "--jobs=1"]
LATCH = "a_latch_names_the_end_of_its_log"


def authoritative(*arguments):
    """The setup of a proof in authoritative mode, reduced to one obligation for speed."""
    prove_once = cache(obligation_runs.prove_all)  # for all formats

    def prepare(_folder, monkeypatch):
        monkeypatch.setattr(archived, "prove_all", prove_once)
        monkeypatch.setattr(archived, "obligations", lambda *_: ["f1/s0 closes"])
        return [*SMALL, *arguments]

    return prepare


def raft(step, *arguments):
    """The setup of a proof in raft mode, reduced to one step for speed."""
    prove_once = cache(obligation_runs.prove_all)  # for all formats

    def prepare(_folder, monkeypatch):
        monkeypatch.setattr(prove, "prove_all", prove_once)
        monkeypatch.setattr(obligation_runs, "STEPS", [step])
        monkeypatch.setattr(reports, "PARTS", ())  # one step does not touch all invariants
        return [*SMALL, *arguments]

    return prepare


EXAMPLES = [
    Example("prove", "an invariant is kept", 0, authoritative(LATCH), "keeps 1 invariant"),
    Example(
        "prove",
        "an assumption is missing",
        1,
        authoritative("--without", LATCH, "--max-states=1"),
        "f1/s0 closes: a counterexample violates",
    ),
    Example(
        "prove",
        "the repaired protocol",
        0,
        raft("a broker restarts", "--repaired"),
        "(repaired protocol, mode raft; ",
    ),
    Example(
        "prove",
        "a repair is missing",
        1,
        raft("a copy is removed", "--repaired", "--without=keep-latch"),
        "repaired protocol without keep-latch",
    ),
    Example("prove", "a part holds", 3, [*TARGET, "Probe"], "(partial proof)"),
    Example(
        "prove",
        "a defect of the target",
        1,
        [*TARGET, "--defect=T05", "store", "Append"],
        "target protocol with the defect T05",
    ),
]
