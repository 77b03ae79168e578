"""PostgreSQL's protocol as far as broken input needs it: messages are sent as they are, and answers read as they come."""

import socket
import struct
from dataclasses import dataclass, field

from harness import HOST

# Of one input. A long one on a busy machine takes some seconds.
ANSWER_SECONDS_MAX = 30.0


class Silence(Exception):
    """No answer in time."""


class Closed(Exception):
    """The server has ended the connection."""


@dataclass
class Answer:
    """Up to ReadyForQuery: what went wrong (SQLSTATE and message), and the values of the rows."""

    errors: list[tuple[str, str]] = field(default_factory=list)
    rows: list[list[bytes | None]] = field(default_factory=list)
    copied: bytearray = field(default_factory=bytearray)
    is_copying: bool = False


def message(kind: bytes, body: bytes = b"") -> bytes:
    return kind + struct.pack("!i", len(body) + 4) + body


def query(sql: str | bytes) -> bytes:
    return message(b"Q", (sql.encode() if isinstance(sql, str) else sql) + b"\0")


def parse(sql: bytes, types: tuple[int, ...] = ()) -> bytes:
    return message(b"P", b"\0" + sql + b"\0" + struct.pack(f"!h{len(types)}I", len(types), *types))


def bind(values: list[bytes], is_binary: bool) -> bytes:
    formats = struct.pack("!hh", 1, is_binary)
    given = b"".join(struct.pack("!i", len(value)) + value for value in values)
    return message(b"B", b"\0\0" + formats + struct.pack("!h", len(values)) + given + struct.pack("!h", 0))


EXECUTE = message(b"E", b"\0" + struct.pack("!i", 0))
SYNC = message(b"S")


class Connection:
    def __init__(self, port: int, seconds_max: float, user: str = "quire", database: str = "quire", parameters: tuple[str, ...] = ()) -> None:
        self.socket = socket.create_connection((HOST, port), timeout=seconds_max)
        self.left = b""
        words = ("user", user, "database", database, "client_encoding", "UTF8", *parameters)
        body = struct.pack("!i", 196608) + b"".join(word.encode() + b"\0" for word in words) + b"\0"
        self.send(struct.pack("!i", len(body) + 4) + body)
        self.answer()

    def send(self, data: bytes) -> None:
        try:
            self.socket.sendall(data)
        except TimeoutError as error:
            raise Silence from error
        except OSError as error:
            raise Closed from error

    def read(self, count: int) -> bytes:
        while len(self.left) < count:
            try:
                got = self.socket.recv(1 << 16)
            except TimeoutError as error:
                raise Silence from error
            except OSError as error:
                raise Closed from error
            if not got:
                raise Closed
            self.left += got
        out, self.left = self.left[:count], self.left[count:]
        return out

    def answer(self) -> Answer:
        """All until the server is ready for more, or waits for data."""
        answer = Answer()
        while True:
            kind, length = struct.unpack("!ci", self.read(5))
            body = self.read(length - 4)
            match kind:
                case b"E":
                    parts = {part[:1]: part[1:].decode(errors="replace") for part in body.split(b"\0") if part}
                    answer.errors.append((parts.get(b"C", ""), parts.get(b"M", "")))
                    if parts.get(b"V") == "FATAL":
                        raise Closed(*answer.errors[-1])
                case b"D":
                    answer.rows.append(values(body))
                case b"d":
                    answer.copied += body
                case b"G":
                    answer.is_copying = True
                    return answer
                case b"Z":
                    return answer

    def run(self, sql: str | bytes) -> Answer:
        self.send(query(sql))
        return self.answer()

    def close(self) -> None:
        self.socket.close()


def values(body: bytes) -> list[bytes | None]:
    (count,), at, out = struct.unpack("!h", body[:2]), 2, []
    for _ in range(count):
        (length,) = struct.unpack("!i", body[at : at + 4])
        at += 4
        out.append(None if length < 0 else body[at : at + length])
        at += max(length, 0)
    return out
