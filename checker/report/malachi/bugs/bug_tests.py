"""Says which test a bug's report offers, and whether that test can see the bug's smallest fix.

A test can see a fix only if it runs the module that the fix changes. There are three kinds of test:

- A file in `exunit/server_tests/` starts Malachi's own `BrokerServer` and stores.
- A test that `findings --exunit` generates runs a few of Malachi's modules, and imitates the rest.
- A conformance scenario calls Malachi's `Broker` through an adapter.
"""

import re
from importlib.resources import files

from malachi_model.checker.model.malachi.bugs.bugs import (
    Bug,
)
from malachi_model.checker.model.malachi.bugs.today import status_of
from malachi_model.checker.report.malachi import exunit
from malachi_model.checker.report.malachi.exunit.version_guard import with_version_guard
from malachi_model.checker.support.inputs import shipped_toml

RUN_BY_SCENARIOS = {"Broker", "ConsumePage", "SegmentRead"}
RUN_BY_GENERATED_TESTS = {*RUN_BY_SCENARIOS, "Metadata", "ReplicatedMetadata"}
TRIED = "It failed at its last assertion without that fix, and passed with it."


def server_test_name(bug: Bug) -> str:
    """Return the file name of a bug's test against Malachi's own servers."""
    return f"{bug.name.replace('-', '_')}_test.exs"


def server_test(bug: Bug) -> str:
    """Return the text of a bug's test against Malachi's own servers, or nothing if it has none."""
    path = files(exunit) / "server_tests" / server_test_name(bug)
    if not path.is_file():
        return ""
    parts = shipped_toml(exunit.__name__, "server_parts.toml")
    own = path.read_text("utf-8").removesuffix("end\n")
    # Elixir warns of a private function that nothing calls.
    helpers = [code for name, code in parts["helpers"].items() if re.search(rf"\b{name}\(", own)]
    with_setup = own.replace('  test "', f'{parts["setup"]}\n  test "', 1)
    source = "\n".join([with_setup, *helpers]) + "end\n"
    return with_version_guard(source, path.name, "BrokerServer")


def reach_of_test(bug: Bug) -> str:
    """Return a paragraph on whether a bug's test can see its smallest fix, and what we tried."""
    module = bug.fix_in.partition(".")[0]
    if bug.tests_a_fixed_part:
        return "Our ExUnit test covers only the part that Malachi has fixed."
    if server_test(bug):
        tried = TRIED if bug.test_has_run else "We have not run it without that fix."
        return f"The test runs Malachi's own `{module}`, so it can see the smallest fix. {tried}"
    # A test is generated for a bug that has a `promise`: the sentence that names that test.
    if bug.protocol_bug and status_of(bug.protocol_bug).promise:
        subject, modules = "The test", RUN_BY_GENERATED_TESTS
    elif bug.scenarios:
        subject, modules = "The conformance test", RUN_BY_SCENARIOS
    else:
        return "We have no ExUnit test for it. A regression test has to perform the numbered steps."
    if module in modules:
        return (
            f"{subject} runs Malachi's own `{module}`, so it can see the smallest fix. We have not"
            " run it with that fix."
        )
    return (
        f"{subject} cannot see the smallest fix, because it only imitates `{module}`. It shows the"
        " bug, but will still fail after that fix. A regression test has to perform the numbered"
        f" steps on the real `{module}`."
    )
