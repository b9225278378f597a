"""Decides which ExUnit tests have to pass with the setting `fixed`, and skips the others.

The choice has a file of its own, so that a maintainer can adapt the tests and still change `fixed`.
"""

import os
from collections.abc import Iterable
from hashlib import md5
from importlib.resources import files
from pathlib import Path
from string import Template
from textwrap import fill, indent

from malachi_model.checker.model.malachi.bugs.bugs import (
    BUGS,
    Bug,
    reachable_counterexamples,
)
from malachi_model.checker.model.malachi.bugs.plan import bugs_closed_by
from malachi_model.checker.model.malachi.bugs.today import STATUSES, Status
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.report.malachi import exunit
from malachi_model.checker.report.malachi.bugs.bug_tests import RUN_BY_GENERATED_TESTS
from malachi_model.checker.report.malachi.exunit.elixir_files import FIXED_HELPER, IMITATED
from malachi_model.checker.report.malachi.exunit.elixir_steps import elixir_term

SERVER = "lib/malachi/broker_server.ex"
OUTDATED = Template("""
path = $path
path = Path.expand(path, __DIR__)
configuration = if File.regular?(path), do: File.read!(path), else: ""

if Base.encode16(:erlang.md5(configuration), case: :lower) != "$digest" do
  defmodule Malachi.Holes.FixedTest do
    use ExUnit.Case

    test "the skipped tests follow the setting `fixed`" do
      flunk("The configuration has changed. Run: malachi-model findings --exunit #{__DIR__}")
    end
  end
end
""")
"""A test that fails once the configuration differs from the one that the choice was made for."""


def tests_of(bug: Bug) -> list[Status]:
    """Return the counterexamples of a bug that have a generated test."""
    reachable = reachable_counterexamples(bug.protocol_bug) if bug.protocol_bug else ()
    return [status for status in reachable if status.promise]


def required_tests(fixed: DeclaredFixes) -> set[str]:
    """Return the counterexamples whose tests the declared fixes have to turn green.

    So have Malachi's own fixes. A fix in code that the tests only imitate turns none green.
    """
    visible = fixed.changes.difference(IMITATED)
    tests = [test for bug in BUGS.values() for test in tests_of(bug)]
    required = [test for test in tests if visible.issuperset(test.repairs)]
    required += (
        test
        for test in tests
        if test.fixed_in and fixed.release.has(test.fixed_in.release) and not test.switch
    )
    for fix in fixed.entries:
        is_advised = fix.bug.name in bugs_closed_by(fix.changes)
        # We assume that a maintainer's own fix is in the same module as our smallest one.
        if not is_advised and fix.bug.fix_in.partition(".")[0] in RUN_BY_GENERATED_TESTS:
            required += (
                test for test in tests_of(fix.bug) if test.counterexample not in fix.leaves
            )
    return {test.counterexample for test in required}


def required_server_tests(fixed: DeclaredFixes, checkout: Path) -> list[Bug]:
    """Return the bugs that the checkout has fixed, and whose test of the servers we have run."""
    if not (checkout / SERVER).is_file():
        return []
    tried = (bug for bug in BUGS.values() if bug.test_has_run)
    return [bug for bug in tried if bug.name in fixed.changes or not bug.is_in(fixed.release)]


def tested_changes(fixed: DeclaredFixes, checkout: Path) -> set[str]:
    """Return the repairs and the bugs for which some test has to pass."""
    required = required_tests(fixed)
    tested = {bug.name for bug in required_server_tests(fixed, checkout)}
    for bug in BUGS.values():
        for test in tests_of(bug):
            if test.counterexample in required:
                tested |= {bug.name, *test.repairs}
    return tested


def fixed_helper(required: Iterable[str], config: Path | None, folder: Path) -> str:
    """Return the file for `folder` that skips all but the required tests of a configuration."""
    tests = {name for name, status in STATUSES.items() if status.promise}
    skipped = " ".join(sorted(tests.difference(required)))
    template = Template(files(exunit).joinpath(FIXED_HELPER).read_text("utf-8"))
    text = template.substitute(skipped=indent(fill(skipped), "    "))
    if config is None or not config.is_file():  # a pipe can be read only once
        return text
    digest = md5(config.read_bytes(), usedforsecurity=False).hexdigest()
    path = elixir_term(os.path.relpath(config, folder))
    return text + OUTDATED.substitute(path=path, digest=digest)
