//! Makes a case small: the statements by the steps of `shrink`, the tables by those of `tables`, each of them kept if the servers go on to
//! differ in the same way.

use anyhow::Result;

use crate::case::{Case, Judgement, judge};
use crate::sending::Way;
use crate::servers::Servers;
use crate::shrink;
use crate::statements::Statement;
use crate::tables::{self, Table};

/// The most shrinking steps that are tried on a failing statement; its tables are shrunk afterwards. A step takes some milliseconds if only
/// a query runs, and much longer if tables must be recreated. A step that times out counts as many.
const QUERY_STEPS_MAX: usize = 3000;
const TABLE_STEPS_MAX: usize = 400;
const LATE_STEPS: usize = 1000;

/// Shrinks a failing test case for as long as the same kind of difference remains and PostgreSQL still accepts the statement.
pub(crate) async fn reduce(
    servers: &mut Servers,
    tables: &[Table],
    case: &Case,
    found: Judgement,
) -> Result<(Case, Vec<Table>, Judgement)> {
    let (mut case, mut found) = (case.clone(), found);
    case.statements.truncate(found.statement + 1);
    let alone = Case { statements: case.statements[found.statement..].to_vec(), ..case.clone() };
    let simple = Case { way: Way::Simple, ..alone.clone() };
    for smaller in [simple, alone, Case { way: Way::Simple, ..case.clone() }] {
        if let Some(judgement) = judge(servers, &smaller).await?.filter(|other| other.difference.is_like(&found.difference)) {
            (case, found) = (smaller, judgement);
            break;
        }
    }
    reduce_statements(servers, &mut case, &mut found).await?;
    let sql = case.sql();
    let mut tables: Vec<Table> = tables.iter().filter(|table| names(&sql, &table.name)).cloned().collect();
    reduce_tables(servers, &mut tables, &case, &mut found).await?;
    servers.load(&tables).await?;
    reduce_statements(servers, &mut case, &mut found).await?;
    Ok((case, tables, found))
}

async fn reduce_tables(servers: &mut Servers, tables: &mut Vec<Table>, case: &Case, found: &mut Judgement) -> Result<()> {
    let mut tried = 0;
    loop {
        let (mut number, before) = (0, tables.clone());
        while let Some(smaller) = tables::step(tables, number).filter(|_| tried < TABLE_STEPS_MAX) {
            number += 1;
            if smaller == *tables {
                continue;
            }
            tried += 1 + std::mem::take(&mut servers.late) * LATE_STEPS;
            servers.load(&smaller).await?;
            if let Some(judgement) = judge(servers, case).await?.filter(|other| other.difference.is_like(&found.difference)) {
                (*tables, *found, number) = (smaller, judgement, number - 1);
            }
        }
        if *tables == before || tried >= TABLE_STEPS_MAX {
            return Ok(());
        }
    }
}

async fn reduce_statements(servers: &mut Servers, case: &mut Case, found: &mut Judgement) -> Result<()> {
    let steps_max = if case.statements.iter().any(Statement::changes) { TABLE_STEPS_MAX } else { QUERY_STEPS_MAX };
    let mut tried = 0;
    loop {
        let (mut number, before) = (0, case.statements.clone());
        while let Some(statements) = shrink::step(&case.statements, number).filter(|_| tried < steps_max) {
            tried += 1 + std::mem::take(&mut servers.late) * LATE_STEPS;
            let smaller = Case { statements, ..case.clone() };
            match judge(servers, &smaller).await?.filter(|other| other.difference.is_like(&found.difference)) {
                Some(judgement) => (*case, *found) = (smaller, judgement),
                None => number += 1,
            }
        }
        if case.statements == before || tried >= steps_max {
            return Ok(());
        }
    }
}

/// Whether a word is in a statement.
fn names(sql: &str, word: &str) -> bool {
    sql.split(|c: char| !c.is_alphanumeric() && c != '_').any(|part| part == word)
}
