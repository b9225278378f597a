"""Writes values as TOML. Each is on one line, so that a step of a case can be read at a glance."""

from collections.abc import Mapping

NONE = {"none": True}
"""Stands for None, which TOML lacks."""


def toml_lines(table: Mapping[str, object]) -> str:
    """Return a line `key = value` for each entry."""
    import tomlkit  # noqa: PLC0415 - slow to import

    return tomlkit.dumps({key: _inline(value) for key, value in table.items()})


def toml_value(value: object) -> str:
    """Return the text of one value."""
    return toml_lines({"value": value}).removeprefix("value = ").removesuffix("\n")


def _inline(value: object) -> object:
    """Return a value for which `tomlkit` begins no section."""
    import tomlkit  # noqa: PLC0415 - slow to import

    match value:
        case None:
            return _inline(NONE)
        case list():
            array = tomlkit.array()
            array.extend(map(_inline, value))
            return array
        case dict():
            table = tomlkit.inline_table()
            table.update({key: _inline(inner) for key, inner in value.items()})
            return table
        case _:
            return value
