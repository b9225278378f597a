"""Makes the screenshots in `diagrams/`: `python -m bench.generators.picture`. Needs Chromium.

One shows the end of a lesson beside the same steps under a defect. The other, for the README, shows
a failover of the target. Each has a checksum of what it shows, so a test notices if it is stale.
"""

from shutil import which
from threading import Thread

from playwright.sync_api import Browser, sync_playwright

from bench.arguments import new_parser
from malachi_model.extensions.tools.explorer.server import ExplorerServer
from testbed.screenshots import FILE, HEADER, TARGET_FILE, mark, screen, target_screen

WIDTH = 1150
"""The width in pixels: just enough to show two sets of rules side by side."""
SCALE = 860 / WIDTH
"""The page is 860 pixels wide, about as GitHub shows a picture."""
GREY_TEXT = ["--disable-lcd-text"]
"""Without coloured edges on letters, the file is smaller and scales better."""


def shoot_comparison(browser: Browser, address: str) -> bytes:
    """Return a screenshot of the two panels of a comparison."""
    page = browser.new_page(viewport={"width": WIDTH, "height": 1600}, device_scale_factor=SCALE)
    page.goto(address)
    page.evaluate("queue")
    page.add_style_tag(content=".cards { visibility: hidden; }")  # the lower edge would cut it
    top = page.evaluate("$('state').getBoundingClientRect().top") - 10
    boxes = page.locator(".brokers").evaluate_all(
        "all => all.map(it => it.getBoundingClientRect())"
    )
    bottom = max(each["bottom"] for each in boxes)
    right = max(each["right"] for each in boxes) + 10
    return page.screenshot(clip={"x": 0, "y": top, "width": right, "height": bottom + 6 - top})


def shoot_window(browser: Browser, address: str) -> bytes:
    """Return a screenshot of the smallest window that has the text beside the cluster."""
    page = browser.new_page(viewport={"width": 1200, "height": 680})
    page.goto(address)
    page.evaluate("queue")
    return page.screenshot()


def main() -> None:
    """Open the screens in Chromium, and write the pictures."""
    new_parser(__doc__).parse_args()
    pictures = ((FILE, screen(), shoot_comparison), (TARGET_FILE, target_screen(), shoot_window))
    with ExplorerServer() as server, sync_playwright() as driver:
        Thread(target=server.serve_forever, daemon=True).start()
        browser = driver.chromium.launch(executable_path=which("chromium"), args=GREY_TEXT)
        for file, shown, shoot in pictures:
            png = shoot(browser, f"{server.address}#{shown.link}")
            size = file.write_bytes(png[:HEADER] + mark(shown) + png[HEADER:])
            print(f"{file}: {size:,} bytes")
        server.shutdown()


if __name__ == "__main__":
    main()
