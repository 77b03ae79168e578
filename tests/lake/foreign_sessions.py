"""Foreign tables for other roles, in other databases and time zones, and in copies of a database."""

import datetime

import pyarrow
from harness import PATIENCE_SECONDS, create_server, expect, output, require, row, wait_until
from psycopg.conninfo import make_conninfo

from .places import Visit, connect, expect_rows, parquet, refused

NOON = datetime.datetime(2026, 1, 1, 12, tzinfo=datetime.UTC)


def other_role(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    (schema,) = row(quire, "SELECT current_schema()")
    role = f"guest_of_{place.name}"
    place.put_all({"rights/0.parquet": parquet({"id": [1], "secret": ["a"]}), "rights.csv": b"id,secret\n2,b\n"})
    quire.execute(place.definition("given", "rights/"))
    quire.execute(f"CREATE ROLE {role} LOGIN; GRANT ALL ON SCHEMA {schema} TO {role}")
    by_address = [
        f"SELECT * FROM read_parquet('{place.url}rights/')",
        f"SELECT * FROM read_parquet('{place.name}/rights/') AS t (id bigint)",
        f"SELECT * FROM read_csv('{place.url}rights.csv')",
        f"COPY mine FROM '{place.url}rights/' (FORMAT parquet)",
    ]
    export = f"COPY mine TO '{place.url}rights-out/' (FORMAT parquet)"
    # The same texts have plans in the node's cache before the role runs them.
    for statement in ("TABLE given", *by_address[:3]):
        quire.execute(statement)
    with connect(visit.url, user=role) as guest:
        guest.execute(f"SET search_path = {schema}; CREATE TABLE mine (id bigint, secret text)")
        own_server = f"CREATE SERVER own FOREIGN DATA WRAPPER lake OPTIONS (location '{place.name}')"
        for statement in ("TABLE given", place.definition("own", "rights/"), own_server, export, *by_address):
            refused(guest, statement, "42501")
        # A role without rights does not learn which files exist.
        refused(guest, f"SELECT * FROM read_parquet('{place.url}absent/')", "42501")
        quire.execute(f"GRANT SELECT (id) ON given TO {role}")
        expect_rows(guest, "SELECT id FROM given", (1,))
        refused(guest, "SELECT secret FROM given", "42501")
        refused(guest, "ALTER FOREIGN TABLE given OPTIONS (SET path 'types/')", "42501")
        quire.execute(f"GRANT USAGE ON FOREIGN SERVER {place.name} TO {role}")
        for statement in (place.definition("own", "rights/"), export, *by_address, f"PREPARE kept AS {by_address[0]}", "EXECUTE kept"):
            guest.execute(statement)
        expect_rows(guest, "TABLE mine", (1, "a"))
        quire.execute(f"REVOKE USAGE ON FOREIGN SERVER {place.name} FROM {role}")
        for statement in ("EXECUTE kept", "ALTER FOREIGN TABLE own OPTIONS (SET path 'rights/0.parquet')", *by_address):
            refused(guest, statement, "42501")
        expect_rows(guest, "TABLE own", (1, "a"))
    for statement in ("INSERT INTO given VALUES (2, 'b')", "UPDATE given SET id = 2", "DELETE FROM given", "TRUNCATE given"):
        refused(quire, statement, "0A000", "42809", "55000")
    expect_rows(quire, "TABLE given", (1, "a"))


def other_database(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    name = f"other_{place.name}"
    place.put_all({f"databases/{number}.parquet": parquet({"v": [number]}) for number in (1, 2)})
    quire.execute(place.definition("numbers", "databases/1.parquet"))
    quire.execute(f"CREATE ROLE {name} LOGIN; GRANT USAGE ON FOREIGN SERVER {place.name} TO {name}")
    quire.execute(f"CREATE DATABASE {name} TEMPLATE template0")
    with connect(visit.url, dbname=name) as other, connect(visit.url, dbname=name, user=name) as guest:
        expect_rows(other, "SELECT srvname FROM pg_foreign_server")
        refused(other, place.definition("numbers", "databases/2.parquet"), "42704")
        create_server(other, place.name)
        refused(guest, f"SELECT * FROM read_parquet('{place.url}databases/')", "42501")
        other.execute(place.definition("numbers", "databases/2.parquet"))
        expect_rows(quire, "TABLE numbers", (1,))
        expect_rows(other, "TABLE numbers", (2,))


def time_zones(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    local = NOON.replace(tzinfo=None)
    place.put("zones/0.parquet", parquet({"instant": pyarrow.array([NOON], pyarrow.timestamp("us", "America/Lima")), "clock": [local]}))
    quire.execute(place.definition("inferred", "zones/"))
    quire.execute(place.definition("crossed", "zones/", "instant timestamp, clock timestamptz"))
    # Sessions share decoded pages, so no value may depend on the session that reads it first.
    for zone, hour in (("Asia/Tokyo", 21), ("UTC", 12), ("America/New_York", 7)):
        quire.execute(f"SET TimeZone = '{zone}'")
        expect_rows(quire, "TABLE inferred", (NOON, local))
        expect_rows(quire, "TABLE crossed", (local, NOON))
        expect_rows(quire, f"SELECT count(*) FROM inferred WHERE instant = '2026-01-01 {hour}:00' AND clock = '2026-01-01 12:00'", (1,))


def copies(visit: Visit) -> None:
    """A branch, a dump and a rewound database have the definitions and the loaded files of their point, and read today's files."""
    quire, place = visit.quire, visit.place
    source, branch, dumped = (f"{name}_{place.name}" for name in ("source", "branch", "dumped"))
    load = f"COPY loaded FROM '{place.url}copies/' (FORMAT parquet, SKIP_LOADED)"
    place.put("copies/1.parquet", parquet({"V": [1]}))
    quire.execute(f"CREATE ROLE {source}")
    for name in (source, dumped):
        quire.execute(f"CREATE DATABASE {name} TEMPLATE template0")
    with connect(visit.url, dbname=source) as session:
        create_server(session, place.name)
        session.execute(place.definition("numbers", "copies/", "n int OPTIONS (column_name 'V')"))
        session.execute(f"GRANT USAGE ON FOREIGN SERVER {place.name} TO {source}; COMMENT ON FOREIGN TABLE numbers IS 'it''s far'")
        session.execute('CREATE VIEW total AS SELECT sum(n) FROM numbers; CREATE TABLE loaded ("V" bigint)')
        session.execute(load)
        (point,) = row(session, "SELECT 'lsn ' || max(lsn) FROM quire_history")
        quire.execute(f"CREATE DATABASE {branch} TEMPLATE {source}")
        dump = output("pg_dump", make_conninfo(visit.url, dbname=source), timeout=PATIENCE_SECONDS)
        require("COPY public.numbers" not in dump, f"the dump has the rows of a foreign table:\n{dump}")
        output("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-d", make_conninfo(visit.url, dbname=dumped), stdin=dump, timeout=PATIENCE_SECONDS)
        place.put("copies/2.parquet", parquet({"V": [2]}))
        session.execute(load)
        refused(session, f"DROP SERVER {place.name}", "2BP01")
        session.execute(f"DROP SERVER {place.name} CASCADE")
        refused(session, "TABLE numbers", "42P01")
    wait_until("the session ends", lambda: not row(quire, "SELECT count(*) FROM pg_stat_activity WHERE datname = %s", source)[0])
    quire.execute(f"REWIND DATABASE {source} TO '{point}'")
    for name in (branch, dumped, source):
        with connect(visit.url, dbname=name) as session:
            found = row(session, f"SELECT sum, obj_description('numbers'::regclass), has_server_privilege('{source}', '{place.name}', 'USAGE') FROM total")
            expect(f"the view, the comment and the grant in {name}", found, (3, "it's far", True))
            session.execute(load)
            expect(f"the loaded rows in {name}", session.execute("TABLE loaded ORDER BY 1").fetchall(), [(1,), (2,)])
