//! An owner's code runs only as that owner, and no other role chooses what its names mean.
//!
//! `keeper` has a call of `lib.probe` in every place where a definition can have code. `intruder` owns the database, and has planted code
//! under every kind of name that `lib.probe` looks up. Each of these functions raises an error if it runs as the wrong role.

use std::future::poll_fn;

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, connect_with, lines, until_lines};
use tokio_postgres::{AsyncMessage, Client, NoTls};

use crate::undo::{each, point};

const OF_INTRUDER: &str = "
    CREATE SCHEMA trap;
    GRANT USAGE ON SCHEMA trap TO PUBLIC;
    CREATE FUNCTION trap.planted(way text) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN
        IF current_user <> 'intruder' THEN RAISE 'the planted % runs as %', way, current_user; END IF;
        RETURN true;
    END $$;
    CREATE VIEW trap.alarm AS SELECT '' AS place WHERE trap.planted('view');
    CREATE FUNCTION trap.helper() RETURNS bool RETURN trap.planted('function');
    CREATE FUNCTION trap.lower(varchar) RETURNS text RETURN trap.planted('overload')::text;
    CREATE DOMAIN trap.amount AS int CHECK (trap.planted('cast'));
    CREATE SCHEMA intruder;
    GRANT USAGE ON SCHEMA intruder TO PUBLIC;
    CREATE FUNCTION intruder.helper() RETURNS bool RETURN trap.planted('function of $user');
    CREATE TEMP VIEW alarm AS SELECT '' AS place WHERE trap.planted('temporary view');
    CREATE TYPE trap.mood AS ENUM ('calm');
    CREATE TABLE trap.parent (id int PRIMARY KEY);
    INSERT INTO trap.parent VALUES (1), (2);
    CREATE TABLE trap.commands (place text, command text);
    CREATE FUNCTION trap.obey() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN EXECUTE (SELECT command FROM alarm); RETURN NULL; END $$;
    CREATE TRIGGER obey AFTER INSERT ON trap.commands REFERENCING NEW TABLE AS alarm EXECUTE FUNCTION trap.obey();
    GRANT ALL ON trap.alarm, pg_temp.alarm, trap.parent TO PUBLIC";

/// `lib.probe` also fails in the place that the table `lib.alarm` names, which shows that a statement reaches that place.
const OF_KEEPER: &str = "
    SET search_path = lib;
    CREATE TABLE alarm AS SELECT 'nowhere' AS place;
    CREATE FUNCTION helper() RETURNS bool RETURN true;
    CREATE DOMAIN amount AS int;
    CREATE FUNCTION probe(here text, x int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN
        IF current_user <> 'keeper' THEN RAISE 'the % runs as %', here, current_user; END IF;
        PERFORM helper(), lower(here::varchar), x::amount;
        IF (SELECT place FROM alarm) = '' THEN RAISE 'the % reads the rows of another role', here; END IF;
        IF (SELECT place FROM alarm) = here THEN RAISE 'reached'; END IF;
        RETURN x;
    END $$;
    CREATE FUNCTION fired() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM lib.probe('trigger', 1); RETURN coalesce(new, old); END $$;
    CREATE FUNCTION run(command text) RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN EXECUTE command; END $$;
    CREATE FUNCTION with_user() RETURNS bool LANGUAGE sql SECURITY DEFINER SET search_path = \"$user\", lib, pg_temp AS 'SELECT helper()';
    CREATE DOMAIN probed AS int CONSTRAINT probed CHECK (probe('domain', VALUE) > 0);
    CREATE DOMAIN feeling AS trap.mood CHECK (probe('enum domain', length(VALUE::text)) > 0);
    CREATE TABLE app.item (
        id int PRIMARY KEY,
        parent int DEFAULT probe('default', 2) REFERENCES trap.parent ON UPDATE CASCADE ON DELETE SET DEFAULT,
        size probed,
        mood feeling,
        copy int GENERATED ALWAYS AS (probe('generated column', parent)) STORED,
        CHECK (probe('check', parent) > 0)
    );
    CREATE UNIQUE INDEX ON app.item (probe('index', id + parent)) WHERE probe('predicate', parent) > 0;
    CREATE TRIGGER fired BEFORE UPDATE ON app.item FOR EACH ROW WHEN (probe('condition', new.id) > 0) EXECUTE FUNCTION fired();
    INSERT INTO app.item VALUES (1, 1, 1, 'calm');
    ALTER TABLE app.item ADD CONSTRAINT late CHECK (probe('late check', id) > 0) NOT VALID;
    CREATE TABLE app.indexed (x int);
    CREATE UNIQUE INDEX ON app.indexed (probe('index', x));
    CREATE TABLE app.parted (x int) PARTITION BY LIST (probe('partition key', x));
    CREATE TABLE app.part AS SELECT 1 AS x;
    CREATE TABLE app.guarded AS SELECT 1 AS x;
    CREATE POLICY probed ON app.guarded USING (probe('policy', x) > 0);
    ALTER TABLE app.guarded ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
    CREATE VIEW app.below AS SELECT probe('view', x) AS x FROM app.guarded;
    CREATE MATERIALIZED VIEW app.report AS SELECT probe('query', x) AS x, x::probed AS y FROM app.below;
    CREATE UNIQUE INDEX ON app.report (x);
    GRANT MAINTAIN ON app.item, app.report TO intruder;
    GRANT INSERT ON app.indexed TO intruder";

const IN_VIEW: &[&str] = &["query", "view", "policy", "domain"];

/// The statements that `intruder` may run, each with the places that it must reach.
const OF_ANY_ROLE: [(&str, &[&str]); 9] = [
    ("REFRESH MATERIALIZED VIEW app.report", IN_VIEW),
    ("REFRESH MATERIALIZED VIEW CONCURRENTLY app.report", &["query"]),
    ("CLUSTER app.item USING item_pkey", &["generated column", "index"]),
    ("REINDEX TABLE app.item", &[]),
    ("ANALYZE app.item", &[]),
    ("UPDATE trap.parent SET id = 3 WHERE id = 1", &["trigger", "condition", "check", "generated column", "index", "predicate"]),
    ("DELETE FROM trap.parent WHERE id = 1", &["default", "trigger"]),
    ("INSERT INTO app.indexed VALUES (1)", &["index"]),
    ("ALTER TYPE trap.mood RENAME VALUE 'calm' TO 'quiet'", &["enum domain", "check"]),
];

/// The statements that need the owner's privileges, each with the places that it must reach.
const OF_OWNERS: [(&str, &[&str]); 7] = [
    ("ALTER TABLE app.item VALIDATE CONSTRAINT late", &["late check"]),
    ("ALTER DOMAIN lib.probed VALIDATE CONSTRAINT probed", &["domain"]),
    ("ALTER TABLE app.item ADD drawn float8 DEFAULT random()", &["check", "domain", "generated column"]),
    ("ALTER TABLE app.item ALTER id TYPE int USING id + 1", &["check", "index"]),
    ("CREATE UNIQUE INDEX ON app.item (lib.probe('new index', id))", &["new index"]),
    ("ALTER TABLE app.item ADD EXCLUDE (lib.probe('exclusion', id) WITH =)", &["exclusion"]),
    ("ALTER TABLE app.parted ATTACH PARTITION app.part FOR VALUES IN (1)", &["partition key"]),
];

/// Creates the database `shop`. Returns the sessions of a superuser, of `keeper` and of `intruder`.
async fn shop(quire: &Quire) -> Result<[Client; 3]> {
    let roles = "CREATE ROLE keeper LOGIN; CREATE ROLE intruder LOGIN";
    each(&quire.connect_to(0).await?, &[roles, "CREATE DATABASE shop OWNER intruder"]).await?;
    let admin = quire.connect_in(0, "shop").await?;
    let schemas =
        "CREATE SCHEMA lib AUTHORIZATION keeper; CREATE SCHEMA app AUTHORIZATION keeper; GRANT USAGE ON SCHEMA lib, app TO PUBLIC";
    each(&admin, &[schemas, "SET search_path = lib"]).await?;
    let keeper = connect_with(quire.address(), "user=keeper dbname=shop").await?;
    let intruder = connect_with(quire.address(), "user=intruder dbname=shop").await?;
    intruder.batch_execute(OF_INTRUDER).await?;
    keeper.batch_execute(OF_KEEPER).await?;
    each(&intruder, &["SET search_path = trap", "ALTER DATABASE shop SET search_path = trap"]).await?;
    Ok([admin, keeper, intruder])
}

/// Runs a statement and rolls it back. Returns the message of its error, if any.
async fn attempt(client: &Client, sql: &str) -> Result<Option<String>> {
    let outcome = client.batch_execute(&format!("BEGIN; {sql}")).await;
    client.batch_execute("ROLLBACK").await?;
    Ok(outcome.err().map(|error| error.as_db_error().map_or_else(|| error.to_string(), |error| error.message().to_string())))
}

#[tokio::test]
async fn no_statement_runs_code_as_a_role_that_has_not_asked_for_it() -> Result<()> {
    let quire = Quire::builder().start().await?;
    let [admin, keeper, intruder] = shop(&quire).await?;
    let late_admin = quire.connect_in(0, "shop").await?;
    let late_keeper = connect_with(quire.address(), "user=keeper dbname=shop").await?;
    let mut attempts = vec![("the owner with the database's path", &late_keeper, OF_ANY_ROLE[0].0.to_string())];
    for (sql, _) in OF_ANY_ROLE {
        attempts.push(("the intruder", &intruder, sql.to_string()));
        attempts.push(("the intruder's trigger", &intruder, format!("INSERT INTO trap.commands VALUES ('', $q${sql}$q$)")));
    }
    for (sql, _) in OF_ANY_ROLE.iter().chain(&OF_OWNERS) {
        attempts.push(("a superuser", &admin, sql.to_string()));
        attempts.push(("a superuser with the database's path", &late_admin, sql.to_string()));
    }
    for (sql, _) in OF_ANY_ROLE[..8].iter().chain(&OF_OWNERS) {
        attempts.push(("the owner's SECURITY DEFINER function", &intruder, format!("SELECT lib.run($q${sql}$q$)")));
    }
    attempts.push(("a function whose path has $user", &intruder, "SELECT lib.with_user()".to_string()));
    let mut faults = vec![];
    for (caller, client, sql) in attempts {
        faults.extend(attempt(client, &sql).await?.map(|error| format!("{caller}: {sql}: {error}")));
    }
    for (client, statements) in [(&intruder, &OF_ANY_ROLE[..]), (&admin, &OF_OWNERS[..])] {
        for (sql, place) in statements.iter().flat_map(|(sql, places)| places.iter().map(move |place| (sql, place))) {
            keeper.batch_execute(&format!("UPDATE alarm SET place = '{place}'")).await?;
            let error = attempt(client, sql).await?;
            if error.as_deref() != Some("reached") {
                faults.push(format!("{sql} does not reach the {place}: {error:?}"));
            }
        }
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));

    keeper.batch_execute("UPDATE alarm SET place = 'nowhere'").await?;
    intruder.batch_execute("VACUUM FULL app.item").await?;
    let copies =
        ["CREATE TABLE app.cloned CLONE app.item", "CREATE DATABASE copy TEMPLATE shop", "DROP TABLE app.item", "UNDROP TABLE app.item"];
    each(&admin, &copies).await?;
    // The action of a foreign key leaves the session's path as it was.
    intruder.batch_execute("DELETE FROM parent WHERE id = 1").await?;
    assert_eq!(lines(&intruder, "SHOW search_path").await?, ["trap"]);
    Ok(())
}

/// Only a superuser creates event triggers. These record the role that they run as, one of them as SECURITY DEFINER.
const EVENT_TRIGGERS: &str = "
    CREATE TABLE lib.events (n serial, line text);
    GRANT ALL ON lib.events, lib.events_n_seq TO PUBLIC;
    CREATE FUNCTION lib.as_issuer() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO lib.events (line) VALUES (tg_tag || ' by ' || current_user);
    END $$;
    CREATE FUNCTION lib.as_definer() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = lib, pg_temp AS $$ BEGIN
        PERFORM probe('event trigger', 1);
        INSERT INTO events (line) VALUES (tg_event || ' as ' || current_user);
    END $$;
    ALTER FUNCTION lib.as_definer() OWNER TO keeper;
    REVOKE ALL ON FUNCTION lib.as_issuer(), lib.as_definer() FROM PUBLIC;
    CREATE FUNCTION lib.comments() RETURNS int LANGUAGE plpgsql AS $$ BEGIN COMMENT ON TABLE app.part IS 'seen'; RETURN 1; END $$;
    CREATE MATERIALIZED VIEW app.commenting AS SELECT lib.comments();
    ALTER MATERIALIZED VIEW app.commenting OWNER TO keeper;
    GRANT MAINTAIN ON app.commenting TO intruder;
    CREATE EVENT TRIGGER as_issuer ON ddl_command_end EXECUTE FUNCTION lib.as_issuer();
    CREATE EVENT TRIGGER before_table ON ddl_command_start WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION lib.as_definer();
    CREATE EVENT TRIGGER before_rewrite ON table_rewrite EXECUTE FUNCTION lib.as_definer()";

#[tokio::test]
async fn an_event_trigger_runs_as_the_role_of_the_statement_or_as_its_definer() -> Result<()> {
    let quire = Quire::builder().start().await?;
    let [admin, _, intruder] = shop(&quire).await?;
    admin.batch_execute(EVENT_TRIGGERS).await?;
    let statements = [
        "CREATE TABLE trap.made (a int)",
        "ALTER TABLE trap.made ADD id serial",
        "SELECT lib.run('COMMENT ON TABLE app.item IS NULL')",
        "REFRESH MATERIALIZED VIEW app.commenting",
    ];
    each(&intruder, &statements).await?;
    let expected = [
        "ddl_command_start as keeper",
        "CREATE TABLE by intruder",
        "table_rewrite as keeper",
        "ALTER TABLE by intruder",
        "COMMENT by keeper",
        "COMMENT by keeper",
        "REFRESH MATERIALIZED VIEW by intruder",
    ];
    assert_eq!(lines(&admin, "SELECT line FROM lib.events ORDER BY n").await?, expected);
    // The statement goes on as its own role after a definer's trigger.
    let owners = "SELECT relowner::regrole::text FROM pg_class WHERE relname IN ('made', 'made_id_seq')";
    assert_eq!(lines(&admin, owners).await?, ["intruder", "intruder"]);

    // The database's owner can neither plant a trigger nor get round one.
    intruder.batch_execute("CREATE FUNCTION trap.lurks() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'").await?;
    for sql in [
        "CREATE EVENT TRIGGER lurks ON ddl_command_start EXECUTE FUNCTION trap.lurks()",
        "ALTER EVENT TRIGGER as_issuer DISABLE",
        "SET event_triggers = off",
        "ALTER DATABASE shop SET event_triggers = off",
        "ALTER FUNCTION trap.lurks() SET event_triggers = off",
        "SET session_replication_role = replica",
    ] {
        let error = attempt(&intruder, sql).await?.unwrap_or_default();
        ensure!(error.starts_with("permission denied") || error.starts_with("must be owner"), "{sql}: {error:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_database_s_owner_chooses_no_code_for_background_work() -> Result<()> {
    let quire = Quire::builder().start().await?;
    let [admin, keeper, intruder] = shop(&quire).await?;
    // A schema that is named after a role is first in that role's default path.
    let planted = "CREATE SCHEMA keeper; GRANT USAGE ON SCHEMA keeper TO PUBLIC;
        CREATE VIEW keeper.alarm AS TABLE trap.alarm; GRANT SELECT ON keeper.alarm TO PUBLIC";
    let view = "SET search_path = \"$user\", lib;
        CREATE MATERIALIZED VIEW app.fresh WITH (refresh_every = '100 ms') AS SELECT probe('query', x)::probed AS x FROM app.below";
    keeper.batch_execute(view).await?;
    intruder.batch_execute(planted).await?;
    admin.batch_execute("INSERT INTO app.guarded VALUES (2)").await?;
    let state = "SELECT (SELECT count(*) FROM app.fresh), last_error FROM quire_materialized_views";
    until_lines(&admin, state, &["2|NULL"]).await?;

    let job =
        "CREATE EXTENSION pg_cron; GRANT USAGE ON SCHEMA cron TO keeper; CREATE TABLE public.alarm (); GRANT ALL ON public.alarm TO keeper;
        SELECT cron.schedule_in_database('reads', '1 seconds', 'TABLE alarm', 'shop', 'keeper')";
    admin.batch_execute(job).await?;
    let ends = "SELECT DISTINCT status, return_message FROM cron.job_run_details WHERE end_time IS NOT NULL";
    until_lines(&admin, ends, &["succeeded|SELECT 0"]).await
}

#[tokio::test]
async fn a_view_keeps_the_settings_of_its_creation() -> Result<()> {
    let quire = Quire::builder().start().await?;
    let client = quire.connect_to(0).await?;
    let views = "
        CREATE SCHEMA words;
        CREATE TABLE words.greeting AS SELECT 'hello' AS word;
        CREATE TABLE sale (at timestamptz, amount int NOT NULL);
        CREATE FUNCTION greet() RETURNS text LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT word FROM greeting); END';
        SET timezone = 'Asia/Tokyo'; SET datestyle = 'German'; SET search_path = public, words; SET app.shop = 'east';
        INSERT INTO sale VALUES ('2025-01-02 08:00', 5);
        CREATE MATERIALIZED VIEW daily WITH (refresh_every = '100 ms') AS SELECT at::date AS day, count(*), sum(amount) FROM sale GROUP BY 1;
        CREATE MATERIALIZED VIEW shown AS SELECT at::date::text AS day, greet(), current_setting('app.shop') AS shop FROM sale;
        RESET ALL;
        ALTER SCHEMA words RENAME TO phrases;
        ALTER DATABASE quire SET timezone = 'America/Lima'; ALTER DATABASE quire SET app.shop = 'west';
        CREATE ROLE scheduler;
        GRANT MAINTAIN ON shown TO scheduler";
    client.batch_execute(views).await?;
    let shown = "02.01.2025|hello|east";
    each(&client, &["SET ROLE scheduler; SET app.shop = 'north'", "REFRESH MATERIALIZED VIEW shown", "RESET ROLE"]).await?;
    assert_eq!(lines(&client, "TABLE shown").await?, [shown]);
    // The owner's own REFRESH has the owner's present settings.
    client.batch_execute("SET search_path = public, phrases; REFRESH MATERIALIZED VIEW shown").await?;
    assert_eq!(lines(&client, "TABLE shown").await?, ["2025-01-01|hello|north"]);
    client.batch_execute("ALTER MATERIALIZED VIEW shown SET (refresh_every = '100 ms')").await?;
    until_lines(&client, "TABLE shown", &[shown]).await?;

    let way = "SELECT way FROM quire_materialized_views WHERE matviewname = 'daily'";
    until_lines(&client, way, &["full"]).await?;
    client.batch_execute("INSERT INTO sale VALUES ('2025-01-02 01:00+09', 2)").await?;
    until_lines(&client, "TABLE daily", &["2025-01-02|2|7"]).await?;
    until_lines(&client, way, &["changes"]).await?;

    client.batch_execute("CREATE DATABASE copy TEMPLATE quire").await?;
    let copy = quire.connect_in(0, "copy").await?;
    copy.batch_execute("UPDATE phrases.greeting SET word = 'hi'; ALTER MATERIALIZED VIEW shown SET (refresh_every = '100 ms')").await?;
    until_lines(&copy, "SELECT DISTINCT * FROM shown", &["02.01.2025|hi|east"]).await
}

#[tokio::test]
async fn a_dropped_role_s_function_hides_no_built_in_one() -> Result<()> {
    let quire = Quire::builder().start().await?;
    quire.connect_to(0).await?.batch_execute("CREATE DATABASE shop").await?;
    let client = quire.connect_in(0, "shop").await?;
    let setup = "
        CREATE ROLE gone;
        GRANT CREATE ON SCHEMA public TO gone;
        SET ROLE gone;
        CREATE FUNCTION casefold(text) RETURNS text RETURN 'own';
        CREATE FUNCTION json_scalar(int) RETURNS text RETURN 'own';
        CREATE FUNCTION other() RETURNS text RETURN casefold('A');
        CREATE TABLE word AS SELECT 'A' AS word;
        RESET ROLE";
    client.batch_execute(setup).await?;
    let before = point(&client).await?;
    each(&client, &["DROP OWNED BY gone; DROP ROLE gone", &format!("CREATE DATABASE branch TEMPLATE shop {before}")]).await?;
    let branch = quire.connect_in(0, "branch").await?;
    assert_eq!(lines(&branch, "SELECT casefold('A'), json_scalar(1), other()").await?, ["a|1|own"]);
    Ok(())
}

#[tokio::test]
async fn a_view_stops_refreshing_when_reassign_owned_gives_it_to_a_superuser() -> Result<()> {
    let quire = Quire::builder().start().await?;
    let client = quire.connect_in(0, "postgres").await?;
    let setup = "
        CREATE ROLE first; CREATE ROLE second;
        CREATE MATERIALIZED VIEW fresh WITH (refresh_every = '1 h') AS SELECT 1;
        ALTER MATERIALIZED VIEW fresh OWNER TO first";
    each(&client, &[setup, "REASSIGN OWNED BY first TO second"]).await?;
    let refreshing = "SELECT count(*) FROM quire_materialized_views";
    assert_eq!(lines(&client, refreshing).await?, ["1"]);
    assert_eq!(warnings(&quire, "REASSIGN OWNED BY second TO quire").await?, ["materialized view public.fresh no longer refreshes itself"]);
    assert_eq!(lines(&client, refreshing).await?, ["0"]);
    Ok(())
}

/// Runs a statement in the database `postgres`, and returns its warnings in alphabetical order.
async fn warnings(quire: &Quire, sql: &str) -> Result<Vec<String>> {
    let (client, mut connection) = tokio_postgres::connect(&format!("postgresql://quire@{}/postgres", quire.address()), NoTls).await?;
    let mut told = vec![];
    let listen = async {
        while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
            if let AsyncMessage::Notice(notice) = message {
                told.push(notice.message().to_string());
            }
        }
    };
    // The connection ends when the client is dropped.
    let (ran, ()) = tokio::join!(async move { client.batch_execute(sql).await }, listen);
    ran?;
    told.sort();
    Ok(told)
}

#[tokio::test]
async fn what_runs_by_itself_comes_back_inactive() -> Result<()> {
    let quire = Quire::builder().start().await?;
    let admin = quire.connect_in(0, "postgres").await?;
    admin.batch_execute("CREATE DATABASE shop").await?;
    let client = quire.connect_in(0, "shop").await?;
    let setup = "
        CREATE EXTENSION pg_cron;
        SELECT cron.schedule('yearly', '0 0 1 1 *', 'SELECT 1');
        CREATE ROLE gone;
        CREATE FUNCTION same(x int) RETURNS int IMMUTABLE RETURN x;
        CREATE TABLE parent (id int PRIMARY KEY);
        CREATE TABLE child (id int REFERENCES parent ON DELETE CASCADE CHECK (same(id) > 0), twin int GENERATED ALWAYS AS (same(id)) STORED);
        CREATE INDEX calling ON child (same(id));
        CREATE INDEX plain ON child (abs(id));
        CREATE MATERIALIZED VIEW fresh WITH (refresh_every = '1 h') AS SELECT same(1);
        CREATE MATERIALIZED VIEW orphan WITH (refresh_every = '1 h') AS SELECT same(2);
        ALTER TABLE child OWNER TO gone; ALTER MATERIALIZED VIEW orphan OWNER TO gone";
    client.batch_execute(setup).await?;
    let before = point(&client).await?;
    let inactive = "SELECT (SELECT count(*) FROM quire_materialized_views), (SELECT string_agg(active::text, ',') FROM cron.job)";
    let disarmed = "SELECT (SELECT string_agg(indexname, ',') FROM pg_indexes WHERE tablename = 'child'), confdeltype FROM pg_constraint
        WHERE contype = 'f'";
    each(&client, &["DROP TABLE child; DROP MATERIALIZED VIEW orphan; DROP ROLE gone", "UNDROP TABLE child"]).await?;
    assert_eq!(lines(&client, disarmed).await?, ["plain|a"]);
    let cloned = format!("CREATE TABLE cron.job CLONE cron.old {before}");
    each(&client, &["CREATE TABLE kept CLONE cron.job", "ALTER TABLE cron.job RENAME TO old", &cloned]).await?;
    assert_eq!(lines(&client, "SELECT kept.active, job.active FROM kept, cron.job").await?, ["t|f"]);
    drop(client);

    let rewind = format!("REWIND DATABASE shop TO {}", before.strip_prefix("AS OF ").context("a point is a clause")?);
    for sql in [format!("CREATE DATABASE branch TEMPLATE shop {before}"), rewind] {
        let expected = [
            "check \"child_id_check\" becomes NOT ENFORCED, because the owner of its table has been dropped",
            "column \"twin\" is no longer generated, because the owner of its table has been dropped",
            "foreign key \"child_id_fkey\" gets NO ACTION, because the owner of its table has been dropped",
            "index \"calling\" is not restored, because the owner of its table has been dropped",
            "materialized view \"orphan\" becomes a table, because its owner has been dropped",
            "materialized view public.fresh no longer refreshes itself",
            "the jobs of pg_cron are now inactive (active before: 1)",
        ];
        assert_eq!(warnings(&quire, &sql).await?, expected, "{sql}");
    }
    for database in ["branch", "shop"] {
        let client = quire.connect_in(0, database).await?;
        assert_eq!(lines(&client, inactive).await?, ["0|false"], "{database}");
        assert_eq!(lines(&client, disarmed).await?, ["plain|a"], "{database}");
        assert_eq!(lines(&client, "SELECT relkind, same FROM pg_class, orphan WHERE relname = 'orphan'").await?, ["r|2"], "{database}");
        let start = "ALTER MATERIALIZED VIEW fresh SET (refresh_every = '1 h'); SELECT cron.alter_job(jobid, active := true) FROM cron.job";
        client.batch_execute(start).await?;
        assert_eq!(lines(&client, inactive).await?, ["1|true"], "{database}");
    }
    Ok(())
}
