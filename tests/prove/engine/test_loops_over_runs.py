"""No proof passes a loop that takes one value for many records, and tells those apart."""

import json
import os
import subprocess
import sys

import pytest

from malachi_model.checker.prove.engine.loops import watching_loops
from malachi_model.checker.prove.engine.stand_ins import AnyRun, symbolic_len, tuple_of_runs
from malachi_model.reference.producing import RECORD_OVERHEAD, encoded_size
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Record
from testbed.checkouts import ROOT, Checkout

COUNT = 5
STORE = "reference/store.py"
GROUPING = """
groups = {}
for it in records:
    owner = hash(it.key)
    if owner is None:
        return None
    groups.setdefault(owner, []).append(it)
return [len(tuple(groups[owner])) for owner in sorted(groups)]
"""
UNIFORM = [
    "return sum(encoded_size(it) for it in records)",
    "return sum(map(encoded_size, records))",
    "return len(tuple(it for it in records if it.key is None))",
    "return len(tuple(replace(it, offset=7 + at - 1) for at, it in enumerate(records)))",
    "kept = []\nfor it in records:\n    kept.append(it)\nreturn len(tuple(kept))",
    GROUPING,
]
TELLING_APART = [
    "return sum(1 for it in records)",
    "return max(encoded_size(it) for it in records)",
    "return max(map(encoded_size, records))",
    "return sum(encoded_size(it) + 1 for it in records)",
    "return sum(encoded_size(it) for it in records if encoded_size(it) < 100)",
    "return len(list(records)[:3])",
    "return len([it for it in records][:3])",
    "return len([*zip(records, range(3))])",
    "first, *others = records\nreturn len(others)",
    "return len(tuple(it for it in records if it.offset < 3))",
    "return len(tuple(it for at, it in enumerate(records) if at < 3))",
    "return len(tuple(it for it in records for _ in records))",
    "return tuple(replace(it, offset=at * 2) for at, it in enumerate(records))[-1].offset",
    "return tuple(replace(it, offset=7 - at) for at, it in enumerate(records))[-1].offset",
    "n = 0\nreturn len(tuple(it for it in records if (n := n + 1) < 3))",
    "seen = set()\nreturn len(tuple(it for it in records if not (seen or seen.add(it.key))))",
    "n = 0\nfor it in records:\n    n += 1\nreturn n",
    "kept = []\nfor it in records:\n    kept.append(it)\nreturn kept[-1].offset",
    "kept = []\nfor it in records:\n    kept.append(it)\nreturn it.offset",
    GROUPING.replace("owner is None", "len(groups) > 0"),
    GROUPING.replace("groups[owner]", "groups[owner][:3]"),
    GROUPING.replace("hash(it.key)", "it.offset"),
    GROUPING.replace("hash(it.key)", "owner + 1").replace("groups = {}", "groups, owner = {}, 0"),
]


def outcomes(body, folder):
    """Return the results of a function on a run and on its records, and the doubt about it."""
    file = folder / "probe.py"
    file.write_text("\n    ".join(["def probe(records):", *body.splitlines()]), "utf-8")
    names = {"len": symbolic_len, "tuple": tuple_of_runs, "replace": replace}
    names |= {"__name__": "malachi_model.reference.probe", "encoded_size": encoded_size}
    exec(compile(file.read_text("utf-8"), file, "exec"), names)  # noqa: S102 - the texts above
    real = tuple(Record(None, b"", offset=offset) for offset in range(COUNT))
    run = AnyRun(None, b" " * RECORD_OVERHEAD * (COUNT - 1), offset=0, count=COUNT)
    with watching_loops() as loops:
        try:
            found = names["probe"](tuple_of_runs([run]))
        except TypeError as refusal:
            found = refusal
    return found, names["probe"](real), loops.doubt


@pytest.mark.parametrize("body", UNIFORM)
def test_a_loop_of_a_known_form_does_to_a_run_what_it_does_to_its_records(body, tmp_path):
    found, real, doubt = outcomes(body, tmp_path)

    assert (found, doubt) == (real, None)


@pytest.mark.parametrize("body", TELLING_APART)
def test_a_loop_that_is_wrong_on_a_run_is_doubted_with_its_line(body, tmp_path):
    found, real, doubt = outcomes(body, tmp_path)

    assert found != real
    assert doubt.startswith("reference/probe.py:")


STEPS = """
import json
from malachi_model.checker.prove.contracts.worker import contract_prover
from malachi_model.checker.prove.proof_run import ProofSetup, run_obligation
from malachi_model.reference.repair_table import REPAIRS
repaired, documented = ProofSetup(1, repairs=tuple(REPAIRS)), ProofSetup(1)
results = [
    run_obligation("a batch arrives", repaired, repaired.rules(None)),
    contract_prover("documented", documented, None, notes_calls=False)("a store"),
]
print(json.dumps(results))
"""


def results_after(old, new, script, folder):
    """Return what a script prints about the proofs after an edit of the store."""
    copy, text = Checkout(folder), (ROOT / STORE).read_text("utf-8")
    assert text.count(old) == 1
    with copy.edited(STORE, text.replace(old, new)):
        command = [sys.executable, "-c", script]
        return json.loads(
            subprocess.check_output(command, env=os.environ | copy.variables, cwd=copy.root)
        )


@pytest.mark.slow
def test_no_proof_passes_a_store_that_gives_all_records_of_a_batch_one_offset(tmp_path):
    repaired, contracts = results_after("Offset(log.end + place)", "log.end", STEPS, tmp_path)

    refuted = [it["law"] for it in repaired["laws"] if it["refuted"]]
    assert refuted == ["a_copy_holds_what_the_primary_wrote"]
    assert contracts["unknown"].partition(":")[0] == STORE


READ = """
import json
from malachi_model.checker.prove.repaired.proof import prove_step, rules_with
from malachi_model.reference.repair_table import REPAIRS
print(json.dumps(prove_step("a broker serves a read", rules_with(REPAIRS), 1)))
"""


@pytest.mark.slow
def test_an_edited_read_loop_is_doubted_and_refuted_if_its_pages_have_holes(tmp_path):
    kept = "found.append(record)"

    result = results_after(kept, f"{kept}; offset += len(found)", READ, tmp_path)

    assert result["unknown"].startswith(STORE)
    assert any(it["refuted"] for it in result["laws"])
