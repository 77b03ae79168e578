//! Tests rows against the checks of row-level security policies (42501) and the CHECK OPTIONs of views (44000).

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use quire_binder::Type;
use quire_binder::tree::{Change, CheckKind, Expr, HiddenColumn, Query, RowCheck};
use quire_error::sqlstate;
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::own_queries::{compile, compose_after, evaluate, needs_plan, numbered, numbered_rows, select, stage, whole_row_expansion};
use crate::dml::rules::row_values::failing_row;
use crate::planner::statement_context::StatementContext;

/// Fails unless the written rows pass the statement's row-level security policies or view CHECK OPTIONs of one kind.
pub(crate) async fn enforce_checks(cx: &StatementContext, change: &Change, kind: CheckKind, rows: &RecordBatch) -> Result<(), SqlError> {
    for check in &change.checks {
        if check.kind != kind || rows.num_rows() == 0 {
            continue;
        }
        let Some(row) = Box::pin(first_failing(cx, change, &check.condition, rows)).await? else { continue };
        return Err(check_failed(cx, &change.table(), check, rows, row));
    }
    Ok(())
}

/// Builds the error for a row that violates a row-level security policy or a view's CHECK OPTION.
pub(crate) fn check_failed(cx: &StatementContext, table: &TableDef, check: &RowCheck, rows: &RecordBatch, row: usize) -> SqlError {
    let name = check.name.as_ref().map(|name| format!(" \"{name}\"")).unwrap_or_default();
    let (which, using) = match check.kind {
        CheckKind::Inserted | CheckKind::Updated => ("new", ""),
        CheckKind::Conflicting => ("new", " (USING expression)"),
        CheckKind::MergeUpdate | CheckKind::MergeDelete => ("target", " (USING expression)"),
        CheckKind::View => {
            return SqlError::new(
                sqlstate::WITH_CHECK_OPTION_VIOLATION,
                format!("new row violates check option for view \"{}\"", check.relation),
            )
            .with_failing_row(table.id, failing_row(table, rows, row, &cx.statement_time_context()));
        }
    };
    SqlError::new(
        sqlstate::INSUFFICIENT_PRIVILEGE,
        format!("{which} row violates row-level security policy{name}{using} for table \"{}\"", check.relation),
    )
}

/// Returns the position of the first row for which a condition is not true.
async fn first_failing(cx: &StatementContext, change: &Change, condition: &Expr, rows: &RecordBatch) -> Result<Option<usize>, SqlError> {
    let (target, mut values) = (&change.target, whole_row_expansion(&change.target));
    values.insert(HiddenColumn::TableOid.id(target.id), Expr::integer(change.table().id.0.into(), Type::OID));
    let condition = condition.with_columns(&values);
    if !needs_plan(&condition) {
        let (_, passes) = evaluate(compile(cx, &condition, &target.columns)?.as_ref(), rows)?;
        return Ok(passes.as_boolean().iter().position(|passes| passes != Some(true)));
    }
    let staged = stage(cx, &numbered(std::slice::from_ref(rows))?)?;
    let passing: Query = compose_after(cx, change.next_id, |binder| {
        let (rows, number) = numbered_rows(binder, &staged, target.columns.clone());
        Ok(select(binder, vec![number], vec![rows], Some(condition)))
    })?;
    let mut passes = vec![false; rows.num_rows()];
    for numbers in cx.all_rows(passing).await? {
        numbers.column(0).as_primitive::<Int64Type>().values().iter().for_each(|row| passes[*row as usize] = true);
    }
    Ok(passes.iter().position(|passes| !passes))
}
