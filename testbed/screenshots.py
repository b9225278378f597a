"""What the screenshots in `diagrams/` show, and the checksum that tells whether one is stale."""

import zlib

from malachi_model.extensions.tools.explorer.screens import handle_request
from malachi_model.extensions.tools.explorer.stepping.screen_types import Screen, ScreenRequest
from malachi_model.extensions.tools.explorer.stepping.subjects import open_subject
from malachi_model.extensions.tools.explorer.terminal import box_lines
from malachi_model.extensions.tools.explorer.views.links import Link, checksum
from testbed.checkouts import ROOT

FILE = ROOT / "diagrams" / "explorer.png"
TARGET_FILE = FILE.with_name("target.png")
TARGET_LESSON, TASK = "target-lesson-2", 5
LESSON, DEFECT = "lesson-2", "D03"
HEADER = 33
"""The length of a PNG file's signature and first chunk, in bytes."""


def screen() -> Screen:
    """Return the explorer's screen that the picture shows."""
    return handle_request(
        ScreenRequest(str(Link(LESSON, beside=DEFECT, steps=open_subject(LESSON).recorded)))
    )


def target_screen() -> Screen:
    """Return the screen of a failover in which only the short copy has answered its fence."""
    film = handle_request(ScreenRequest(TARGET_LESSON)).film
    assert film is not None
    return handle_request(ScreenRequest(TARGET_LESSON, frame=film.stops[TASK - 1]))


def mark(shown: Screen) -> bytes:
    """Return a PNG text chunk with a checksum of a screen's steps, states and broken invariants."""
    sides = [
        (side.rules, *box_lines(side.picture), *(each.sentence for each in side.violations))
        for side in shown.sides
    ]
    text = f"Comment\0{checksum(str((shown.title, shown.labels, sides)))}".encode()
    return len(text).to_bytes(4) + b"tEXt" + text + zlib.crc32(b"tEXt" + text).to_bytes(4)
