"""Finds the fields of the reference's state that no rule reads, such as one for a dashboard."""

import ast
from collections.abc import Iterator
from pathlib import Path

from malachi_model import reference


def unread_field_lines() -> Iterator[str]:
    """Yield a line for each field in `reference/` that tells states apart, and that no rule reads.

    A field counts as read if the reference has an attribute or a pattern of its name anywhere.
    """
    files = sorted(Path(reference.__file__).parent.glob("*.py"))
    nodes = [node for file in files for node in ast.walk(ast.parse(file.read_bytes()))]
    read = {node.attr for node in nodes if isinstance(node, ast.Attribute)}
    read.update(*(node.kwd_attrs for node in nodes if isinstance(node, ast.MatchClass)))
    for owner in (node for node in nodes if isinstance(node, ast.ClassDef) and node.decorator_list):
        for field in (each for each in owner.body if isinstance(each, ast.AnnAssign)):
            name = ast.unparse(field.target)
            if name not in read and "compare=False" not in ast.unparse(field):
                yield (
                    f"No rule reads {owner.name}.{name}: it adds states, but no behaviour."
                    " With field(compare=False) it adds none."
                )
