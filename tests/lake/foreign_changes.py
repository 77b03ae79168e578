"""Files come, go, are replaced and are damaged, and a query reads only those that it needs."""

import random

import psycopg
import pyarrow
from harness import expect, require, row

from .places import Visit, expect_rows, parquet, refused

PARTITIONS = 1000
# A file of so many random numbers is larger than what a read of its footer brings along.
LARGE_ROWS = 500_000
DAMAGES = 40
# Such a row group has three slices.
SORTED_ROWS = 300_000


def one_partition(visit: Visit) -> None:
    quire, place, store = visit.quire, visit.place, visit.store
    # CREATE reads some footers, so the other files come after it.
    place.put("many/k=0/0.parquet", parquet({"v": [0, 1]}))
    quire.execute(place.definition("many", "many/", "v bigint, k int"))
    place.put_all({f"many/k={key}/0.parquet": parquet({"v": [key, 1]}) for key in range(1, PARTITIONS)})
    quire.execute("PREPARE of_key (int) AS SELECT sum(v) FROM many WHERE k = $1")
    cases = [
        ("SELECT sum(v) FROM many WHERE k = 617", [617]),
        ("SELECT sum(v) FROM many WHERE k BETWEEN 98 AND 101", [98, 99, 100, 101]),
        ("SELECT sum(v) FROM many WHERE k IN (305, 905)", [305, 905]),
        ("EXECUTE of_key (444)", [444]),
        ("EXECUTE of_key (555)", [555]),
    ]
    for query, keys in cases:
        store.reset()
        expect_rows(quire, query, (sum(keys) + len(keys),))
        read = {request.rpartition("/many/")[2] for request in store.requests() if request.endswith(".parquet")}
        if place.name == "bucket":
            expect(f"the files that {query} reads", read, {f"k={key}/0.parquet" for key in keys})
    expect_rows(quire, "SELECT count(*), count(DISTINCT k), sum(v) FROM many", (2 * PARTITIONS, PARTITIONS, sum(range(PARTITIONS + 1))))


def new_files(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    place.put("arrivals/0.parquet", parquet({"v": [0]}))
    quire.execute(place.definition("arrivals", "arrivals/"))
    quire.execute("PREPARE counted AS SELECT count(*) FROM arrivals")
    quire.execute("CREATE FUNCTION counted() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM arrivals); END'")
    files = 1

    def check(when: str, expected: int) -> None:
        for query in ("SELECT count(*) FROM arrivals", "SELECT max(v) + 1 FROM arrivals", "EXECUTE counted", "SELECT counted()"):
            for is_prepared in (False, True):
                expect(f"{query}, {when}", quire.execute(query, prepare=is_prepared).fetchall(), [(expected,)])

    # psycopg prepares nothing without a threshold.
    quire.prepare_threshold = 1000
    for isolation in ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE") * 2:
        quire.execute(f"BEGIN ISOLATION LEVEL {isolation}")
        check(f"at the start of {isolation}", files)
        place.put(f"arrivals/{files}.parquet", parquet({"v": [files]}))
        check(f"after a new file within {isolation}", files)
        quire.execute("COMMIT")
        files += 1
        check(f"after {isolation}", files)
    place.remove(f"arrivals/{files - 1}.parquet")
    check("after a file is removed", files - 1)


def found_keys(visit: Visit) -> None:
    """A node finds that a column is sorted and unique, and its plans must not outlive the files that showed it."""
    quire, place = visit.quire, visit.place
    for number in range(2):
        keys = range(number * SORTED_ROWS, (number + 1) * SORTED_ROWS)
        place.put(f"sorted/{number}.parquet", parquet({"id": keys, "pair": [key // 2 for key in keys]}))
    quire.execute(place.definition("ids", "sorted/", "id bigint"))
    quire.execute(place.definition("pairs", "sorted/", "pair bigint"))

    def check(more_groups: int, largest: int, is_ordered: bool) -> None:
        for table, column, size in (("ids", "id", 1), ("pairs", "pair", 2)):
            groups = f"SELECT count(*), max(n) FROM (SELECT count(*) AS n FROM {table} GROUP BY {column}) groups"
            # The first run brings the pages, and later ones use cached plans.
            for _ in range(5):
                expect_rows(quire, groups, (2 * SORTED_ROWS // size + more_groups, size + largest))
            with quire.transaction():
                quire.execute("SET LOCAL quire.explain_operators = on")
                plan = str(quire.execute(f"EXPLAIN {groups}").fetchall())
            if table == "pairs":
                expect(f"whether {groups} reads in order", "ordered_by" in plan, is_ordered)

    check(0, 0, is_ordered=True)
    place.put("sorted/2.parquet", parquet({"id": [None, 7, 3], "pair": [None, 7, 3]}))
    check(1, 1, is_ordered=False)
    place.remove("sorted/2.parquet")
    check(0, 0, is_ordered=True)


def random_numbers(seed: int) -> bytes:
    values = pyarrow.py_buffer(random.Random(seed).randbytes(8 * LARGE_ROWS))
    return parquet({"v": pyarrow.Array.from_buffers(pyarrow.int64(), LARGE_ROWS, [None, values])})


def replaced_files(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    place.put("replaced/k=0/0.parquet", parquet({"v": [7]}))
    quire.execute(place.definition("replaced", "replaced/", "v bigint, k int"))
    for key, is_removed in ((1, False), (2, True)):
        place.put(path := f"replaced/k={key}/0.parquet", random_numbers(key))
        quire.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        expect_rows(quire, "SELECT v FROM replaced WHERE k = 0", (7,))
        if is_removed:
            place.remove(path)
        else:
            place.put(path, parquet({"v": [8]}))
        refused(quire, f"SELECT sum(v) FROM replaced WHERE k = {key}", "40001")
        quire.execute("ROLLBACK")
    expect_rows(quire, "SELECT v FROM replaced ORDER BY k", (7,), (8,))
    # No cache may take a file of the same name and size for the old one.
    place.put("replaced/k=0/0.parquet", parquet({"v": [9]}))
    expect_rows(quire, "SELECT v FROM replaced ORDER BY k", (9,), (8,))


def damaged_files(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    good = parquet({"v": range(5000), "label": [f"text {number % 50}" for number in range(5000)]})
    footer = len(good) - 8 - int.from_bytes(good[-8:-4], "little")
    damaged = {
        "cut-off": good[: len(good) // 2],
        "short": b"PAR1",
        "text": b"v,label\n1,a\n2,b\n",
        "no-pages": good[:4] + good[footer:],
        "zeroed-pages": good[:4] + bytes(footer - 4) + good[footer:],
        "garbled-footer": good[:footer] + b"\xff" * (len(good) - footer - 8) + good[-8:],
        "endless-footer": good[:-8] + b"\xff\xff\xff\x7fPAR1",
        "too-large": parquet({"v": [1 << 40], "label": ["a"]}),
        "no-number": parquet({"v": ["one"], "label": ["a"]}),
        "zero-byte": parquet({"v": [1], "label": ["a\0b"]}),
    }
    place.put("damaged/good.parquet", good)
    quire.execute(place.definition("damaged", "damaged/", "v int, label text"))
    query = "SELECT sum(v), max(label || '') FROM damaged"
    for name, content in damaged.items():
        place.put(path := f"damaged/{name}.parquet", content)
        refused(quire, query, "22P04", naming=f"{name}.parquet")
        if name in ("cut-off", "text"):
            refused(quire, place.definition("never", path), "22P04", naming=f"{name}.parquet")
            refused(quire, f"SELECT * FROM read_parquet('{place.url}{path}')", "22P04", naming=f"{name}.parquet")
        place.remove(path)
    dice = random.Random(1)
    for number in range(DAMAGES):
        changed = bytearray(good)
        changed[dice.randrange(footer if number % 2 else 0, len(good))] ^= 1 << dice.randrange(8)
        place.put(path := f"damaged/flipped-{number}.parquet", bytes(changed))
        # Without checksums a flipped bit may give other values.
        try:
            quire.execute(query)
        except psycopg.Error as error:
            require(error.sqlstate == "22P04" and f"flipped-{number}" in str(error), f"{path}: {error.sqlstate}: {error}")
        place.remove(path)
    expect_rows(quire, query, (sum(range(5000)), "text 9"))


def missing_files(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    place.put_all({"gone/0.parquet": parquet({"v": [1]}), "markers/_SUCCESS": b""})
    quire.execute("CREATE TABLE loaded (v bigint)")
    for path in ("absent.parquet", "absent/", "gone/*.orc", "gon", "markers/"):
        refused(quire, place.definition("never", path), "58P01")
        refused(quire, place.definition("never", path, "v bigint"), "58P01")
        refused(quire, f"SELECT * FROM read_parquet('{place.url}{path}')", "58P01")
        refused(quire, f"COPY loaded FROM '{place.url}{path}' (FORMAT parquet)", "58P01")
        quire.execute(f"COPY loaded FROM '{place.url}{path}' (FORMAT parquet, SKIP_LOADED)")
    expect("what the refused statements leave", row(quire, "SELECT to_regclass('never'), (SELECT count(*) FROM loaded)"), (None, 0))
    quire.execute(place.definition("gone", "gone/"))
    expect_rows(quire, "TABLE gone", (1,))
    place.remove("gone/0.parquet")
    expect_rows(quire, "TABLE gone")
    expect_rows(quire, "SELECT count(*), max(v) FROM gone", (0, None))
