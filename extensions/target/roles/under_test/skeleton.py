"""The file that `conform init --role` writes: a program with a method for each of its events."""

from importlib.resources import files
from string import Template
from typing import get_args

from malachi_model.extensions.target.model.formats.codecs import field_types
from malachi_model.extensions.target.model.formats.envelopes import RECEIVED
from malachi_model.reference.target.events import Damage, Start, Tick

METHOD = '''
    def on_{name}(self, src, body):
        """{sentence}

        Fields: {fields}.
        """
        # FILL IN
'''
STARTS = {
    "store": "The store formats an empty disk, or else fences its open copies (TGT-1, TGT-2).",
    "vnode": "The vnode starts with `self.durable`, or with `self.first_entries` if that is empty.",
    "coordinator": "The coordinator starts, and remembers nothing. It waits for its first tick.",
    "frontend": "The frontend starts without jobs. It keeps only `taken`, in `self.durable`.",
}
TICKS = {
    "store": "The timer fires. The store sends a heartbeat to each follower that lags (TGT-52).",
    "vnode": "The timer fires. The vnode checks disks, repeats news, and drops late proposals.",
    "coordinator": "The timer fires. The coordinator acts on its reports, and asks again (TGT-46).",
    "frontend": "The timer fires. Each job asks again, or gives up if it is late (TGT-45).",
}


def _sentence(role: str, kind: type) -> str:
    """Say what an event means. What a start and a tick mean depends on the role."""
    by_role = {Start: STARTS, Tick: TICKS}.get(kind)
    return by_role[role] if by_role else (kind.__doc__ or "").partition("\n")[0]


def role_skeleton(role: str) -> str:
    """Return a Python program that speaks the protocol, and sends nothing yet."""
    kinds = [Start, Tick, *([Damage] if role == "store" else []), *get_args(RECEIVED[role])]
    methods = "".join(
        METHOD.format(
            name=kind.__name__,
            sentence=_sentence(role, kind),
            fields=", ".join(field_types(kind)) or "none",
        )
        for kind in kinds
    )
    text = files(__package__).joinpath("role.py.txt").read_text("utf-8")
    return Template(text).substitute(role=role, methods=methods)
