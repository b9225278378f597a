"""An HTTP server on the loopback interface for the explorer's page and its screens."""

import json
from contextlib import suppress
from hashlib import blake2b
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from threading import Lock

from malachi_model.checker.support.exits import error_line
from malachi_model.checker.support.inputs import FILE_BYTES
from malachi_model.extensions.tools.explorer.bundle import ASSETS, WEB
from malachi_model.extensions.tools.explorer.screens import answer

LOOPBACK = "127.0.0.1"
TYPES = {"html": "text/html", "css": "text/css", "js": "text/javascript"}
FILES = {"/": "index.html", "/engine.js": "engine-server.js"} | {f"/{it}": it for it in ASSETS}
LONGEST = 200
"""The longest link that is printed in full; a longer one gets a short address that redirects."""
FORWARD = '<!doctype html><link rel="icon" href="data:,"><script>location.replace({})</script>'
UNKNOWN = "A short address opens only while `malachi-model explore` runs with the same file"
JSON = "application/json"
ONE_AT_A_TIME = Lock()
"""The lock that serialises requests, as all browser tabs share the cache of visited states."""


class ExplorerServer(ThreadingTCPServer):
    """The explorer's HTTP server on a loopback port; port 0 selects any free port."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, port: int = 0) -> None:
        super().__init__((LOOPBACK, port), Handler)
        self.address = f"http://{LOOPBACK}:{self.server_address[1]}/"
        self.links: dict[str, str] = {}

    def register_url(self, link: str) -> str:
        """Return the URL of a link; for a long link, register and return a short redirect.

        A link may contain records, so only who has the link can guess its short URL. That stays the
        same when the explorer is started again.
        """
        if len(link) <= LONGEST:
            return f"{self.address}#{link}".removesuffix("#")
        name = blake2b(link.encode(), digest_size=12).hexdigest()
        self.links[f"/{name}"] = link
        return self.address + name


class Handler(BaseHTTPRequestHandler):
    """Handles one HTTP request to the explorer."""

    disable_nagle_algorithm = True
    server: ExplorerServer

    def parse_request(self) -> bool:
        """Parse the request, and refuse it if its Host header is not local.

        This prevents DNS rebinding, where another site makes its own name resolve to this address.
        """
        if not super().parse_request():
            return False
        is_own = self.headers.get("Host", "").partition(":")[0].lower() in {LOOPBACK, "localhost"}
        if not is_own:
            self.send_error(HTTPStatus.FORBIDDEN)
        return is_own

    def do_GET(self) -> None:
        """Send a static file of the web page, or redirect a shortened link."""
        found = FILES.get(self.path.partition("?")[0])
        if link := self.server.links.get(self.path):
            # A header could not hold every link. Links are quoted, and so have no markup.
            self.send(FORWARD.format(json.dumps(f"/#{link}")).encode(), "text/html")
        elif found is None:
            self.send_error(HTTPStatus.NOT_FOUND, explain=UNKNOWN)
        else:
            self.send((WEB / found).read_bytes(), TYPES[found.rpartition(".")[2]])

    def do_POST(self) -> None:
        """Reply to a JSON request with a screen or an error; refuse one that is too large.

        Only JSON is accepted, which pages of other sites cannot send to this host.
        """
        length = self.headers.get("Content-Length", "")
        if self.headers.get_content_type() != JSON:
            self.send_error(HTTPStatus.FORBIDDEN)
        elif not length.isdecimal() or int(length) > 2 * FILE_BYTES:
            self.send_error(HTTPStatus.REQUEST_ENTITY_TOO_LARGE)
        else:
            asked = self.rfile.read(int(length))
            try:
                with ONE_AT_A_TIME:
                    said = answer(asked.decode())
            except BaseException as error:  # noqa: BLE001 - the page says it, and the server goes on
                said = json.dumps({"error": error_line(error)[0]})
            self.send(said.encode(), JSON)

    def send(self, content: bytes, kind: str) -> None:
        """Send a response, and ignore a client that has disconnected."""
        with suppress(ConnectionError):
            self.send_response(HTTPStatus.OK)
            self.send_header("Content-Type", f"{kind}; charset=utf-8")
            self.send_header("Content-Length", str(len(content)))
            self.send_header("Cache-Control", "no-store")
            self.end_headers()
            self.wfile.write(content)

    def log_message(self, *_: object, **__: object) -> None:
        """Suppress the log line that is written for each request by default."""
