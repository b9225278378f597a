"""The explorer's server, and a page in Chromium."""

import shutil
from threading import Thread

import pytest
from playwright.sync_api import sync_playwright

from malachi_model.checker.tools.explorer.server import ExplorerServer


@pytest.fixture(scope="module")
def server():
    with ExplorerServer() as running:
        Thread(target=running.serve_forever, daemon=True).start()
        yield running
        running.shutdown()


@pytest.fixture
def page():
    """A page that must not write on its console, nor ask another host for anything."""
    chromium, faults = shutil.which("chromium"), []
    if chromium is None:
        pytest.skip("needs Chromium: apt install chromium")
    with sync_playwright() as driver:
        opened, asked = driver.chromium.launch(executable_path=chromium).new_page(), []
        opened.set_default_timeout(120_000)
        opened.on("console", lambda message: faults.append(message.text))
        opened.on("pageerror", lambda error: faults.append(error.message))
        opened.on("request", lambda request: asked.append(request.url))
        yield opened
    assert faults == []
    assert all(each.startswith(("http://127.0.0.1:", "file:", "data:")) for each in asked)
