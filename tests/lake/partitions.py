"""A partitioned table is one table, with the rows of all its partitions."""

import argparse

from harness import require

from .readers import Readers
from .server import serving
from .tables import compare, compare_counts

# `reordered` has other column numbers than its parent. The large INSERTs make segments, and the small one writes to the delta.
TABLES = """
    CREATE TABLE sales (id int, year int, country text, amount numeric(9, 2), tags text[], total numeric) PARTITION BY RANGE (year);
    CREATE TABLE early PARTITION OF sales FOR VALUES FROM (2000) TO (2010);
    CREATE TABLE late PARTITION OF sales FOR VALUES FROM (2010) TO (2020) PARTITION BY LIST (country);
    CREATE TABLE late_de PARTITION OF late FOR VALUES IN ('DE');
    CREATE TABLE late_others PARTITION OF late DEFAULT;
    CREATE TABLE reordered (dropped int, total numeric, tags text[], amount numeric(9, 2), country text, year int, id int);
    ALTER TABLE reordered DROP dropped;
    CREATE TABLE childless (a int) PARTITION BY HASH (a);
    INSERT INTO sales SELECT g, 2000 + g % 10, 'FR', g / 4.0, ARRAY['t' || g], g FROM generate_series(1, 17000) g;
    INSERT INTO reordered SELECT g * 0.125, ARRAY['r' || g], g / 2.0, 'IT', 2020 + g % 10, -g FROM generate_series(1, 17000) g;
    INSERT INTO sales SELECT g, 2015, (ARRAY['DE', 'FR', NULL])[g % 3 + 1], 1.5, NULL, 0.5 FROM generate_series(20001, 20100) g
"""
CHANGES = [
    TABLES,
    "ALTER TABLE sales ATTACH PARTITION reordered FOR VALUES FROM (2020) TO (2030)",
    """UPDATE sales SET year = year + 10 WHERE id % 50 = 1; UPDATE sales SET year = 2011, country = 'DE' WHERE id % 70 = -1;
       DELETE FROM sales WHERE id % 9 = 0""",
    "ALTER TABLE sales ADD added int DEFAULT 5; ALTER TABLE sales RENAME amount TO price; ALTER TABLE sales DROP tags",
    "ALTER TABLE sales DETACH PARTITION early; DROP TABLE late_others",
]


def partitions(args: argparse.Namespace) -> str:
    with serving(args) as lake, lake.connect() as quire:
        catalog = Readers(lake).catalog
        for change in CHANGES:
            quire.execute(change)
            compare(lake)
            listed = {name for _, name in catalog.list_tables("public")}
            require({"sales", "late", "childless"} <= listed, f"the catalog lists only {listed} after {change}")
            ours = [column.name for column in quire.execute("TABLE sales LIMIT 0").description or []]
            theirs = catalog.load_table("public.sales").schema().as_arrow().names
            require(theirs == ours, f"published are {theirs} after {change}")
            compare_counts(lake, "sales", "year >= 2020", "id < -16000", "country = 'DE'", "country IS NULL")
    return "a table with two levels of partitions has Quire's rows after ATTACH, moves of rows, changes of columns and DETACH"
