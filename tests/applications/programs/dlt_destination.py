"""dlt_destination.py FILE: prints the shop's rows in a DuckDB file, as psql prints those of the source."""

import sys

import duckdb

QUERIES = [
    "SELECT id, name, (balance * 100)::bigint, is_active::int FROM shop.customers ORDER BY id",
    "SELECT id, customer_id, state, note, details ->> 'items', epoch(placed_at)::bigint FROM shop.orders ORDER BY id",
]

with duckdb.connect(sys.argv[1], read_only=True, config={"autoinstall_known_extensions": False}) as destination:
    for query in QUERIES:
        for row in destination.execute(query).fetchall():
            print("|".join("" if value is None else str(value) for value in row))
