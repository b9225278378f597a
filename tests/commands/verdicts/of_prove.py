"""Ways to bring each proof to each verdict. Most prove one obligation, which keeps them short."""

from functools import cache

from malachi_model.checker.commands.core import prove
from malachi_model.checker.prove.reports import inductive as reports
from malachi_model.checker.prove.reports import obligation_runs
from tests.commands.verdicts.example import Example

TARGET = ["--protocol=target", "--jobs=1", "--runs=0"]
SMALL = ["--segments=1", "--jobs=1"]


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
