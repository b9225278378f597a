"""How a cluster runs this time, and whether a node may start on its folder."""

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.runtime.folders import VNODE, Formation, NodeFolder
from malachi_model.extensions.target.runtime.listeners import Listeners, port_of
from malachi_model.extensions.target.runtime.machine import Machine, first_state
from malachi_model.extensions.target.runtime.storage import Storage
from malachi_model.extensions.target.runtime.wire import HOST, Body
from malachi_model.reference.target.values import Address


@dataclass(frozen=True, slots=True)
class Deployment:
    """A cluster, with the options of this start."""

    root: Path
    formation: Formation
    tick_seconds: float
    programs: Mapping[Address, Sequence[str]]

    def checked_folder(self, name: Address) -> NodeFolder:
        """Return a node's folder without changing it. Raises CommandError and OSError."""
        if name in self.programs:
            return NodeFolder(self.root, self.formation, name, "a program")
        folder = NodeFolder(self.root, self.formation, name, "the reference")
        if name == VNODE and folder.data.exists():
            # SQLite changes even the files that it only reads, so it gets a copy.
            with TemporaryDirectory() as scratch:
                copy = shutil.copytree(folder.data, Path(scratch, name))
                first = first_state("vnode", name, self.formation.settings)
                try:
                    Machine(Roles().step, first, Storage(copy, syncs=False)).close()
                except CommandError as error:
                    raise CommandError(str(error).replace(str(copy), str(folder.data))) from None
        return folder

    def directory(self, listeners: Mapping[Address, Listeners]) -> Body:
        """Return the fields that tell a client where the nodes are."""
        nodes = {
            name: {"role": role, "address": f"{HOST}:{port_of(listeners[name].for_clients)}"}
            for name, role in self.formation.roles.items()
        }
        return {"cluster": self.formation.cluster, "nodes": nodes}
