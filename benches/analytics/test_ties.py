import importlib.util
import pathlib
import tempfile
import unittest

from tpch.engines import Settings


@unittest.skipUnless(importlib.util.find_spec("duckdb"), "DuckDB is installed by the first measurement")
class Ties(unittest.TestCase):
    def test_duckdb_allows_just_the_answers_that_sql_does(self) -> None:
        from .systems import DuckDb

        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        engine = DuckDb(Settings("duckdb", 1, folder, folder))
        engine.connection.execute("CREATE TABLE t AS FROM (VALUES ('a', 1), ('b', 2), ('c', 2), ('d', 3), ('e', NULL)) v(name, n)").fetchall()
        for clauses, right, wrong in [
            ("ORDER BY n LIMIT 2", "ab ac", "ad ba bc a"),
            ("ORDER BY t.n LIMIT 2 OFFSET 2", "bd cd", "bc ad"),
            ("ORDER BY n DESC", "edbca edcba", "dbcae edbba"),
            ("ORDER BY n NULLS FIRST, 1 DESC LIMIT 3", "eac", "eab"),
            ("GROUP BY name ORDER BY avg(n), name LIMIT 2", "ab", "ac"),
            ("WHERE n > 1 LIMIT 2", "bc db", "ab bb bx"),
        ]:
            sql = f"SELECT name FROM t {clauses}"
            own = engine.run(sql)[1]
            for answer in f"{right} {wrong}".split():
                problem = engine.difference(sql, own, [own, [(name,) for name in answer]])
                self.assertEqual(problem is None, answer in right.split(), f"{clauses}: {answer}")
