"""Generates the files of `findings --exunit`: a test file for each bug, and `holes_helper.exs`."""

from collections.abc import Iterator, Mapping, Sequence
from importlib.resources import files
from textwrap import indent, wrap

from malachi_model.checker.model.malachi.bugs.bugs import RANKED_PROTOCOL_BUGS
from malachi_model.checker.model.malachi.bugs.protocol_bugs import ProtocolBug, repair_in_words
from malachi_model.checker.model.malachi.bugs.today import STATUSES, Status
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.report.malachi.exunit.elixir_steps import body_lines, elixir_term
from malachi_model.checker.report.malachi.exunit.todays_runs import HarmfulRun
from malachi_model.checker.report.malachi.exunit.version_guard import with_version_guard

HELPER = "holes_helper.exs"
FIXED_HELPER = "fixed_helper.exs"
WIDTH = 98
"""The maximum line length of the generated Elixir, which is that of `mix format`."""
SEEN_AS = {each.name: each.seen_as for each in COUNTEREXAMPLES}
IMITATED = {
    "recover-with-refresh": "BrokerServer",
    "fence-primary": "the heal coordinator",
    "keep-latch": "the stores",
    "write-back": "BrokerServer",
    "confirm-end": "BrokerServer",
}
"""Maps each fix that `holes_helper.exs` can switch on to the Malachi code that needs it.

These fixes belong in code that the helper only imitates, such as `BrokerServer`.
"""


def exunit_files(runs: Mapping[str, HarmfulRun]) -> dict[str, str]:
    """Return the text of each generated ExUnit file, by file name.

    `runs` holds the shortest run of each counterexample that has a `promise` in its bug's file.
    """
    found = {
        f"{bug.name.replace('-', '_')}_test.exs": _test_file_text(bug, tested)
        for bug in RANKED_PROTOCOL_BUGS
        if (tested := [(STATUSES[each], runs[each]) for each in bug.variants if each in runs])
    }
    helper = files(__package__).joinpath(HELPER).read_text("utf-8")
    return found | {HELPER: with_version_guard(helper, HELPER, "Broker")}


def _test_file_text(bug: ProtocolBug, tested: Sequence[tuple[Status, HarmfulRun]]) -> str:
    module = bug.name.title().replace("-", "")
    origin = (
        "Written by `malachi-model findings --exunit`. Each test fails while Malachi has its bug,"
        " and passes once the bug is fixed."
    )
    lines = [
        *_comment_lines(0, f"{bug.title}.", origin),
        f'Code.require_file("{HELPER}", __DIR__)',
        f'Code.require_file("{FIXED_HELPER}", __DIR__)',
        "",
        f"defmodule Malachi.Holes.{module}Test do",
        "  use ExUnit.Case, async: true",
        "",
        "  import Malachi.Holes",
        *(line for status, run in tested for line in ("", *_test_lines(bug, status, run))),
        "end",
    ]
    return "\n".join(lines) + "\n"


def _test_lines(bug: ProtocolBug, status: Status, run: HarmfulRun) -> Iterator[str]:
    """Yield one counterexample's ExUnit test, after a comment on its symptom and its repairs."""
    note = f"It is {status.in_words}. More: `malachi-model findings {status.counterexample}`."
    repairs = (f"Repair {repair_in_words(each)}" for each in status.repairs)
    said = [f"A user sees: {SEEN_AS[status.counterexample]}.", note, *repairs]
    if status.switch:
        fix = "That fix" if status.switch in status.repairs else "Another fix"
        said.append(
            f"{fix} lies in {IMITATED[status.switch]}, which {HELPER} imitates, so this test"
            f' cannot see it. Once it is made, turn on the switch "{status.switch}" there.'
        )
    yield from _comment_lines(2, *said)
    yield f"  @tag skip: Malachi.Holes.Fixed.skip?({elixir_term(status.counterexample)})"
    yield from exunit_test(status, run, bug.name)


def exunit_test(status: Status, run: HarmfulRun, bug: str) -> Iterator[str]:
    """Yield one counterexample's ExUnit test with its tag, indented as in a module."""
    yield f"  @tag finding: {elixir_term(status.counterexample)}"
    yield f"  test {elixir_term(status.promise)} do"
    lines = list(body_lines(run, bug))
    # Drop an empty line at the start, and one that follows another.
    for line, before in zip(lines, ["", *lines], strict=False):
        if line or before:
            yield indent(line, "    ")
    yield "  end"


def _comment_lines(depth: int, *paragraphs: str) -> Iterator[str]:
    """Yield paragraphs as a wrapped Elixir comment, indented by `depth`."""
    mark = f"{' ' * depth}# "
    for at, each in enumerate(paragraphs):
        yield from [mark.rstrip()] if at else ()
        yield from (mark + line for line in wrap(each, WIDTH - len(mark), break_on_hyphens=False))
