"""Runs commands on an edited copy of the checkout, and reads their outcomes."""

import json
import os
import subprocess
import sys
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from malachi_model.checker.support.exits import Exit
from testbed.checkouts import COMMAND, ROOT, Checkout
from testbed.pinned_patches import commit_of, edited_names


def result(copy: Checkout, *arguments: str) -> tuple[int, object]:
    """The exit code and the report of a check, without its times."""
    done = copy.run("check", "--format", "json", *arguments)
    return done.returncode, json.loads(
        done.stdout or "{}", object_hook=lambda each: each | {"seconds": 0}
    )


def broken_invariant(copy: Checkout, *command: str) -> str:
    """Run a command on a copy of the source, and return where which invariant breaks, if any."""
    return broken_in(json.loads(copy.run(*command, "--format", "json").stdout or "{}"))


def broken_in(report: dict[str, Any]) -> str:
    """Return where which invariant breaks in a report of `check` or `simulate`, if any."""
    for each in report.get("scopes", [report]):
        if "trace" in each:
            seeds = (it["failing_seed"] for key, it in report.items() if key.endswith("sampled"))
            where = next((f"seed {seed}" for seed in seeds if seed is not None), "") or each["name"]
            return f"{each['trace']['law']['name']} in {where}"
    return ""


def outcome_of(done: subprocess.CompletedProcess[str]) -> tuple[str, str]:
    """Return the outcome of a check, and a few words on its evidence."""
    report = json.loads(done.stdout or "{}")
    if "error" in report or "verdict" not in report:
        return "error", done.stderr.strip().partition("\n")[0]
    edit = report.get("edit", {"outcome": "no edit", "protocols": []})
    runs, mattered = (sum(each[key] for each in edit["protocols"]) for key in ("runs", "mattered"))
    broken = [
        f"{scope['trace']['law']['name']} in {scope['name'][:30]}"
        for scope in report["scopes"]
        if "trace" in scope
    ]
    return edit["outcome"], "; ".join([*broken[:1], f"mattered in {mattered} of {runs} runs"])


PROVE = ("prove", "--protocol", "target", "--jobs", "1", "--format", "json")


def verdict_of(
    done: subprocess.CompletedProcess[str], patch: Path | None = None
) -> tuple[str, str]:
    """Return the verdict of a proof, and its first reason.

    The prover doubts each function that differs from the last proof, which is of today's rules. If
    the rules had a `patch` that is pinned to an earlier commit, that alone would make every verdict
    `unknown`. So only the doubts about the patch's own code count.
    """
    report = json.loads(done.stdout or "{}")
    if "steps" not in report:
        return "error", done.stderr.strip().rpartition("\n")[2]
    steps = report["steps"]
    if patch is not None and commit_of(patch) is not None:
        edited = edited_names(patch)
        steps = [step for step in steps if not _is_about_old_rules(step, edited)]
    reasons = [
        f"{it['step']}: {invariant['law']}"
        for it in steps
        for invariant in it["laws"]
        if invariant["refuted"]
    ]
    reasons += [f"{it['step']}: {it['unknown']}" for it in steps if it["unknown"]]
    if reasons:
        return report["verdict"], reasons[0]
    had_only_other_doubts = report["verdict"] == "unknown" and steps != report["steps"]
    return "proved" if had_only_other_doubts else report["verdict"], f"{len(steps)} obligations"


def _is_about_old_rules(step: Mapping[str, Any], edited: Collection[str]) -> bool:
    """Whether a row of a proof's report is a doubt about code that the patch has not edited."""
    if "definitions" not in step:
        return False
    # `edited` has only top-level names, so a method counts as a part of its class.
    return not any(
        name == top_level or name.startswith(f"{top_level}.")
        for name in step["definitions"]
        for top_level in edited
    )


PATIENT = ("--start-ms", "120000", "--turn-ms", "30000")
"""A busy machine must not catch a defect."""


def failures_of(copy: Checkout, *options: str) -> list[dict[str, Any]]:
    """Serve a copy of the source to the default `conform run`, and return the failing results."""
    variables = [f"{name}={value}" for name, value in copy.variables.items()]
    adapter = ["env", *variables, sys.executable, "-m", "malachi_model.checker.conform"]
    events = copy.root / "events.jsonl"
    command = ["conform", "run", *PATIENT, "--no-shrink", "--no-search", "--events", str(events)]
    done = subprocess.run(
        [*COMMAND, *command, *options, "--", *adapter],
        cwd=copy.root.parent,
        env=os.environ | {"PYTHONPATH": str(ROOT / "src")},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode not in {Exit.OK, Exit.BROKEN}:
        raise SystemExit(f"the run ended with {done.returncode}: {done.stderr or done.stdout}")
    results = map(json.loads, events.read_text("utf-8").splitlines())
    return [each for each in results if each["event"] == "result" and each["outcome"] != "pass"]
