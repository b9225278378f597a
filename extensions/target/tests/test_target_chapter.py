"""The target's chapter says what the code has: messages, values, states, numbers and pictures."""

import re
from dataclasses import fields
from typing import get_args

import pytest

from extensions.target.tests.support.target_chapter import CHAPTER, derived_files
from malachi_model.checker.bugs.bugs import BUGS, RANKED_PROTOCOL_BUGS
from malachi_model.checker.report.lookup.spec_lookup import find
from malachi_model.extensions.target.model.playing import (
    deadlines,
    liveness,
    liveness_driver,
    liveness_load,
    rounds,
)
from malachi_model.reference.hashing import phash2
from malachi_model.reference.target import messages, values
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.clauses import TARGET, TARGET_PAGES, clauses, page, pages_of

TEXT = "\n".join(map(page, pages_of(TARGET)))


def table(heading):
    """The rows of the table whose first column has this heading, as lists of cells."""
    lines = re.search(rf"(?m)^\| {heading} \|.*\n.*\n((?:\|.*\n)*)", TEXT)[1].splitlines()
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]


def names(cell):
    """The names in backticks in a cell of a Markdown table."""
    return re.findall(r"`([\w-]+)`", cell)


def field_names(kind):
    return [each.name for each in fields(kind) if each.name != "settings"]


def test_the_derived_tables_and_the_pictures_are_current():
    files = derived_files()

    outdated = [path.name for path, text in files.items() if path.read_text("utf-8") != text]

    assert not outdated, "run `make record`"
    shown = set(re.findall(r"pictures/(.*)\)", TEXT))
    assert shown == {path.name for path in files if path.suffix == ".svg"}


def test_each_page_of_the_chapter_is_read_and_its_first_page_links_to_it():
    assert {f"{TARGET}/{path.stem}" for path in CHAPTER.glob("*.md")} == set(TARGET_PAGES)
    assert [name for name in TARGET_PAGES if f"]({name}.md" not in page(TARGET)] == []


def test_the_chapter_and_each_of_its_pages_can_be_looked_up():
    assert find(TARGET).text == TEXT
    assert find("target/closing").text == page("target/closing")
    assert [spec_rule.id for spec_rule in find("target/closing").clauses] == ["TGT-18", "TGT-19"]


@pytest.mark.parametrize("role", [Store, Vnode, Frontend, Coordinator])
def test_each_field_of_a_role_is_listed_as_durable_or_not(role):
    rows = table(f"{role.__name__.lower()}'s field")

    assert [names(row[0])[0] for row in rows] == field_names(role)
    assert tuple(names(row[0])[0] for row in rows if row[1] == "yes") == role.DURABLE


@pytest.mark.parametrize(("heading", "kind"), [("job's field", Job), ("setting", values.Settings)])
def test_each_field_of_a_job_and_each_setting_is_listed(heading, kind):
    listed = [name for row in table(heading) for name in names(row[0])]

    assert sorted(listed) == sorted(field_names(kind))


@pytest.mark.parametrize(
    "kind",
    [
        values.Span,
        values.Segment,
        values.Seal,
        values.Log,
        values.Topic,
        values.Policy,
        values.Membership,
        messages.Place,
        messages.CopyReport,
        messages.Part,
        messages.Successor,
        messages.Obstacle,
    ],
)
def test_a_value_is_listed_with_its_fields(kind):
    listed = {names(row[0])[0]: names(row[1]) for row in table("value")}

    assert listed[kind.__name__] == field_names(kind)


def test_each_operation_is_listed_with_its_fields():
    listed = {name: names(row[1]) for row in table("operation") for name in names(row[0])}

    assert listed == {kind.__name__: field_names(kind) for kind in get_args(messages.Operation)}


def test_each_message_is_named_in_a_rule():
    rules = " ".join(f"{it.sentence} {it.why}" for it in clauses() if it.chapter == TARGET)

    unnamed = {kind.__name__ for kind in get_args(messages.Message)} - set(names(rules))

    assert unnamed == {"Response"}  # the frontend's page begins with it


def test_the_printed_hash_is_the_portable_hash():
    """[PLC-21] People port the chapter's function, and test their port on its table."""
    printed = {}
    exec(re.search(r"(?s)```python\n(.*?)```", page("target/values"))[1], printed)  # noqa: S102 - our own chapter's code
    keys = [bytes(range(256 - length, 256)) for length in range(40)]
    special = {"missing": None, "empty": b""}
    examples = {special.get(key, key.strip("`").encode()): int(it) for key, it in table("key")}

    assert [printed["hash_of"](key) for key in keys] == [phash2(key, 2**32) for key in keys]
    assert examples == {key: phash2(key, 2**32) for key in {*examples, *special.values()}}


def test_the_deadlines_of_liveness_are_those_that_the_checker_enforces():
    assert f"After {liveness_driver.RECOVERY_ROUNDS} rounds" in TEXT
    assert f"`grace` rounds and {deadlines.FIRST_PERIODS} periods" in TEXT
    assert f"at most {deadlines.MOST_PERIODS_AHEAD} periods after" in TEXT
    assert f"A *period* is {deadlines.SHORTEST_PERIOD} rounds" in TEXT
    assert f"`timeout` + {deadlines.BACKLOG_ROUNDS} rounds" in TEXT
    assert f"{rounds.MOST_MESSAGES:,} messages, or {rounds.MESSAGES_PER_SEGMENT} for each" in TEXT
    assert f"up to {liveness_driver.TRIES_AFTER_EXPIRY} attempts" in TEXT
    assert f"within {liveness.HEALTH_CHECKS} requests" in TEXT
    assert f"up to {max(liveness_load.CROWDS)} producers" in TEXT
    assert f"that {rounds.HOPS} messages can follow one another" in TEXT
    assert f"{liveness_load.QUIET_ROUNDS} quiet rounds in a row" in TEXT
    assert f"`grace` is at least {liveness_load.LEAST_GRACE}" in TEXT
    assert f"carries {rounds.LEAST_CAPACITY} messages in a tick" in TEXT
    assert (
        f"least {liveness_driver.LEAST_PATIENCE}"
        f" and `timeout` at least {liveness_driver.LEAST_TIMEOUT}" in TEXT
    )


def test_each_known_bug_of_malachi_is_closed_by_a_difference():
    """The third column of the table of differences from Malachi names the bugs that each one fixes.

    It must have no unknown name, and every known bug but those of features that the target lacks.
    """
    closed = {name for row in table("in Malachi") for name in names(row[2])}
    outside = {"late-release", "lasting-partition", "unheard-ring", "boot-ring", "reshard-crash"}
    outside |= {"unheard-split", "unprobed-range", "scrubbed-copy", "dropped-replica"}
    outside |= {"failed-spare"}

    assert (
        set(BUGS) - outside
        <= closed
        <= {*BUGS, *(protocol_bug.name for protocol_bug in RANKED_PROTOCOL_BUGS)}
    )
