"""Replication connections: their commands, and what a client sends while a slot streams."""

import random
import struct
from collections.abc import Callable

from .mutation import mutated, words_mutated
from .targets import Case, Session, internal
from .wire import Closed, Connection, message, query

START = "START_REPLICATION SLOT streamed LOGICAL 0/0 ( proto_version '1' , publication_names 'fuzzed' , binary 'true' , messages )"
COMMANDS = [
    "IDENTIFY_SYSTEM ;",
    "CREATE_REPLICATION_SLOT made TEMPORARY LOGICAL pgoutput ( SNAPSHOT 'export' , TWO_PHASE false , FAILOVER 0 )",
    'CREATE_REPLICATION_SLOT "made" TEMPORARY LOGICAL pgoutput NOEXPORT_SNAPSHOT',
    "CREATE_REPLICATION_SLOT made PHYSICAL RESERVE_WAL",
    "DROP_REPLICATION_SLOT made",
    "ALTER_REPLICATION_SLOT streamed ( FAILOVER true )",
    "READ_REPLICATION_SLOT streamed",
    "START_REPLICATION SLOT streamed PHYSICAL 0/1000000 TIMELINE 1",
    "TIMELINE_HISTORY 2",
    "BASE_BACKUP ( LABEL 'a' )",
    START,
    r"SELECT pg_logical_slot_peek_changes ( 'json' , NULL , 1 , 'add-tables' , '*.a\ b , c\..*' , 'actions' , 'insert , delete' )",
    r"SELECT pg_logical_slot_peek_changes ( 'json' , NULL , 1 , 'format-version' , '2' , 'add-msg-prefixes' , 'a\,b , c' )",
    "SELECT pg_logical_slot_peek_changes ( 'lines' , NULL , 1 , 'include-xids' , 'off' , 'skip-empty-xacts' , '1' )",
]
# A standby status update, and hot standby feedback.
REPLIES = [b"r" + struct.pack("!QQQq?", 1 << 24, 1 << 24, 0, 0, True), b"h" + bytes(24)]


def replication(connect: Callable[..., Connection]) -> Case:
    """A command may be refused and must leave its session alive. A broken message in a stream may end the session, with 08P01."""
    session = Session(lambda: connect(parameters=("replication", "database")))
    session.get().run("CREATE PUBLICATION fuzzed FOR ALL TABLES")
    for slot, plugin in (("json", "wal2json"), ("lines", "test_decoding")):
        session.get().run(f"SELECT pg_create_logical_replication_slot('{slot}', '{plugin}')")

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        connection, command, replies = session.get(), rng.choice(COMMANDS), b""
        match rng.randrange(3):
            case 0:
                sent = words_mutated(command, COMMANDS, rng).encode()
            case 1:
                sent = mutated(command.encode(), [other.encode() for other in COMMANDS], rng)
            case _:
                connection.run("CREATE_REPLICATION_SLOT streamed LOGICAL pgoutput")
                sent = START.encode()
                replies = b"".join(message(b"d", mutated(rng.choice(REPLIES), REPLIES, rng)) for _ in range(rng.randint(1, 3)))
        try:
            # Outside a stream, the server ignores CopyData and CopyDone.
            connection.send(query(sent) + replies + message(b"c"))
            answer = connection.answer()
        except Closed as closed:
            session.forget()
            return sent + replies, None if replies and closed.args[:1] == ("08P01",) else f"the session has ended: {closed.args}"
        # PostgreSQL reports an unknown option of pgoutput as an internal error too.
        answer.errors = [error for error in answer.errors if not error[1].startswith("unrecognized pgoutput option")]
        if wrong := internal(answer):
            session.forget()
        return sent + replies, wrong

    return run
