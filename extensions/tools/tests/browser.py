"""The explorer's server, and a page in Chromium."""

import shutil
from threading import Thread

import pytest
from playwright.sync_api import sync_playwright

from malachi_model.extensions.tools.explorer.server import ExplorerServer


@pytest.fixture(scope="module")
def server():
    """The explorer's web server, running in a thread of this process."""
    with ExplorerServer() as running:
        Thread(target=running.serve_forever, daemon=True).start()
        yield running
        running.shutdown()


@pytest.fixture
def page():
    """A browser tab. The test fails if it logs anything, or sends a request to another host."""
    chromium, logged = shutil.which("chromium"), []
    if chromium is None:
        pytest.skip("needs Chromium: apt install chromium")
    with sync_playwright() as driver:
        tab, urls = driver.chromium.launch(executable_path=chromium).new_page(), []
        tab.set_default_timeout(120_000)
        tab.on("console", lambda message: logged.append(message.text))
        tab.on("pageerror", lambda error: logged.append(error.message))
        tab.on("request", lambda request: urls.append(request.url))
        yield tab
    assert logged == []
    assert all(url.startswith(("http://127.0.0.1:", "file:", "data:")) for url in urls)
