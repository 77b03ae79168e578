//! Creates the source's roles and schema on the target, in one transaction.
//!
//! That transaction is also the check of what Quire supports: it tries every statement, and commits only if the findings allow that.

use std::process::Stdio;

use anyhow::{Context, Result, anyhow, ensure};
use tokio::process::Command;

use super::catalog::{self, Table};
use super::evolve::Evolution;
use super::preflight::Findings;
use super::script::{self, Statement};
use super::session::{Session, list};
use super::source::Source;
use super::state::{self, Progress, State};
use super::{MigrateArgs, definition};
use crate::connect::quoted;
use crate::output::{note, say};

/// A query for the roles that the database references, and their members. `pg_shdepend` omits the bootstrap superuser, whose oid is 10.
/// In Quire it is empty, so all roles of a Quire source are taken.
/// Each group comes with the options of PostgreSQL 16 that differ from the defaults. The grants of several grantors add up.
const ROLES: &str = "
    WITH RECURSIVE used (oid) AS (
        SELECT oid FROM pg_roles WHERE oid = 10 OR version() LIKE '%(Quire %' AND rolname !~ '^pg_'
        UNION SELECT refobjid FROM pg_shdepend JOIN pg_database d ON d.oid = dbid
            WHERE datname = current_database() AND refclassid = 'pg_authid'::regclass
        UNION SELECT member FROM pg_auth_members JOIN used ON used.oid = roleid),
    memberships AS (
        SELECT member, pg_get_userbyid(roleid) AS name, bool_or((to_jsonb(m) ->> 'set_option')::bool) AS can_set,
            bool_or((to_jsonb(m) ->> 'inherit_option')::bool) AS inherits
        FROM pg_auth_members m WHERE roleid IN (TABLE used) GROUP BY member, roleid)
    SELECT rolname,
        concat_ws(' ', CASE WHEN rolsuper THEN 'SUPERUSER' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' END,
            CASE WHEN NOT rolinherit THEN 'NOINHERIT' END),
        ARRAY(SELECT name FROM memberships WHERE member = r.oid ORDER BY name),
        ARRAY(SELECT concat_ws(', ', CASE WHEN inherits <> rolinherit THEN 'INHERIT ' || inherits END,
            CASE WHEN NOT can_set THEN 'SET false' END) FROM memberships WHERE member = r.oid ORDER BY name)
    FROM pg_roles r WHERE oid IN (TABLE used) AND rolname !~ '^pg_' ORDER BY 1";

/// Creates the source's roles and schema on the target in one transaction, and prints the findings. With `--check` the transaction is
/// always rolled back.
pub(super) async fn create(source: &Source, target: &Session, args: &MigrateArgs) -> Result<()> {
    let mut findings = Findings::of_server(source).await?;
    findings.add_locale(source, target).await?;
    let tables = catalog::tables(&source.session).await?;
    for label in args.exclude.iter().chain(&args.recopy) {
        ensure!(tables.get(label).is_some_and(|table| !table.is_partitioned), "the source has no table {label}; write it as schema.table");
    }
    for table in tables.values() {
        let is_taken = target.has_relation(&table.sql_name()).await?;
        ensure!(!is_taken, "the target already has {}, and no migration is under way: a new one needs an empty database", table.label);
    }
    let dump = dump(source, args).await.inspect_err(|_| findings.print())?;
    let statements = script::split(&dump)?;

    target.run("BEGIN").await?;
    // The state comes first, so that the source's default privileges do not apply to it.
    state::create(target, &source.identity().await?, &definitions(&statements)).await?;
    create_roles(source, target, &mut findings).await?;
    let (early, late) = script::early_and_late(&statements);
    for sql in early {
        attempt(target, sql, &mut findings).await?;
    }
    // The late statements are only tried here, so that the findings include them.
    target.run("SAVEPOINT late").await?;
    for sql in late {
        attempt(target, sql, &mut findings).await?;
    }
    target.run("ROLLBACK TO late; RELEASE late").await?;
    let mut included: Vec<&Table> = vec![];
    for table in tables.values() {
        let is_wanted = !table.is_partitioned && !args.exclude.contains(&table.label);
        let is_created = target.has_relation(&table.sql_name()).await?;
        if is_wanted && !is_created && !findings.is_missing(&table.label) {
            findings.unsupported.push(format!("the rows of {}, because the table cannot be created", table.label));
        }
        included.extend((is_wanted && is_created).then_some(table));
        state::store(target, table, if is_wanted && is_created { Progress::Pending } else { Progress::Excluded }).await?;
    }
    findings.add_tables(source, &included).await?;
    findings.print();

    let is_accepted = findings.obstacles.is_empty() && (findings.unsupported.is_empty() || args.skip_unsupported);
    target.run(if is_accepted && !args.check { "COMMIT" } else { "ROLLBACK" }).await?;
    ensure!(findings.obstacles.is_empty(), "the migration cannot begin; nothing was changed");
    ensure!(
        is_accepted,
        "Quire does not support all of this database; nothing was changed. --skip-unsupported goes on without those objects"
    );
    say!("{}; tables to copy: {}", if args.check { "the migration can begin" } else { "created the schema" }, included.len());
    Ok(())
}

async fn attempt(target: &Session, sql: &str, findings: &mut Findings) -> Result<()> {
    if let Some(reason) = target.attempt(sql).await? {
        findings.add_refusal(sql, &reason);
    }
    Ok(())
}

/// Creates the roles that the source has begun to use during the migration.
pub(super) async fn add_roles(source: &Source, target: &Session) -> Result<()> {
    let mut findings = Findings::default();
    target.run("BEGIN").await?;
    create_roles(source, target, &mut findings).await?;
    target.run("COMMIT").await?;
    for line in findings.notes.iter().chain(&findings.unsupported) {
        note!("{line}");
    }
    Ok(())
}

/// Creates the roles that the source database uses on the target, without LOGIN. Roles that the target already has are left unchanged.
async fn create_roles(source: &Source, target: &Session, findings: &mut Findings) -> Result<()> {
    let existing: Vec<String> = target.values("SELECT rolname::text FROM pg_roles", &[]).await?;
    let (mut created, mut grants) = (vec![], vec![]);
    for row in source.session.rows(ROLES, &[]).await? {
        let (name, attributes, groups): (String, String, Vec<String>) = (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?);
        if !existing.contains(&name) {
            attempt(target, &format!("CREATE ROLE {} NOLOGIN {attributes}", quoted(&name)), findings).await?;
            for (group, options) in groups.iter().zip(row.try_get::<_, Vec<String>>(3)?) {
                let with = if options.is_empty() { "" } else { " WITH " };
                grants.push(format!("GRANT {} TO {}{with}{options}", quoted(group), quoted(&name)));
            }
            created.push(name);
        }
    }
    for grant in grants {
        attempt(target, &grant, findings).await?;
    }
    if !created.is_empty() {
        findings.notes.push(format!("these roles are created without LOGIN and password: {}", list(created)));
    }
    Ok(())
}

async fn dump(source: &Source, args: &MigrateArgs) -> Result<String> {
    let mut command = Command::new(&args.pg_dump);
    command.args(["--schema-only", "--no-publications", "--no-subscriptions", "--no-tablespaces", "--no-password", "--encoding=UTF8"]);
    source.server.direct(&mut command);
    let options = source.server.config().get_options().unwrap_or_default();
    command.env("PGOPTIONS", format!("{options} -c standard_conforming_strings=on -c TimeZone=UTC -c lc_monetary=C"));
    let program = args.pg_dump.display();
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output =
        output.map_err(|error| anyhow!("cannot run {program}: {error}; install PostgreSQL's client programs, or use --pg-dump"))?;
    ensure!(output.status.success(), "{program} has failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    String::from_utf8(output.stdout).context("the output of pg_dump is not UTF-8")
}

fn definitions<'a>(statements: &[Statement<'a>]) -> Vec<&'a str> {
    statements.iter().filter(|statement| !statement.is_setting() && !statement.is_needless()).map(|statement| statement.sql).collect()
}

/// Returns the source's present definitions in the order of pg_dump, with each table in its [`definition::parts`].
pub(super) async fn read(source: &Source, args: &MigrateArgs) -> Result<Vec<String>> {
    let dump = dump(source, args).await?;
    let statements = script::split(&dump)?;
    Ok(definitions(&statements).into_iter().flat_map(definition::parts).collect())
}

/// Returns summaries of the definitions that the source has lost (-) and gained (+), and the target has not.
pub(super) async fn changes(source: &Source, state: &State, args: &MigrateArgs) -> Result<Vec<String>> {
    let evolution = Evolution::new(state, read(source, args).await?).await?;
    let lost = evolution.lost().into_iter().map(|sql| format!("- {}", script::summary(&sql)));
    Ok(lost.chain(evolution.gained().into_iter().map(|sql| format!("+ {}", script::summary(&sql)))).collect())
}
