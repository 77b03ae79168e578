"""Five kinds of query, each in three forms so that no tuning fits only one text, and tables for them, which groups.sql generates."""

import pathlib

import duckdb

from .generator import database, script
from .workload import Goal, Workload, cached

GENERATOR = script("groups")
# A single kind may gain less on DuckDB than a whole workload.
KIND_RATIO_MAX = 0.6
DIMENSION = "id INTEGER, code TEXT, name TEXT, weight DOUBLE PRECISION"
SCHEMA = {
    "measures": "id1 TEXT, id2 TEXT, id3 TEXT, id4 INTEGER, id5 INTEGER, id6 INTEGER, v1 INTEGER, v2 INTEGER, v3 DOUBLE PRECISION",
    "facts": "small_id INTEGER, medium_id INTEGER, small_code TEXT, medium_code TEXT, amount DOUBLE PRECISION",
    "small": DIMENSION,
    "medium": DIMENSION,
}
# The outer aggregates mix columns within a row, so that an optimizer can neither drop a column nor aggregate sooner.
KINDS = {
    "median or deviation for each group": [
        """SELECT count(*), sum(id4 * middle + id5 * deviation) FROM (
            SELECT id4, id5, percentile_cont(0.5) WITHIN GROUP (ORDER BY v3) AS middle, stddev(v3) AS deviation
            FROM measures GROUP BY id4, id5) AS g""",
        """SELECT count(*), sum(id6 * middle) FROM (
            SELECT id6, percentile_cont(0.5) WITHIN GROUP (ORDER BY v3) AS middle FROM measures GROUP BY id6) AS g""",
        """SELECT count(*), max(id3), sum(of_integers * of_doubles) FROM (
            SELECT id3, stddev(v2) AS of_integers, stddev(v3) AS of_doubles FROM measures GROUP BY id3) AS g""",
    ],
    "percentiles": [
        """SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY v3), percentile_cont(0.9) WITHIN GROUP (ORDER BY v3),
            percentile_cont(0.99) WITHIN GROUP (ORDER BY v3) FROM measures""",
        """SELECT id1, quartiles[1], quartiles[2], quartiles[3] FROM (
            SELECT id1, percentile_cont(ARRAY[0.25, 0.5, 0.75]) WITHIN GROUP (ORDER BY v3) AS quartiles
            FROM measures GROUP BY id1) AS g ORDER BY id1""",
        """SELECT count(*), max(id2), sum(id4 * low + high) FROM (
            SELECT id2, id4, percentile_disc(0.25) WITHIN GROUP (ORDER BY v2) AS low, percentile_disc(0.95) WITHIN GROUP (ORDER BY v3) AS high
            FROM measures GROUP BY id2, id4) AS g""",
    ],
    "many groups by text": [
        """SELECT count(*), max(id3), sum(total * mean) FROM (
            SELECT id3, sum(v1) AS total, avg(v3) AS mean FROM measures GROUP BY id3) AS g""",
        """SELECT count(*), max(id3), sum(spread * length(id3)) FROM (
            SELECT id3, max(v1) - min(v2) AS spread FROM measures GROUP BY id3) AS g""",
        """SELECT id3, count(*) AS members, sum(v2) AS total, max(v3) AS most
            FROM measures WHERE v1 > 1 GROUP BY id3 ORDER BY total DESC, id3 LIMIT 10""",
    ],
    "top rows of each group": [
        """SELECT count(*), sum(id6 * v3 * place) FROM (
            SELECT id6, v3, row_number() OVER (PARTITION BY id6 ORDER BY v3 DESC) AS place FROM measures) AS r WHERE place <= 2""",
        """SELECT count(*), max(id3), sum(v2 * v3 * place) FROM (
            SELECT id3, v2, v3, rank() OVER (PARTITION BY id3 ORDER BY v3 DESC) AS place FROM measures) AS r WHERE place <= 2""",
        """SELECT count(*), max(id1), sum(id5 * v2 * v3 * place) FROM (
            SELECT id1, id5, v2, v3, row_number() OVER (PARTITION BY id1, id5 ORDER BY v2 DESC, v3 DESC) AS place
            FROM measures) AS r WHERE place <= 2""",
    ],
    "large table joined to a small one": [
        """SELECT count(*), sum(abs(f.amount - d.weight)), sum(length(f.medium_code) * length(d.name))
            FROM facts AS f JOIN small AS d ON d.id = f.small_id""",
        """SELECT count(*), count(d.id), sum(abs(f.amount - coalesce(d.weight, 0))), max(coalesce(d.name, f.small_code))
            FROM facts AS f LEFT JOIN medium AS d ON d.id = f.medium_id""",
        """SELECT count(*), sum(abs(f.amount - d.weight)), min(d.name), max(f.small_code)
            FROM facts AS f JOIN medium AS d ON d.code = f.medium_code""",
    ],
}


def workload(rows: int, seed: int) -> Workload:
    def fill(folder: pathlib.Path) -> None:
        with database(folder, SCHEMA, {"rows": rows, "seed": seed}) as db:
            db.execute(GENERATOR).fetchall()

    queries: dict[int, str] = {}
    goals = []
    for kind, forms in KINDS.items():
        numbered = dict(enumerate(forms, start=len(queries) + 1))
        queries |= numbered
        goals.append(Goal(f"{kind} (Q{min(numbered)}–Q{max(numbered)})", numbered, "sum", KIND_RATIO_MAX))
    name = f"kinds-{rows}-seed{seed}"
    folder = cached(name, f"{GENERATOR} {SCHEMA} {duckdb.__version__}", fill)
    return Workload(name, folder, queries, always_finds_rows=True, goals=goals)
