"""Keeps text from being taken for a command by GitHub's runner, which reads a job's output."""

import os
import re

COMMAND = re.compile(r"(?<![^\r\n])[^\S\r\n]*(?=::)")
"""Matches the spaces before `::` at the start of a line. The runner strips them."""


class Annotation(str):
    """A line that is meant as a command for the runner."""

    __slots__ = ()


def is_on_github() -> bool:
    """Return whether this is a job of GitHub Actions."""
    return os.environ.get("GITHUB_ACTIONS") == "true"


def without_commands(text: str) -> str:
    """Under GitHub Actions, escape each command in a text, unless the text is an `Annotation`."""
    if isinstance(text, Annotation) or not is_on_github():
        return text
    # The older form of a command counts anywhere in a line. Its escape keeps JSON's meaning.
    return COMMAND.sub(r"\g<0>\\", text).replace("##[", r"##\u005b")
