"""The single statements that are timed, over `shop.sql`, `queue.sql` and Procrastinate's own schema."""

from collections.abc import Callable
from dataclasses import dataclass

from .common import FOLDER


def usual_bar(postgres_ms: float) -> float:
    return max(5 * postgres_ms, postgres_ms + 1)


def tight_bar(postgres_ms: float) -> float:
    return 3 * postgres_ms


@dataclass(frozen=True)
class Case:
    name: str
    sql: str
    # The parameters of the run with this number, so that runs ask for different rows.
    parameters: Callable[[int], tuple[object, ...]]
    runs: int = 51
    # Quire's greatest time, from PostgreSQL's.
    bar: Callable[[float], float] = usual_bar
    is_prepared: bool = False
    # This statement precedes each run, and is not timed.
    setup: str | None = None
    # Both servers must answer this query alike after the runs.
    check: str | None = None


def jobs(count: int) -> str:
    """An array of so many jobs, as a driver sends it."""
    return "{" + ",".join(['"(default,send_mail,0,,,{},)"'] * count) + "}"


def inventory_changes(rows: int, first: int, runs: int) -> list[Case]:
    """Each run books so many other deliveries, which follow the one with the id `first`. Half of an upsert's rows are new."""
    chosen = f"d.id > $1::int AND d.id <= $1::int + {rows}"
    changes = {
        "UPDATE FROM": f"UPDATE inventory s SET amount = s.amount + d.amount FROM delivery d WHERE s.item = d.item AND s.day = d.day AND {chosen}",
        "upsert": f"""INSERT INTO inventory SELECT item, day + item % 2, amount FROM delivery d WHERE {chosen}
            ON CONFLICT (item, day) DO UPDATE SET amount = inventory.amount + excluded.amount""",
    }
    check = "SELECT day, count(*), sum(item * amount) FROM inventory GROUP BY day ORDER BY day"
    return [
        Case(f"120 partitions: {kind}, {rows:,} rows", sql, lambda n: (first + n * rows,), runs=runs, bar=tight_bar, check=check)
        for kind, sql in changes.items()
    ]


DEFER = "SELECT cardinality(procrastinate_defer_jobs_v1($1::procrastinate_job_to_defer_v1[]))"
NAMES = ["Emdalb Smalotn", "Utdduc Fiobide", "Acfmbt Sndbfrd", "Lfsmat Mksdmfi"]

CASES = [
    Case(
        "text search",
        "SELECT id FROM sale WHERE words @@ to_tsquery('simple', $1) ORDER BY id",
        lambda n: (f"item{n} & colour{n * 7 % 101}",),
    ),
    Case("similar names", "SELECT id FROM buyer WHERE name % $1 ORDER BY id", lambda n: (NAMES[n % 4],)),
    Case("ILIKE", "SELECT id FROM buyer WHERE name ILIKE $1 ORDER BY id", lambda n: (f"%{NAMES[n % 4][n % 3 :][:4]}%",)),
    Case(
        "audit trigger, 5,000 rows",
        "UPDATE account SET balance = balance + 1 WHERE id > $1::int AND id <= $1::int + 5000",
        lambda n: (n % 4 * 5000,),
        runs=5,
    ),
    Case(
        "trigger with EXISTS, 2,000 rows",
        "INSERT INTO review (buyer, stars) SELECT $1::int + g, 5 FROM generate_series(1, 2000) g",
        lambda n: (n * 2000,),
        runs=5,
    ),
    *(
        Case(
            f"{language} function with a sum, 2,000 calls",
            f"SELECT sum({function}(id)) FROM buyer WHERE id > $1::int AND id <= $1::int + 2000",
            lambda n: (n * 2000,),
            runs=5,
        )
        for language, function in [("PL/pgSQL", "spent"), ("SQL", "spent_sql")]
    ),
    Case("500 random codes", "SELECT sum(length(voucher_code(12))) FROM generate_series(1, 500)", lambda _: (), runs=9),
    Case(
        "page with subqueries",
        """SELECT b.id, b.name, (SELECT count(*) FROM sale WHERE buyer = b.id),
            (SELECT json_agg(json_build_object('id', s.id, 'amount', s.amount) ORDER BY s.id) FROM sale s WHERE s.buyer = b.id)
        FROM buyer b ORDER BY b.id LIMIT 20 OFFSET $1::int""",
        lambda n: (90 + n % 20,),
    ),
    Case(
        "page by keyset",
        """SELECT s.id, s.amount, b.name FROM sale s JOIN buyer b ON b.id = s.buyer
        WHERE (s.at, s.id) < ($1::timestamptz, $2::bigint) ORDER BY s.at DESC, s.id DESC LIMIT 50""",
        lambda n: (f"2026-0{2 + n % 5}-{1 + n % 28} 12:00+00", n),
    ),
    Case(
        "LATERAL top rows",
        """SELECT b.id, s.id, s.amount
        FROM buyer b, LATERAL (SELECT id, amount FROM sale WHERE buyer = b.id ORDER BY at DESC LIMIT 3) s
        WHERE b.id BETWEEN $1::int AND $1::int + 99 ORDER BY 1, 2""",
        lambda n: (n * 100,),
    ),
    Case(
        "tree, upwards",
        """WITH RECURSIVE up AS (
            SELECT * FROM category WHERE id = $1::int UNION ALL SELECT c.* FROM category c JOIN up ON c.id = up.parent
        ) SELECT name FROM up ORDER BY id""",
        lambda n: (100_000 - n * 997,),
    ),
    Case(
        "tree, downwards",
        """WITH RECURSIVE down AS (
            SELECT id, 0 AS depth FROM category WHERE id = $1::int
            UNION ALL SELECT c.id, depth + 1 FROM category c JOIN down ON c.parent = down.id
        ) SELECT count(*), max(depth) FROM down""",
        lambda n: (100 + n,),
    ),
    Case("tree, by a recursive function", "SELECT height($1::int)", lambda n: (100 + n,), runs=9),
    Case("2,000 upserts in a loop", "SELECT count_hits($1::int, 2000)", lambda n: (n * 250,), runs=5),
    Case("queue: defer 1 job", DEFER, lambda _: (jobs(1),)),
    Case("queue: defer 100 jobs", DEFER, lambda _: (jobs(100),), runs=9),
    Case("queue: fetch a job", "SELECT task_name, status FROM procrastinate_fetch_job_v2(NULL, $1::bigint)", lambda _: (1,)),
    Case("join of two empty tables", "SELECT t.* FROM team t JOIN member m ON m.team = t.id WHERE m.person = $1", lambda n: (str(n),)),
    Case(
        "columns of a table",
        """SELECT i.column_name, i.column_default, i.is_nullable, i.data_type, note.description, k.contype, target.relname
        FROM pg_class r
        JOIN pg_namespace s ON s.oid = r.relnamespace
        JOIN pg_attribute a ON a.attrelid = r.oid
        JOIN pg_type t ON t.oid = a.atttypid
        JOIN information_schema.columns i ON (i.table_schema, i.table_name, i.column_name) = (s.nspname, r.relname, a.attname)
        LEFT JOIN pg_attrdef d ON d.adrelid = r.oid AND d.adnum = a.attnum
        LEFT JOIN pg_description note ON note.objoid = r.oid AND note.objsubid = a.attnum
        LEFT JOIN pg_constraint k ON k.conrelid = r.oid AND a.attnum = ANY (k.conkey)
        LEFT JOIN pg_class target ON target.oid = k.confrelid
        WHERE r.relname = $1 AND r.relkind = 'r' AND a.attnum > 0 ORDER BY a.attnum""",
        lambda n: (["buyer", "sale", "team", "member", "audit"][n % 5],),
        runs=9,
    ),
    *(
        Case(
            name,
            f"SELECT count(*), sum(b.id - a.id) FROM booking a JOIN booking b ON {condition} WHERE a.id < b.id",
            lambda _: (),
            runs=runs,
            bar=tight_bar,
        )
        for name, condition, runs in [
            ("overlap of 5,000 ranges", "a.during && b.during", 3),
            ("overlap of 5,000 ranges, by room", "a.room = b.room AND a.during && b.during", 9),
        ]
    ),
    *inventory_changes(rows=3000, first=0, runs=5),
    *inventory_changes(rows=5, first=18_000, runs=51),
    *inventory_changes(rows=100, first=18_500, runs=11),
    *(
        Case(
            f"120 partitions: {name}",
            sql,
            lambda n: (n * 100,),
            runs=11,
            bar=tight_bar,
            check="SELECT day, count(*), sum(item * amount), sum(changes) FROM ledger GROUP BY day ORDER BY day",
        )
        for name, sql in [
            (
                "UPDATE FROM without the key, 5 rows",
                "UPDATE ledger s SET amount = s.amount + d.amount FROM delivery d WHERE s.code = d.id + 120 AND d.id > $1::int AND d.id <= $1::int + 5",
            ),
            (
                "upsert with a trigger, 100 rows",
                """INSERT INTO ledger SELECT item, day, amount FROM delivery WHERE id > $1::int AND id <= $1::int + 100
                ON CONFLICT (item, day) DO UPDATE SET amount = ledger.amount + excluded.amount""",
            ),
        ]
    ),
    *(
        Case(
            f"prepared claim, {name}",
            (FOLDER / "claim.sql").read_text(),
            lambda n: ("{mail,reports,images}", 10, f"worker {n}"),
            bar=tight_bar,
            is_prepared=True,
            setup=setup,
            check="SELECT job_id, event, worker FROM job_events ORDER BY 1, 2, 3",
        )
        for name, setup in [("empty queue", None), ("5 jobs", "UPDATE jobs SET state = 'ready', attempts = 0 WHERE id <= 5")]
    ),
]
