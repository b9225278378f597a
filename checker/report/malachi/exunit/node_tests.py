"""The files that `findings --exunit` writes into a checkout of Malachi.

Each file begins with a digest of the rest. So a later run can tell a file that it may replace from
one that somebody has edited.
"""

from collections.abc import Iterable
from hashlib import sha256
from importlib.resources import files
from string import Template
from textwrap import fill, indent

from malachi_model.checker.bugs.bugs import Bug

FOLDER = files("malachi_model.checker.report.malachi.exunit")
BODIES = FOLDER / "tests_of_bugs"
HELPERS = ("findings_helper.exs", "rig_helper.exs")
SKIPPED = "skipped.txt"
TEST = Template('''\
# $title.
Code.require_file("findings_helper.exs", __DIR__)

if Findings.asked_for?("$bug", __ENV__.file) do
  defmodule Findings.${module}Test do
    use ExUnit.Case, async: false
    import Findings.Rig

    @moduletag finding: "$bug", timeout: 300_000, skip: Findings.skip("$bug", __ENV__.file)
    @harm ~S"""
$harm
    """

$body  end
end
''')


def has_node_test(bug: Bug) -> bool:
    """Return whether we have a test of a bug on whole nodes."""
    return (BODIES / f"{bug.name}.exs").is_file()


def node_test_name(bug: Bug) -> str:
    """Return the name of the file with a bug's tests."""
    return f"{bug.name.replace('-', '_')}_test.exs"


def node_test_body(bug: Bug) -> str:
    """Return a bug's tests, without the module around them."""
    return (BODIES / f"{bug.name}.exs").read_text("utf-8")


def node_test_commands(bug: Bug) -> list[str]:
    """Return the commands that write a bug's tests and run them."""
    return [
        f"malachi-model findings {bug.name} --exunit test/holes",
        f"mix test test/holes/{node_test_name(bug)}",
    ]


def node_test_in_words(bug: Bug) -> str:
    """Return a sentence on how to run a bug's tests, or that it has none."""
    if not has_node_test(bug):
        return "We have no ExUnit test for it. A regression test has to perform the numbered steps."
    write, run = node_test_commands(bug)
    return f"`{write}` writes a test of whole nodes with its control, and `{run}` runs them."


def tested_changes(fixed: Iterable[Bug]) -> set[str]:
    """Return those of some fixed bugs that have a test, and each repair that closes one alone."""
    tested = [*filter(has_node_test, fixed)]
    return {bug.name for bug in tested} | {it.repairs[0] for it in tested if len(it.repairs) == 1}


def node_test_files(bugs: Iterable[Bug], skipped: Iterable[Bug]) -> dict[str, str]:
    """Return by name the files for the tests of `bugs`, with a list of those to skip."""
    texts = {name: (FOLDER / name).read_text("utf-8") for name in HELPERS}
    texts |= {node_test_name(bug): _test_file(bug) for bug in bugs}
    texts[SKIPPED] = "# The bugs whose tests are skipped, because `fixed` leaves them open.\n"
    texts[SKIPPED] += "".join(f"{bug.name}\n" for bug in skipped)
    return {name: stamped(text) for name, text in texts.items()}


def _test_file(bug: Bug) -> str:
    margin = " " * 4
    return TEST.substitute(
        title=bug.title,
        bug=bug.name,
        module=bug.name.title().replace("-", ""),
        harm=indent(fill(bug.seen_as, 100), margin),
        body=indent(node_test_body(bug), margin),
    )


def stamped(text: str) -> str:
    """Return a text with a first line that has its digest."""
    digest = sha256(text.encode()).hexdigest()[:16]
    return f"# Written by `malachi-model findings --exunit`, which keeps edits ({digest}).\n{text}"


def is_unedited(text: str) -> bool:
    """Return whether a text is as some version of `findings --exunit` wrote it."""
    return text == stamped(text.partition("\n")[2])
