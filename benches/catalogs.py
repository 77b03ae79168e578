"""The catalog statements of tools, and of migrations among few and many tables, on Quire and PostgreSQL in turn: `make bench WHAT=catalogs`."""

import argparse
import statistics
from collections import defaultdict
from dataclasses import asdict
from typing import Any

import catalog_tools
import harness
import psycopg
from harness import Dev, Failed, Postgres
from oltp.common import Figure, connect, timed

# The bar is so many times PostgreSQL's time.
RATIO_MAX = 3.0
# These first rounds fill the caches of both servers, and are not counted.
WARM_ROUNDS = 5
# This prime spreads the rounds over the tables.
STRIDE = 7919
TABLE = """
    CREATE TABLE t{n} (
        id bigserial PRIMARY KEY, parent bigint REFERENCES t{parent}, name varchar(255) NOT NULL DEFAULT '', body text, settings jsonb,
        amount numeric(12, 2), position integer NOT NULL DEFAULT 0, is_active boolean DEFAULT true,
        created timestamptz NOT NULL DEFAULT now(), updated timestamptz);
    CREATE INDEX ON t{n} (parent)
"""
COLUMNS = """
    SELECT a.attname, format_type(a.atttypid, a.atttypmod), pg_get_expr(d.adbin, d.adrelid), a.attnotnull, a.atttypid, a.atttypmod
    FROM pg_attribute a LEFT JOIN pg_attrdef d ON a.attrelid = d.adrelid AND a.attnum = d.adnum
    WHERE a.attrelid = '{table}'::regclass AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum
"""
# MediaWiki joins these six catalogs, with these conditions, for each column that its update looks at.
ONE_COLUMN = """
    SELECT a.attnotnull, a.attlen, a.atthasdef, t.typname, pg_get_expr(d.adbin, d.adrelid), k.conname, k.condeferrable, k.condeferred
    FROM pg_class c
    JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = c.oid
    JOIN pg_type t ON t.oid = a.atttypid
    LEFT JOIN pg_constraint k ON k.conrelid = c.oid AND a.attnum = ANY (k.conkey) AND k.contype = 'f'
    LEFT JOIN pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum
    WHERE relkind = 'r' AND nspname = 'public' AND relname = '{table}' AND attname = 'parent'
"""
CHANGE = ("CREATE INDEX passing ON {table} (position)", COLUMNS, "DROP INDEX passing")
# Each case has its statements, and its figures with the positions of the statements that each adds up.
CASES: list[tuple[tuple[str, ...], dict[str, slice]]] = [
    ((COLUMNS,), {"the columns of one table": slice(1)}),
    (CHANGE, {"the columns after CREATE INDEX": slice(1, 2), "CREATE INDEX, the columns and DROP INDEX": slice(3)}),
    ((ONE_COLUMN,), {"MediaWiki's look-up of one column": slice(1)}),
]


def compared(sessions: list[psycopg.Connection], tables: int, repeats: int) -> list[Figure]:
    """The first session is PostgreSQL's. Each round asks about another table, so that no statement is repeated at once."""
    figures = []
    for statements, parts in CASES:
        rounds: dict[int, list[list[float]]] = defaultdict(list)
        for number in range(WARM_ROUNDS + repeats):
            texts = [text.format(table=f"t{number * STRIDE % tables}") for text in statements]
            answers = []
            for side, session in enumerate(sessions):
                times, answer = zip(*(timed(session, text, []) for text in texts), strict=True)
                rounds[side].append(list(times))
                answers.append(answer)
            if answers[0] != answers[1]:
                raise Failed(f"the answers to {texts} differ: {answers}")
        for name, part in parts.items():
            postgres, quire = (statistics.median(sum(times[part]) for times in side[WARM_ROUNDS:]) for side in rounds.values())
            figures.append(Figure(f"{tables} tables: {name}", "ms", postgres, quire, RATIO_MAX * postgres))
            print(figures[-1], flush=True)
    return figures


def measured(args: argparse.Namespace) -> dict[str, Any]:
    figures = catalog_tools.compared(args, RATIO_MAX)
    quire = Dev(args.quire, args.work / "quire", args.logs / "quire.log")
    postgres = Postgres(args.work, args.logs)
    created = 0
    with quire, postgres, connect(postgres.url) as theirs, connect(quire.url) as ours:
        versions = {"postgres": theirs.info.server_version, "quire": ours.info.server_version}
        print("| Median | PostgreSQL | Quire | Ratio | Bar |\n|---|---:|---:|---:|---|", flush=True)
        for tables in sorted(args.tables):
            for session in (theirs, ours):
                for n in range(created, tables):
                    session.execute(TABLE.format(n=n, parent=n // 2))
            created = tables
            theirs.execute("VACUUM ANALYZE")
            figures += compared([theirs, ours], tables, args.repeats)
    return harness.conditions("catalogs.py", args) | {"versions": versions, "figures": [asdict(figure) for figure in figures]}


if __name__ == "__main__":
    parser = harness.parser("catalogs", __doc__)
    harness.option(parser, "tables", [200, 2000], type=int, nargs="+", help="the sizes of the schema")
    harness.option(parser, "repeats", 100, type=int, help="timed runs of each statement")
    args = parser.parse_args()
    harness.save(harness.conduct("catalogs", args, measured), args.out, "catalogs")
