"""Comments with a trace context, before and after a statement, in both protocols. Only a node that sends traces reads them."""

import http.server
import json
import pathlib
import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from clients.servers import Failed, Quire, running

from .mutation import mutated
from .standalone import Target
from .targets import Case, Session, internal
from .wire import ANSWER_SECONDS_MAX, EXECUTE, HOST, SYNC, Connection, bind, message, parse

TRACE_ID = b"4bf92f3577b34da6a3ce929d0e0e4736"
COMMENT = b"/*action='a',traceparent='00-" + TRACE_ID + b"-00f067aa0ba902b7-01'*/"
SAMPLES = [COMMENT + " SELECT 'é'".encode(), b"SELECT 1 " + COMMENT + b";", COMMENT + b"SELECT $$--$$" + COMMENT]


@contextmanager
def collector(has_trace: threading.Event, broken: list[bytes]) -> Iterator[str]:
    """Gives the URL of a collector. It sets `has_trace` when the samples' trace arrives, and adds bodies that are no JSON to `broken`."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            try:
                json.loads(body)
            except ValueError:
                broken.append(body)
            if TRACE_ID in body:
                has_trace.set()
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with http.server.ThreadingHTTPServer((HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{HOST}:{server.server_port}"
        finally:
            server.shutdown()


@contextmanager
def traceparents(quire: pathlib.Path, _: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    has_trace, broken = threading.Event(), list[bytes]()
    with collector(has_trace, broken) as url, running(Quire(quire, "--otlp-endpoint", url), 1, log.parent, False) as [server]:
        session = Session(partial(Connection, server.port, ANSWER_SECONDS_MAX))
        session.get().run(SAMPLES[0].decode())
        if not has_trace.wait(ANSWER_SECONDS_MAX):
            raise Failed("the trace of an unchanged sample has not reached the collector")

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            sent = mutated(rng.choice(SAMPLES), SAMPLES, rng).replace(b"\0", b"")
            connection = session.get()
            try:
                connection.send(rng.choice([message(b"Q", sent + b"\0"), parse(sent) + bind([], False) + EXECUTE + SYNC]))
                wrong = internal(connection.answer())
            except Exception:
                session.forget()
                raise
            return (broken.pop(), "the collector got a body that is no JSON") if broken and not wrong else (sent, wrong)

        yield run


TRACE_TARGETS: dict[str, Target] = {"traceparents": traceparents}
