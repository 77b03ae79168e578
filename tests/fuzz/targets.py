"""A target for each parser. What it is given may be refused; it may not be an internal error, end a session that did nothing wrong, or take long,
and what is accepted and written must be read as the same value."""

import random
import struct
from collections.abc import Callable

from .mutation import mutated, words_mutated
from .samples import (
    COPIED,
    COPY_BINARY,
    COPY_CSV,
    COPY_TEXT,
    PGP_ARMOR,
    REGULAR_EXPRESSIONS,
    STATEMENTS,
    TIME_ZONES,
    VALUES,
    XPATH_DOCUMENT,
    XPATHS,
    pgp_messages,
    slt_statements,
)
from .wire import EXECUTE, SYNC, Answer, Closed, Connection, Silence, bind, message, parse, query

Connect = Callable[[], Connection]
# Runs a case by its random numbers; gives what was sent, and what is wrong with the answer, if something is.
Case = Callable[[random.Random], tuple[bytes, str | None]]
# Values are sent by the dozen: most of their time would be spent on the way.
VALUES_AT_ONCE = 20


class Session:
    """One that is made anew when it is gone."""

    def __init__(self, connect: Connect) -> None:
        self.connect = connect
        self.connection: Connection | None = None

    def get(self) -> Connection:
        if self.connection is None:
            self.connection = self.connect()
        return self.connection

    def forget(self) -> None:
        if self.connection is not None:
            self.connection.close()
        self.connection = None


def internal(answer: Answer) -> str | None:
    """An error that is nobody's but the server's. What PostgreSQL itself calls so is left out."""
    wrong = (f"{code}: {text}" for code, text in answer.errors if code.startswith("XX") and "version number" not in text)
    return next(wrong, None)


def ends_within_a_message(data: bytes) -> bool:
    """Whether a wrong length has made more of the bytes one message than there are: the server is right to wait for the rest."""
    while len(data) >= 5:
        (length,) = struct.unpack("!i", data[1:5])
        if length < 4:
            return False
        if length + 1 > len(data):
            return True
        data = data[length + 1 :]
    return bool(data)


def messages(connect: Connect) -> Case:
    """Messages of both protocols in any order, with wrong lengths and bodies. A session may end over them, and the next must begin."""
    session = Session(connect)
    sound = [
        query("SELECT 1, 'a'; SELECT 2"),
        parse(b"SELECT $1::int + $2", (23, 0)),
        parse(b"INSERT INTO a VALUES ($1, $2) RETURNING id"),
        bind([b"1", b"2"], False),
        bind([struct.pack("!i", 1), struct.pack("!i", 2)], True),
        message(b"D", b"S\0"),
        message(b"D", b"P\0"),
        EXECUTE,
        message(b"E", b"\0" + struct.pack("!i", 1)),
        message(b"C", b"S\0"),
        message(b"H"),
        SYNC,
        query("COPY b TO STDOUT"),
        query("COPY b (id) FROM STDIN"),
        message(b"d", b"1\n"),
        message(b"c"),
        message(b"f", b"no\0"),
        message(b"F", struct.pack("!Ihhhi", 1, 0, 0, 0, 0)),
        message(b"p", b"secret\0"),
    ]

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        parts = []
        for _ in range(rng.randint(1, 6)):
            kind, body = (part := rng.choice(sound))[:1], part[5:]
            body = mutated(body, [other[5:] for other in sound], rng) if rng.random() < 0.5 else body
            length = len(body) + 4 if rng.random() < 0.97 else rng.choice([0, 3, -1, 5, 1 << 30])
            parts.append(kind + struct.pack("!i", length) + body)
        # Whatever it waits for: an end to the copy, the rest of a message, the end of the batch.
        sent, end = b"".join(parts), message(b"f", b"\0") + SYNC + query("SELECT 'here'")
        connection = session.get()
        try:
            connection.send(sent + end)
            while True:
                answer = connection.answer()
                if wrong := internal(answer):
                    session.forget()
                    return sent, wrong
                if answer.is_copying:
                    connection.send(message(b"f", b"\0"))
                if [b"here"] in answer.rows:
                    return sent, None
        except Silence:
            session.forget()
            return sent, None if ends_within_a_message(sent + end) else "no answer"
        except Closed as closed:
            session.forget()
            return sent, f"{closed.args}" if closed.args and closed.args[0].startswith("XX") else None

    return run


def copy(options: str, given: bytes | None = None) -> Callable[[Connect], Case]:
    """Rows that are accepted are written and read again: they must stay the same. The sample is given, or the server writes it."""

    def target(connect: Connect) -> Case:
        connection = connect()

        def into(connection: Connection, data: bytes, options: str = options) -> Answer:
            connection.run("BEGIN")
            begun = connection.run(f"COPY {COPIED} FROM STDIN ({options})")
            if not begun.is_copying:
                return begun
            connection.send(message(b"d", data) + message(b"c"))
            return connection.answer()

        into(connection, COPY_TEXT, "FORMAT text")
        sample = given or bytes(connection.run(f"COPY {COPIED} TO STDOUT ({options})").copied)
        connection.run("ROLLBACK")

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            data = mutated(sample, [sample], rng)
            if sample.startswith(b"PAR1") and rng.random() < 0.8:
                # Any change of the length would move all that the footer points at.
                at, new = rng.randrange(len(sample) - 8), rng.choice([rng.randbytes(1), rng.randbytes(3), b"\xfc\xff\xff\xff\x07"])
                data = sample[:at] + new + sample[at + len(new) :]
            answer = into(connection, data)
            wrong = internal(answer)
            if not answer.errors:
                first = connection.run(f"COPY {COPIED} TO STDOUT ({options})")
                connection.run("ROLLBACK")
                again = into(connection, bytes(first.copied))
                second = connection.run(f"COPY {COPIED} TO STDOUT ({options})")
                if not wrong and (again.errors or sorted(first.copied.splitlines()) != sorted(second.copied.splitlines())):
                    wrong = f"written as {bytes(first.copied)!r}, and read again: {again.errors or bytes(second.copied)!r}"
            connection.run("ROLLBACK")
            return data, wrong

        return run

    return target


def value(types: list[str]) -> Callable[[Connect], Case]:
    """Texts and binary forms of these types; what a value is written as is read as the same value."""

    def target(connect: Connect) -> Case:
        connection = connect()
        samples = {ty: [text.encode() for text in VALUES[ty]] for ty in types}
        everything = [text for texts in samples.values() for text in texts]

        def ask(connection: Connection, sql: bytes, given: list[bytes], is_binary: bool) -> list[Answer]:
            connection.send(parse(sql) + SYNC)
            connection.answer()
            connection.send(b"".join(bind([one], is_binary) + EXECUTE + SYNC for one in given))
            return [connection.answer() for _ in given]

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            ty = rng.choice(types)
            is_binary = rng.random() < 0.3
            if is_binary:
                send = b"SELECT %s" % (b"$1::" + ty.encode())
                whole = [binary_form(connection, ty, text) for text in samples[ty]]
                given = [mutated(rng.choice(whole), whole, rng) for _ in range(VALUES_AT_ONCE)]
            else:
                send = b"SELECT $1::text::" + ty.encode()
                given = [mutated(rng.choice(samples[ty]), everything, rng).replace(b"\0", b"") for _ in range(VALUES_AT_ONCE)]
            answers = ask(connection, send, given, is_binary)
            for one, answer in zip(given, answers, strict=True):
                if wrong := internal(answer):
                    return send + b" -- " + one, wrong
            written = [(one, answer.rows[0][0]) for one, answer in zip(given, answers, strict=True) if answer.rows and answer.rows[0][0] is not None]
            again = ask(connection, b"SELECT $1::text::" + ty.encode(), [text for _, text in written], False)
            for (one, text), answer in zip(written, again, strict=True):
                if answer.errors or answer.rows[0][0] != text:
                    return send + b" -- " + one, f"written as {text!r}, and read again: {answer.errors or answer.rows}"
            return b"", None

        return run

    return target


def binary_form(connection: Connection, ty: str, text: bytes) -> bytes:
    """What the server itself sends for a value."""
    results = message(b"B", b"\0\0" + struct.pack("!hhi", 0, 1, len(text)) + text + struct.pack("!hh", 1, 1))
    connection.send(parse(b"SELECT $1::text::" + ty.encode()) + results + EXECUTE + SYNC)
    answer = connection.answer()
    return (answer.rows[0][0] or b"") if answer.rows else b""


def statements(connect: Connect) -> Case:
    """Statements are read, rewritten and planned, and not run."""
    connection = connect()
    samples = STATEMENTS * 20 + slt_statements()

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        text = words_mutated(rng.choice(samples), samples, rng)
        sent = text.encode()
        if rng.random() < 0.3:
            sent = mutated(sent, [text.encode()], rng)
        sent = sent.replace(b"\0", b"")
        connection.send(parse(sent) + message(b"D", b"S\0") + SYNC)
        return sent, internal(connection.answer())

    return run


def templates(connect: Connect) -> Case:
    """Each query string comes twice, so that the session tries to take its constants out."""
    connection = connect()
    samples = [b"1 = -2, 3 + 4.50 BETWEEN 5 AND 3000000000", "'é' IN ('a''b', '') AS \"c = 1\"".encode(), b"* FROM (VALUES (1), ('2')) v"]

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        sent = b"SELECT " + mutated(rng.choice(samples), samples, rng).replace(b"\0", b"")
        for _ in range(2):
            connection.send(message(b"Q", sent + b"\0"))
            if fault := internal(connection.answer()):
                return sent, fault
        return sent, None

    return run


def parameter(sql: bytes, texts: list[str]) -> Callable[[Connect], Case]:
    """Mutations of these texts as the parameter of a statement."""

    def target(connect: Connect) -> Case:
        connection = connect()
        samples = [text.encode() for text in texts]

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            given = mutated(rng.choice(samples), samples, rng).replace(b"\0", b"")
            connection.send(parse(sql) + bind([given], False) + EXECUTE + SYNC)
            return sql + b" -- " + given, internal(connection.answer())

        return run

    return target


DATES = ["date", "time", "timetz", "timestamp", "timestamptz", "interval"]
NUMBERS = ["numeric", "numeric(6,3)", "float8", "int8", "money"]
ARRAYS = ["int4[]", "text[]", "numeric[]", "int4range", "tstzmultirange"]

TARGETS: dict[str, Callable[[Connect], Case]] = {
    "messages": messages,
    "copy-text": copy("FORMAT text", COPY_TEXT),
    "copy-csv": copy("FORMAT csv, HEADER", COPY_CSV),
    "copy-binary": copy("FORMAT binary", COPY_BINARY),
    "copy-json": copy("FORMAT json"),
    "copy-parquet": copy("FORMAT parquet"),
    "dates": value(DATES),
    "numbers": value(NUMBERS),
    "arrays": value(ARRAYS),
    "documents": value([ty for ty in VALUES if ty not in DATES + NUMBERS + ARRAYS]),
    "regular-expressions": parameter("SELECT regexp_match('José 12_ab', $1), 'ab' SIMILAR TO $1".encode(), REGULAR_EXPRESSIONS),
    "time-zones": parameter(b"SELECT timezone($1, now()), timezone($1, localtimestamp), set_config('timezone', $1, true)", TIME_ZONES),
    "pgp-messages": parameter(b"SELECT pgp_sym_decrypt(decode($1, 'hex'), 'key')", pgp_messages()),
    "pgp-armor": parameter(b"SELECT dearmor($1), pgp_armor_headers($1)", [PGP_ARMOR]),
    "xpaths": parameter(b"SELECT xpath($1, '%s', '{{p,urn:p}}')" % XPATH_DOCUMENT.encode(), XPATHS),
    "xpath-documents": parameter(b"SELECT xpath('//node() | //@*', $1::text::xml)", [XPATH_DOCUMENT, *VALUES["xml"]]),
    "statements": statements,
    "templates": templates,
}
