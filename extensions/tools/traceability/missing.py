"""Lists what a new rule, call, act or promise still lacks, each with the file to edit."""

import re
from collections.abc import Collection, Iterator
from pathlib import Path

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.conform.frontend.scenarios.random_values import ARGUMENTS, DRAWN
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.model.malachi.cluster.acts.scripts import LINE, kinds_of_acts
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.scopes.naming import settings_named
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.report.common.endings import exit_code_for_gaps
from malachi_model.checker.report.lookup.citations import ROOT, require_checkout
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import say
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.tools.traceability.rule_links import spec_rule_rows, unmentioned_names

NAMED_IN: tuple[tuple[Collection[str], str, str], ...] = (
    (CALLS, "docs/reference/calls.md", "a row"),
    (CALLS.keys() - {"domain_violations_over"}, "checker/conform/suites/*.toml", "a scenario"),
    (CALLS, "checker/conform/adapters/elixir/runtime/calls.ex", "a handler"),
    (INVARIANTS, "tests/support/pages/guarantee_rows.toml", "a row"),
    (INVARIANTS, "tests/support/invariants/cases_harm.py", "answers for which it holds and fails"),
    (
        INVARIANTS,
        "checker/model/scopes/defect_harms.toml",
        "a defect that breaks it, under `witness`",
    ),
)
"""Names, the files of which one has to mention each name, and what to add there."""


def missing_mentions(root: Path) -> Iterator[str]:
    """Yield a line for each call or promise that is absent from a file that must mention it."""
    for names, files, part in NAMED_IN:
        words = {
            it
            for file in root.glob(files)
            for it in re.findall(r"\w+", file.read_text("utf-8-sig"))
        }
        yield from (f"{name}: add {part} in {files}" for name in names if name not in words)


def missing_draws() -> Iterator[str]:
    """Yield a line for each argument of a call for which random scenarios cannot draw a value."""
    # `DRAWN` has the calls that are drawn as a whole. For the others, `ARGUMENTS` has a generator
    # for each argument's name.
    for name in sorted(CALLS.keys() - DRAWN.keys() - {"open"}):
        for each in sorted(CALLS[name].arguments.keys() - ARGUMENTS.keys()):
            file = "checker/conform/frontend/scenarios/arguments.py"
            yield f"{name}: add a way to draw `{each}` in {file}"


def missing_rows_of_acts(root: Path) -> Iterator[str]:
    """Yield a line for each act of which the manual shows no example."""
    quoted = re.findall(r"`([^`\n]+)`", (root / "docs/scripts.md").read_text("utf-8-sig"))
    shown = [line["act"] for line in map(LINE.fullmatch, quoted) if line]
    for name, act in ACTS.items():
        if not any(re.fullmatch(act.phrase, each) for each in shown):
            yield f"{name}: add a row in docs/scripts.md"


def missing_scopes() -> Iterator[str]:
    """Yield a line for each kind of act that the default scopes, or the repaired ones, lack."""
    default = (each for each in SCOPES if each.level is Level.QUICK)
    repaired = (each for each in SCOPES if parse_name(each.name).repairs)
    for name, scopes in (("open-NAME", default), ("open-NAME-repaired", repaired)):
        all_settings = (settings_named(each.name) for each in scopes)
        # `anytime` has the kinds of acts that an open search may choose at any step.
        named = {kind for it in all_settings if it for kind in it.script.anytime}
        for kind in (each for each in kinds_of_acts() if each not in named):
            yield f"{kind}: add a scope {name} with it in checker/model/scopes/scopes.toml"


def report_missing(root: Path = ROOT) -> Exit:
    """Print what each rule, call, act or promise still lacks, and return the exit code."""
    require_checkout("spec --missing", root)
    rows = spec_rule_rows(root)
    lines = [
        *(link for row in rows for link in row.missing_links()),
        *unmentioned_names(tuple(row.spec_rule for row in rows)),
        *missing_mentions(root),
        *missing_draws(),
        *missing_rows_of_acts(root),
        *missing_scopes(),
    ]
    say("\n".join([*sorted(lines), f"{counted(len(lines), 'part')} missing"]))
    return exit_code_for_gaps(lines, len(rows), "rule")
