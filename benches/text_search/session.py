"""What the parts share: a connection, the index, and the check that a search uses it."""

from collections.abc import Sequence
from typing import Any, TypeAlias

import psycopg
from harness import require

Connection: TypeAlias = psycopg.Connection[Any]

INDEX = "doc_words"


def connected(url: str) -> Connection:
    return psycopg.connect(url, autocommit=True, sslmode="disable")


def rows(connection: Connection, sql: str, *parameters: object) -> list[Any]:
    """Only a statement with parameters is prepared."""
    cursor = connection.execute(sql.encode(), parameters or None, prepare=bool(parameters))
    return cursor.fetchall() if cursor.description else []


def column(connection: Connection, sql: str, *parameters: object) -> list[Any]:
    return [row[0] for row in rows(connection, sql, *parameters)]


def create_index(connection: Connection) -> None:
    rows(connection, "CREATE EXTENSION pg_textsearch")
    rows(connection, f"CREATE INDEX {INDEX} ON doc USING bm25 (body) WITH (text_config = 'english')")


def require_index(connection: Connection, sql: str, *parameters: object) -> None:
    plan = "\n".join(row[0] for row in psycopg.ClientCursor(connection).execute(f"EXPLAIN {sql}".encode(), parameters))
    require(INDEX in plan, f"the search does not use the index:\n{plan}")


def is_best(answer: Sequence[int], scores: dict[int, float], limit: int) -> bool:
    """Tells whether an answer has the lowest of the negative scores, in their order. Rows with equal scores may replace each other."""
    best = sorted(score for score in scores.values() if score < 0)[:limit]
    return len(set(answer)) == len(answer) and [scores.get(row) for row in answer] == best
