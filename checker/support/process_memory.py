"""Measures how much memory this process uses."""


def resident_bytes() -> int:
    """Return the resident memory of this process."""
    import psutil  # noqa: PLC0415 - slow to import, and a browser lacks it

    return psutil.Process().memory_info().rss


def mapped_bytes() -> int:
    """Return the size of this process's address space, which `ulimit -v` limits."""
    import psutil  # noqa: PLC0415 - as above

    return psutil.Process().memory_info().vms
