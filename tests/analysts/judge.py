"""Runs a case on Quire and on DuckDB, and says how their answers differ."""

import contextlib
import dataclasses
import datetime
import math
from collections import Counter
from collections.abc import Iterator
from typing import Any

import duckdb
import harness
import psycopg

from .cases import Case, Query
from .dialects import DUCKDB_SETUP, Dialect

Row = tuple[Any, ...]
SHOWN_ROWS = 5
TIMEOUT_SECONDS = 60


@dataclasses.dataclass(frozen=True)
class Answer:
    names: list[str] = dataclasses.field(default_factory=list)
    rows: list[Row] = dataclasses.field(default_factory=list)
    error: str = ""


def canonical(cell: Any) -> Any:
    """Python's numbers are equal across their types, but NaN is not equal to itself, nor is a time in the hour that a clock repeats."""
    if isinstance(cell, float) and math.isnan(cell):
        return "NaN"
    if isinstance(cell, datetime.datetime) and cell.tzinfo:
        return cell.astimezone(datetime.UTC)
    return cell


def is_allowed(ours: Any, theirs: Any) -> bool:
    """A list has the bounds of an approximate answer."""
    if not isinstance(theirs, list):
        return bool(ours == theirs)
    low, high = theirs
    if ours is None or low is None:
        return ours is low
    return ours != "NaN" and float(low) <= float(ours) <= float(high)


def show(rows: list[Row]) -> str:
    return "".join(f"\n    {' | '.join('NULL' if cell is None else str(cell) for cell in row)}" for row in rows[:SHOWN_ROWS])


def difference(query: Query, ours: Answer, theirs: Answer) -> str:
    """Returns an empty text if Quire's answer is right."""
    if query.sqlstate and theirs.error and ours.error.startswith(query.sqlstate):
        return ""
    if query.sqlstate or ours.error or theirs.error:
        return f"Quire: {ours.error or 'no error'}\nDuckDB: {theirs.error or 'no error'}\nexpected: {query.sqlstate or 'no error'}"
    if ours.names != theirs.names:
        return f"Quire's columns are {ours.names}, and DuckDB's {theirs.names}"
    counts = f"Quire has {len(ours.rows)} rows, and DuckDB {len(theirs.rows)}"
    if not query.is_ordered:
        extra, missing = (list((Counter(one.rows) - Counter(other.rows)).elements()) for one, other in ((ours, theirs), (theirs, ours)))
        return f"{counts}\n{len(extra)} only in Quire:{show(extra)}\n{len(missing)} only in DuckDB:{show(missing)}" if extra or missing else ""
    if len(ours.rows) != len(theirs.rows):
        return counts
    for place, (row, expected) in enumerate(zip(ours.rows, theirs.rows, strict=True), start=1):
        if not all(map(is_allowed, row, expected)):
            return f"row {place} in Quire, and in DuckDB:{show([row, expected])}"
    return ""


@dataclasses.dataclass(frozen=True)
class Finding:
    statements: list[str]
    difference: str


@dataclasses.dataclass(frozen=True)
class Systems:
    quire: harness.Connection
    oracle: duckdb.DuckDBPyConnection

    def ask_quire(self, sql: str) -> Answer:
        try:
            cursor = self.quire.execute(sql)
        except psycopg.Error as error:
            return Answer(error=f"{error.sqlstate}: {error}")
        if not cursor.description:
            return Answer()
        return Answer([column.name for column in cursor.description], [tuple(map(canonical, row)) for row in cursor.fetchall()])

    def ask_duckdb(self, sql: str) -> Answer:
        try:
            relation = self.oracle.sql(sql)
            if relation is None:
                return Answer()
            names, table = relation.columns, relation.to_arrow_table()
        except duckdb.Error as error:
            return Answer(error=str(error))
        return Answer(names, list(zip(*(map(canonical, column.to_pylist()) for column in table.columns), strict=True)))

    def execute(self, statements: list[str]) -> Finding | None:
        """Stops at the first statement that fails."""
        for count, statement in enumerate(statements, start=1):
            ours, theirs = (dialect.render(statement) for dialect in Dialect)
            errors = [Answer(error=ask(sql).error if sql else "") for ask, sql in ((self.ask_quire, ours), (self.ask_duckdb, theirs))]
            if found := difference(Query(statement), *errors):
                return Finding(statements[:count], found)
        return None

    def compare(self, case: Case, query: Query) -> Finding | None:
        found = difference(query, self.ask_quire(Dialect.QUIRE.render(query.sql)), self.ask_duckdb(Dialect.DUCKDB.render(query.sql)))
        return Finding([*case.setup, query.sql], found) if found else None

    def judge(self, case: Case) -> Finding | None:
        finding = self.execute(case.setup)
        if finding and "BEGIN" in finding.statements[-2:]:
            self.execute(["ROLLBACK"])
        if not finding and (finding := self.compare(case, case.query)):
            finding = next(filter(None, (self.compare(case, part) for part in case.parts)), finding)
        left_over = self.execute(case.cleanup)
        return finding or left_over


@contextlib.contextmanager
def connected(url: str) -> Iterator[Systems]:
    """Both systems start without tables."""
    with (
        psycopg.connect(url, autocommit=True, prepare_threshold=None, options=f"-c statement_timeout={TIMEOUT_SECONDS}s") as quire,
        duckdb.connect() as oracle,
    ):
        quire.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        oracle.execute(DUCKDB_SETUP)
        yield Systems(quire, oracle)
