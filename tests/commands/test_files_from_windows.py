"""Every kind of file that a command reads may be saved by an editor or a shell on Windows."""

import json
import tomllib
from collections.abc import Callable
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.playing.configuration import read_configuration
from malachi_model.checker.support.exits import Exit
from tests.support.cases.recordings import path_of

DATA = Path(__file__).parents[1] / "data"
OBSERVED = DATA.parents[1] / "extensions/observe/tests/data"
KNOWN = """# Grüße
[[known]]
id = "core-a-topic-needs-a-name"
signature = "reply"
reason = "Später"
issue = "none"
until = 2999-01-31
"""
EVENTS = [
    {"event": "header", "schema": "malachi-model/conform-events/1"},
    {"event": "result", "id": "core-a", "outcome": "pass", "signature": "", "note": "Grüße"},
    {"event": "footer", "results": 1, "claim": "L1 core"},
]
FILES: dict[str, tuple[list[str], str]] = {
    "recording": (["judge"], path_of("189").read_text("utf-8")),
    "history": (
        ["judge"],
        (OBSERVED / "histories" / "tail-lost-after-it-was-read.jsonl").read_text("utf-8"),
    ),
    "case": (["judge"], (DATA / "cases" / "calls" / "other-offset-is-adopted.toml").read_text()),
    "known failures": (["conform", "known"], KNOWN),
    "events": (["conform", "diff"], "".join(json.dumps(line) + "\n" for line in EVENTS)),
}
SPELLINGS: dict[str, Callable[[str], bytes]] = {
    "byte order mark": lambda text: text.encode("utf-8-sig"),
    "Windows": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "Windows PowerShell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "old Macintosh": lambda text: text.replace("\n", "\r").encode(),
    "blank last lines": lambda text: f"{text}\n \n".encode(),
}


@pytest.mark.parametrize("spelling", SPELLINGS)
@pytest.mark.parametrize("kind", FILES)
def test_a_file_says_the_same_however_it_was_saved(
    kind: str, spelling: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The command reads the file as plain UTF-8, and then in the other form.

    Its exit code and output must be equal, and not just because it refuses both.
    """
    command, text = FILES[kind]
    path = tmp_path / ("it.toml" if kind in {"case", "known failures"} else "it.jsonl")
    paths = [str(path)] * (2 if command[-1] == "diff" else 1)
    told = []
    for content in (text.encode(), SPELLINGS[spelling](text)):
        path.write_bytes(content)
        told.append((run([*command, *paths]), capsys.readouterr()))

    assert told[0] == told[1]
    assert told[0][0] != Exit.USAGE


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_a_configuration_says_the_same_however_it_was_saved(spelling: str, tmp_path: Path) -> None:
    text = '# Für uns\nprogram = ["python3", "broker.py"]\nwalks = 3\nlevel = "L2"\n'
    path = tmp_path / "malachi-conform.toml"
    path.write_bytes(SPELLINGS[spelling](text))

    found = read_configuration(path)

    assert found["walks"] == tomllib.loads(text)["walks"]
    assert list(found["argv"]) == ["python3", "broker.py"]
