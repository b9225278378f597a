"""The proofs in a copy of the checkout whose rules are edited.

`copy.with_first_line(file, function, line)` returns the file's text with a new first line in that
function. A *pinned* patch is applied to the rules for which it was written.
"""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest

from malachi_model.checker.support.exits import Exit
from testbed.checkouts import ROOT, Checkout
from testbed.outcomes import PROVE, verdict_of
from testbed.pinned_patches import DESIGN_CHANGES, LOSSY_EDITS, patched

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("git"), reason="git is not installed"),
]
STORE = "reference/target/store.py"
GUARANTEES = "extensions/target/model/invariants/guarantees.py"
GUIDE = (ROOT / "extensions/target/docs/prove-a-change.md").read_text("utf-8")


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    """A temporary copy of the project, whose files a test may edit."""
    return Checkout(tmp_path_factory.mktemp("proofs"))


def news_after_edit(copy):
    """Repeat the proof for the edits in the copied project, and return the result as JSON."""
    program = (
        "import json; from malachi_model.checker.prove.reports import after_edit;"
        "print(json.dumps(after_edit.proof_after_edit(1)._asdict()))"
    )
    variables = os.environ | copy.variables
    return json.loads(subprocess.check_output([sys.executable, "-c", program], env=variables))


def test_an_edit_that_loses_records_is_refuted(copy):
    with patched(copy, LOSSY_EDITS / "leader-only-field.patch"):
        verdict, reason = verdict_of(copy.run(*PROVE, "--edited"))

    assert verdict == "refuted", reason


@pytest.mark.long
@pytest.mark.early
def test_a_correct_new_message_is_proved_with_no_edit_of_the_checker(copy):
    """This is also the control for the patches in `LOSSY_EDITS`, which are for the same rules.

    If the prover refuted or doubted those rules without any harmful patch, their tests would show
    nothing.
    """
    patch = DESIGN_CHANGES / "correct-new-message.patch"
    with patched(copy, patch):
        verdict, reason = verdict_of(copy.run(*PROVE), patch)

    assert verdict == "proved", reason


@pytest.mark.long
def test_the_rules_of_a_pinned_patch_are_held_to_the_guarantees_of_their_own_revision(copy):
    """The patch is for an older vnode, which assumes more of `Expire` than revision 3 guarantees.

    Its step is proved only if the older guarantee is used with it.
    """
    with patched(copy, DESIGN_CHANGES / "correct-new-message.patch"):
        done = copy.run(*PROVE, "vnode", "Expire", "--runs", "0")

    (step,) = (it for it in json.loads(done.stdout)["steps"] if it["step"] == "a vnode gets Expire")
    assert step["laws"]
    assert not step["unknown"]
    assert not any(invariant["refuted"] for invariant in step["laws"])


@pytest.mark.long
def test_a_harmless_edit_is_still_proved_by_the_obligations_that_run_it(copy):
    """A no-op is added to `locate`, so only the step that calls it is proved again."""
    with copy.edited(STORE, copy.with_first_line(STORE, "locate", "_ = frontend")):
        result = news_after_edit(copy)

    assert (result["verdict"], result["held"]) == ("proved", ["a store gets Locate"])


def test_a_branch_that_no_path_takes_and_a_new_use_of_a_bound_leave_the_proof_undecided(copy):
    """The new line gives the proof two reasons for doubt, and both are reported.

    No input has the topic "scratch", and a slice may behave differently on collections larger than
    the proof tries.
    """
    line = "if message.segment.id.range_id.topic == 'scratch': return ()[1:]"
    with copy.edited(STORE, copy.with_first_line(STORE, "locate", line)):
        result = news_after_edit(copy)

    assert result["verdict"] == "unknown"
    assert re.search(rf"{STORE}:\d+: no path takes .*'scratch'` is true", result["lines"][1])
    assert any("beyond the bounds: target.store.locate" in line for line in result["lines"])


def test_a_part_of_the_proof_names_the_edited_branches_that_it_has_not_reached(copy):
    """Edit two functions, but prove only the step for `Locate`.

    That step holds, and the report lists the unreached code of both edits.
    """
    line = "if message.segment.id.range_id.topic == 'scratch': return ()"
    text = copy.with_first_line(STORE, "locate", line)
    # The second edit is in code that only other obligations run.
    fence = "return fence(store, "
    assert fence in text
    with copy.edited(STORE, text.replace(fence, "return fence(*[store], ", 1)):
        done = copy.run("prove", "--protocol", "target", "store", "Locate", "--runs", "0")

    unreached = re.findall(rf"(?m)^not proved: an edited branch: {STORE}:\d+ in (.*)", done.stdout)
    assert done.returncode == Exit.UNDETERMINED
    assert any(re.match(r"locate: .*'scratch'` was never true", each) for each in unreached)
    assert any(not each.startswith("locate") for each in unreached)
    assert "the chosen obligation holds" in done.stdout
    assert "\nNot checked: an edited branch (" in done.stdout


def test_an_older_proof_names_an_edited_branch_that_no_path_takes(copy):
    """The proof of Malachi's documented protocol reports unreached edits too.

    `record_seal` gets a condition that is never true. The program proves one recording step, and
    prints the extra result that `with_untried_edits` appends.
    """
    rolling, line = "reference/rolling.py", "if front is None: return ()"
    program = """
from malachi_model.checker.prove.reports.obligation_runs import with_untried_edits
from malachi_model.checker.prove.proof_run import Proofs, ProofSetup
asked = ProofSetup(segments=1, repairs=())
proofs, step = Proofs(asked, asked.rules(None)), "a fence is recorded"
proofs.prove_and_cache(step)[0]
print(with_untried_edits([proofs.cached_result(step)])[1]["unknown"])
"""
    with copy.edited(rolling, copy.with_first_line(rolling, "record_seal", line)):
        variables = os.environ | copy.variables
        said = subprocess.check_output([sys.executable, "-c", program], env=variables, text=True)

    assert re.match(rf"{rolling}:\d+ in record_seal: .*`front is None` was never true", said)


@pytest.mark.long
@pytest.mark.early
def test_the_change_of_the_guide_is_refuted_until_it_has_its_guarantee(copy, tmp_path):
    """Follow the guide, whose first diff adds the message `Purge`.

    The proof fails with the text that the guide shows. The second diff states what that message
    guarantees, and then the proof holds.
    """
    roles, guarantee = re.findall(r"(?s)```diff\n(.*?)```", GUIDE)
    (tmp_path / "roles.patch").write_text(roles)
    with (
        patched(copy, tmp_path / "roles.patch"),
        copy.edited(GUARANTEES, (copy.root / GUARANTEES).read_text("utf-8")),
    ):
        before = copy.run("prove", "--protocol", "target", "--edited", "--runs", "2", "--jobs", "1")
        command = ["git", "apply"]
        subprocess.run(command, input=guarantee, text=True, cwd=copy.root, check=True)
        after = copy.run("prove", "--protocol", "target", "--jobs", "1", "--assume-uniform")

    assert before.returncode == Exit.BROKEN
    assert before.stdout.startswith(re.search(r"(?s)```text\n(.*?)```", GUIDE)[1])
    assert "No harm in 2 random runs" in before.stdout
    assert "\nPASS: " in after.stdout
