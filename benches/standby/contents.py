"""Comparisons of all that two databases hold."""

import contextlib
from typing import Any

import pgbench
import psycopg
from harness import require, row

from .regions import Database

TABLES = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'"
DEFINITIONS = {
    "columns": "SELECT table_name, column_name, data_type FROM information_schema.columns WHERE table_schema = 'public'",
    "indexes": "SELECT indexdef FROM pg_indexes WHERE schemaname = 'public'",
}
DIGEST = "SELECT count(*), md5(string_agg(line, ',' ORDER BY line)) FROM (SELECT md5(t::text) AS line FROM {table} t) lines"


def read_contents(database: Database, as_of: str) -> dict[str, Any]:
    with contextlib.closing(psycopg.connect(database.url, autocommit=True)) as connection:
        connection.execute(f"SET quire.as_of = '{as_of}'")
        definitions = {name: sorted(connection.execute(query).fetchall()) for name, query in DEFINITIONS.items()}
        tables = [table for (table,) in connection.execute(TABLES).fetchall()]
        require("pgbench_accounts" in tables, f"{database.object_store} lacks pgbench's tables {as_of}")
        return definitions | {table: row(connection, DIGEST.format(table=table)) for table in tables}


def require_equal(primary: Database, standby: Database, as_of: str = "") -> None:
    """Without a point, neither may be written to."""
    ours = read_contents(primary, as_of)
    theirs = read_contents(standby, as_of)
    differing = [name for name in sorted(ours | theirs) if ours.get(name) != theirs.get(name)]
    lines = [f"{name}: {ours.get(name)} on the primary, {theirs.get(name)} on the standby" for name in differing]
    require(not lines, "\n".join([f"the standby differs at {as_of or 'the end'}", *lines]))


def require_balances(database: Database) -> None:
    """Each transaction of pgbench adds one amount to four tables, so the sums differ if a part of one is missing."""
    sums = pgbench.System(database.object_store, database.url).read_sums()
    require(sums["accounts"] == sums["tellers"] == sums["branches"] == sums["history"], f"pgbench's balances differ: {sums}")
