"""Other systems, imitated: each test takes away or changes what differs there."""

import errno
import mmap
import os
import subprocess
import sys
from types import SimpleNamespace

import llvmlite.binding as llvm
import pytest

from malachi_model.checker.search.cache import FOLDER_VARIABLE
from malachi_model.checker.search.compiled import machinecode, memory
from malachi_model.checker.search.compiled.memory import HUGE, WORD, Block
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.support import cgroups, processes
from tests.support.harness import settings as conftest
from tests.support.searches.search_models import counters

V1 = "cpu/docker/1/cpu.cfs_quota_us", "cpu/docker/1/cpu.cfs_period_us"
JOINED = "cpu,cpuacct/cpu.cfs_quota_us", "cpu,cpuacct/cpu.cfs_period_us"


@pytest.mark.parametrize(
    ("group", "files", "cores"),
    [
        ("0::/", {"cpu.max": "100000 100000"}, 1),
        ("0::/", {"cpu.max": "20000 100000"}, 1),
        ("0::/", {"cpu.max": "250000 100000"}, 3),
        ("0::/", {"cpu.max": "6400000 100000"}, 16),
        ("0::/", {"cpu.max": "max 100000"}, 16),
        ("0::/", {"cpu.max": ""}, 16),
        ("0::/pod/box", {"pod/cpu.max": "200000 100000", "pod/box/cpu.max": "400000 100000"}, 2),
        ("3:cpu,cpuacct:/docker/1", dict(zip(V1, ("100000", "100000"), strict=True)), 1),
        ("3:cpu,cpuacct:/docker/1", dict(zip(V1, ("-1", "100000"), strict=True)), 16),
        ("3:cpu,cpuacct:/docker/1", dict(zip(JOINED, ("200000", "50000"), strict=True)), 4),
        ("3:cpuset:/docker/1", dict(zip(V1, ("100000", "100000"), strict=True)), 16),
        ("damaged", {}, 16),
    ],
)
def test_a_cpu_quota_limits_the_cores_of_a_large_host(group, files, cores, tmp_path, monkeypatch):
    """The host has 16 cores.

    A cgroup allows its quota divided by its period, rounded up. Version 2 (`0::`) has both numbers
    in `cpu.max`, and version 1 has a file for each.
    """
    below = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {"proc/self/cgroup": group, **below}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(16), raising=False)
    monkeypatch.setattr(processes, "cpu_quotas", lambda: cgroups.cpu_quotas(tmp_path))

    assert processes.cores() == cores


def unsupported(*_):
    """Fail like a system call that the platform lacks."""
    raise OSError(errno.EOPNOTSUPP, "Operation not supported")


@pytest.mark.parametrize("fallocate", [None, unsupported], ids=["macOS", "ZFS"])
def test_without_fallocate_a_file_gets_its_room_and_keeps_its_words(
    fallocate, tmp_path, monkeypatch
):
    """A `Block` is an array of 64-bit words.

    Three of its four words move to a file, which then grows. Afterwards every write fails: asking
    for the same size needs none, but one more word does. So the space is reserved by writing.
    """
    monkeypatch.delattr(os, "posix_fallocate", raising=False)
    if fallocate:
        monkeypatch.setattr(os, "posix_fallocate", fallocate, raising=False)
    block = Block(4)
    block.put(0, [1, 2, 3, 4])

    block = block.move_to_file(3, tmp_path / "rows")
    block.ensure_size(1 << 20)

    assert block.view[:5].tolist() == [1, 2, 3, 0, 0]
    monkeypatch.setattr(os, "pwrite", lambda *_: os.write(-1, b""))
    block.ensure_size(1 << 20)
    with pytest.raises(OSError, match="Bad file"):
        block.ensure_size((1 << 20) + 1)


@pytest.mark.parametrize("platform", ["linux", "darwin"])
def test_a_block_grows_without_huge_pages(platform, monkeypatch):
    """The kernel rejects the made-up advice 9999, as one without huge pages rejects the real
    one.
    """
    monkeypatch.setattr(mmap, "MADV_HUGEPAGE", 9999, raising=False)
    if platform == "darwin":
        monkeypatch.setattr(memory, "sys", SimpleNamespace(platform=platform))
    block = Block(2)
    block.put(0, [1, 2])

    block.ensure_size(2 * HUGE // WORD)

    assert block.view[:3].tolist() == [1, 2, 0]


@pytest.mark.slow
def test_a_processor_whose_features_are_unknown_gets_generic_code(tmp_path, monkeypatch):
    """The search of 10 * 10 states switches to compiled code after five.

    It must compile its kernels without a warning.
    """

    def fails():
        raise RuntimeError("failed to get host cpu features.")

    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path))
    monkeypatch.setattr(llvm, "get_host_cpu_features", fails)
    monkeypatch.setattr(machinecode, "_made", {})

    report = search(counters(9), options=Options(plain_states=5, warn=pytest.fail))

    assert (report.verdict, report.states) == ("holds", 100)
    assert any(tmp_path.glob("kernels-*"))


@pytest.mark.slow
def test_on_windows_one_line_says_what_to_use():
    """Windows lacks `fork` and `resource`.

    The rules and the pytest plugin still import, but the command refuses to run.
    """
    program = (
        "import os, sys; del os.fork; sys.modules['resource'] = None\n"
        "import malachi_model.reference.frontend, malachi_model.spec.laws\n"
        "import malachi_model.checker.conform.plugin.entry\n"
        "from malachi_model.checker.commands.entry import main; main()"
    )

    done = subprocess.run(
        [sys.executable, "-c", program, "--help"], capture_output=True, text=True, check=False
    )

    (line,) = done.stderr.splitlines()
    assert (done.returncode, done.stdout) == (2, "")
    assert all(word in line for word in ("Linux", "macOS", "WSL"))


def test_a_test_that_needs_linux_is_skipped_elsewhere_with_its_reason(request, monkeypatch):
    request.node.add_marker(pytest.mark.linux("/proc"))
    monkeypatch.setattr(conftest, "sys", SimpleNamespace(platform="darwin"))

    with pytest.raises(pytest.skip.Exception, match="needs Linux, for /proc"):
        conftest.pytest_runtest_setup(request.node)
