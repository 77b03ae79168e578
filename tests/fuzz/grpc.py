"""Protocol Buffers, HTTP/2 and gRPC as far as broken calls need them."""

import random
import socket
import struct
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from operator import length_hint
from urllib.parse import unquote

from .mutation import mutated
from .standalone import http2_frame
from .wire import ANSWER_SECONDS_MAX, HOST, Silence

# A field's number, its wire type, and its value.
Field = tuple[int, int, int | bytes]
Headers = dict[bytes, bytes]

VARINT, FIXED64, DELIMITED, FIXED32 = 0, 1, 2, 5
NUMBERS = [0, 1, 2, 3, 7, 64, 65, 1000, 1 << 16, (1 << 31) - 1, (1 << 32) - 1, 1 << 40, (1 << 63) - 1, 1 << 63, (1 << 64) - 1]

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RESET, SETTINGS, PING, GO_AWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
# What HTTP/2 allows until the other side says more. A message is cut to fit the first window, and a header so that all fit one frame.
FRAME_BYTES_MAX, MESSAGE_BYTES_MAX, HEADER_BYTES_MAX = 1 << 14, 60_000, 3000
# Entries of HPACK's static table. Only the names that are looked up here are known.
STATIC_ENTRIES, STATIC_NAMES = 61, {4: b":path", 5: b":path"}
# HPACK's Huffman code is canonical: the symbols of each length in bits determine it. Longer codes are not printable.
SYMBOLS = {
    5: b"012aceiost",
    6: b" %-./3456789=A_bdfghlmnpru",
    7: b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    8: b"&*,;XZ",
    10: b'!"()?',
    11: b"'+|",
    12: b"#>",
    13: b"\0$@[]~",
    14: b"^}",
    15: b"<`{",
    19: b"\\",
}


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def take_varint(data: Iterator[int]) -> int:
    number = 0
    for shift in range(0, 70, 7):
        byte = next(data)
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
    return number


def encoded(fields: list[Field]) -> bytes:
    out = b""
    for number, kind, value in fields:
        out += varint(number << 3 | kind)
        out += varint(value) if isinstance(value, int) else (varint(len(value)) if kind == DELIMITED else b"") + value
    return out


def proto(*fields: tuple[int, int | bytes]) -> bytes:
    return encoded([(number, VARINT if isinstance(value, int) else DELIMITED, value) for number, value in fields])


def fields_of(message: bytes) -> list[Field]:
    """Empty if the bytes are no message."""
    data, fields = iter(message), []
    try:
        while length_hint(data):
            number, kind = divmod(take_varint(data), 8)
            if number == 0 or kind not in (VARINT, FIXED64, DELIMITED, FIXED32):
                return []
            size = {FIXED64: 8, FIXED32: 4}.get(kind) or take_varint(data)
            fields.append((number, kind, size if kind == VARINT else bytes([next(data) for _ in range(size)])))
    except StopIteration:
        return []
    return fields


def part(message: bytes, number: int) -> bytes:
    return next((value for at, _, value in fields_of(message) if at == number and isinstance(value, bytes)), b"")


def with_part(message: bytes, number: int, value: int | bytes) -> bytes:
    return encoded([other for other in fields_of(message) if other[0] != number]) + proto((number, value))


def field_mutated(message: bytes, rng: random.Random) -> bytes:
    """Changes one field at any depth. The lengths around it stay right, so the parser gets there."""
    # An operator of ours is a small byte and then a message.
    if message[:1] < b"\x08" and fields_of(message[1:]):
        return message[:1] + field_mutated(message[1:], rng)
    if not (fields := fields_of(message)):
        return mutated(message, [message], rng)
    [at] = rng.choices(range(len(fields)), [4 + len(encoded([one])) for one in fields])
    number, kind, value = fields[at]
    match rng.randrange(24):
        case 0:
            del fields[at]
        case 1:
            fields[at : at + 1] *= rng.choice([2, 3, 65])
        case 2:
            fields[at] = (rng.randint(1, 40), kind, value)
        case 3:
            fields.append((rng.randint(1, 12), VARINT, rng.choice(NUMBERS)))
        case _ if isinstance(value, int):
            fields[at] = (number, kind, rng.choice([*NUMBERS, value + 1]))
        case _:
            fields[at] = (number, kind, field_mutated(value, rng) if kind == DELIMITED else rng.randbytes(len(value)))
    return encoded(fields)


def huffman_codes() -> dict[str, int]:
    codes, code = {}, 0
    for bits in range(1, max(SYMBOLS) + 1):
        code <<= 1
        for symbol in SYMBOLS.get(bits, b""):
            codes[f"{code:0{bits}b}"] = symbol
            code += 1
    return codes


CODES = huffman_codes()


def take_number(first: int, mask: int, data: Iterator[int]) -> int:
    return first & mask if first & mask < mask else mask + take_varint(data)


def take_string(data: Iterator[int]) -> bytes:
    first = next(data)
    raw = bytes([next(data) for _ in range(take_number(first, 0x7F, data))])
    if first < 0x80:
        return raw
    out, code = bytearray(), ""
    for bit in "".join(f"{byte:08b}" for byte in raw):
        if (code := code + bit) in CODES:
            out.append(CODES[code])
            code = ""
    return bytes(out)


def headers_of(block: bytes, table: list[tuple[bytes, bytes]]) -> Headers:
    """The table is the connection's dynamic one, newest first."""

    def entry(index: int) -> tuple[bytes, bytes]:
        return table[index - STATIC_ENTRIES - 1] if index > STATIC_ENTRIES else (STATIC_NAMES.get(index, b""), b"")

    data, headers = iter(block), {}
    for first in data:
        if first >= 0x80:
            name, value = entry(take_number(first, 0x7F, data))
        elif first >> 5 == 1:
            take_number(first, 0x1F, data)
            continue
        else:
            index = take_number(first, 0x3F if first >= 0x40 else 0x0F, data)
            name, value = entry(index)[0] if index else take_string(data), take_string(data)
            if first >= 0x40:
                table.insert(0, (name, value))
        headers[name] = value
    return headers


def literal(text: bytes) -> bytes:
    return (bytes([len(text)]) if len(text) < 0x7F else b"\x7f" + varint(len(text) - 0x7F)) + text


@dataclass
class Stream:
    """One direction of a call."""

    headers: Headers = field(default_factory=dict)
    data: bytes = b""
    has_ended: bool = False

    def first_message(self) -> bytes:
        return self.data[5 : 5 + int.from_bytes(self.data[1:5])]

    def is_ok(self) -> bool:
        return self.headers.get(b"grpc-status") == b"0"

    def refusal(self) -> str:
        return unquote(self.headers.get(b"grpc-message", b""))


class Streams:
    """One direction of a connection, after the preface."""

    def __init__(self) -> None:
        self.by_id: dict[int, Stream] = {}
        self.table: list[tuple[bytes, bytes]] = []
        self.left = b""

    def add(self, received: bytes) -> bytes:
        """Gives the frames that must be sent back."""
        self.left, answer = self.left + received, b""
        while len(self.left) >= (end := 9 + int.from_bytes(self.left[:3])):
            (kind, flags, number), payload, self.left = struct.unpack("!BBI", self.left[3:9]), self.left[9:end], self.left[end:]
            stream = self.by_id.setdefault(number, Stream())
            if kind == HEADERS:
                stream.headers |= headers_of(payload, self.table) if flags & END_HEADERS else {}
            elif kind == DATA:
                stream.data += payload
            elif kind in (SETTINGS, PING) and not flags & ACK:
                answer += http2_frame(kind, ACK, 0, payload if kind == PING else b"")
            stream.has_ended |= kind in (RESET, GO_AWAY) or (kind in (HEADERS, DATA) and bool(flags & END_STREAM))
        return answer


class Channel:
    """A connection for a few calls."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((HOST, port), timeout=ANSWER_SECONDS_MAX)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.answers, self.next_id = Streams(), 1
        # Windows so wide that they need no update.
        wide = http2_frame(SETTINGS, 0, 0, struct.pack("!HI", 4, 1 << 30)) + http2_frame(WINDOW_UPDATE, 0, 0, struct.pack("!I", 1 << 30))
        self.socket.sendall(PREFACE + wide)

    def call(self, path: bytes, headers: Headers, message: bytes, stays_open: bool = False) -> Stream:
        """Waits for the end of the answer, or for its headers if the call stays open. A connection that is closed is a refusal."""
        number, self.next_id = self.next_id, self.next_id + 2
        usual = {b":method": b"POST", b":scheme": b"http", b":path": path, b":authority": b"fuzz", b"content-type": b"application/grpc"}
        block = b"".join(b"\0" + literal(name) + literal(value[:HEADER_BYTES_MAX]) for name, value in (usual | headers).items())
        message = message[:MESSAGE_BYTES_MAX]
        body, frames = b"\0" + len(message).to_bytes(4) + message, http2_frame(HEADERS, END_HEADERS, number, block)
        for at in range(0, len(body), FRAME_BYTES_MAX):
            is_last = at + FRAME_BYTES_MAX >= len(body) and not stays_open
            frames += http2_frame(DATA, END_STREAM if is_last else 0, number, body[at : at + FRAME_BYTES_MAX])
        answer = self.answers.by_id[number] = Stream()
        # The server's pings keep the socket from timing out.
        deadline = time.monotonic() + ANSWER_SECONDS_MAX
        try:
            self.socket.sendall(frames)
            while not answer.has_ended and not (stays_open and answer.headers) and (received := self.socket.recv(1 << 16)):
                self.socket.sendall(self.answers.add(received))
                if time.monotonic() > deadline:
                    raise Silence
        except TimeoutError as error:
            raise Silence from error
        except OSError:
            pass
        return answer

    def close(self) -> None:
        self.socket.close()
