"""What is measured: statements whose cost grows with a size."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import reduce
from hashlib import md5


@dataclass(frozen=True)
class Case:
    """Statements, one after the other on a connection. Where `code` is given, the last one fails with it."""

    name: str
    size: int
    statements: Callable[[int], list[str]]
    code: str = ""
    # so many connections run them at once
    clients: int = 1
    # whether the system is started anew before each run
    restarted: bool = False
    # whether ten times the size is measured, too
    grows: bool = True


def listed(count: int, item: Callable[[int], str], between: str = ",") -> str:
    return between.join(map(item, range(count)))


def one(text: Callable[[int], str]) -> Callable[[int], list[str]]:
    return lambda size: [text(size)]


def nested(levels: int, around: Callable[[str, int], str]) -> str:
    """The column `grp` within so many levels of an expression."""
    return reduce(around, range(levels), "grp")


def text(number: int) -> str:
    return f"'text {number}'"


ROWS = 1_000_000
LARGE_ROWS = 2_000_000
# Rows of a row group: the lookups go to each.
ROW_GROUP = 131_072

TABLES = [
    f"CREATE TABLE numbers AS SELECT i AS id, i % 1000 AS grp, 'text ' || i AS t FROM generate_series(1, {ROWS}) AS s(i)",
    "ALTER TABLE numbers ADD PRIMARY KEY (id)",
    "CREATE TABLE target (id int PRIMARY KEY, n int)",
    "CREATE TABLE parent (id int PRIMARY KEY)",
    "INSERT INTO parent SELECT generate_series(0, 9)",
    "CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent)",
    "CREATE TABLE large (id bigint PRIMARY KEY, code text UNIQUE, filler text)",
    f"INSERT INTO large SELECT i, md5(i::text), repeat('x', 80) FROM generate_series(0, {LARGE_ROWS - 1}) AS s(i)",
]


def wide_tables() -> Iterable[str]:
    """For the catalog: 1,000 tables of 50 columns, 50 in a query string."""
    columns = listed(49, lambda column: f"c{column} int")
    for first in range(0, 1000, 50):
        yield listed(50, lambda number: f"CREATE TABLE wide{first + number} (id int PRIMARY KEY, {columns})", ";")  # noqa: B023


UPSERT = "INSERT INTO target VALUES (1, 1), (2, 1), (3, 1) ON CONFLICT (id) DO UPDATE SET n = target.n + excluded.n"
# What psql's \d sends.
RELATIONS = """SELECT n.nspname, c.relname, c.relkind, pg_catalog.pg_get_userbyid(c.relowner) <> '' FROM pg_catalog.pg_class c
    LEFT JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relkind IN ('r','p','v','m','S','f','') AND n.nspname <> 'pg_catalog' AND n.nspname !~ '^pg_toast'
    AND n.nspname <> 'information_schema' AND pg_catalog.pg_table_is_visible(c.oid) AND c.relname LIKE 'wide%' ORDER BY 1, 2"""
COLUMNS = """SELECT count(*), count(pg_catalog.format_type(a.atttypid, a.atttypmod)) FROM pg_catalog.pg_attribute a
    JOIN pg_catalog.pg_class c ON a.attrelid = c.oid WHERE c.relkind = 'r' AND a.attnum > 0 AND c.relname LIKE 'wide%'"""

CASES = [
    # --- functions and operators that compute for long
    Case("series to infinity, LIMIT 3", 3, one(lambda n: f"SELECT generate_series('2022-01-01'::timestamp, 'infinity', '1 month') LIMIT {n}")),
    Case("repeat() beyond 1 GB", 2_000_000_000, one(lambda n: f"SELECT length(repeat('x', {n}))"), code="54000", grows=False),
    Case("max(md5()), nested", 10, one(lambda n: f"SELECT max({'md5(' * n}t{')' * n}) FROM numbers"), grows=False),
    # Ten times as many are past the limit that the manual states.
    Case("LIKE with % after each letter", 3000, one(lambda n: f"SELECT repeat('a', {n}) LIKE repeat('%a', {n}) || 'b'"), grows=False),
    Case("cross join, statement_timeout = 500 ms", 100_000, one(
        lambda n: f"SET statement_timeout = 500; SELECT count(*) FROM generate_series(1, {n}) a, generate_series(1, {n}) b WHERE a + b < 0"
    ), code="57014", grows=False),
    Case("series with a step of 0", 10, one(lambda n: f"SELECT count(*) FROM generate_series(1, {n}, 0)"), code="22023", grows=False),
    Case("recursion over an aggregate", 10, one(
        lambda n: f"WITH RECURSIVE r AS (SELECT 1 AS i UNION ALL SELECT max(i) + 1 FROM r WHERE i < {n}) SELECT count(*) FROM r"
    ), code="42P19", grows=False),
    Case("recursion, steps", 1000, one(
        lambda n: f"WITH RECURSIVE r AS (SELECT 1 AS i UNION ALL SELECT i + 1 FROM r WHERE i < {n}) SELECT count(*) FROM r"
    )),
    Case("to_tsvector, megabytes", 24, one(
        lambda n: f"SELECT length(to_tsvector('english', repeat('quick brown foxes jumps ', {n * 1_000_000 // 24})))"
    ), grows=False),
    # --- nested expressions
    Case("coalesce, nested", 25, one(
        lambda n: f"SELECT count({nested(n, lambda x, i: f'coalesce({x}, id + {i})')}) FROM numbers WHERE id <= 100000"
    ), grows=False),
    Case("CASE in a condition, nested", 25, one(
        lambda n: f"SELECT sum({nested(n, lambda x, _: f'CASE WHEN {x} > 1 THEN grp ELSE id END')}) FROM numbers WHERE id <= 100000"
    ), grows=False),
    # --- long texts
    Case("select list of 1,500 columns", 1500, one(lambda n: f"SELECT {listed(n, lambda i: f'id + {i}')} FROM numbers WHERE id = 7"), grows=False),
    Case("select list of 40,000 columns", 40_000, one(lambda n: f"SELECT {listed(n, str)}"), code="54011"),
    Case("(a = … AND b = …) OR …", 400, one(
        lambda n: f"SELECT count(*) FROM numbers WHERE {listed(n, lambda i: f'(id = {i} AND grp = {i})', ' OR ')}"
    )),
    Case("a <> … AND a <> …", 400, one(lambda n: f"SELECT count(*) FROM numbers WHERE id < 50000 AND {listed(n, lambda i: f'grp <> {i}', ' AND ')}")),
    Case("CASE WHEN …", 400, one(
        lambda n: f"SELECT sum(CASE {listed(n, lambda i: f'WHEN id = {i} THEN {i}', ' ')} ELSE 0 END) FROM numbers WHERE id < 1000"
    )),
    Case("VALUES in FROM", 200_000, one(lambda n: f"SELECT sum(a) FROM (VALUES {listed(n, lambda i: f'({i}, {i + 1})')}) AS v(a, b)")),
    Case("INSERT … VALUES", 200_000, lambda n: [
        "BEGIN", f"INSERT INTO target VALUES {listed(n, lambda i: f'({i + 10}, 1)')}", "ROLLBACK"
    ]),
    Case("UPDATE … FROM (VALUES …)", 50_000, lambda n: [
        "BEGIN", f"UPDATE numbers SET grp = v.b FROM (VALUES {listed(n, lambda i: f'({i}, {i % 7})')}) AS v(a, b) WHERE id = v.a", "ROLLBACK"
    ]),
    Case("IN (numbers)", 200_000, one(lambda n: f"SELECT count(*) FROM numbers WHERE id IN ({listed(n, lambda i: str(2 * i))})")),
    Case("NOT IN (numbers)", 200_000, one(lambda n: f"SELECT count(*) FROM numbers WHERE id NOT IN ({listed(n, lambda i: str(2 * i))})")),
    Case("IN (texts)", 50_000, one(lambda n: f"SELECT count(*) FROM numbers WHERE t IN ({listed(n, text)})")),
    Case("= ANY (array)", 200_000, one(lambda n: f"SELECT count(*) FROM numbers WHERE id = ANY ('{{{listed(n, lambda i: str(2 * i))}}}')")),
    Case("UNION ALL", 200, one(lambda n: f"SELECT count(*) FROM ({listed(n, lambda i: f'SELECT {i}', ' UNION ALL ')}) AS u")),
    Case("PREPARE in one query string", 10_000, lambda n: [
        listed(n, lambda i: f"PREPARE p{i} AS SELECT grp FROM numbers WHERE id = $1", ";"), "DEALLOCATE ALL"
    ], grows=False),
    Case("PREPARE one by one", 10_000, lambda n: [
        *(f"PREPARE p{i} AS SELECT count(*) FROM numbers WHERE grp = $1 AND id > {i}" for i in range(n)), "DEALLOCATE ALL"
    ], grows=False),
    Case("CREATE FUNCTION in one query string", 200, lambda n: [
        "BEGIN", listed(n, lambda i: f"CREATE FUNCTION f{i}() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN {i}; END'", ";"), "ROLLBACK"
    ]),
    Case("a subquery over each row's array", 20_000, one(lambda n: (
        f"SELECT sum((SELECT max(v) FROM unnest(ARRAY[id, grp, 3]) AS v WHERE v < 900)) FROM numbers WHERE id <= {n}"
    ))),
    Case("the last 3 rows of each group, by LATERAL", 100, one(lambda n: (
        f"SELECT sum(id) FROM generate_series(1, {n}) AS g, LATERAL (SELECT id FROM numbers WHERE grp = g ORDER BY t DESC LIMIT 3) AS l"
    )), grows=False),
    Case("a subquery with a window, for each row", 2000, one(lambda n: (
        f"SELECT sum((SELECT max(x) FROM (SELECT sum(p.id + r.id) OVER () AS x FROM parent p WHERE p.id <= r.grp) AS w)) FROM numbers r WHERE id <= {n}"
    ))),
    Case("a median", 100_000, one(lambda n: (
        f"SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY id % 10007) FROM numbers WHERE id <= {n}"
    ))),
    # --- many statements, many tables
    Case("\\d with 1,000 tables of 50 columns", 1000, one(lambda _: RELATIONS), grows=False),
    Case("their columns", 1000, one(lambda _: COLUMNS), grows=False),
    Case("single-row INSERTs with a foreign key, in a block", 200, lambda n: [
        "BEGIN", *(f"INSERT INTO child VALUES ({i}, {i % 10})" for i in range(n)), "ROLLBACK"
    ]),
    Case("8 clients, upserts of the same 3 rows", 12, lambda n: [UPSERT] * n, clients=8),
    Case("first lookup by number in each row group", LARGE_ROWS // ROW_GROUP, lambda n: [
        f"SELECT code FROM large WHERE id = {i * ROW_GROUP + 77}" for i in range(n)
    ], restarted=True, grows=False),
    Case("first lookup by text in as many", LARGE_ROWS // ROW_GROUP, lambda n: [
        f"SELECT id FROM large WHERE code = '{md5(str(i * ROW_GROUP + 77).encode()).hexdigest()}'" for i in range(n)
    ], restarted=True, grows=False),
    Case("first lookup by a computed text, with a plan", LARGE_ROWS // ROW_GROUP, lambda n: [
        f"SELECT id FROM large WHERE code = md5('{i * ROW_GROUP + 77}')" for i in range(n)
    ], restarted=True, grows=False),
]
