"""The stored defects that were written without sight of the scopes or the random runs."""

import tomllib
from pathlib import Path

DEFECTS = tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8"))["defect"]
OF_THE_TARGET = Path(__file__).with_name("blind_target_defects.toml")


def text_with(defect: dict[str, str], root: Path) -> str:
    """Return the text of a defect's file with the defect in it. Exits if it no longer fits."""
    text = (root / defect["file"]).read_text("utf-8")
    if text.count(defect["old"]) != 1:
        said = f"{defect['name']} no longer fits {defect['file']}"
        raise SystemExit(said)
    return text.replace(defect["old"], defect["new"])
