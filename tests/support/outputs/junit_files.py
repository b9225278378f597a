"""Checks the JUnit XML reports that commands write for CI systems."""

import re
from functools import cache
from pathlib import Path

SCHEMA = Path(__file__).resolve().parents[2] / "data/schemas/junit-10.xsd"


@cache
def schema():
    """Return the schema with which Jenkins validates a report."""
    import xmlschema  # noqa: PLC0415 - slow to import

    return xmlschema.XMLSchema(SCHEMA)


def schema_errors(path):
    """The reasons why a file does not fit the schema of Jenkins."""
    return [each.reason for each in schema().iter_errors(str(path))]


def is_red(path):
    """Whether a file has an error or a failure."""
    return re.search("<(error|failure)[ />]", path.read_text("utf-8")) is not None
