"""PyPI's pgvector with psycopg, asyncpg and SQLAlchemy: values of its types in text and binary form, and searches."""

import asyncio
import os
import random
from functools import partial
from typing import Any

import asyncpg
import pgvector.asyncpg
import pgvector.psycopg
import psycopg
import sqlalchemy
from checks import Check, run
from pgvector import Bit, HalfVector, SparseVector, Vector
from pgvector.sqlalchemy import BIT, HALFVEC, SPARSEVEC, VECTOR, avg
from sqlalchemy.orm import Session, declarative_base

URL = "postgresql://{PGUSER}@{PGHOST}:{PGPORT}/{PGDATABASE}".format(**os.environ)
# Quire searches by codes only in a table of more than 1,000 rows and at least 64 dimensions.
ROWS, DIMENSIONS = 3000, 64
VALUES = {
    "vector": Vector([1.5, -2, 1e-7]),
    "halfvec": HalfVector([1.5, -2, 0.1]),
    "sparsevec": SparseVector([0, 2.5, 0]),
}
OPERATORS = ["<->", "<#>", "<=>"]


def point(number: int) -> Vector:
    """Returns the vector of the row with this id. All have the length 8, so each is nearest to itself by every distance."""
    return Vector(random.Random(number).choices([-1.0, 1.0], k=DIMENSIONS))


def connect() -> Any:
    connection = psycopg.connect(URL, autocommit=True)
    pgvector.psycopg.register_vector(connection)
    return connection


def returned(kind: str, placeholder: str) -> str:
    with connect() as connection:
        query = f"SELECT {placeholder}::{kind}, {placeholder}::{kind}[], NULL::{kind}"
        return str(connection.execute(query, [VALUES[kind], [VALUES[kind]]], binary=placeholder == "%b").fetchone())


def bits() -> str:
    with connect() as connection:
        query = "SELECT %b::bit(3) <~> %t::bit(3), binary_quantize(%s)::text"
        return str(connection.execute(query, [Bit("101"), Bit("110"), VALUES["vector"]]).fetchone())


def copied(form: str) -> str:
    with connect() as connection, connection.cursor() as cursor:
        cursor.execute(f"CREATE TABLE copied_{form} (v vector(3), h halfvec(3), s sparsevec(3))")
        with cursor.copy(f"COPY copied_{form} FROM STDIN (FORMAT {form})") as copy:
            copy.set_types(list(VALUES))
            copy.write_row(list(VALUES.values()))
        with cursor.copy(f"COPY copied_{form} TO STDOUT (FORMAT {form})") as copy:
            copy.set_types(list(VALUES))
            return str(list(copy.rows()))


def loaded() -> str:
    with connect() as connection, connection.cursor() as cursor:
        cursor.execute(f"CREATE TABLE doc (id int PRIMARY KEY, embedding vector({DIMENSIONS}))")
        with cursor.copy("COPY doc FROM STDIN (FORMAT binary)") as copy:
            copy.set_types(["int4", "vector"])
            for number in range(ROWS):
                copy.write_row([number, point(number)])
        for distance in ("l2", "ip", "cosine"):
            cursor.execute(f"CREATE INDEX ON doc USING hnsw (embedding vector_{distance}_ops)")
        return str(cursor.execute("SELECT count(*), sum(embedding)::text FROM doc").fetchone())


def searched(operator: str) -> None:
    """Runs the search often enough that psycopg prepares it."""
    with connect() as connection:
        connection.execute("SET hnsw.ef_search = 400")
        for number in range(0, ROWS, 300):
            query = f"SELECT id FROM doc ORDER BY embedding {operator} %s LIMIT 5"
            rows = connection.execute(query, [point(number)]).fetchall()
            assert len(rows) == 5 and rows[0] == (number,), rows


def refused() -> str:
    with connect() as connection:
        try:
            connection.execute("INSERT INTO doc VALUES (-1, %b)", [VALUES["vector"]])
        except psycopg.Error as error:
            return f"{error.sqlstate} {error.diag.message_primary}"
    raise AssertionError("a vector of other dimensions was stored")


async def with_asyncpg() -> str:
    connection = await asyncpg.connect(URL)
    try:
        await pgvector.asyncpg.register_vector(connection)
        await connection.execute("CREATE TABLE awaited (id int, v vector(3), h halfvec(3), s sparsevec(3))")
        await connection.executemany("INSERT INTO awaited VALUES ($1, $2, $3, $4)", [(1, *VALUES.values())])
        await connection.copy_records_to_table("awaited", records=[(2, *VALUES.values()), (3, None, None, None)])
        rows = await connection.fetch("SELECT * FROM awaited ORDER BY id")
        array = await connection.fetchval("SELECT $1::vector[]", [VALUES["vector"], None])
        await connection.execute("SET hnsw.ef_search = 400")
        nearest = await connection.fetchval("SELECT id FROM doc ORDER BY embedding <=> $1 LIMIT $2", point(7), 3)
        return f"{rows} {array} {nearest}"
    finally:
        await connection.close()


def sqlalchemy_checks() -> dict[str, Check]:
    engine = sqlalchemy.create_engine(URL.replace("postgresql", "postgresql+psycopg", 1))
    base: Any = declarative_base()

    class Item(base):
        __tablename__ = "item"
        id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
        v = sqlalchemy.Column(VECTOR(3))
        h = sqlalchemy.Column(HALFVEC(3))
        s = sqlalchemy.Column(SPARSEVEC(3))
        b = sqlalchemy.Column(BIT(3))

    options = {"postgresql_with": {"m": 16, "ef_construction": 64}, "postgresql_ops": {"v": "vector_l2_ops"}}
    sqlalchemy.Index("item_nearby", Item.v, postgresql_using="hnsw", **options)

    def stored() -> str:
        base.metadata.create_all(engine)
        with Session(engine) as session:
            for elements, digits in ([1, 1, 1], "000"), ([2, 2, 3], "101"), ([1, 0, 2], "111"):
                session.add(Item(v=elements, h=elements, s=SparseVector(elements), b=digits))
            session.commit()
            return str([(item.v, item.h, item.s, item.b) for item in session.query(Item).order_by(Item.id)])

    def ordered(column: str, distance: str, query: object) -> str:
        measure = getattr(getattr(Item, column), distance)(query)
        with Session(engine) as session:
            rows = session.execute(sqlalchemy.select(Item.id, measure).order_by(measure, Item.id).limit(2))
            return str([(number, round(value, 5)) for number, value in rows])

    def averaged() -> str:
        with Session(engine) as session:
            return str(session.execute(sqlalchemy.select(avg(Item.v), avg(Item.h))).one())

    def reflected() -> str:
        inspector = sqlalchemy.inspect(engine)
        return f"{[column['type'] for column in inspector.get_columns('item')]} {inspector.get_indexes('item')}"

    checks: dict[str, Check] = {"stores a model": stored, "averages": averaged, "reflects": reflected}
    for distance in ("l2_distance", "max_inner_product", "cosine_distance", "l1_distance"):
        for column, query in ("v", [1, 1, 2]), ("h", [1, 1, 2]), ("s", SparseVector([1, 1, 2])):
            checks[f"orders {column} by {distance}"] = partial(ordered, column, distance, query)
    for distance in ("hamming_distance", "jaccard_distance"):
        checks[f"orders by {distance}"] = partial(ordered, "b", distance, "101")
    return {f"SQLAlchemy {name}": check for name, check in checks.items()}


def main() -> None:
    with psycopg.connect(URL, autocommit=True) as connection:
        connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
    checks: dict[str, Check] = {"psycopg sends bits": bits}
    for form, placeholder in ("text", "%t"), ("binary", "%b"):
        checks |= {f"psycopg sends and gets {kind}, {form}": partial(returned, kind, placeholder) for kind in VALUES}
        checks[f"psycopg copies, {form}"] = partial(copied, form)
    checks["psycopg loads and indexes a table"] = loaded
    checks |= {f"psycopg searches by {operator}": partial(searched, operator) for operator in OPERATORS}
    checks["psycopg is refused other dimensions"] = refused
    checks["asyncpg stores, copies and searches"] = lambda: asyncio.run(with_asyncpg())
    run(checks | sqlalchemy_checks())


if __name__ == "__main__":
    main()
