"""The file that `conform init --role` writes: a program with a method for each of its events."""

from string import Template
from typing import get_args

from malachi_model.checker.conform.roles.envelopes import RECEIVED
from malachi_model.checker.conform.skeletons import shipped_text
from malachi_model.checker.model.network.codecs import field_types
from malachi_model.reference.target.events import Damage, Start, Tick

METHOD = '''
    def on_{name}(self, src, body):
        """{sentence}

        Fields: {fields}.
        """
        # FILL IN
'''


def role_skeleton(role: str) -> str:
    """Return a Python program that speaks the protocol, and sends nothing yet."""
    kinds = [Start, Tick, *([Damage] if role == "store" else []), *get_args(RECEIVED[role])]
    methods = "".join(
        METHOD.format(
            name=kind.__name__,
            sentence=(kind.__doc__ or "").partition("\n")[0],
            fields=", ".join(field_types(kind)) or "none",
        )
        for kind in kinds
    )
    return Template(shipped_text("role.py.txt")).substitute(role=role, methods=methods)
