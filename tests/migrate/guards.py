"""What the command must refuse, and that it leaves the source unharmed."""

from harness import expect, output

from .stage import SLOTS, Database, Stage

TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0);"


def check(stage: Stage) -> None:
    source, target = stage.source, stage.target
    source.run(f"{TABLE} CREATE ROLE reader; GRANT SELECT ON t TO reader")
    stage.migrate("--check").ends(0, "the migration can begin")
    source.run("CREATE TABLE page (x regoper); CREATE RULE told AS ON DELETE TO t DO (NOTIFY a; NOTIFY b); SELECT lo_create(0)")
    for flags in (["--check"], []):
        stage.migrate(*flags).ends(1, "public.page", "CREATE RULE told", "large objects", "--skip-unsupported")
    stage.migrate(target=source.url).ends(1, "TO_URL must name a Quire database")
    stage.migrate("--exclude", "t").ends(1, "the source has no table t")
    stage.migrate("--abort").ends(1, "no migration")
    stage.expect_nothing_left()
    expect("an unchanged target", target.values("SELECT to_regclass('t') IS NULL AND to_regrole('reader') IS NULL"), [True])

    expect("--finish names what is missing", "left out the rows of public.page" in stage.finish("--skip-unsupported"), True)
    stage.migrate("--skip-unsupported").ends(1, "the target already has public.t")
    stage.expect_equal("page")


def causes(stage: Stage) -> None:
    """--check lists what Quire refuses, and not each statement that fails for want of it."""
    stage.source.run(f"""
        {TABLE}
        CREATE TABLE page (id int PRIMARY KEY, x regoper);
        CREATE INDEX page_by_id ON page (id);
        COMMENT ON TABLE page IS 'a page';
        GRANT SELECT ON page TO PUBLIC;
        CREATE VIEW pages AS SELECT id FROM page;
        COMMENT ON VIEW pages IS 'all pages';
        CREATE VIEW first_pages AS SELECT min(id) FROM pages;
        ALTER TABLE t ADD page int REFERENCES page;
        CREATE RULE told AS ON DELETE TO t DO (NOTIFY a; NOTIFY b)
    """)
    said = stage.migrate("--check").ends(1, "CREATE TABLE public.page", "regoper", "CREATE RULE told", "public.first_pages")
    listed = [text for text in ("does not exist", "COMMENT ON", "OWNER TO", "GRANT SELECT", "CREATE INDEX") if text in said]
    expect(f"{said}\nconsequences", listed, [])
    stage.expect_nothing_left()


def differences(stage: Stage) -> None:
    """--finish finds a value that differs and a source that is still written to, and keeps the slot."""
    source, target = stage.source, stage.target
    source.run(f"{TABLE} CREATE MATERIALIZED VIEW v AS TABLE t")
    run = stage.follow()
    target.run("DELETE FROM t WHERE id = 1")
    source.run("UPDATE t SET n = 1")
    run.ends(1, "missing in Quire", "--recopy public.t")
    stage.follow("--recopy", "public.t").stop()
    target.run("UPDATE t SET n = 7 WHERE id = 1")
    stage.migrate("--finish").ends(1, "public.t differs: 2 rows in the source, 2 in Quire")
    with target.connect() as reader, reader.transaction():
        # This holds up the refresh, which comes after the comparison.
        reader.execute("TABLE v")
        run = stage.migrate("--finish", "--recopy", "public.t").says("public.t is equal")
        source.run("UPDATE t SET n = 2")
    run.ends(1, "still being written to, in public.t")
    stage.finish()
    stage.expect_equal()


def slots(stage: Stage) -> None:
    """An idle migration holds no WAL back, a slot that lacks changes is refused, and --abort drops everything."""
    source, other = stage.source, Database(stage.postgres.url, "other")
    source.run(TABLE)
    run = stage.follow()
    other.run(TABLE)
    stage.catch_up(run)
    stage.migrate("--abort").ends(0, "aborted")
    run.ends(0)
    stage.expect_nothing_left()
    stage.expect_equal()

    stage.target.run("DROP TABLE t")
    stage.follow().stop()
    stage.migrate(source=other.url).ends(1, "another source")
    source.run("DELETE FROM t")
    source.run(f"SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) FROM {SLOTS}")
    stage.migrate().ends(1, "is ahead of Quire")
    source.run(f"SELECT pg_drop_replication_slot(slot_name) FROM {SLOTS}")
    stage.migrate().ends(1, "was dropped")
    stage.migrate("--abort").ends(0)
    stage.expect_nothing_left()


def logins(stage: Stage) -> None:
    """A user who is no superuser logs in with SCRAM over TLS."""
    source, postgres, data = stage.source, stage.postgres, stage.postgres.data / "data"
    request = [*postgres.within, "openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    signed = ["-CA", data / "ca.crt", "-CAkey", data / "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    for name, more in [("ca", []), ("stranger", []), ("server", [*signed, "-addext", "subjectAltName=IP:127.0.0.1"])]:
        output(*request, "-subj", f"/CN={name}", "-keyout", data / f"{name}.key", "-out", data / f"{name}.crt", *more)
    (data / "pg_hba.conf").write_text("hostssl all mover 127.0.0.1/32 scram-sha-256\nhost all postgres 127.0.0.1/32 trust\n")
    source.run("ALTER SYSTEM SET ssl = on")
    source.run(f"{TABLE} CREATE ROLE mover LOGIN PASSWORD 'se:cret@'; GRANT SELECT ON t TO mover; ALTER TABLE t ENABLE ROW LEVEL SECURITY")
    postgres.stop()
    postgres.start()

    def url(user: str = "mover:se%3Acret%40", host: str = "127.0.0.1", mode: str = "verify-full", root: str = "ca") -> str:
        return f"postgres://{user}@{host}:{postgres.port}/logins?sslmode={mode}&sslrootcert={data / root}.crt"

    for given, *texts in [
        (url(user="mover:secret"), "password authentication failed"),
        (url(root="stranger"), "UnknownIssuer"),
        (url(host="localhost"), "not valid for name"),
        (url(host="localhost", mode="verify-ca"), "replication connection", "needs CREATE", "must own public.t", "BYPASSRLS"),
    ]:
        expect("the password is shown", "cret" in stage.migrate(source=given).ends(1, *texts), False)
    source.run("ALTER ROLE mover REPLICATION; GRANT CREATE ON DATABASE logins TO mover; ALTER TABLE t OWNER TO mover")
    (passfile := stage.args.work / "pgpass").touch(0o600)
    passfile.write_text("127.0.0.1:*:logins:mover:se\\:cret@\n")
    run = stage.follow(source=f"{url(user='mover')}&passfile={passfile}")
    source.run("UPDATE t SET n = 1")
    stage.catch_up(run)
    stage.expect_equal()
    stage.migrate("--finish", source=url()).ends(0)
    stage.expect_nothing_left()
    source.run("ALTER SYSTEM RESET ssl")
    source.run("SELECT pg_reload_conf()")
