"""The releases of Malachi that we model. Each lists only how it differs from the one before.

The oldest is the documented protocol with the changes of `today_table.py`. The protocol `today` is
the newest.
"""

import re
from dataclasses import dataclass, field

from malachi_model.reference.releases.v0_30_0 import coordinator, frontend
from malachi_model.reference.repair_table import Changes


@dataclass(frozen=True, slots=True)
class Release:
    """A release of Malachi."""

    version: str
    commit: str
    """The commit whose source was read and run."""
    changes: tuple[Changes, ...] = field(default=(), compare=False, repr=False)
    """Its changes of the rules of the release before it. A later one wraps the earlier ones."""
    of_frontend: Changes = field(default_factory=dict, compare=False, repr=False)
    """Its changes inside the frontend's calls. Every bug, fix and repair wraps these."""
    own_repairs: frozenset[str] = field(default=frozenset(), compare=False, repr=False)
    """The repairs that it makes in its own way, so that naming one adds no code."""
    removed_bugs: frozenset[str] = field(default=frozenset(), compare=False, repr=False)
    """The entries of `CODE_BUGS` whose code it has removed."""

    def has(self, version: str) -> bool:
        """Whether it has the changes of a version: it is that version, or a later one."""
        return _numbers(self.version) >= _numbers(version)

    def __reduce__(self) -> tuple[object, ...]:
        """Go to another process by name, since its wrapped rules cannot be pickled."""
        return release_named, (self.version,)

    @property
    def history(self) -> tuple["Release", ...]:
        """The releases whose changes it has, the oldest first and itself last."""
        return tuple(release for release in RELEASES if self.has(release.version))


RELEASES = (
    Release("v0.28.3", "c339c0fa990c8e59ea5270be35f0c31ad21c5269"),
    Release(
        "v0.30.0",
        "c491c17cfd9547e31f17f836ea9731df6126fbda",
        (coordinator.CHANGES,),
        of_frontend=frontend.CHANGES,
        own_repairs=frozenset({"new-range-ids"}),
    ),
)
OLDEST, NEWEST = RELEASES[0], RELEASES[-1]
NAMED = {"today": NEWEST, **{release.version: release for release in RELEASES}}
"""The release that each value of `--protocol` and of `callers=` stands for."""


def release_named(name: str) -> Release:
    """Return the release with a name of `NAMED`."""
    return NAMED[name]


def release_for(version: str) -> Release:
    """Return the newest release that is not above a version such as 0.29.3, or else the oldest."""
    fitting = (it for it in reversed(RELEASES) if _numbers(it.version) <= _numbers(version))
    return next(fitting, OLDEST)


def _numbers(version: str) -> tuple[int, ...]:
    """Return the major, minor and patch numbers. A suffix such as -rc.1 does not count."""
    return tuple(int(number) for number in re.findall(r"\d+", version)[:3])
