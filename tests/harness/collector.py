"""A collector of traces, which keeps the bodies of its requests and does not decode them."""

import http.server

from .processes import HOST


class Collector(http.server.ThreadingHTTPServer):
    def __init__(self, port: int = 0) -> None:
        super().__init__((HOST, port), Export)
        self.bodies: list[bytes] = []


class Export(http.server.BaseHTTPRequestHandler):
    server: Collector

    def do_POST(self) -> None:
        self.server.bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_: object) -> None:
        """Keeps the requests out of the report."""
