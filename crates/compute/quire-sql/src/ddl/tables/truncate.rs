//! TRUNCATE.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_table::permits::Purpose;
use quire_types::{ConstraintKind, Rights, RightsTarget, TableDef};
use sqlparser::ast::{CascadeOption, Truncate, TruncateIdentityOption};

use crate::SqlError;
use crate::ddl::sequences::restart_owned_sequences;
use crate::dml::response::Response;
use crate::dml::statement_end::end_triggers;
use crate::dml::triggers::firing::{begin_triggers, triggers};
use crate::dml::write_context::WriteContext;
use crate::names::inherited::referenced_with;
use crate::planner::statement_context::StatementContext;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

pub(crate) fn run_truncate(cx: &mut StatementContext, truncate: &Truncate, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let refusal = |name: &str| SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot truncate foreign table \"{name}\""));
    let mut tables = truncate.table_names.iter().map(|t| resolver.table_or(&t.name, refusal)).collect::<Result<Vec<_>, _>>()?;
    if tables.iter().zip(&truncate.table_names).any(|(table, named)| named.only && table.is_partitioned()) {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot truncate only a partitioned table")
            .with_hint("Do not specify the ONLY keyword, or use TRUNCATE ONLY on the partitions directly."));
    }
    let whole = tables.iter().zip(&truncate.table_names).filter(|(_, named)| !named.only).map(|(table, _)| table);
    let below: Vec<_> = whole.flat_map(|table| transaction.catalog().descendants(table)).collect();
    for table in below {
        if !tables.iter().any(|other| other.id == table.id) {
            tables.push(table);
        }
    }
    let cascade = matches!(truncate.cascade, Some(CascadeOption::Cascade));
    let mut cascaded = vec![];
    let mut at = 0;
    while let Some(table) = tables.get(at).cloned() {
        let referenced = referenced_with(transaction.catalog(), &table);
        let references_it = |other: &TableDef| {
            let points_here =
                |c: &ConstraintKind| matches!(c, ConstraintKind::ForeignKey { references, .. } if referenced.contains(references));
            other.constraints.iter().any(|c| points_here(&c.kind))
        };
        let others: Vec<Arc<TableDef>> = transaction.catalog().tables.values().filter(|other| references_it(other)).cloned().collect();
        for other in others {
            if tables.iter().any(|t| t.id == other.id) {
                continue;
            }
            if !cascade {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "cannot truncate a table referenced in a foreign key constraint",
                )
                .with_detail(format!("Table \"{}\" references \"{}\".", other.name, table.name))
                .with_hint(format!("Truncate table \"{}\" at the same time, or use TRUNCATE ... CASCADE.", other.name)));
            }
            cx.require(RightsTarget::Relation(other.id), Rights::TRUNCATE, transaction)?;
            cascaded.push(format!("truncate cascades to table \"{}\"", other.name));
            tables.push(other);
        }
        at += 1;
    }
    for message in cascaded {
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, message);
    }
    for table in tables {
        if matches!(truncate.identity, Some(TruncateIdentityOption::Restart)) {
            restart_owned_sequences(cx, table.id, transaction)?;
        }
        let permit = cx.cell.permits.table(&table, Purpose::Write, transaction.catalog())?;
        transaction.truncate("TRUNCATE TABLE", permit)?;
    }
    Ok(Response::Complete("TRUNCATE TABLE".into()))
}

/// Runs TRUNCATE, and fires the triggers of the tables that it names.
pub(crate) async fn truncate_tables(
    cx: &mut WriteContext,
    truncate: &Truncate,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    const TRUNCATES: [Operation; 1] = [Operation::Truncate];
    let path = cx.search_path();
    let mut fired = vec![];
    for target in &truncate.table_names {
        let Some(table) = cx.resolver(transaction, &path).find_table(&target.name)? else { continue };
        fired.extend(triggers(cx, &table, &[], transaction)?);
    }
    for triggers in &fired {
        begin_triggers(cx, Some(triggers), &TRUNCATES, transaction).await?;
    }
    let done = run_truncate(cx, truncate, transaction)?;
    for triggers in fired {
        end_triggers(cx, Some(triggers), &TRUNCATES, transaction).await?;
    }
    Ok(done)
}
