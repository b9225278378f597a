"""The README, the guide and `conform init` give Malachi's maintainers one workflow, which works."""

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import yaml

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.plan import FIX_ORDER
from malachi_model.checker.commands.conform.small_commands import WORKFLOW
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.skeletons import CONFIG
from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES
from malachi_model.checker.model.malachi.fixes.fix_options import options_of
from malachi_model.reference.releases import OLDEST
from testbed.elixir import write_checkout

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text("utf-8")
GUIDE = (ROOT / "docs/guides/check-malachi-in-ci.md").read_text("utf-8")
PAGE_OF_FIXES = (ROOT / "docs/reference/fixes.md").read_text("utf-8")
INIT = "conform init --lang elixir"
OUTSIDE_THE_BROKER = (
    "malachi-model findings --exunit test/holes",
    "mix test test/holes",
    "malachi-model check --protocol today",
)
WITH_THE_STAND_IN = (OUTSIDE_THE_BROKER[0], OUTSIDE_THE_BROKER[2])
"""The stand-in has no nodes, so `mix test` passes only while it skips every test."""
OPTIONS = {
    option.passing_entries or (option.entry,): option
    for name in ("counter-off-edge", "empty-before-last", "expired-range", "low-horizon")
    for option in options_of(BUGS[name])
    if option.is_advised or name == "low-horizon"
}
"""Some options that pass, and one that fails alone, by their value of `fixed`."""


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    """The current folder is a Mix project with the stand-in of today's Malachi."""
    monkeypatch.chdir(tmp_path)
    write_checkout(tmp_path)
    return tmp_path


def test_the_readme_the_guide_and_its_ci_step_have_the_commands_that_init_prints(checkout, capsys):
    assert run(INIT.split()) == 0

    choice, _, *printed = capsys.readouterr().out.splitlines()
    commands = "".join(f"{line.strip()}\n" for line in printed)
    python, step = yaml.safe_load(re.search(r"(?s)```yaml\n(.*?)```", GUIDE)[1])
    version = (ROOT / ".python-version").read_text("utf-8").strip()
    assert python["with"] == {"python-version": version}
    assert f"python{version} -m venv" in step["run"]
    assert step["run"].endswith(commands)
    assert "_build" not in step["run"], "Malachi's CI caches that folder"
    for page in (README, GUIDE):
        assert f"`malachi-model {INIT}`" in page
    assert f"`{WORKFLOW[-1]}`" in README
    assert f"```sh\n{commands}```" in GUIDE
    assert "\n".join(OUTSIDE_THE_BROKER) in PAGE_OF_FIXES
    assert 'protocol = "today"' in choice
    assert tomllib.loads((checkout / CONFIG).read_text())["protocol"] == "today"


@pytest.mark.parametrize("instead", ["# def seed_durable(", "def seed_durable_end("])
def test_init_keeps_the_documented_protocol_for_an_older_frontend(instead, checkout, capsys):
    Path("apps/log/lib").mkdir(parents=True)
    source = (checkout / "lib/malachi/broker.ex").rename("apps/log/lib/moved.ex")
    source.write_text(re.sub(r"def\w* seed_durable\(", instead, source.read_text()))

    assert run(INIT.split()) == 0

    assert "lacks seed_durable" in capsys.readouterr().out
    assert "protocol" not in tomllib.loads((checkout / CONFIG).read_text())


def exit_code_of(command):
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = os.environ | {"PATH": path}
    return subprocess.run(command.split(), env=environment, timeout=1200, check=False).returncode


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("mix") is None, reason="elixir is not installed")
def test_only_the_present_source_as_built_for_mix_env_is_tested(checkout, monkeypatch, capsys):
    def report(expected):
        assert (
            run(["conform", "run", "--turn-ms=60000", "--only=heal-a-head-is-sealed"]) == expected
        )
        return "".join(capsys.readouterr())

    monkeypatch.setenv("MIX_ENV", "test")
    assert run(INIT.split()) == exit_code_of("mix compile") == 0
    # The modules of a copy still name the files of the original.
    monkeypatch.chdir(shutil.copytree(checkout, checkout.with_name(f"{checkout.name} [copy]")))
    source = Path("lib/malachi/healing.ex")
    os.utime(source, (2**31, 2**31))
    assert "from _build/test/lib/malachi" in report(0)

    source.write_text(source.read_text().replace("sealed", "closed"))
    os.utime(source, (0, 0))
    assert f"not built from the present {source}" in report(2)
    source.unlink()
    assert f"not built from the present {source}" in report(2)
    monkeypatch.delenv("MIX_ENV")
    assert "MIX_ENV=dev mix compile" in report(2)
    monkeypatch.setenv("MIX_ENV", "")
    assert "MIX_ENV=dev mix compile" in report(2)


@pytest.mark.long
@pytest.mark.skipif(shutil.which("mix") is None, reason="elixir is not installed")
def test_the_workflow_is_green_until_a_fix_is_only_declared(checkout):
    _, conform = WORKFLOW
    assert run(INIT.split()) == 0
    for command in (*WORKFLOW, *OUTSIDE_THE_BROKER):
        assert exit_code_of(command) == 0, command

    config, declared = checkout / CONFIG, json.dumps(FIX_ORDER[2].fixed)
    config.write_text(f"{config.read_text()}fixed = {declared}\n")

    assert exit_code_of(f"{conform} --no-shrink --only repair-*") == 1
    assert exit_code_of("malachi-model check machine --adapter") == 1


@pytest.mark.long
@pytest.mark.skipif(shutil.which("mix") is None, reason="elixir is not installed")
@pytest.mark.parametrize("entries", OPTIONS, ids=lambda entries: OPTIONS[entries].entry)
def test_an_option_that_is_made_and_declared_ends_as_its_report_says(
    entries, checkout, monkeypatch, capsys
):
    """The stand-in makes the changes in `REPAIRS`, except those of servers, which it lacks."""
    option, fixed = OPTIONS[entries], NO_FIXES.on(OLDEST).with_entries(entries)
    monkeypatch.setenv("REPAIRS", ",".join(fixed.changes))
    assert run(INIT.split()) == 0
    assert run(["findings", option.bug.name, "--all"]) == 0
    report = " ".join(capsys.readouterr().out.split())
    config = checkout / CONFIG
    config.write_text(f'{config.read_text()}release = "{OLDEST.version}"\n{fixed.setting}\n')

    commands = (WORKFLOW[0], f"{WORKFLOW[1]} --no-search", *WITH_THE_STAND_IN)
    failing = {command: code for command in commands if (code := exit_code_of(command))}

    if option.passing_entries:
        assert fixed.setting in report
        assert not failing
    else:
        assert f"{option.bug.warning} Alone, it fails `check` on v0.28.3." in report
        assert failing == {commands[-1]: 1}
