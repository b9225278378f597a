"""The manual of `conform run`: true for every language, and nothing is left out."""

import json
import re
import shutil
import subprocess
import sys
import tomllib
from dataclasses import fields
from pathlib import Path

import pytest

from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.serving_calls import SERVING_CALLS
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.checking.mismatches import unobserved_spec_rules
from malachi_model.checker.conform.frontend.playing.accepted import read_accepted
from malachi_model.checker.conform.frontend.playing.configuration import KEYS
from malachi_model.checker.conform.frontend.skeletons import CONFIG, SKELETONS
from malachi_model.checker.conform.transport.messages import Capabilities
from malachi_model.checker.report.lookup.reading_path import reading_path
from malachi_model.checker.support.exits import Exit
from malachi_model.spec.clauses import clause_of, clauses
from tests.project.test_docs import is_shown, typed

DOCS = Path(__file__).parents[3] / "docs"
GUIDE = (DOCS / "guides" / "test-a-frontend.md").read_text("utf-8")
PAGE = (DOCS / "reference" / "conformance.md").read_text("utf-8")


def section(page: str, title: str) -> str:
    """The text below a heading of a page."""
    return page.partition(f"\n## {title}\n")[2].partition("\n## ")[0]


@pytest.mark.slow_except(every=4)
@pytest.mark.parametrize("language", ["python", "javascript", "go", "elixir-port"])
def test_a_new_adapter_in_every_language_has_the_first_verdict_of_the_page(
    language: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    if shutil.which(SKELETONS[language].program[0]) is None:
        pytest.skip(f"{SKELETONS[language].program[0]} is not installed")
    assert f"\n| `{language}` |" in GUIDE
    assert run(["conform", "init", "--lang", language, str(tmp_path)]) == Exit.OK
    capsys.readouterr()

    limits = ("--start-ms", "120000", "--turn-ms", "60000")
    code = run(["conform", "run", "--config", str(tmp_path / CONFIG), *limits])

    # The section's code block has two commands, and `shown` is the output of the second.
    _, (_, shown) = typed(section(GUIDE, "The first report").split("```")[1].partition("\n")[2])
    assert code == Exit.UNDETERMINED
    assert is_shown(shown.partition("\n")[2], capsys.readouterr().out.partition("\n")[2])


def test_the_oracles_of_the_guide_work_in_a_new_adapter(tmp_path: Path) -> None:
    """The guide's Python block is pasted into a new adapter, before the two lines that start it.

    The adapter then answers where a key belongs (`position`) and how brokers are ordered (`rank`).
    """
    assert run(["conform", "init", "--lang", "python", str(tmp_path)]) == Exit.OK
    adapter = tmp_path / "adapter.py"
    lines = adapter.read_text("utf-8").splitlines(keepends=True)
    (added,) = re.findall(r"```python\n(.*?)```", GUIDE, re.DOTALL)
    adapter.write_text("".join([*lines[:-2], added, *lines[-2:]]), "utf-8")
    call = {"type": "call", "id": 1, "broker": "", "now": 0}
    key = {"tag": "some", "value": {"#bytes": "YQ=="}}
    messages = [
        {"type": "hello"},
        {**call, "op": "position", "args": {"key": key, "size": 4}},
        {**call, "op": "rank", "args": {"brokers": ["b2", "b1"]}},
    ]
    asked = "".join(f"{json.dumps(each)}\n" for each in messages)

    said = subprocess.check_output([sys.executable, adapter], input=asked, text=True)

    welcome, position, rank = map(json.loads, said.splitlines())
    assert welcome["capabilities"]["position"] == welcome["capabilities"]["placement"] == "oracle"
    assert position["value"] in range(4)
    assert rank["value"] == ["b1", "b2"]
    assert run(["conform", "smoke", "--", sys.executable, str(adapter)]) == Exit.OK


def test_the_reading_path_has_at_most_15000_words(capsys):
    path, texts = section(GUIDE, "What to read"), [GUIDE]
    for link in re.findall(r"\]\((.*?)\)", path):
        file, anchor = link.split("#")
        page = (DOCS / "guides" / file).read_text("utf-8")
        titles = re.findall(r"(?m)^## (.*)", page)
        (title,) = (one for one in titles if re.sub(r"\W+", "-", one.lower()) == anchor)
        texts.append(section(page, title))

    assert "`malachi-model spec porting`" in path
    assert run(["spec", "porting"]) == Exit.OK
    texts.append(capsys.readouterr().out)

    assert clause_of("RNG-9").sentence in texts[-1]
    assert len(" ".join(texts).split()) <= 15_000


def test_the_reading_path_has_the_rules_that_are_tested_with_their_cases_and_no_others():
    listed = DOCS.parent / "checker/report/lookup/reading_path.toml"
    implied, path = tomllib.loads(listed.read_text("utf-8"))["implied"].split(), reading_path()
    documented = {rule.id for rule in clauses() if not rule.id.startswith(("REP", "TDY", "TGT"))}

    printed = [rule.id for rule in path.clauses]

    assert sorted(printed + implied) == sorted(documented - unobserved_spec_rules().keys())
    assert re.findall(r".*:\n\n(?!- |1\. )", path.text) == [], "a list has been cut off"
    assert "malachi@łódź" in path.text


def names_in(table: str) -> set[str]:
    """The names in the first column of a table."""
    cells = re.findall(r"^\| (`.*?) \|", table, re.MULTILINE)
    return {name for each in cells for name in re.findall(r"`(\w+)`", each)}


def test_the_manual_explains_every_setting_capability_and_exit_code() -> None:
    capabilities = PAGE.partition("### Capabilities\n")[2].partition("\n#")[0]
    exits = (DOCS / "reference" / "exit-codes.md").read_text("utf-8")
    codes = re.findall(r"^\| (\d+) \|", exits, re.MULTILINE)

    assert names_in(section(PAGE, "Configuration")) == KEYS.keys()
    assert names_in(capabilities) == {each.name for each in fields(Capabilities)}
    assert [int(each) for each in codes] == sorted(Exit)


def test_the_known_failure_and_the_accepted_change_of_the_page_can_be_read(tmp_path: Path) -> None:
    path = tmp_path / "known.toml"
    blocks = re.findall(r"```toml\n(\[\[.*?)```", PAGE, re.DOTALL)
    path.write_text("\n".join(blocks))

    assert run(["conform", "known", str(path)]) == Exit.OK
    assert len(read_accepted(path)) == 1


WORDS = {"array": "a list", "boolean": "`true` or `false`", "object": "a record or a map"}


def kinds_of(schema):
    """The alternatives in the schema of a reply, in the words of the manual."""
    several = schema.get("oneOf", ())
    if several:
        return [kind for each in several for kind in kinds_of(each)]
    tag = schema.get("properties", {}).get("tag")
    return [WORDS[schema["type"]] if tag is None else f"`{tag['const']}`"]


def row_of(operation):
    """The cells that the table of calls has for a call on the wire."""
    arguments = ", ".join(f"`{name}`" for name in operation.arguments)
    effects = ", ".join(operation.effects)
    replies = ", ".join(kinds_of(operation.reply.schema))
    return f"| `{operation.name}` | {operation.profile} | {arguments} | {effects} | {replies} |"


def test_the_table_of_calls_lists_every_call_on_the_wire():
    """The rows are compared without their last column and their notes on case files."""
    calls = sorted(OPERATIONS.values(), key=lambda each: PROFILES.index(each.profile))
    page = (DOCS / "reference" / "calls.md").read_text("utf-8")
    table = re.sub(r"(none)?; in files: [^|]* \|", " |", section(page, "Calls of a frontend"))

    rows = re.findall(r"^(\| `.* \|) [^|]* \|$", table, re.MULTILINE)

    assert rows == list(map(row_of, calls))
    for op, call in SERVING_CALLS.items():
        assert f"| `{op}` | `{'`, `'.join(call.arguments)}` |" in page
