"""Comments with a trace context, before and after a statement, in both protocols. Only a node that sends traces reads them."""

import json
import pathlib
import random
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from harness import in_thread, wait_until
from harness.collector import Collector

from .mutation import mutated
from .standalone import Target, strict_node
from .targets import Case, Session, internal
from .wire import ANSWER_SECONDS_MAX, EXECUTE, HOST, SYNC, Connection, bind, message, parse

TRACE_ID = b"4bf92f3577b34da6a3ce929d0e0e4736"
COMMENT = b"/*action='a',traceparent='00-" + TRACE_ID + b"-00f067aa0ba902b7-01'*/"
SAMPLES = [COMMENT + " SELECT 'é'".encode(), b"SELECT 1 " + COMMENT + b";", COMMENT + b"SELECT $$--$$" + COMMENT]


def broken_body(collector: Collector) -> bytes | None:
    """Takes the bodies that have arrived, up to the first that is no JSON."""
    while collector.bodies:
        try:
            json.loads(body := collector.bodies.pop(0))
        except ValueError:
            return body
    return None


@contextmanager
def traceparents(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    with in_thread(collector := Collector()) as port, strict_node(quire, work, log, "--otlp-endpoint", f"http://{HOST}:{port}") as server:
        session = Session(partial(Connection, server.port, ANSWER_SECONDS_MAX))
        session.get().run(SAMPLES[0].decode())
        wait_until("the trace of an unchanged sample arrives", lambda: TRACE_ID in b"".join(collector.bodies), ANSWER_SECONDS_MAX)

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            sent = mutated(rng.choice(SAMPLES), SAMPLES, rng).replace(b"\0", b"")
            connection = session.get()
            try:
                connection.send(rng.choice([message(b"Q", sent + b"\0"), parse(sent) + bind([], False) + EXECUTE + SYNC]))
                wrong = internal(connection.answer())
            except Exception:
                session.forget()
                raise
            body = None if wrong else broken_body(collector)
            return (sent, wrong) if body is None else (body, "the collector got a body that is no JSON")

        yield run


TRACE_TARGETS: dict[str, Target] = {"traceparents": traceparents}
