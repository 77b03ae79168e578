"""The target for what a session brings along from a draining node: temporary objects, held cursors, advisory locks and channels.

The target plays the proxy. A node may refuse a changed entry; a session that the node has opened must answer.
"""

import base64
import json
import pathlib
import random
import re
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO

from harness import Failed

from .mutation import mutated
from .page_servers import call, parts
from .standalone import Target, single_node
from .targets import Case
from .wire import ANSWER_SECONDS_MAX, HOST, Connection, message, query

REPORT = b"/quire.v1.Directory/Report"
PINS = """CREATE TEMP TABLE kept (id serial PRIMARY KEY, note text, tags int[]); INSERT INTO kept (note, tags) VALUES (repeat('x', 40), '{1}');
    CREATE TEMP VIEW seen AS TABLE kept; DECLARE rest SCROLL CURSOR WITH HOLD FOR SELECT i, i::text FROM generate_series(1, 9) i;
    MOVE 2 IN rest; SELECT pg_advisory_lock(1); LISTEN news"""
USES = ["TABLE seen", "INSERT INTO kept DEFAULT VALUES", "FETCH ALL FROM rest", "FETCH BACKWARD 3 FROM rest", "DISCARD ALL"]
BASE64 = re.compile(rb'(?<=")[A-Za-z0-9+/=]{40,}(?=")')


def beginning(token: str, entries: dict[bytes, bytes]) -> bytes:
    hello = {"token": token, "user": "quire", "database": "quire", "client": f"{HOST}:1", "pid": 7, "secret": [1, 2, 3, 4]}
    text = json.dumps(hello | {"group": "default", "hands_over": True, "entries": len(entries)}).encode()
    return message(b"x", b"H" + text) + b"".join(message(b"x", b"S" + key + b"\0" + value) for key, value in entries.items())


def read_entries(answers: BinaryIO) -> tuple[dict[bytes, bytes], list[bytes]]:
    """Reads a node's messages to the end of a handover. Returns all entries, and the keys of those that were handed over."""
    entries, handed_over = {}, []
    while len(header := answers.read(5)) == 5:
        body = answers.read(struct.unpack("!i", header[1:])[0] - 4)
        kind = header[:1] + body[:1]
        if kind in (b"xS", b"xC"):
            key, _, value = body[1:].partition(b"\0")
            entries[key] = value
            handed_over += [key] if kind == b"xC" else []
        elif kind == b"xD":
            return entries, handed_over
    raise Failed("the node has ended the session before its handover")


def changed(value: bytes, rng: random.Random) -> bytes:
    """Most changes go into the definitions or rows that the JSON holds in Base64."""
    inner = list(BASE64.finditer(value))
    if not inner or rng.random() < 0.3:
        return mutated(value, [value], rng)
    found = rng.choice(inner)
    raw = base64.b64decode(found[0])
    return value[: found.start()] + base64.b64encode(mutated(raw, [raw], rng)) + value[found.end() :]


@contextmanager
def handovers(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    with single_node(quire, work, log) as dev:
        Connection(dev.port, ANSWER_SECONDS_MAX).run("SELECT count(*) FROM quire_nodes")
        (node,) = parts(call(dev.storage_port, REPORT, b"").first_message(), 1)
        peer_port, token = int(parts(node, 4)[0].rpartition(b":")[2]), parts(node, 5)[0].decode()
        # The first session stays open, because it holds the lock that the others inherit.
        with socket.create_connection((HOST, peer_port), timeout=ANSWER_SECONDS_MAX) as first, first.makefile("rb") as answers:
            first.sendall(beginning(token, {}) + query(PINS) + message(b"x", b"M"))
            entries, keys = read_entries(answers)

            def resume(changes: dict[bytes, bytes]) -> bytes:
                with socket.create_connection((HOST, peer_port), timeout=ANSWER_SECONDS_MAX) as session, session.makefile("rb") as output:
                    session.sendall(beginning(token, entries | changes) + b"".join(map(query, USES)) + message(b"X"))
                    return output.read()

            def run(rng: random.Random) -> tuple[bytes, str | None]:
                key = rng.choice(keys)
                value = changed(entries[key], rng)
                try:
                    answer = resume({key: value})
                except ConnectionResetError:
                    # The node has refused the session without reading its statements.
                    return value, None
                lacks_answer = answer.startswith(b"x") and answer.count(b"Z\0\0\0\5") < len(USES)
                return value, f"{key.decode()}: a statement has no answer" if lacks_answer else None

            if len(keys) != 4 or b"SERROR\0" in (answer := resume({})) or not answer.startswith(b"x"):
                raise Failed(f"the unchanged entries {keys} do not open a working session")
            yield run


HANDOVER_TARGETS: dict[str, Target] = {"handovers": handovers}
