"""The text and binary forms of vector, halfvec and sparsevec, as parameters and in COPY."""

import random
import struct

from .mutation import mutated
from .targets import Case, Connect, binary_form, internal
from .wire import EXECUTE, SYNC, Answer, Connection, bind, message, parse

DENSE = [b"[1,2,3]", b" [ -0 , 0.1 , 65504 ] ", b"[6e-8]", b"[+.5,1E2,0x10]", b"[" + b"0.25," * 69 + b"1]"]
SPARSE = [b"{1:1,3:-2.5}/3", b"{}/3", b" { 3 : 1e-45 , 1 : 0 } / 3 ", b"{7:3e38,1000000000:1}/1000000000"]
SAMPLES = {
    "vector": [*DENSE, b"[3.4e38,1e-45,-1]"],
    "vector(3)": DENSE[:2],
    "vector[]": [b'{"[1,2]",NULL,[3]}'],
    "halfvec": DENSE,
    "halfvec(3)": DENSE[:2],
    "halfvec[]": [b'{"[1,2]",NULL,[3]}'],
    "sparsevec": SPARSE,
    "sparsevec(3)": SPARSE[:3],
    "sparsevec[]": [b'{"{1:1,2:2}/3",NULL,"{}/1"}'],
}
# Counts at the limits of the types, and the bits of infinity and NaN in both widths.
FIELDS = [
    *(struct.pack("!H", number) for number in (0, 1, 16000, 16001, 0x7C00, 0x7E00, 0x8000, 0xFFFF)),
    *(struct.pack("!I", number) for number in (0, 16001, 10**9, 10**9 + 1, 0x7F800000, 0x7FC00000, 0x80000000)),
]
COPY_HEADER = b"PGCOPY\n\xff\r\n\0" + bytes(8)


def broken_binary(whole: list[bytes], rng: random.Random) -> bytes:
    """A binary form with changes. Half of them keep the length, because most other lengths are refused at once."""
    sample = rng.choice(whole)
    if rng.random() < 0.5:
        return mutated(sample, whole, rng)
    at, field = rng.randrange(0, len(sample), 2), rng.choice(FIELDS)
    return sample[:at] + field + sample[at + len(field) :]


def with_parameter(connection: Connection, sql: str, given: bytes, is_binary: bool) -> Answer:
    connection.send(parse(sql.encode()) + bind([given], is_binary) + EXECUTE + SYNC)
    return connection.answer()


def copied(connection: Connection, column: str, given: bytes, is_binary: bool) -> Answer:
    """Sends a value as the only field of a COPY."""
    begun = connection.run(f"COPY embedded ({column}) FROM STDIN (FORMAT {'binary' if is_binary else 'text'})")
    if not begun.is_copying:
        return begun
    data = COPY_HEADER + struct.pack("!hi", 1, len(given)) + given + b"\xff\xff" if is_binary else given + b"\n"
    connection.send(message(b"d", data) + message(b"c"))
    return connection.answer()


def stored_wrongly(connection: Connection, ty: str) -> str | None:
    """Checks that the accepted values can be computed with, and that their texts are read as the same values."""
    column = f'"{ty}"'
    computed = "" if ty.endswith("[]") else f", {column} <-> {column}, {column} <=> {column}, l2_normalize({column})"
    stored = connection.run(f"SELECT {column}, {column}::text::{ty} = {column}{computed} FROM embedded")
    if stored.errors or any(row[1] == b"f" for row in stored.rows):
        return f"accepted, and read again: {stored.errors or stored.rows}"
    return None


def vectors(connect: Connect) -> Case:
    """A broken value may be refused. One that is stored must be valid."""
    connection = connect()
    columns = ", ".join(f'"{ty}" {ty}' for ty in SAMPLES)
    setup = connection.run(f"CREATE EXTENSION IF NOT EXISTS vector; CREATE TABLE IF NOT EXISTS embedded ({columns})")
    if setup.errors:
        raise ConnectionError(f"the table of vectors cannot be created: {setup.errors}")
    binary = {ty: [binary_form(connection, ty, text) for text in texts] for ty, texts in SAMPLES.items()}
    if refused := [ty for ty, forms in binary.items() if not all(forms)]:
        raise ConnectionError(f"samples of {refused} are refused")

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        ty, is_binary, is_copy = rng.choice(list(SAMPLES)), rng.random() < 0.5, rng.random() < 0.5
        given = broken_binary(binary[ty], rng) if is_binary else mutated(rng.choice(SAMPLES[ty]), DENSE + SPARSE, rng)
        connection.run("BEGIN")
        if is_copy:
            answer = copied(connection, f'"{ty}"', given, is_binary)
        else:
            answer = with_parameter(connection, f'INSERT INTO embedded ("{ty}") VALUES ($1)', given, is_binary)
        wrong = internal(answer) if answer.errors else stored_wrongly(connection, ty)
        connection.run("ROLLBACK")
        way = f"{ty}, {'binary' if is_binary else 'text'} {'COPY' if is_copy else 'parameter'} -- "
        return way.encode() + given, wrong

    return run
