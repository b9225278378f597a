"""What others put into their CI: the action of GitHub and the container file do what they say."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from shutil import copytree, ignore_patterns

import pytest
import yaml
from markdown_it import MarkdownIt

from malachi_model.extensions.target.roles.under_test.skeleton import role_skeleton
from testbed.checkouts import commit_all

ROOT = Path(__file__).resolve().parents[2]
ACTION = yaml.safe_load((ROOT / "action.yml").read_text("utf-8"))
LENGTH = "length = Count(end_offset - start)"
"""The line that `record_seal` takes a segment's length by."""
LEFT_OUT = ignore_patterns(".*", "__pycache__", "tests", "diagrams")


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A pull request as GitHub checks it out: a shallow merge.

    It has one rule that is wrong, and a new constant beside the invariants.
    """
    folder = tmp_path_factory.mktemp("action")
    origin, clone = copytree(ROOT, folder / "origin", ignore=LEFT_OUT), folder / "source"
    commit_all(origin)
    git(origin, "checkout -qB trunk", "checkout -qb edit")
    rolling = origin / "reference" / "rolling.py"
    text = rolling.read_text("utf-8")
    assert LENGTH in text
    rolling.write_text(text.replace(LENGTH, f"{LENGTH[:-1]} + 1)"), "utf-8")
    with (origin / "spec" / "laws" / "rolling.py").open("a", encoding="utf-8") as invariants:
        invariants.write("\n\nSLACK = 1\n")
    git(origin, "commit -qam Edit", "checkout -q --detach trunk", "merge -q --no-ff -m Merge edit")
    git(origin, "update-ref refs/pull/1/merge HEAD", "checkout -q trunk")
    clone.mkdir()
    git(clone, "init -q", f"remote add origin {origin.as_uri()}")
    git(clone, "fetch -q --depth=1 origin refs/pull/1/merge", "checkout -q FETCH_HEAD")
    return clone


def git(folder, *commands):
    """Run git with a test identity and without signing."""
    settings = "-c user.name=test -c user.email=test@example.org -c commit.gpgsign=false"
    for each in commands:
        subprocess.run(["git", *f"{settings} {each}".split()], cwd=folder, check=True)


def shell_steps() -> list[dict]:
    """The steps of the action that run in a shell."""
    return [step for step in ACTION["runs"]["steps"] if "run" in step]


def variables_of(step, inputs, index=0, total=1):
    """The variables of a step, with the values that a runner gives its expressions."""
    inputs = {name: declared["default"] for name, declared in ACTION["inputs"].items()} | inputs
    known = {f"inputs.{name}": value for name, value in inputs.items()} | {
        "steps.python.outputs.python-path": sys.executable,
        "steps.names.outputs.libraries": "",
        "github.job": "broker",
        "strategy.job-index": str(index),
        "strategy.job-total": str(total),
    }
    return {
        name: re.sub(r"\$\{\{ (\S+) \}\}", lambda found: known[found[1]], value)
        for name, value in step.get("env", {}).items()
    }


def test_the_action_leaves_the_python_of_the_job_alone():
    (setup,) = (each for each in ACTION["runs"]["steps"] if "setup-python" in each.get("uses", ""))

    assert setup["with"]["update-environment"] is False
    assert not any(re.search("python3|GITHUB_(PATH|ENV)", each["run"]) for each in shell_steps())


@pytest.mark.parametrize(
    ("index", "total", "name"), [(0, 1, "kept"), (0, 2, "kept-broker-0"), (1, 2, "kept-broker-1")]
)
def test_each_job_of_a_matrix_has_its_own_artifact(index, total, name, tmp_path):
    """The action's first shell step names the artifact.

    In a matrix, it appends the job's name and index.
    """
    outputs = outputs_of_first_step(tmp_path, {"artifact": "kept"}, index, total)

    assert outputs["artifact"] == name
    assert outputs["spare"].startswith(f"{name}-")


def outputs_of_first_step(folder, inputs, index=0, total=1, **variables):
    step, output = shell_steps()[0], folder / "output"
    runner = {"GITHUB_ACTION_PATH": str(ROOT), "GITHUB_OUTPUT": str(output)}
    subprocess.run(
        ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", step["run"]],
        env=os.environ | runner | variables_of(step, inputs, index, total) | variables,
        check=True,
    )
    return dict(line.split("=", 1) for line in output.read_text().splitlines())


def test_two_commands_of_one_job_save_their_caches_under_two_keys(tmp_path):
    first = outputs_of_first_step(tmp_path, {"command": "conform run"})
    second = outputs_of_first_step(tmp_path, {"command": "check"})

    assert first["job"] != second["job"]


def test_the_action_adds_the_library_of_its_python_only_if_that_needs_it(tmp_path):
    """The script starts only with its library on the path, like GitHub's Python in a container."""
    moved = tmp_path / "bin/python"
    moved.parent.mkdir()
    moved.write_text(
        f'#!/bin/bash\n[[ $LD_LIBRARY_PATH == "{tmp_path}"/lib:* ]] && "{sys.executable}" "$@"\n'
    )
    moved.chmod(0o755)

    plain = outputs_of_first_step(tmp_path, {}, LD_LIBRARY_PATH="/own")
    in_container = outputs_of_first_step(tmp_path, {}, LD_LIBRARY_PATH="/own", PYTHON=str(moved))

    assert (plain["libraries"], in_container["libraries"]) == ("/own", f"{tmp_path}/lib:/own")
    for step in shell_steps():
        if "malachi-model/bin/" in step["run"]:
            assert step["env"]["LD_LIBRARY_PATH"] == "${{ steps.names.outputs.libraries }}"


@pytest.mark.slow
def test_the_action_marks_a_broken_invariant_at_its_place(source: Path, tmp_path: Path) -> None:
    """The test runs the action's shell steps on the pull request `source`, as GitHub's runner
    would.

    They must fail, annotate the wrong rule, and name both edits in the summary and the JUnit file.
    """
    inputs = {"arguments": "roll 'fencecore-1-1-1'"}
    home, temporary = tmp_path / "home", tmp_path / "runner"
    for each in (home, temporary):
        each.mkdir()
    environment = {
        name: value
        for name, value in os.environ.items()
        if name.startswith(("PIP_", "SSL_", "LANG", "LC_")) or name.lower().endswith("_proxy")
    } | {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PIP_COMPILE": "0",  # Python compiles the few modules that the command imports
        "HOME": str(home),
        "RUNNER_TEMP": str(temporary),
        "GITHUB_ACTIONS": "true",
        "GITHUB_ACTION_PATH": str(source),
        "GITHUB_BASE_REF": "trunk",
        "GITHUB_OUTPUT": str(tmp_path / "output"),
        "GITHUB_STEP_SUMMARY": str(tmp_path / "summary.md"),
    }
    for step in shell_steps():
        done = subprocess.run(
            ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", step["run"]],
            cwd=source,
            env=environment | variables_of(step, inputs),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=900,
            check=False,
        )
        last = done
        if done.returncode != 0:
            break

    assert last.returncode == 1, last.stdout
    assert "::error file=reference/rolling.py,line=" in last.stdout
    assert "a_sealed_length_is_what_closing_answered" in (tmp_path / "summary.md").read_text()
    assert "title=Edited%3A record_seal::" in last.stdout
    for report in (tmp_path / "summary.md", temporary / "malachi-reports" / "junit.xml"):
        said = report.read_text().replace("\\_", "_")
        assert "since the rules were recorded: record_seal" in said
        assert "since origin/trunk: SLACK" in said
    assert re.search(r"^hash=[0-9a-f]{16}$", (tmp_path / "output").read_text(), re.MULTILINE)


def last_step(folder, ended=0, script="printf '%s\\n' \"$@\"", **given):
    """Run the step `Run` with a script for the program, which then exits with `ended`."""
    program = folder / "malachi-model" / "bin" / "malachi-model"
    program.parent.mkdir(parents=True)
    program.write_text(f"#!/bin/sh\n{script}\nexit {ended}\n")
    program.chmod(0o755)
    inputs = {"COMMAND": "conform run", "ARGUMENTS": "", "ACCEPT": ""} | given
    runner = {"RUNNER_TEMP": str(folder), "GITHUB_STEP_SUMMARY": "summary.md"}
    return subprocess.run(
        ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", shell_steps()[-1]["run"]],
        cwd=folder,
        env=os.environ | inputs | runner,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "code", "words"),
    [
        ("-m malachi_model.checker conform serve --role store", 0, "PASS: the store follows"),
        ("store.py", 1, "This violates TGT-1"),
        ("-c 'input(); exit(\"<b>gone\")'", 2, "ended with exit code 1"),
    ],
    ids=["passes", "fails", "dies"],
)
def test_the_action_tests_a_role(program, code, words, tmp_path):
    """The store under test is the reference, an unfinished skeleton, or a program that dies.

    The last prints an HTML tag, which must stay plain text in the summary.
    """
    python = shlex.quote(sys.executable)
    (tmp_path / "store.py").write_text(role_skeleton("store"), "utf-8")
    (tmp_path / "summary.md").touch()
    arguments = f"--role store --only plain-requests -- {python} {program}"

    done = last_step(
        tmp_path, script=f'exec {python} -m malachi_model.checker "$@"', ARGUMENTS=arguments
    )

    page = (tmp_path / "summary.md").read_text("utf-8")
    junit = (tmp_path / "malachi-reports" / "junit.xml").read_text("utf-8")
    assert done.returncode == code, done.stderr
    verdict = ("PASS", "FAIL", "nothing was tested")[code]
    assert page.startswith(f"## Conformance: {verdict}")
    assert words in page
    assert "<b>" not in MarkdownIt().render(page)
    assert ("did not start" if code == 2 else 'name="plain-requests"') in junit


@pytest.mark.slow
def test_the_action_runs_a_proof(tmp_path):
    """One obligation alone leaves the theorem undecided."""
    script = f'exec {shlex.quote(sys.executable)} -m malachi_model.checker "$@"'
    arguments = "--protocol target --jobs 1 --runs 0 Joined"

    done = last_step(tmp_path, script=script, COMMAND="prove", ARGUMENTS=arguments)

    assert done.returncode == 3, done.stderr
    assert (tmp_path / "summary.md").read_text("utf-8").startswith("## Proof: UNDECIDED")
    assert "partial proof" in (tmp_path / "malachi-reports/junit.xml").read_text("utf-8")


@pytest.mark.parametrize(
    ("accept", "ended", "code"),
    [
        *(("", 0, 0), ("", 3, 3), ("3", 3, 0), ("3", 1, 1), ("3", 70, 70), ("3 5", 5, 0)),
        *(("3, 4", 3, 0), ("3,4", 4, 0), ("3\n4\n", 3, 0), ("[3, 4]", 4, 0), ("13, 34", 3, 3)),
    ],
)
def test_the_action_accepts_the_exit_codes_that_it_is_told(accept, ended, code, tmp_path):
    """The program exits with `ended`. The step turns that into 0 if the input `accept` lists it."""
    done = last_step(tmp_path, ended, ACCEPT=accept)

    assert done.returncode == code
    assert (f"ended with {ended}" in done.stdout) == (code != 0)


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("--deep # nightly", ["--deep"]),
        ("# it's (all) off", []),
        ("roll # first\n'a # b'\n", ["roll", "a # b"]),
        ("roll \\\n  faults", ["roll", "faults"]),
    ],
)
def test_the_action_splits_its_inputs_as_a_shell_does(arguments, words, tmp_path):
    """The fake program prints its arguments.

    The user's come after the action's own, which end with summary.md.
    """
    done = last_step(tmp_path, COMMAND="check # as before", ARGUMENTS=arguments)

    given = done.stdout.splitlines()
    assert (done.returncode, given[:2]) == (0, ["check", "--junit"])
    assert given[given.index("summary.md") + 1 :] == words


@pytest.mark.parametrize(
    ("name", "value"),
    [("ARGUMENTS", "'roll"), ("ARGUMENTS", "a (b)"), ("COMMAND", "a; b"), ("ACCEPT", "3-5")],
)
def test_the_action_names_an_input_that_it_cannot_read_and_runs_nothing(name, value, tmp_path):
    done = last_step(tmp_path, **{name: value})

    (line,) = (done.stdout + done.stderr).splitlines()
    assert done.returncode == 2
    assert line.startswith("::error::")
    assert f"'{name.lower()}'" in line


@pytest.mark.slow
@pytest.mark.skipif(
    shutil.which("actionlint") is None, reason="actionlint is not installed: see .ci/run"
)
def test_actionlint_finds_nothing_in_the_action_and_in_the_workflows_of_the_manual(
    tmp_path: Path,
) -> None:
    workflows = tmp_path / ".github" / "workflows"
    workflows.mkdir(parents=True)
    (tmp_path / "action.yml").write_text((ROOT / "action.yml").read_text("utf-8"), "utf-8")
    # Steps are checked only in a workflow: here they are those of one that takes the same inputs.
    inputs = {
        name: {"type": "string", "default": each["default"]}
        for name, each in ACTION["inputs"].items()
    }
    steps = {"on": {"workflow_call": {"inputs": inputs}}, "jobs": {"all": {}}}
    steps["jobs"]["all"] = {"runs-on": "ubuntu-latest", "steps": ACTION["runs"]["steps"]}
    (workflows / "steps.yml").write_text(yaml.safe_dump(steps, sort_keys=False), "utf-8")
    page = "".join(each.read_text("utf-8") for each in sorted((ROOT / "docs").rglob("*.md")))
    shown = re.findall(r"^```yaml\n(.*?)^```$", page, re.DOTALL | re.MULTILINE)
    for number, text in enumerate(block for block in shown if block.startswith("- ")):
        job = {"runs-on": "ubuntu-latest", "steps": yaml.safe_load(text)}
        workflow = yaml.safe_dump({"on": "push", "jobs": {"all": job}})
        (workflows / f"shown-{number}.yml").write_text(workflow, "utf-8")
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)

    done = subprocess.run(
        ["actionlint"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )

    assert (done.returncode, done.stdout) == (0, "")


@pytest.mark.long
def test_what_the_container_file_runs_installs_the_command(tmp_path: Path) -> None:
    """No Docker is needed: the RUN lines and the ENTRYPOINT are run in an empty virtual
    environment.
    """
    lines = (ROOT / "Dockerfile").read_text("utf-8").replace("\\\n", " ").splitlines()
    runs = [line.removeprefix("RUN ") for line in lines if line.startswith("RUN ")]
    sources = copytree(ROOT, tmp_path / "source", ignore=LEFT_OUT)
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / "image"], check=True)
    programs = tmp_path / "image" / "bin"
    # Our pip installs into the empty image, and leaves it to Python to compile what is imported.
    pip = shlex.join([sys.executable, "-m", "pip", "--python", str(programs / "python")])
    (programs / "pip").write_text(f'#!/bin/sh\nPIP_COMPILE=0 exec {pip} "$@"\n')
    (programs / "pip").chmod(0o755)
    path = f"{programs}{os.pathsep}{os.environ['PATH']}"
    for command in runs:
        subprocess.run(
            ["bash", "-ec", command.replace("/source", str(sources))],
            env=os.environ | {"PATH": path},
            check=True,
        )

    entry = next(line for line in lines if line.startswith("ENTRYPOINT "))
    (program,) = yaml.safe_load(entry.removeprefix("ENTRYPOINT "))
    done = subprocess.run(
        [programs / program, "check", "fencecore-1-1-1"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert "\nPASS: " in done.stdout


def test_make_check_installs_the_tools_for_development_only_when_tests_need_them(tmp_path):
    """With the lock file as `--constraint`, pip installs only the product.

    As `--requirement`, it installs the tools too. Each must happen once, when a target first needs
    it.
    """
    for name in ("Makefile", "pyproject.toml", "requirements.lock"):
        shutil.copy(ROOT / name, tmp_path)
    python = tmp_path / "python"  # notes what it is asked, and makes a .venv of itself
    python.write_text(
        '#!/bin/sh\necho "$@" >> asked\n[ "$2" != venv ] ||'
        ' { mkdir -p .venv/bin; cp "$0" .venv/bin/python; cp "$0" .venv/bin/malachi-model; }\n'
    )
    python.chmod(0o755)

    def installed_by(target):
        (tmp_path / "asked").write_text("")
        subprocess.run(["make", target, f"PYTHON={python}"], cwd=tmp_path, check=True)
        return re.findall(r"--(\w+) requirements.lock", (tmp_path / "asked").read_text())

    found = [installed_by(each) for each in ("check", "check", "test", "check", "test")]
    assert found == [["constraint"], [], ["requirement"], [], []]
    shutil.rmtree(tmp_path / ".venv")
    assert [installed_by("test"), installed_by("check")] == [["constraint", "requirement"], []]


def test_no_workflow_of_the_manual_is_green_without_a_pass():
    page = (ROOT / "docs/guides/check-malachi-in-ci.md").read_text("utf-8")
    workflows = re.findall(r"(?s)```yaml\n(.*?)```", page)

    assert workflows
    assert not re.search("accept:|continue-on-error", "".join(workflows))
