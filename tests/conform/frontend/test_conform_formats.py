"""Report files pass the standard validators of their formats, whatever an adapter prints.

`summary` is a made-up run whose messages contain `HOSTILE`: markup and control characters.
"""

import json
from dataclasses import replace
from pathlib import Path

import pytest
from jsonschema import Draft202012Validator, FormatChecker
from markdown_it import MarkdownIt
from tinyhtml5.parser import HTMLParser
from xmlschema import XMLSchema

from malachi_model.checker.conform.frontend.formats import junit, markdown, page, sarif
from malachi_model.checker.conform.frontend.results.summary import Summary
from tests.conform.frontend import test_conform_reports
from tests.conform.frontend.test_conform_reports import HOSTILE, judged, summary

TEXT = {"text", "strong_open", "strong_close", "text_special", "html_inline"}
"""What stands in cells; the only elements are those around commands."""
SCHEMAS = Path(__file__).parents[2] / "data" / "schemas"


def timed(*, is_whole: bool) -> Summary:
    """A summary of a run whose durations have many decimal places."""
    told = summary(is_whole=is_whole)
    results = [replace(each.result, seconds=0.1 + at / 7) for at, each in enumerate(told.weighed)]
    weighed = zip(told.weighed, results, strict=True)
    return replace(told, weighed=tuple(replace(each, result=found) for each, found in weighed))


@pytest.mark.parametrize("is_whole", [True, False])
def test_a_sarif_file_keeps_to_the_schema_of_the_standard(is_whole: bool) -> None:
    schema = json.loads((SCHEMAS / "sarif-2.1.0.json").read_text("utf-8"))

    log = json.loads(sarif.sarif_report(*judged(timed(is_whole=is_whole))))

    Draft202012Validator(schema, format_checker=FormatChecker()).validate(log)
    assert log["runs"][0]["results"]


def test_every_message_of_a_sarif_file_doubles_its_braces(monkeypatch: pytest.MonkeyPatch) -> None:
    """SARIF's placeholders and their escapes are those of `str.format`."""
    said = "{:error, {0}} }"
    monkeypatch.setattr(test_conform_reports, "HOSTILE", said)
    monkeypatch.setattr(sarif, "untested_lines", lambda _: [said])
    monkeypatch.setattr(sarif, "RULES", dict.fromkeys(sarif.RULES, (said, said)))
    monkeypatch.setattr(Summary, "stop_message", said)
    texts = []

    def collect(found: dict) -> dict:
        texts.extend(value.format() for key, value in found.items() if key == "text")
        return found

    (run,) = json.loads(sarif.sarif_report(*judged(summary(is_whole=False))), object_hook=collect)[
        "runs"
    ]

    (notification,) = run["invocations"][0]["toolExecutionNotifications"]
    for each in (run["results"][0], run["results"][-1], notification):
        assert said in each["message"]["text"].format()
    assert texts.count(said) > 2, "the rules have it too"


@pytest.mark.parametrize("is_whole", [True, False])
def test_a_junit_file_keeps_to_the_schema_of_jenkins(is_whole: bool, tmp_path: Path) -> None:
    """The second scenario took 0.1 + 1/7 seconds, which has to be rounded to three places."""
    path = tmp_path / "junit.xml"

    junit.write_junit(*judged(timed(is_whole=is_whole)), path)

    XMLSchema(SCHEMAS / "junit-10.xsd").validate(path)
    assert 'time="0.243"' in path.read_text("utf-8")


@pytest.mark.parametrize("is_whole", [True, False])
def test_a_page_of_html_has_no_error_of_a_parser(is_whole: bool) -> None:
    parser = HTMLParser()

    parser.parse(page.html_report(*judged(timed(is_whole=is_whole))))

    assert parser.errors == []


def test_a_page_of_markdown_is_one_table_whose_cells_say_what_was_said() -> None:
    tokens = (
        MarkdownIt("commonmark").enable("table").parse(markdown.markdown_report(*judged(summary())))
    )

    assert [each.type for each in tokens].count("table_open") == 1
    rows = [each.type for each in tokens].count("tr_open")
    assert rows == 1 + len(summary().causes)
    inline = [child for each in tokens for child in each.children or ()]
    assert {each.type for each in inline} <= TEXT
    said = " ".join(HOSTILE.split()).replace("\0", "\\x00").replace("\x1b", "\\x1b")
    cells = ["".join(child.content for child in each.children or ()) for each in tokens]
    assert f"read: fail/reply, {said}" in cells
