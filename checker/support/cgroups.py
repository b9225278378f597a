"""Reads a container's memory and CPU limits from Linux control groups (version 1 or 2)."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

ROOT = Path("/")


def memory_limits(root: Path = ROOT) -> Iterator[int]:
    """Yield each memory limit, in bytes, of this process's control groups and their ancestors."""
    for group in _group_folders("memory", root):
        for name in ("memory.max", "memory.limit_in_bytes"):
            yield from _read_integers(group / name)


def cpu_quotas(root: Path = ROOT) -> Iterator[float]:
    """Yield each CPU quota, in cores, of this process's control groups and their ancestors."""
    for group in _group_folders("cpu", root):
        for names in (("cpu.max",), ("cpu.cfs_quota_us", "cpu.cfs_period_us")):
            match [number for name in names for number in _read_integers(group / name)]:
                case [quota, period] if quota > 0 and period > 0:
                    yield quota / period
                case _:
                    pass


def _group_folders(controller: str, root: Path) -> Iterator[Path]:
    """Yield the possible folders of this process's cgroups for a controller, with ancestors."""
    with suppress(OSError, ValueError):
        for line in (root / "proc/self/cgroup").read_text("utf-8").splitlines():
            _number, controllers, path = line.split(":", 2)
            if not controllers or controller in controllers.split(","):
                group = Path(path.lstrip("/"))
                for mount in {controllers, controllers and controller}:
                    folder = root / "sys/fs/cgroup" / mount
                    yield from (folder / each for each in (group, *group.parents))


def _read_integers(file: Path) -> list[int]:
    """Return the integers in a file, or an empty list if it is missing or contains `max`."""
    try:
        return [int(word) for word in file.read_text("ascii").split()]
    except OSError, ValueError:
        return []
