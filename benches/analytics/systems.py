"""Quire and DuckDB with a workload's tables in place of TPC-H's. DuckDB also judges answers."""

import time

from tpch import engines, systems
from tpch.compare import Row

from . import compare, ties
from .workload import tables

AS_POSTGRES = "SET default_null_order = 'nulls_last_on_asc_first_on_desc'; SET integer_division = true"


class Quire(systems.Quire):
    def load(self) -> systems.Load:
        with self.unlimited():
            started = time.perf_counter()
            self.connection.execute((self.source / "schema.sql").read_text())
            for table in tables(self.source):
                self.copy(table, "parquet")
            copy = time.perf_counter() - started
            analyze = self.timed(*(f"ANALYZE {table}" for table in tables(self.source)))
        return systems.Load({"copy": copy, "analyze": analyze}, self.peak())


class DuckDb(engines.DuckDb):
    def __init__(self, settings: engines.Settings) -> None:
        super().__init__(settings)
        self.connection.execute(AS_POSTGRES).fetchall()

    def load(self) -> dict[str, float]:
        started = time.perf_counter()
        self.connection.execute((self.settings.source / "schema.sql").read_text()).fetchall()
        for table in tables(self.settings.source):
            self.copy(table, "parquet")
        return {"copy": time.perf_counter() - started}

    def difference(self, sql: str, own: list[Row], answers: list[list[Row]]) -> str | None:
        """What is wrong with the first wrong one of these answers. Ties are looked for only if one is not as DuckDB's own."""
        approximate = {column for column, kind in enumerate(self.connection.sql(sql).types) if str(kind) in ties.FLOATS}
        others = [rows for rows in answers if not compare.same_rows(rows, own, approximate)]
        if not others:
            return None
        candidates = ties.candidates(self.connection, sql, len(own), [row for rows in others for row in rows])
        return next(filter(None, (compare.difference(rows, own, candidates, approximate) for rows in others)), None)
