"""The moving picture of the target protocol, in Chromium at 1440 by 900.

The nodes are frontends (f1), stores (b1) and a vnode (v1), which lists the segments (s0). "b4#1" is
b4 with a new disk, and "p1.1 ✓" is an acknowledged record.
"""

import pytest

from extensions.tools.tests.explorer.test_explorer_page import IS_IN_REACH, tap, text
from malachi_model.extensions.tools.explorer.stepping.lessons import target_lessons

pytestmark = pytest.mark.slow

IN_VIEW = ".label, .flight, .cell.record, .listed, #controls > *, #time, #happened, .verdict"
PLACES = "all => all.map(it => JSON.stringify(it.getBoundingClientRect()))"
END_OF_FLIGHT = """(message) => {
  land(shown.film.flights[0], false, 1000);
  message.getAnimations()[0].finish();
  const { x, y, width, height } = message.getBoundingClientRect();
  return [x + width / 2, y + height / 2];
}"""


def open_film(page, server, link, motion="reduce"):
    """Open a link of the explorer in a desktop-sized window, at the fastest playback speed."""
    page.emulate_media(reduced_motion=motion)
    page.set_viewport_size({"width": 1440, "height": 900})
    page.goto(f"{server.address}#{link}")
    page.select_option("#speed", label="fastest")


def node(page, name):
    """The element that draws the named node."""
    return page.locator(f".node:has([data-name='{name}'])")


def pick(page, owner, words):
    """Open the menu of the element `owner`, and click the entry that contains `words`."""
    tap(page, owner)
    tap(page, page.locator("#menu[open] button", has_text=words).first)


def wait_for_pause(page):
    """Wait until playback has stopped and all animations have finished."""
    page.wait_for_function("!playing", polling=100)
    page.evaluate("queue.then(() => Promise.all(document.getAnimations().map(it => it.finished)))")


def play(page):
    """Click the play button, and wait until playback stops."""
    tap(page, page.locator("#play"))
    wait_for_pause(page)


def assert_all_is_in_view(page):
    """Assert that the elements `IN_VIEW` can be reached without scrolling."""
    hidden = f"all => all.filter(it => !({IS_IN_REACH})(it)).map(it => it.outerHTML)"
    assert page.locator(IN_VIEW).evaluate_all(hidden) == []
    assert page.locator("html, #stage, .keepers").evaluate_all(
        "all => all.every(it => !it.scrollTop && !it.scrollLeft)"
    )


@pytest.mark.long
def test_a_failover_and_a_healing_play_with_the_cluster_and_its_controls_in_view(page, server):
    """The user produces, crashes the primary, wipes a follower's disk, and produces again.

    The nodes never move, and the three copies of the first record line up. At the end, a new
    request has to land at the middle of the frontend's right edge.
    """
    open_film(page, server, "target", motion="no-preference")
    places = page.locator(".node").evaluate_all(PLACES)

    for name, words, listed in (
        ("f1", "produce", "s0 on b3 b4 b1 open"),
        ("b3", "crashes", "s0 on b2 b4 b1 sealed at 1"),
        ("b4", "loses its disk", "s0 on b2 b4#1 b1 sealed at 1"),
        ("f1", "produce", "s1 on b1 b4#1 b2 open"),
    ):
        pick(page, node(page, name), words)
        play(page)
        assert listed in " ".join(node(page, "v1").inner_text().split())
        assert page.locator(".node").evaluate_all(PLACES) == places
        assert_all_is_in_view(page)

    records = page.locator(".node:not(.stopped) .record", has_text="p1.1 ✓").all()
    assert len(records) == 3
    assert len({record.bounding_box()["x"] for record in records}) == 1
    assert "at rest" in text(page, "#reasons")

    pick(page, node(page, "f1"), "produce")
    wait_for_pause(page)
    frontend = node(page, "f1").bounding_box()
    port = [frontend["x"] + frontend["width"], frontend["y"] + frontend["height"] / 2]
    assert page.locator(".flight").evaluate(END_OF_FLIGHT) == pytest.approx(port, abs=2)


@pytest.mark.long
def test_the_sandbox_plays_by_itself_and_goes_on_after_a_crash(page, server):
    page.emulate_media(reduced_motion="no-preference")
    page.goto(f"{server.address}#sandbox")
    page.wait_for_function("playing", polling=100)

    node(page, "b3").dispatch_event("click")
    page.locator("#menu[open] button", has_text="crashes").first.click()
    page.select_option("#speed", label="fastest")

    page.wait_for_selector(".listed.sealed")
    page.click("#play")
    wait_for_pause(page)
    page.click("text=Open a larger cluster")
    node(page, "b5").wait_for()
    assert page.evaluate("playing") is None


@pytest.mark.long
@pytest.mark.parametrize("name", target_lessons())
def test_a_lesson_is_done_by_clicking_what_it_marks(page, server, name):
    lesson = target_lessons()[name]
    page.emulate_media(color_scheme="dark")
    open_film(page, server, name)

    for task in lesson.tasks:
        assert task.text.replace("**", "") in text(page, "#guide")
        assert_all_is_in_view(page)
        tap(page, page.locator(".due"))
        tap(page, page.locator("#menu[open] .ahead"))
        wait_for_pause(page)

    tap(page, page.get_by_text(next(each.text for each in lesson.answers if each.is_right)))
    assert text(page, ".why").startswith("Right.")
    if lesson.beside:
        tap(page, page.get_by_text(lesson.what_if))
        assert "lost" in text(page, ".cluster:has(.violation) .record.harmed")
        assert text(page, ".why").startswith("Right.")


@pytest.mark.long
def test_the_keyboard_asks_holds_drops_and_moves_through_the_run(page, server):
    """With keys alone, the user produces, holds back the copy for b4, drops it, and rewinds."""

    def press(*keys):
        for key in keys:
            page.keyboard.press(key)
            wait_for_pause(page)

    open_film(page, server, "target")
    # `n` focuses the next node and `m` the next message. Enter opens its menu, and Enter or a digit
    # picks an entry. The right arrow goes on by one action.
    press("n", "n", "Enter", "Enter", *["ArrowRight"] * 10)
    assert "TGT-3" in text(page, "#reasons")

    press("m", "Enter", "ArrowDown", "Enter", *["ArrowRight"] * 4)
    assert "Replicate held" in text(page, "#network")
    assert "missing" in node(page, "b4").inner_text()

    press("m", "Enter", "3")
    assert text(page, "#happened").endswith("Replicate offset 0 of t/r0/s0 (lost)")
    press("Home")
    assert text(page, "#happened") == "The start"
    press("End", "ArrowLeft")
    assert "Response" in text(page, "#happened")
    page.check("#routine")
    press("End", "ArrowRight")
    assert text(page, "#happened").endswith("ticks")

    page.click("text=The code that ran")
    assert "return" in text(page, "#text mark >> nth=-1")


def test_only_a_cluster_that_keeps_its_promises_gets_a_green_verdict(page, server):
    """One lost disk is healed, and the verdict is green.

    Two more at once are too many. The test then uses the same run to try the timeline, the diagram
    and a phone's width.
    """
    open_film(page, server, "target")
    pick(page, node(page, "f1"), "produce")
    pick(page, page.locator("#whole"), "all messages arrive, until")
    pick(page, node(page, "b3"), "loses its disk")
    assert "disk lost" in node(page, "b3").inner_text()
    pick(page, page.locator("#whole"), "the faults end")
    assert "serves and heals" in text(page, ".verdict.good")

    for name in ("b4", "b1"):
        pick(page, node(page, name).locator(".label"), "loses its disk")
    assert "than the protocol survives" in text(page, ".verdict")
    assert page.locator(".verdict.good").count() == 0

    tap(page, page.locator("#time"))
    assert "The faults have ended" in text(page, "#reasons")
    page.click("#draw")
    page.wait_for_selector("#diagram img")
    page.set_viewport_size({"width": 390, "height": 800})
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


@pytest.mark.long
def test_the_first_page_moves_unless_it_is_paused_or_the_reader_prefers_that(page, server):
    """The preview starts paused with reduced motion, and otherwise plays until it is paused.

    Opening a lesson stops it too. That lesson ends with a lost record, and links to the broken
    rule.
    """
    page.emulate_media(reduced_motion="reduce")
    page.goto(server.address)
    page.wait_for_selector("#preview .current .message")
    first = text(page, "#preview .current")
    assert (text(page, "#preview-play"), page.evaluate("previewing")) == ("Play", None)

    page.emulate_media(reduced_motion="no-preference")
    page.reload()
    page.wait_for_function("reelPlace > 1", polling=100)
    page.click("#preview-play")
    assert text(page, "#preview .current") != first
    assert (text(page, "#preview-play"), page.evaluate("previewing")) == ("Play", None)
    assert page.url == server.address

    page.click("#preview-play")
    page.click("text=One guard off")
    page.wait_for_selector("#film .due")
    assert page.evaluate("previewing") is None
    page.keyboard.press("End")
    assert "p1.1 was lost" in text(page, ".harm")
    assert "lost" in text(page, ".record.harmed")
    page.click("text=Broken rule")
    page.wait_for_selector(".violation >> text=is not in the replica set")
