"""Makes `diagrams/explorer.png`, the README's picture: `python -m bench.picture`. Needs Chromium.

The picture shows the end of a lesson beside the same steps under a defect. It contains a checksum
of what it shows, by which a test notices that it is stale.
"""

import zlib
from pathlib import Path
from shutil import which
from threading import Thread

from playwright.sync_api import sync_playwright

from malachi_model.checker.tools.explorer.links import Link, checksum
from malachi_model.checker.tools.explorer.screen_types import Screen, ScreenRequest
from malachi_model.checker.tools.explorer.screens import handle_request
from malachi_model.checker.tools.explorer.server import ExplorerServer
from malachi_model.checker.tools.explorer.subjects import open_subject
from malachi_model.checker.tools.explorer.terminal import box_lines

FILE = Path(__file__).parent.parent / "diagrams" / "explorer.png"
LESSON, DEFECT = "lesson-2", "D03"
WIDTH = 1150
"""The width in pixels: just enough to show two sets of rules side by side."""
SCALE = 900 / WIDTH
"""The picture is 900 pixels wide, as GitHub shows it."""
GREY_TEXT = ["--disable-lcd-text"]
"""Without coloured edges on letters, the file is smaller and scales better."""
HEADER = 33
"""The length of a PNG file's signature and first chunk, in bytes."""


def screen() -> Screen:
    """Return the explorer's screen that the picture shows."""
    return handle_request(
        ScreenRequest(str(Link(LESSON, beside=DEFECT, steps=open_subject(LESSON).recorded)))
    )


def mark(shown: Screen) -> bytes:
    """Return a PNG text chunk with a checksum of a screen's steps, states and broken invariants."""
    sides = [
        (side.rules, *box_lines(side.picture), *(each.sentence for each in side.violations))
        for side in shown.sides
    ]
    text = f"Comment\0{checksum(str((shown.title, shown.labels, sides)))}".encode()
    return len(text).to_bytes(4) + b"tEXt" + text + zlib.crc32(b"tEXt" + text).to_bytes(4)


def main() -> None:
    """Open the screen in Chromium, and write the picture."""
    shown = screen()
    with ExplorerServer() as server, sync_playwright() as driver:
        Thread(target=server.serve_forever, daemon=True).start()
        browser = driver.chromium.launch(executable_path=which("chromium"), args=GREY_TEXT)
        page = browser.new_page(
            viewport={"width": WIDTH, "height": 1400}, device_scale_factor=SCALE
        )
        page.goto(f"{server.address}#{shown.link}")
        page.evaluate("queue")
        page.add_style_tag(content=".cards { visibility: hidden; }")  # the lower edge would cut it
        top = page.evaluate("$('state').getBoundingClientRect().top") - 10
        boxes = page.locator(".brokers").evaluate_all(
            "all => all.map(it => it.getBoundingClientRect())"
        )
        bottom = max(each["bottom"] for each in boxes)
        png = page.screenshot(clip={"x": 0, "y": top, "width": WIDTH, "height": bottom + 6 - top})
        server.shutdown()
    size = FILE.write_bytes(png[:HEADER] + mark(shown) + png[HEADER:])
    print(f"{FILE}: {size:,} bytes")


if __name__ == "__main__":
    main()
