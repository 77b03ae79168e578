"""Targets for the port of `--sql-http`: requests to /sql, and the frames of a WebSocket at /v2.

Input may be refused, and its connection closed. After each case, a sound request must succeed.
"""

import dataclasses
import itertools
import json
import pathlib
import random
import re
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from harness import free_ports, psql, require

from .mutation import mutated
from .standalone import Target, strict_node
from .targets import Case, internal
from .wire import ANSWER_SECONDS_MAX, EXECUTE, HOST, SYNC, Answer, Silence, bind, message, parse, values

# The server is right to wait for the rest of broken input. After so long the client closes its side, and the server must close too.
BROKEN_SECONDS = 0.2

TABLE = "CREATE TABLE notes (id int PRIMARY KEY, note text, data bytea)"
UPSERT = "INSERT INTO notes VALUES ($1, $2, $3) ON CONFLICT (id) DO UPDATE SET note = excluded.note RETURNING *"
SOUND = {"query": "SELECT $1::int + 1", "params": ["41"]}
BODIES = [
    json.dumps(body, ensure_ascii=is_ascii).encode()
    for is_ascii in (False, True)
    for body in (
        SOUND,
        {"query": UPSERT, "params": ["1", 'é"\\\n😀', "\\x00ff"]},
        {"query": "BEGIN", "params": []},
        {"query": "COPY notes TO STDOUT", "params": []},
        {"query": "SET client_encoding = 'LATIN1'"},
        {"queries": [{"query": UPSERT, "params": ["2", None, None]}, {"query": "", "params": []}, {"query": "TABLE notes", "params": []}]},
        {"queries": [SOUND, {"query": "COMMIT", "params": []}, {"query": "SELECT 1 / $1", "params": ["0"]}]},
    )
]
LOGIN = b"Neon-Connection-String"
LOGINS = [
    f"postgresql://quire:pass%20word@{HOST}/quire".encode(),
    f"postgres://%71uire@{HOST}:1/quire?sslmode=require&application_name=pkg%3Anpm&options=-c%20work_mem%3D8MB&lock_timeout=500".encode(),
]
MODES = {b"Neon-Raw-Text-Output": b"true", b"Neon-Array-Mode": b"true"}
BATCH = {b"Neon-Batch-Isolation-Level": b"RepeatableRead", b"Neon-Batch-Read-Only": b"false", b"Neon-Batch-Deferrable": b"true"}
RESPONSE_HEAD = re.compile(rb"HTTP/1\.[01] (\d{3}) .*?\r\n\r\n", re.DOTALL)
# The HTTP library refuses a head with these statuses, and with no body.
BROKEN_HEAD = (400, 414, 431)

CONTINUATION, BINARY, CLOSE, PING, PONG = 0, 2, 8, 9, 10
# The bit of a message's last frame, in the first byte, and that of a masked frame, in the second.
LAST = MASKED = 0x80
UPGRADE = {b"Upgrade": b"websocket", b"Connection": b"Upgrade", b"Sec-WebSocket-Version": b"13", b"Sec-WebSocket-Key": b"A" * 22 + b"=="}
STARTUP = struct.pack("!i", 196608) + b"user\0quire\0database\0quire\0\0"
SESSION_START = struct.pack("!i", len(STARTUP) + 4) + STARTUP + message(b"p", b"pass word\0")


@contextmanager
def sql_http_port(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[int]:
    port = free_ports(1)
    with strict_node(quire, work, log, "--sql-http", f"{HOST}:{port}") as server:
        psql(server.url, TABLE)
        yield port


def read_until(connection: socket.socket, received: bytearray, has_ended: Callable[[bytes], object]) -> None:
    """Adds to `received` until that has ended, or the connection has."""
    while not has_ended(bytes(received)) and (more := connection.recv(1 << 16)):
        received += more


def exchange(connection: socket.socket, data: bytes, is_complete: bool, has_ended: Callable[[bytes], object]) -> bytes:
    received = bytearray()
    try:
        connection.sendall(data)
        if not is_complete:
            connection.settimeout(BROKEN_SECONDS)
            with suppress(TimeoutError):
                read_until(connection, received, has_ended)
            connection.settimeout(ANSWER_SECONDS_MAX)
            connection.shutdown(socket.SHUT_WR)
        read_until(connection, received, has_ended)
    except TimeoutError as error:
        raise Silence from error
    except OSError:
        # A server that refuses before it has read everything resets the connection.
        pass
    return bytes(received)


def head(line: bytes, headers: dict[bytes, bytes]) -> bytes:
    lines = [line + b" HTTP/1.1", b"Host: " + HOST.encode(), *(name + b": " + value for name, value in headers.items())]
    return b"\r\n".join(lines) + b"\r\n\r\n"


def post_head(headers: dict[bytes, bytes]) -> bytes:
    return head(b"POST /sql", {b"Connection": b"close", LOGIN: LOGINS[0], **MODES} | headers)


def post(body: bytes, headers: dict[bytes, bytes]) -> bytes:
    return post_head({b"Content-Length": b"%d" % len(body)} | headers) + body


def chunked(body: bytes, rng: random.Random) -> bytes:
    size = rng.choice([1, 7, 64])
    chunks = (body[at : at + size] for at in range(0, len(body), size))
    return b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in chunks) + b"0;name=value\r\nTrailer: 1\r\n\r\n"


def broken_request(rng: random.Random) -> tuple[bytes, bool]:
    """Returns a request, and whether it is still sound HTTP."""
    body, headers = rng.choice(BODIES), {LOGIN: rng.choice(LOGINS)} | rng.choice([{}, BATCH])
    match rng.randrange(8):
        case 0:
            return post(body, headers | {LOGIN: mutated(headers[LOGIN], LOGINS, rng)}), False
        case 1:
            name, value = rng.choice(list((BATCH | MODES).items()))
            return post(body, headers | {name: mutated(value, [b"Serializable", b"ReadUncommitted", b"false"], rng)}), False
        case 2:
            sample = post(body, headers).removesuffix(body)
            return mutated(sample, [sample, head(b"GET /v2", UPGRADE)], rng) + body, False
        case 3:
            return post_head(headers | {b"Transfer-Encoding": b"chunked"}) + mutated(chunked(body, rng), BODIES, rng), False
        case _:
            return post(mutated(body, BODIES, rng), headers), True


def responses(received: bytes) -> Iterator[tuple[int, bytes]]:
    """Yields the status and the body of each complete response."""
    while found := RESPONSE_HEAD.match(received):
        length = re.search(rb"(?im)^content-length: (\d+)", found[0])
        end = found.end() + (int(length[1]) if length else 0)
        if end > len(received):
            return
        yield int(found[1]), received[found.end() : end]
        received = received[end:]


def ask(port: int, request: bytes, is_complete: bool) -> list[tuple[int, bytes]]:
    with socket.create_connection((HOST, port), timeout=ANSWER_SECONDS_MAX) as connection:
        return list(responses(exchange(connection, request, is_complete, lambda _: False)))


def wrong_response(status: int, body: bytes) -> str | None:
    if not body and status in BROKEN_HEAD:
        return None
    try:
        answer = json.loads(body)
    except ValueError:
        return f"status {status} with a body that is no JSON: {body[:200]!r}"
    if status == 200 and ("rows" in answer or "results" in answer):
        return None
    if status // 100 == 4 and answer.get("code") and answer.get("message"):
        return internal(Answer(errors=[(answer["code"], answer["message"])]))
    return f"status {status} with {answer}"


def wrong_sound_request(port: int) -> str | None:
    answers = ask(port, post(BODIES[0], {}), is_complete=True)
    is_right = [json.loads(body).get("rows") for status, body in answers if status == 200] == [[["42"]]]
    return None if is_right else f"a sound request gets {answers}"


@contextmanager
def http_bodies(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    with sql_http_port(quire, work, log) as port:

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            request, is_sound = broken_request(rng)
            answers = ask(port, request, is_sound)
            if is_sound and len(answers) != 1:
                return request, f"one request gets {len(answers)} responses"
            findings = (wrong_response(status, body) for status, body in answers)
            return request, next(filter(None, findings), None) or wrong_sound_request(port)

        yield run


@dataclass(frozen=True)
class Frame:
    first_byte: int
    payload: bytes
    mask: bytes = b""
    # Its head may claim another length than that of its payload.
    length: int | None = None

    def encode(self) -> bytes:
        size, bit = len(self.payload), MASKED if self.mask else 0
        length = size if self.length is None else self.length
        if length < 126:
            start = struct.pack("!BB", self.first_byte, bit | length)
        elif length < 1 << 16:
            start = struct.pack("!BBH", self.first_byte, bit | 126, length)
        else:
            start = struct.pack("!BBQ", self.first_byte, bit | 127, length)
        key = (self.mask * (size // 4 + 1))[:size]
        return start + self.mask + (int.from_bytes(self.payload) ^ int.from_bytes(key)).to_bytes(size)


def server_frames(received: bytes) -> Iterator[Frame]:
    """Yields the complete frames. A server masks none, so one with that bit is taken for a frame of the reserved opcode 15."""
    at = 0
    while at + 2 <= len(received):
        first_byte, short = received[at : at + 2]
        start = at + 2 + {126: 2, 127: 8}.get(short, 0)
        at, length = start, short if short < 126 else int.from_bytes(received[at + 2 : start])
        if short & MASKED:
            yield Frame(0x0F, b"")
            return
        if at + length > len(received):
            return
        yield Frame(first_byte, received[at : at + length])
        at += length


def has_close(received: bytes) -> bool:
    return any(frame.first_byte == LAST | CLOSE for frame in server_frames(received))


def statement(text: bytes) -> bytes:
    """Asks for a text back, and ends the session."""
    return parse(b"SELECT $1::text") + bind([text], is_binary=False) + EXECUTE + SYNC + message(b"X")


def fragments(data: bytes, rng: random.Random) -> list[Frame]:
    """Cuts the data into messages and their fragments, some of them empty, with pings and pongs between."""
    cuts = [0, *sorted(rng.randrange(rng.choice([min(len(data), 60), len(data)])) for _ in range(rng.choice([0, 1, 3, 20]))), len(data)]
    frames, opcode = [], BINARY
    for start, end in itertools.pairwise(cuts):
        if rng.random() < 0.3:
            frames.append(Frame(LAST | rng.choice([PING, PONG]), rng.randbytes(rng.choice([0, 4, 125])), rng.randbytes(4)))
        is_last = end == len(data) or rng.random() < 0.5
        frames.append(Frame((LAST if is_last else 0) | opcode, data[start:end], rng.randbytes(4)))
        opcode = BINARY if is_last else CONTINUATION
    return frames


def broken_frame(frame: Frame, rng: random.Random) -> bytes:
    match rng.randrange(6):
        case 0:
            return dataclasses.replace(frame, first_byte=frame.first_byte ^ 1 << rng.randrange(8)).encode()
        case 1:
            return dataclasses.replace(frame, first_byte=frame.first_byte & 0xF0 | rng.randrange(16)).encode()
        case 2:
            lengths = [0, 125, 126, len(frame.payload) + 1, 1 << 16, 64 << 20, (64 << 20) + 1, 1 << 62, (1 << 64) - 1]
            return dataclasses.replace(frame, length=rng.choice(lengths)).encode()
        case 3:
            return dataclasses.replace(frame, mask=b"").encode()
        case 4:
            return dataclasses.replace(frame, payload=mutated(frame.payload, [SESSION_START], rng)).encode()
        case _:
            return mutated(frame.encode(), [Frame(LAST | CLOSE, b"\x03\xe8bye", frame.mask).encode()], rng)


def converse(port: int, data: bytes, is_complete: bool) -> list[Frame]:
    with socket.create_connection((HOST, port), timeout=ANSWER_SECONDS_MAX) as connection:
        accepted = exchange(connection, head(b"GET /v2", UPGRADE), True, RESPONSE_HEAD.match)
        require(accepted.startswith(b"HTTP/1.1 101 "), f"a sound upgrade gets {accepted!r}")
        return list(server_frames(exchange(connection, data, is_complete, has_close)))


def answer_in(frames: list[Frame]) -> Answer:
    """Reads the errors and the rows among the complete messages."""
    data, answer = b"".join(frame.payload for frame in frames if frame.first_byte & 0x0F in (BINARY, CONTINUATION)), Answer()
    while len(data) >= 5 and (end := 1 + int.from_bytes(data[1:5])) <= len(data):
        kind, body, data = data[:1], data[5:end], data[end:]
        if kind == b"E":
            fields = {field[:1]: field[1:].decode(errors="replace") for field in body.split(b"\0")}
            answer.errors.append((fields.get(b"C", ""), fields.get(b"M", "")))
        elif kind == b"D":
            answer.rows.append(values(body))
    return answer


def wrong_frames(frames: list[Frame]) -> str | None:
    for frame in frames:
        is_data = frame.first_byte & ~LAST in (BINARY, CONTINUATION)
        is_control = frame.first_byte in (LAST | CLOSE, LAST | PING, LAST | PONG) and len(frame.payload) <= 125
        if not is_data and not is_control:
            return f"the server sends a broken frame, which begins with {frame.first_byte:#x}"
    return internal(answer_in(frames))


def wrong_conversation(port: int, data: bytes, text: bytes) -> str | None:
    """Sends sound frames that ask for a text."""
    frames = converse(port, data, is_complete=True)
    answer = answer_in(frames)
    if answer.errors or answer.rows != [[text]]:
        return f"sound frames get {len(answer.rows)} rows but not theirs, and the errors {answer.errors}"
    return wrong_frames(frames) or (None if frames[-1].first_byte == LAST | CLOSE else "a session ends without a Close frame")


@contextmanager
def websocket_frames(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    sound = Frame(LAST | BINARY, SESSION_START + statement(b"sound"), b"mask").encode()
    with sql_http_port(quire, work, log) as port:

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            # Each of the three forms of a frame's length occurs.
            text = rng.randbytes(rng.choice([0, 4, 200, 35_000])).hex().encode()
            frames = fragments(SESSION_START + statement(text), rng)
            broken = rng.sample(range(len(frames)), min(len(frames), rng.choice([0, 1, 1, 2])))
            data = b"".join(broken_frame(frame, rng) if n in broken else frame.encode() for n, frame in enumerate(frames))
            if not broken:
                return data, wrong_conversation(port, data, text)
            return data, wrong_frames(converse(port, data, is_complete=False)) or wrong_conversation(port, sound, b"sound")

        yield run


SQL_HTTP_TARGETS: dict[str, Target] = {"http-bodies": http_bodies, "websocket-frames": websocket_frames}
