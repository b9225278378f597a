"""The explorer in Chromium: served by the command, and on the site with and without Pyodide."""

import json
import random
import re
import shutil
from base64 import b64encode
from http.client import HTTPConnection
from pathlib import Path

import pytest

from extensions.observe.tests.test_explorer_logs import night, text_of
from malachi_model.checker.commands.main import run as main
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.tools.commands.explore import link_to
from malachi_model.extensions.tools.explorer import bundle
from malachi_model.extensions.tools.explorer.screens import answer, link_with_file
from malachi_model.extensions.tools.explorer.stepping.lessons import lessons

INCIDENT = Path(__file__).parents[4] / "tests" / "data" / "incidents" / "range-starts-again.toml"
READ_BUT_UNLISTED = "f1-produce,f2-roll,f2-produce,f2-append,f2-consume"


def text(page, selector):
    """What an element says once every request is answered."""
    page.evaluate("queue")
    return page.inner_text(selector)


@pytest.mark.slow
def test_the_links_of_the_first_page_open_and_its_bug_offers_the_repairs():
    html = (Path(bundle.__file__).parent / "web/index.html").read_text("utf-8")
    names = re.findall(r'href="#([\w-]+)"', html)

    answers = {name: json.loads(answer(json.dumps({"link": name}))) for name in names}

    assert [name for name in names if not answers[name].get("screen")] == []
    assert "repaired" in [name for _, name, _ in answers["expired-range"]["screen"]["switches"]]


@pytest.mark.long
def test_a_bug_opens_from_the_catalog_and_each_protocol_has_its_own_words(page, server):
    page.goto(server.address)
    page.fill("#filter", "gap-before-empty")
    page.click("#catalog >> text=gap-before-empty")
    page.wait_for_selector(".violation")
    page.click("text=Words and keys")
    assert "rec-3 was acknowledged, but cannot be read" in text(page, ".violation")
    assert "journal" in text(page, "#help")
    assert "p1.2" not in text(page, "#help")

    page.goto(f"{server.address}#target")
    page.wait_for_selector("#walk.target")
    assert "p1.2" in text(page, "#help")
    assert [each for each in ("journal", "latch") if each in text(page, "#help")] == []


@pytest.mark.long
def test_a_reader_does_a_lesson_saves_it_and_opens_a_file(page, server, tmp_path):
    """One session: finish a lesson, compare it with a defect, reload, resize and save the run.

    Then a case is uploaded whose frontend has HTML in its name, which has to stay text.
    """
    page.goto(server.address)
    page.click("text=Why the sealed length")
    page.click("#choices >> text=f1: roll()")
    assert "Step 6 f1: roll()" in text(page, "#spoken")
    assert page.evaluate("document.activeElement.id") == "next-title"

    for key in ["1", "ArrowLeft", *["ArrowRight"] * 6]:
        page.keyboard.press(key)
    page.click("text=The primary once it is fenced")
    assert text(page, ".why").startswith("Right.")

    page.click("text=What if f1 recorded its counter?")
    assert "lost" in text(page, ".side + .side .record.harmed")
    page.reload()
    assert "acknowledged_is_durable" in text(page, ".side + .side")
    for width, scheme in ((390, "light"), (390, "dark"), (1400, "dark"), (1400, "light")):
        page.set_viewport_size({"width": width, "height": 800})
        page.emulate_media(color_scheme=scheme)
        assert page.evaluate("document.documentElement.scrollWidth") <= width

    with page.expect_download() as download:
        page.click("#save")
    assert main(["judge", str(download.value.path())]) == Exit.OK

    marked = tmp_path / "marked.toml"
    marked.write_text(INCIDENT.read_text().replace('"f1"', '"<i>a</i>"'))
    page.click("text=Lessons and examples")
    page.wait_for_selector("#home")
    page.set_input_files("#file", marked)
    page.click("#steps li:last-child button")
    assert "Frontend <i>a</i>" in text(page, ".frontend")
    assert page.locator("i").count() == 0


IS_IN_REACH = """(element) => {
  const { left, right, top, bottom } = element.getBoundingClientRect();
  const isOnTop = (y) => element.contains(document.elementFromPoint((left + right) / 2, y));
  return left >= 0 && right <= innerWidth && isOnTop(top + 2) && isOnTop(bottom - 2);
}"""
PHONES = pytest.mark.parametrize(("width", "height"), [(390, 844), (360, 640)])


def is_in_reach(element):
    """Whether all of an element is on the screen, and nothing covers it."""
    return element.evaluate(IS_IN_REACH)


def tap(page, element):
    """Click an element where it is. Playwright's own click would first scroll to it."""
    assert is_in_reach(element), element.inner_text()
    box = element.bounding_box()
    page.mouse.click(box["x"] + box["width"] / 2, box["y"] + box["height"] / 2)
    page.evaluate("queue")


@pytest.mark.long
@PHONES
def test_on_a_phone_every_lesson_is_done_without_scrolling(page, server, width, height):
    page.set_viewport_size({"width": width, "height": height})
    for name, lesson in lessons().items():
        page.goto("about:blank")
        page.goto(f"{server.address}#{name}")
        page.evaluate("queue")
        for task in lesson.tasks:
            assert is_in_reach(page.locator("#guide h2 + p")), task.text
            label = re.sub(r"^\d+: ", "", task.step)  # the page numbers the steps itself
            tap(page, page.locator("#choices button", has_text=label).first)
            assert text(page, "#now").endswith(label)


@pytest.mark.long
@PHONES
def test_on_a_phone_the_next_steps_stay_in_reach_in_a_long_run(page, server, width, height):
    page.set_viewport_size({"width": width, "height": height})
    page.goto(f"{server.address}#open-rolled:acts=9")
    page.evaluate("queue")
    chance, choices = random.Random(1), page.locator("#choices button")

    for step in range(1, 21):
        reached = choices.evaluate_all(f"(all) => all.map({IS_IN_REACH})")
        assert all(reached[:3]), step
        tap(page, choices.nth(chance.randrange(sum(reached))))
        assert text(page, "#now").startswith(f"Step {step} ")
        assert page.locator("#dock").bounding_box()["y"] > height / 2

    page.evaluate("scrollTo(0, document.body.scrollHeight)")
    assert page.evaluate("document.documentElement.scrollWidth") <= width
    assert all(is_in_reach(page.locator(each)) for each in ("#save", "#back"))
    assert is_in_reach(choices.first)
    choices.last.focus()
    assert is_in_reach(choices.last)


@pytest.mark.long
def test_the_site_answers_from_the_disk_what_the_command_answers(page, tmp_path):
    """Without Pyodide, the page names the command to run.

    With it, the page works offline. For each kind of request, Python in the browser has to return
    the same screen as this process.
    """
    bundle.write_explorer(tmp_path / "bare", None, {})
    page.goto(f"{tmp_path.as_uri()}/bare/index.html#D02")
    assert "malachi-model explore 'D02'" in text(page, "#notices")
    if shutil.which("npm") is None:
        pytest.skip("needs npm, which fetches Pyodide")
    traces = {"D02": search(defect_named("D02").build()).trace}
    bundle.write_explorer(tmp_path, bundle.pyodide_files(), traces)

    page.context.set_offline(True)
    page.goto(f"{tmp_path.as_uri()}/index.html#open=D02&at=3")

    assert "Step 3 goes wrong" in text(page, "main")
    assert "Mozilla Public License" in (tmp_path / "LICENSE-pyodide.txt").read_text()
    for asked in (
        {"link": "D02", "at": 1, "search": 60, "beside": "specified"},
        {"link": "lesson-5", "save": True},
        {"link": "open=target-lesson-3&at=39", "go_on": True},
        {"link": "open=T05&steps=next,next,next"},
        {"link": "gap-before-empty"},
        {"link": "machine"},
        {"link": "machine-example", "at": 7, "beside": "repaired", "save": True, "draw": True},
        {"link": "open=machine-roll&steps=f1-produce,f2-roll,f2-produce,f2-append", "search": 60},
        {"link": f"open=machine&steps={READ_BUT_UNLISTED}"},
        {"link": "short-set", "at": 9},
        {"link": str(link_to(str(INCIDENT))), "at": 99},
        {"file": b64encode(text_of(night()).encode()).decode()},
    ):
        there = page.evaluate("(asked) => engine.ask(asked)", json.dumps(asked))
        assert json.loads(there)["screen"] == json.loads(answer(json.dumps(asked)))["screen"]

    page.goto(f"{tmp_path.as_uri()}/index.html#")
    page.wait_for_selector("#preview .current .message")
    page.goto(f"{tmp_path.as_uri()}/index.html#open=target-lesson-4&at=31")
    page.click(".flight.due")
    page.click("#menu .ahead")
    assert "The defect: A store with a new disk" in text(page, "#reasons")


@pytest.mark.parametrize(
    "npm",
    [
        None,
        "exit 1",
        f"echo other > pyodide-{bundle.VERSION}.tgz",
    ],
)
def test_without_pyodide_the_site_says_what_it_left_out(npm, tmp_path, monkeypatch, capsys, golden):
    """The `npm` that fetches Pyodide is missing, fails, or delivers a wrong archive."""
    if npm is not None:
        (tmp_path / "npm").write_text(f"#!/bin/sh\n{npm}\n")
        (tmp_path / "npm").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("MALACHI_MODEL_CACHE", str(tmp_path))
    # test_site.py builds the pages without Pyodide.
    monkeypatch.setattr("malachi_model.extensions.tools.site.build", lambda *_, **__: 1)

    assert main(["site", str(tmp_path / "site")]) == Exit.OK
    (line,) = capsys.readouterr().err.splitlines()
    golden("site", line)


@pytest.mark.parametrize(
    ("method", "headers", "status"),
    [
        ("POST", {"Content-Type": "application/json"}, 200),
        ("POST", {"Content-Type": "text/plain"}, 403),
        ("POST", {"Content-Type": "application/json", "Host": "other.invalid"}, 403),
        ("GET", {}, 404),
        ("GET", {"Host": "LocalHost:1"}, 404),
        ("GET", {"Host": "other.invalid"}, 403),
        ("GET", {"Host": "localhost.other.invalid"}, 403),
    ],
)
def test_the_server_answers_its_own_page_alone(server, method, headers, status):
    # 403 refuses a foreign host or content type. 404 means admitted, as `/ask` is no file.
    connection = HTTPConnection(*server.server_address)
    connection.request(method, "/ask", None, headers)

    with connection.getresponse() as reply:
        assert reply.status == status


def test_a_port_that_is_taken_is_one_line(server, capsys):
    assert main(["explore", "--no-open", "--port", str(server.server_address[1])]) == Exit.USAGE
    assert "name another" in capsys.readouterr().err


@pytest.mark.slow
def test_a_refused_log_opens_by_a_short_address_and_stays_text(page, server):
    """In the log `night`, a seal contradicts the fence of step 4. Its store gets HTML as a name."""
    link = link_with_file("log", text_of(night()).replace("b1", "<i>b</i>"))

    page.goto(server.register_url(str(link)), wait_until="commit")
    page.click("text=It contradicts step 4")

    assert "<i>b</i> closes t/r0/s0 at 3" in text(page, "#now")
    assert link.log in page.url
    assert not page.is_visible("#save")


@pytest.mark.slow
def test_a_double_click_takes_one_step_and_other_ways_outlast_a_reload(page, server):
    page.goto(f"{server.address}#machine:produce=1")
    page.wait_for_selector("#choices button")
    page.hover("#choices >> text=f1: produce")
    for count in (1, 2):  # the page has changed before the second click
        page.mouse.down(click_count=count)
        page.mouse.up(click_count=count)
        assert text(page, "#now").endswith("f1: produce(key=0)")

    page.click("#choices >> text=b1: append")
    page.click("#choices >> text=b2: replicate")
    page.click("#back")
    page.click("#choices >> text=b3: replicate")
    assert "b2: replicate" in text(page, "#branches")
    page.reload()
    assert "b2: replicate" in text(page, "#branches")
    page.go_back()
    page.wait_for_selector("#branches >> text=b3: replicate")
