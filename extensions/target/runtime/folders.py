"""The folder of a cluster: how it is formed, and how a node knows that a subfolder is its own.

A node cannot tell its first start from a start after its disk was lost. So forming a cluster is an
explicit act, which draws the cluster's id and labels the folder of each node with it.
"""

import fcntl
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal

import orjson

from malachi_model.checker.json_codecs import terms
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import write_file
from malachi_model.extensions.target.runtime.database import DATABASE, LOG, SET_ASIDE, sync
from malachi_model.extensions.target.runtime.wire import FULL_CODECS, parse_object
from malachi_model.reference.target.values import Address, Disk, Settings
from malachi_model.spec.vocabulary import Broker

FORMAT = 1
FORMATION, LABEL, DATA = "cluster.json", "node.json", "data"
FORMING = "cluster.json.forming"
"""The first file of a new cluster. Renaming it is the last step of forming."""
PLACEHOLDER_DISK = 0
"""No store draws this id. The vnode learns the real ids as it does after the loss of a disk."""
BROKERS, SEGMENT_BYTES = 3, 4 * 2**20
VNODE, COORDINATOR, FRONTENDS = "v1", "c1", ("f1", "f2")

Writer = Literal["the reference", "a program"]


@dataclass(frozen=True, slots=True)
class Formation:
    """What is fixed when a cluster is formed."""

    cluster: str
    settings: Settings

    @property
    def brokers(self) -> list[Broker]:
        """The names of the stores."""
        return [disk.broker for disk in self.settings.first_disks]

    @property
    def roles(self) -> dict[Address, str]:
        """The role of each node."""
        stores: dict[Address, str] = dict.fromkeys(self.brokers, "store")
        others = {VNODE: "vnode", COORDINATOR: "coordinator"}
        return stores | others | dict.fromkeys(FRONTENDS, "frontend")


@dataclass(frozen=True, slots=True)
class Label:
    """Says whose folder this is."""

    cluster: str
    node: Address
    written_by: Writer | None = None
    """None until the node has saved something."""


def new_formation(brokers: int, segment_bytes: int) -> Formation:
    """Return a cluster with a new id."""
    settings = Settings(
        tuple(Disk(Broker(f"b{number + 1}"), PLACEHOLDER_DISK) for number in range(brokers)),
        replicas=min(brokers, 3),
        segment_max_bytes=segment_bytes,
        # All nodes share one machine, on which healing a whole segment can take several ticks.
        patience=4,
        timeout=12,
        healing_window=2,
        healing_patience=8,
    )
    return Formation(secrets.token_hex(8), settings)


@contextmanager
def locked_folder(root: Path) -> Iterator[None]:
    """Create a cluster's folder if need be, and lock it. Forked nodes inherit the lock."""
    root.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(root, os.O_RDONLY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise CommandError(f"the cluster in {root} is running already: stop it first") from None
        yield
    finally:
        os.close(descriptor)


def is_running(root: Path) -> bool:
    """Whether a cluster runs in a folder. A killed or copied one has its addresses too."""
    if not (root / f"{FRONTENDS[-1]}.address").exists():
        return False
    descriptor = os.open(root, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False


def damaged_files(root: Path) -> list[Path]:
    """Return the files that the stores have set aside."""
    return sorted(root.glob(f"*/{DATA}/{SET_ASIDE}*"))


def read_formation(root: Path) -> Formation | None:
    """Return the cluster in a folder, or None if one can be formed there. Raises CommandError."""
    if (root / FORMATION).exists():
        return _read(root / FORMATION, Formation)
    if any(root.iterdir()) and not (root / FORMING).exists():
        said = f"{root} is not empty, and has no {FORMATION}"
        raise CommandError(f"{said}: give the folder of a cluster, or an empty one to form one")
    return None


def form(root: Path, formation: Formation) -> None:
    """Form a cluster in an empty folder, or in one where that was interrupted."""
    (root / FORMING).touch()
    sync(root)
    for name in formation.roles:
        _create(root / name, Label(formation.cluster, name))
    _write(root / FORMING, formation)
    (root / FORMING).rename(root / FORMATION)
    sync(root, root.resolve().parent)


class NodeFolder:
    """The folder that stands for a node's disk. The role keeps its files in `data`."""

    def __init__(self, root: Path, formation: Formation, name: Address, writer: Writer) -> None:
        """Raise CommandError unless the node may start on its folder. This changes nothing."""
        self._folder = folder = root / name
        self.data = folder / DATA
        self._writer = writer
        label = _read(folder / LABEL, Label) if (folder / LABEL).exists() else None
        if label is not None and (label.cluster, label.node) != (formation.cluster, name):
            raise CommandError(
                f"{folder} belongs to {label.node} of the cluster {label.cluster}, and this is"
                f" {name} of the cluster {formation.cluster}: put the right folder there"
            )
        if not self._has_data():
            # An empty vnode would use segment ids again, and serve old records in new topics.
            if name == VNODE and (label is None or label.written_by is not None):
                raise CommandError(
                    f"the vnode has lost its files in {folder}, and no other node has the metadata:"
                    " put them back, or form a new cluster in an empty folder"
                )
            label = Label(formation.cluster, name)
        elif label is None:
            raise CommandError(f"{folder} has data, and no {LABEL} says whose: put that file back")
        elif label.written_by not in {None, writer} and name in {VNODE, *formation.brokers}:
            # Each would overlook the other's files, and start as if the folder were empty.
            advice = "" if name == VNODE else ", or delete that folder to give it a new disk"
            raise CommandError(
                f"{folder} was written by {label.written_by}, and {writer} cannot take it over:"
                f" use --program for {name} as you did before{advice}"
            )
        self._label = label
        self._inodes: dict[Path, int] = {}

    def create(self) -> None:
        """Make and label the folder, unless it has data."""
        if not self._has_data():
            _create(self._folder, self._label)

    def has_lost_files(self) -> bool:
        """Whether the node's files were deleted or replaced. Writing to them would still work."""
        if self._label.written_by is None:
            return False
        if self._writer == "a program":
            return not self._has_data()  # It may replace its own files.
        with suppress(FileNotFoundError):
            if not self._inodes:
                self._inodes = {
                    it: it.stat().st_ino for it in (self.data / DATABASE, self.data / LOG)
                }
            return any(path.stat().st_ino != inode for path, inode in self._inodes.items())
        return True

    def note_first_write(self) -> None:
        """Once the role has saved something, record that an empty `data` would be a loss."""
        if self._label.written_by is None and self._has_data():
            self._label = replace(self._label, written_by=self._writer)
            sync(self.data)
            _write(self._folder / LABEL, self._label)

    def _has_data(self) -> bool:
        return self.data.exists() and any(self.data.iterdir())


def _create(folder: Path, label: Label) -> None:
    (folder / DATA).mkdir(parents=True, exist_ok=True)
    _write(folder / LABEL, label)
    sync(folder.parent)


def _write(path: Path, value: object) -> None:
    fields = terms.fields(FULL_CODECS.of(type(value)).encode(value), path.name)
    text = orjson.dumps({"format": FORMAT, **fields}, option=orjson.OPT_INDENT_2).decode()
    write_file(path, f"{text}\n")
    sync(path, path.parent)


def _read[Saved](path: Path, kind: type[Saved]) -> Saved:
    try:
        fields = parse_object(path.read_bytes(), "the file")
        if (version := terms.whole(fields.pop("format", None), "format")) != FORMAT:
            said = f"{path} has the format {version}, and this release reads {FORMAT}"
            raise CommandError(f"{said}: upgrade malachi-model")
        saved: Saved = FULL_CODECS.of(kind).decode(fields, path.stem)
    except MalformedError as error:
        raise CommandError(f"{path} is damaged ({error}): put an intact one back") from None
    return saved
