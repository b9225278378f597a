"""Many searches at once: on all cores, and from the cache where their code is unchanged."""

import os
import sys
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import ExitStack, suppress
from functools import cached_property
from hashlib import sha256
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.checkouts import INSTALLED, MODELLED
from malachi_model.checker.output import complain
from malachi_model.checker.processes import side_by_side
from malachi_model.checker.search.explore import Engine, Options, search
from malachi_model.checker.search.fingerprints import Fingerprints, UnknownValueError, digest
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import NoMachineCodeError, Report, collector_paused
from malachi_model.checker.search.verdicts import read_verdict, remove_oldest, write_verdict
from malachi_model.checker.world.kinds import Size
from malachi_model.checker.world.sizes import SIZE

STARTED = time.time() - time.process_time()
SWITCH = "MALACHI_MODEL_NO_CACHE"
SEARCHING = (
    "checker/*.py",
    "checker/search/**/*.py",
    "checker/protocol/*.py",
    "checker/world/counts.py",
    "checker/world/searches.py",
    "checker/world/sizes.py",
)
"""The code around models: its text is fingerprinted, and that of models as it is in memory."""
CLAUSES = "malachi_model.spec.clauses."
WATCHED = (
    CLAUSES,
    *(f"malachi_model.{each}." for each in ("reference", "spec.laws", "checker.world.faults")),
)
"""A change inside one of these functions matters only to the searches that ran it."""
MANY = 20
"""Among so many batches several have progress goals, and would each import NumPy."""
TOGETHER = 6
"""Among many, so many small jobs share a process: a fork costs as much as one of them."""


class Job(NamedTuple):
    """One search."""

    build: Callable[[], Model]
    batch: str = ""
    """Jobs of one batch share a process, and count as having run the same functions."""
    is_small: bool = False
    """Whether it will probably end before it needs machine code."""

    def search(self, model: Model) -> Report:
        """Search its model on one core."""
        engine: Engine = "auto" if self.is_small else "compiled"
        return search(model, options=Options(engine, workers=1, warn=complain))


class Searches(ExitStack):
    """Searches that use the cache. Within `with`, the functions that they run are watched."""

    def __init__(self, *, is_cached: bool = True) -> None:
        super().__init__()
        self._is_cached = is_cached and os.environ.get(SWITCH, "") in {"", "0"}
        self._keys: dict[Job, str] = {}
        self._hashed: list[Path] = []

    @cached_property
    def _fingerprints(self) -> Fingerprints | None:
        if not self._is_cached:
            return None
        try:
            found = Fingerprints(list(map(import_module, _modules())), WATCHED, (Size,))
        except UnknownValueError as error:
            complain(f"verdicts are not cached: {error}")
            return None
        pages, files = sorted(INSTALLED.glob("spec/*.md")), _files()
        chapters, self._hashed = _hash_of(pages), [*pages, *files]
        for name in found.bodies:
            found.bodies[name] += chapters if name.startswith(CLAUSES) else ""
        found.rest += f"{sys.version} {sys.flags.optimize} {_hash_of(files)}"
        return found

    @cached_property
    def _ran(self) -> set[str]:
        if self._fingerprints is None:
            return set()
        remove_oldest()
        return self.enter_context(self._fingerprints.watching())

    def cached(self, job: Job) -> Report | None:
        """The report of a job, if it is stored."""
        found = self._fingerprints
        if found is None:
            return None
        try:
            key = self._keys[job] = digest(found.rest + found.of(job.build))
        except UnknownValueError:
            return None
        return read_verdict(key, found.bodies)

    def searched(self, job: Job, how: Callable[[Model], Report]) -> Report:
        """Search in this process a job that `cached` did not know, and store its report."""
        ran, key = self._ran, self._keys.get(job)
        report = how(job.build())
        if key and self._fingerprints and report.stopped_by is None and self._is_unedited():
            write_verdict(key, {name: self._fingerprints.bodies[name] for name in ran}, report)
        return report

    def _is_unedited(self) -> bool:
        """Whether no file was saved during this run: its hash might not be of the text that ran."""
        with suppress(OSError):
            return all(path.stat().st_ctime < STARTED for path in self._hashed)
        return False

    def all(self, jobs: Sequence[Job], workers: int) -> Generator[tuple[int, Report], None, None]:
        """The finished report of each job with its index, as they come; jobs begin in order."""
        with collector_paused():
            stored = [self.cached(job) for job in jobs]
        yield from ((at, report) for at, report in enumerate(stored) if report is not None)
        left = [at for at, report in enumerate(stored) if report is None]
        if not left:
            return
        batches = _batches(jobs, left)
        if not all(jobs[at].is_small for at in left):
            _load_machine_code()
        # Done once, before the forks: watching begins, and a first model fills the common memos.
        _ = self._ran, jobs[left[0]].build()
        if len(batches) > MANY:
            import_module("malachi_model.checker.search.progress")
        with collector_paused():
            searched = side_by_side(
                lambda job: self.searched(job, job.search), jobs, workers, batches
            )
            for at, report in searched:
                if report.stopped_by is None:
                    yield at, report


def _batches(jobs: Sequence[Job], left: Sequence[int]) -> list[list[int]]:
    """The jobs that share a process, in the order of the first of each."""
    by_name: dict[tuple[bool, str], list[int]] = {}
    for at in left:
        by_name.setdefault((jobs[at].is_small, jobs[at].batch), []).append(at)
    batches: list[list[int]] = []
    small: list[int] = []
    for (is_small, _), some in by_name.items():
        if is_small and len(by_name) > MANY and 0 < len(small) < TOGETHER:
            small += some
        else:
            batches.append(some)
            small = some if is_small else small
    return batches


def _load_machine_code() -> None:
    """Load the machine code for all forks. Where there is none, each search says why."""
    with suppress(ImportError, OSError, NoMachineCodeError):
        from malachi_model.checker.search.compiled import kernels, machinecode, search  # noqa: F401, PLC0415 - slow to import

        machinecode.machine_for(kernels.WORDS, complain)


def _modules() -> list[str]:
    """The names of the modules of models."""
    paths = (
        path.relative_to(INSTALLED)
        for each in MODELLED
        for path in sorted(INSTALLED.glob(f"{each}/**/*.py"))
    )
    names = (path.with_suffix("").parts for path in paths if path.as_posix() not in SEARCHING)
    return [
        ".".join(("malachi_model", *parts)).removesuffix(".__init__")
        for parts in names
        if all(map(str.isidentifier, parts))
    ]


def _files() -> list[Path]:
    """The code around models, and their data."""
    beside = (path for folder in MODELLED for path in INSTALLED.glob(f"{folder}/**/[!.]*.*"))
    data = (
        path
        for path in beside
        if path.suffix not in {".py", ".pyc", ".md"}
        and path.name not in {"layers.txt", "counts.txt"}
        and "__pycache__" not in path.parts
        and path.is_file()
    )
    return sorted([*data, *(path for pattern in SEARCHING for path in INSTALLED.glob(pattern))])


def _hash_of(paths: Sequence[Path]) -> str:
    found = sha256()
    for path in paths:
        content = path.read_bytes()
        if path.name == "scopes.toml":  # a recorded size changes no search
            content = SIZE.sub("", content.decode()).encode()
        found.update(f"{path.relative_to(INSTALLED)} {len(content)} ".encode() + content)
    return found.hexdigest()
