"""A small consumer of logical replication, for programs that count or time the messages of pgoutput."""

import contextlib
import select
import struct
import time
from collections.abc import Generator

import psycopg
from harness import Failed
from psycopg import pq

# The time from the Unix epoch to the year 2000, where the protocol's clock begins.
EPOCH_SECONDS = 946_684_800
# The size of an XLogData message's header: its tag, two positions and a time.
HEADER_BYTES = 25
# Far below `wal_sender_timeout`, after which a server closes a silent connection.
STATUS_SECONDS = 1.0


def messages(url: str, slot: str, publication: str, silence_seconds_max: float) -> Generator[bytes, None, None]:
    """Yields the slot's messages. Confirms each commit that the caller has taken."""
    with contextlib.closing(psycopg.connect(url, autocommit=True, replication="database")) as connection:
        server, confirmed = connection.pgconn, bytes(8)
        server.send_query(f"START_REPLICATION SLOT {slot} LOGICAL 0/0 (proto_version '1', publication_names '{publication}')".encode())
        if (result := server.get_result()) and result.status != pq.ExecStatus.COPY_BOTH:
            raise psycopg.errors.error_from_result(result)
        heard = reported = time.monotonic()
        while True:
            size, data = server.get_copy_data(1)
            if size > 0:
                if data[0] == ord("w"):
                    message, heard = bytes(data[HEADER_BYTES:]), time.monotonic()
                    yield message
                    confirmed = message[10:18] if message[:1] == b"C" else confirmed
                continue
            if size < 0:
                result = server.get_result()
                raise psycopg.errors.error_from_result(result) if result else Failed("the server has ended the stream")
            if (now := time.monotonic()) - heard > silence_seconds_max:
                raise Failed(f"the slot {slot} has sent no message for {silence_seconds_max:.0f} s")
            if now - reported > STATUS_SECONDS:
                server.put_copy_data(b"r" + 3 * confirmed + struct.pack("!q?", int((time.time() - EPOCH_SECONDS) * 1e6), False))
                server.flush()
                reported = now
            select.select([server.socket], [], [], STATUS_SECONDS)
            server.consume_input()


def commit_unix_seconds(commit: bytes) -> float:
    """Returns the time that a Commit message names."""
    return int.from_bytes(commit[18:26], "big") / 1e6 + EPOCH_SECONDS


def new_row(message: bytes) -> list[bytes]:
    """Returns the values of an Insert, or of an Update without an old row. They must be text, and not NULL."""
    values, at = [], 8
    while at < len(message):
        end = at + 5 + int.from_bytes(message[at + 1 : at + 5], "big")
        values.append(message[at + 5 : end])
        at = end
    return values
