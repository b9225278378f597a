"""How long does the explorer take to its first step, and for each further one?

Under `explore` the first time runs from the start of the process; on the site, from the request for
the page, with an empty cache and a server on the loopback. Chromium is running already. Both end
when a step can be chosen. A further step is timed in the page, from the click until the new state
is laid out, along a seeded random walk. Needs Chromium and npm.
"""

import random
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from shutil import which
from statistics import median
from tempfile import TemporaryDirectory

from playwright.sync_api import Page, sync_playwright

from malachi_model.checker.tools.explorer.bundle import pyodide_files, write_explorer

SUBJECTS = ("lesson-1", "roll", "failover", "split", "read", "journal")
STEPS = 20
STEP = """async (chance) => {
  const all = document.querySelectorAll("#choices button"), begun = performance.now();
  if (!all.length) return null;
  all[Math.floor(chance * all.length)].click();
  await queue;
  document.body.offsetHeight;
  return performance.now() - begun;
}"""


@contextmanager
def serving(*arguments: str) -> Iterator[str]:
    """Run a module of Python that serves pages, and answer the address that it prints."""
    command = [sys.executable, "-u", "-m", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        assert process.stdout is not None
        try:
            words = process.stdout.readline().decode().split()
            yield next(each.strip("()") for each in words if "http://" in each)
        finally:
            process.terminate()


def measure(page: Page, address: str, begun: float, title: str) -> None:
    """Open a page, walk, and print a line."""
    page.goto(address)
    page.evaluate("queue")
    first, chance = time.perf_counter() - begun, random.Random(1)  # noqa: S311 - the same walk
    steps = [each for _ in range(STEPS) if (each := page.evaluate(STEP, chance.random()))]
    assert steps, page.inner_text("#notices")
    print(f"{title:<20}{first:>8.2f}{len(steps):>7}{median(steps):>11.1f}{max(steps):>12.1f}")
    page.close()


def main() -> None:
    """Measure the subjects that are named, or one of each kind."""
    print(f"{'':<20} first s  steps  median ms  slowest ms")
    with sync_playwright() as driver, TemporaryDirectory() as folder:
        write_explorer(Path(folder), pyodide_files(), {})
        browser = driver.chromium.launch(executable_path=which("chromium"))
        for name in sys.argv[1:] or SUBJECTS:
            page, begun = browser.new_page(), time.perf_counter()
            with serving("malachi_model.checker", "explore", name, "--no-open", "--port=0") as at:
                measure(page, at, begun, f"explore {name}")
            with serving("http.server", "0", "--bind", "127.0.0.1", "--directory", folder) as at:
                measure(browser.new_page(), f"{at}#{name}", time.perf_counter(), f"site {name}")


if __name__ == "__main__":
    main()
