"""The single statements that are timed, over `shop.sql` and Procrastinate's own schema."""

from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True)
class Case:
    name: str
    sql: str
    # The parameters of the run with this number, so that runs ask for different rows.
    parameters: Callable[[int], tuple[object, ...]]
    runs: int = 51


def jobs(count: int) -> str:
    """An array of so many jobs, as a driver sends it."""
    return "{" + ",".join(['"(default,send_mail,0,,,{},)"'] * count) + "}"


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
]
