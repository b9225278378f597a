"""The reference as the program of a role. It keeps a node's durable fields in its folder."""

import json
import os
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import IO, Any

from malachi_model.checker.model.calls.terms import (
    MalformedError,
    parse_json_line,
    to_json_bytes,
    to_json_line,
)
from malachi_model.checker.model.network.cached_codecs import CachedCodecs
from malachi_model.checker.model.network.codecs import field_types
from malachi_model.checker.model.network.envelopes import (
    RECEIVED,
    Init,
    Line,
    answer_line,
    init_answer,
    read_event,
    revision_in,
)
from malachi_model.checker.model.network.simulator.nodes import Node, Roles, roles_in
from malachi_model.checker.model.network.simulator.revisions import LATEST, class_in
from malachi_model.reference.target import store, vnode
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Damage, Delivery
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.values import Address
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, VnodeId

STATE_FILE = "state"
"""It has a checksum of `CHECKSUM_BYTES`, and then the durable fields as JSON."""
CHECKSUM_BYTES = 4
CODECS = CachedCodecs(is_brief=True)


class RoleServer:
    """One process of the reference. It is also a channel to itself, for a test without pipes."""

    def __init__(
        self, role: str, roles: Roles | None = None, revision: int = LATEST, *, syncs: bool = False
    ) -> None:
        """Without `roles`, it runs the reference of the revision that each `Init` names.

        Only a process of its own can be traced, so only that needs `syncs`.
        """
        self._syncs = syncs
        self.role = role
        self.revision = revision
        """The revision with which it answers an `Init`."""
        self._own_roles = roles
        self._spoken = revision
        self._node: Node | None = None
        self._file = Path()
        self._codecs: dict[str, Any] = {}

    def exchange(self, message: Line) -> Line:
        """Return the answer to a line. Raises MalformedError."""
        name, event, msg_id = read_event(message, self._spoken)
        if isinstance(event, Init):
            if self._own_roles is None:
                self._spoken = revision_in(message)
            self._load(name, event)
            return init_answer(name, msg_id, self.revision)
        before = self._node
        if before is None:
            raise MalformedError("the first line must be an Init")
        is_foreign = isinstance(event, Delivery) and not isinstance(
            event.message, RECEIVED[self.role]
        )
        if is_foreign or (isinstance(event, Damage) and self.role != "store"):
            return answer_line(name, (), msg_id)
        roles = self._own_roles or roles_in(self._spoken)
        self._node, sends = roles.step(before, event)
        if any(getattr(self._node, it) is not getattr(before, it) for it in self._codecs):
            self._save()
        return answer_line(name, sends, msg_id, self._spoken)

    def _load(self, name: Address, init: Init) -> None:
        if init.role != self.role:
            raise MalformedError(f"this is a {self.role}, and Init asks for a {init.role}")
        node = _first_state(name, init)
        types = field_types(type(node))
        durable_fields = class_in(self._spoken, type(node)).DURABLE
        self._codecs = {field: CODECS.of(types[field]) for field in durable_fields}
        self._file = Path(init.folder) / STATE_FILE
        # A process that was killed may have left a rename that is not synced yet.
        self._sync(self._file.parent)
        if (saved := self._read()) is not None:
            durable = {key: codec.decode(saved[key], key) for key, codec in self._codecs.items()}
            node = replace(node, **durable)
        self._node = node

    def _read(self) -> dict[str, Any] | None:
        """Return the saved fields, or None if the node begins anew. Raises MalformedError."""
        if not self._file.exists():
            return None
        content = self._file.read_bytes()
        if content == _with_checksum(content[CHECKSUM_BYTES:]):
            saved: dict[str, Any] = json.loads(content[CHECKSUM_BYTES:])
            return saved
        if self.role == "store":
            return None  # It comes back as a new disk, and the cluster heals that.
        raise MalformedError(f"{self._file} is damaged, so this {self.role} cannot start")

    def _save(self) -> None:
        """Write the durable fields, all or nothing."""
        saved = {key: codec.encode(getattr(self._node, key)) for key, codec in self._codecs.items()}
        draft = self._file.with_suffix(".new")
        draft.write_bytes(_with_checksum(to_json_bytes(saved)))
        self._sync(draft)
        draft.replace(self._file)
        self._sync(self._file.parent)

    def _sync(self, path: Path) -> None:
        if self._syncs:
            descriptor = os.open(path, os.O_RDONLY)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)

    def end_input(self) -> None:
        """Do nothing: there is no input to close."""

    def wait_for_exit(self, deadline: float) -> int:
        """Return the exit code of success: there is no process to wait for."""
        del deadline
        return 0

    def kill(self) -> None:
        """Do nothing: there is no process to end."""

    def stderr_tail(self) -> bytes:
        """Return no bytes: it has no standard error of its own."""
        return b""


def _with_checksum(data: bytes) -> bytes:
    return zlib.crc32(data).to_bytes(CHECKSUM_BYTES, "big") + data


def _first_state(name: Address, init: Init) -> Node:
    """Return the state of a node whose folder is empty."""
    match init.role:
        case "store":
            return store.blank(init.settings, Broker(name))
        case "vnode":
            return replace(vnode.first_state(init.settings, VnodeId(name)), entries=init.entries)
        case "coordinator":
            return Coordinator(init.settings)
        case _:
            return Frontend(init.settings)


def serve_role(server: RoleServer, lines: Iterable[bytes], out: IO[bytes]) -> None:
    """Answer each line until the input ends. Raises MalformedError."""
    for number, line in enumerate(lines, 1):
        try:
            out.write(to_json_line(server.exchange(parse_json_line(line))))
        except MalformedError as error:
            raise MalformedError(f"line {number}: {error}") from None
        out.flush()
