//! EXCLUDE constraints: no two rows may have keys for which all of the constraint's operators are true.
//!
//! A query looks for rows that conflict with a statement's new rows. The log detects conflicts with concurrent transactions: a new row
//! claims the key parts that are compared by `=`, as for UNIQUE, or the whole constraint if there are none. So of two transactions that may
//! conflict, the second fails with 40001, on whichever nodes they run.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, make_comparator, new_null_array};
use arrow::compute::{SortOptions, concat_batches, filter_record_batch, is_not_null};
use arrow::datatypes::{Int64Type, Schema};
use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::tree::{Column, Distinct, Expr, ExprKind, HiddenColumn, Position, Query, Relation, Select, Test};
use quire_binder::{Binder, BoundIndex, Type};
use quire_client::WantedLock;
use quire_error::sqlstate;
use quire_operators::errors::datafusion_error;
use quire_table::indexes::key_form::KeyForm;
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_types::{ColumnDef, ColumnId, ConstraintDef, IndexForm, IndexKey, KeyAssert, KeyPart, LockMode, LockName, SqlType, TableDef};
use roaring::RoaringTreemap;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::dml::constraints::index_keys::key_form;
use crate::dml::constraints::key_effects::{ExclusionValues, distinct};
use crate::dml::own_queries::{
    binary, columns_of, compose, derived, equality_key, exists, from_item, new_columns, not_distinct, numbered, numbered_rows, query_of,
    select, stage, stored_rows,
};
use crate::pg_catalog::objects::indexes::shown_keys;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::deferred_checks::PendingKeys;
use crate::transaction::ephemeral_relations::EphemeralRelation;
use crate::transaction::locks::key_locks::KEY_LOCKS_MAX;
use crate::transaction::state::Transaction;

/// The rows that an exclusion check compares with the table.
#[derive(Clone, Copy)]
enum CheckedRows<'a> {
    /// An exclusion constraint is checked for all rows of the table.
    All,
    /// Rows that were just written, with only the columns that the exclusion constraint reads.
    New(&'a RecordBatch),
    /// Rows that were written earlier, with only the columns that the exclusion constraint reads. Only rows that are still in the table are
    /// checked.
    Written(&'a RecordBatch),
}

/// Enforces an exclusion constraint for new rows that are already in the transaction, or defers the check. Fails with 23P01.
pub(crate) async fn enforce_exclusion(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    excluding: ExclusionValues,
    what: &str,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let constraint = &table.constraints[excluding.constraint];
    let (Some(form), Some(first)) = (constraint.kind.exclusion(), excluding.added.first()) else { return Ok(()) };
    let rows = concat_batches(&first.schema(), &excluding.added).map_err(arrow_error)?;
    let keys = lock_excluded(cx, table, excluding.constraint, &rows).await?;
    let scope = transaction.scope().at_newest([table.id])?;
    if table.schema != TEMP_SCHEMA {
        transaction.write(what, table.id, table.version)?.claim_hashes(keys, scope.view.lsn)?;
    }
    transaction.note_checked(table.id, &constraint.name, PendingKeys { added: vec![rows.clone()], ..PendingKeys::default() });
    // At commit, the expressions of a restricted operation's owner would run as the session's role.
    if transaction.deferred.is_deferred(table.id, constraint) && !cx.cell.is_in_restricted_operation() {
        transaction.deferred.added(table.id, &constraint.name, vec![rows]);
        return Ok(());
    }
    if excluding.may_be_outdated {
        return check_exclusion_of_earlier_rows(cx, table, constraint, &[rows], transaction).await;
    }
    cx.cell.set(scope);
    check_excluded(cx, table, &constraint.name, form, CheckedRows::New(&rows)).await
}

/// Checks an exclusion constraint for rows that were written earlier and may have changed since.
pub(crate) async fn check_exclusion_of_earlier_rows(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    constraint: &ConstraintDef,
    added: &[RecordBatch],
    transaction: &Transaction,
) -> Result<(), SqlError> {
    let (Some(form), Some(first)) = (constraint.kind.exclusion(), added.first()) else { return Ok(()) };
    let rows = distinct(&concat_batches(&first.schema(), added).map_err(arrow_error)?)?;
    cx.cell.set(transaction.scope().at_newest([table.id])?);
    check_excluded(cx, table, &constraint.name, form, CheckedRows::Written(&rows)).await
}

/// Checks all rows of a table against a new exclusion constraint.
pub(crate) async fn check_exclusion_of_all_rows(
    cx: &mut StatementContext,
    table: &TableDef,
    constraint: &ConstraintDef,
) -> Result<(), SqlError> {
    let Some(form) = constraint.kind.exclusion() else { return Ok(()) };
    check_excluded(cx, table, &constraint.name, form, CheckedRows::All).await
}

/// Locks the keys of an exclusion constraint under which new rows could conflict with other transactions. Returns the keys, which the
/// commit checks for conflicts.
pub(crate) async fn lock_excluded(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    constraint: usize,
    rows: &RecordBatch,
) -> Result<Vec<KeyAssert>, SqlError> {
    let keys = excluding_keys(cx, table, (constraint as u32, &table.constraints[constraint]), rows)?;
    let wanted: Vec<_> = keys.iter().map(|key| WantedLock::new(LockName::of_key(table.id, *key), LockMode::Insert)).collect();
    cx.cell.get().lock_keys(table.id, &wanted, KEY_LOCKS_MAX).await?;
    Ok(keys)
}

/// Hashes the key parts that an exclusion constraint compares with `=`. Without such a part any two rows may conflict, so all rows get the
/// same key.
fn excluding_keys(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    (ordinal, constraint): (u32, &ConstraintDef),
    rows: &RecordBatch,
) -> Result<Vec<KeyAssert>, SqlError> {
    let Some(form) = constraint.kind.exclusion().filter(|_| table.schema != TEMP_SCHEMA) else { return Ok(vec![]) };
    let equal = form.keys.iter().zip(&form.excluded).filter(|(_, operator)| *operator == "=");
    let keys: Vec<_> = equal.map(|(key, _)| key.clone()).collect();
    if keys.is_empty() {
        return Ok(vec![KeyAssert { constraint: ordinal, hash: 0 }]);
    }
    let form = key_form(cx, table, &IndexForm { keys, predicate: form.predicate.clone(), ..IndexForm::over(&[]) })?;
    let column = |id| table.column(id).and_then(|column| rows.column_by_name(&column.name)).cloned();
    let read: Vec<ArrayRef> = form.reads.iter().filter_map(|id| column(*id)).collect();
    let keys = form.of_rows(read, rows.num_rows())?;
    let complete = is_not_null(&keys).map_err(arrow_error)?;
    let keys = RecordBatch::try_new(Arc::new(Schema::new(vec![KeyForm::field()])), vec![keys]).map_err(arrow_error)?;
    let keys = filter_record_batch(&keys, &complete).map_err(arrow_error)?;
    let key = UniqueKey::computed(table, (ordinal, &constraint.name), form)?;
    key.asserts(&keys)
}

/// Finds the conflicts of new rows under an exclusion constraint. Each is a new row's position, with the position of an earlier new row or
/// `None` for an existing row.
pub(crate) async fn excluded_rows(
    cx: &mut StatementContext,
    table: &TableDef,
    constraint: usize,
    rows: &RecordBatch,
) -> Result<Vec<(u64, Option<u64>)>, SqlError> {
    let Some(form) = table.constraints[constraint].kind.exclusion() else { return Ok(vec![]) };
    let (comparison, staged) = (Comparison::new(table, form), stage(cx, &numbered(std::slice::from_ref(rows))?)?);
    let [with_stored, with_earlier] = compose(cx, |binder| comparison.conflicts(binder, &staged))?;
    let mut met = vec![];
    for batch in cx.all_rows(with_stored).await? {
        met.extend(batch.column(0).as_primitive::<Int64Type>().values().iter().map(|new| (*new as u64, None)));
    }
    for batch in cx.all_rows(with_earlier).await? {
        let [new, old] = [0, 1].map(|at| batch.column(at).as_primitive::<Int64Type>().values());
        met.extend(new.iter().zip(old).map(|(new, old)| (*new as u64, Some(*old as u64))));
    }
    Ok(met)
}

/// Fails with 23P01 if one of the rows that `looked` selects conflicts with another row of the table.
async fn check_excluded(
    cx: &mut StatementContext,
    table: &TableDef,
    name: &str,
    form: &IndexForm,
    looked: CheckedRows<'_>,
) -> Result<(), SqlError> {
    let staged = match looked {
        CheckedRows::All => None,
        CheckedRows::New(rows) | CheckedRows::Written(rows) => Some(stage(cx, &numbered(&[with_all_columns(rows, table)?])?)?),
    };
    let query = compose(cx, |binder| Comparison::new(table, form).pairs(binder, looked, staged.as_ref()))?;
    let planned = query::plan(&cx.context, &cx.cell, query).await?;
    let (_, mut pairs) = query::start(&cx.context, &planned).await?;
    let mut seen = RoaringTreemap::new();
    while let Some(pairs) = pairs.next().await {
        let pairs = pairs.map_err(datafusion_error)?;
        let Some(pair) = excluding_pair(&pairs, &mut seen)? else { continue };
        let names = shown_keys(&cx.cell, table, form, true).join(", ");
        let texts = texts(cx, &pairs.slice(pair, 1))?;
        let (new, old) = texts[2..].split_at(form.keys.len());
        let (new, old) = (new.join(", "), old.join(", "));
        let (message, detail) = match looked {
            CheckedRows::All => (
                format!("could not create exclusion constraint \"{name}\""),
                format!("Key ({names})=({new}) conflicts with key ({names})=({old})."),
            ),
            _ => (
                format!("conflicting key value violates exclusion constraint \"{name}\""),
                format!("Key ({names})=({new}) conflicts with existing key ({names})=({old})."),
            ),
        };
        return Err(SqlError::new(sqlstate::EXCLUSION_VIOLATION, message).with_detail(detail).on_table(table).on_constraint(name));
    }
    Ok(())
}

/// Formats each value of a one-row batch as text.
fn texts(cx: &StatementContext, row: &RecordBatch) -> Result<Vec<String>, SqlError> {
    let (column, time_context, mut texts) = (ColumnDef::new(ColumnId(0), "key", SqlType::Text), cx.statement_time_context(), vec![]);
    for (field, value) in columns_of(row) {
        let text = quire_values::coerce(value, &field, &column, "", &time_context)?;
        texts.push(if text.is_null(0) { "null" } else { text.as_string_view().value(0) }.to_string());
    }
    Ok(texts)
}

/// Returns the first pair that is a real exclusion conflict. A pair has a new row's number, whether the row conflicts with itself, and both
/// rows' keys. New rows are already in the table and most match themselves, so `seen` records the rows whose one self-match has been
/// skipped.
fn excluding_pair(pairs: &RecordBatch, seen: &mut RoaringTreemap) -> Result<Option<usize>, SqlError> {
    let (numbers, excludes_itself) = (pairs.column(0).as_primitive::<Int64Type>(), pairs.column(1).as_boolean());
    let (new, old) = pairs.columns()[2..].split_at((pairs.num_columns() - 2) / 2);
    let compared = new.iter().zip(old).map(|(new, old)| make_comparator(new, old, SortOptions::default()));
    let compared = compared.collect::<Result<Vec<_>, _>>().map_err(arrow_error)?;
    let may_be_itself = |pair: usize| {
        excludes_itself.is_valid(pair) && excludes_itself.value(pair) && compared.iter().all(|compare| compare(pair, pair).is_eq())
    };
    Ok((0..pairs.num_rows()).find(|pair| !may_be_itself(*pair) || !seen.insert(numbers.value(*pair) as u64)))
}

/// Builds the queries that find conflicting rows under an exclusion constraint.
struct Comparison<'a> {
    table: Arc<TableDef>,
    form: &'a IndexForm,
}

impl<'a> Comparison<'a> {
    fn new(table: &TableDef, form: &'a IndexForm) -> Comparison<'a> {
        Comparison { table: Arc::new(table.clone()), form }
    }

    /// Builds two queries for an exclusion constraint: for the numbers of the new rows in `staged` that conflict with a stored row, and for
    /// the pairs of new rows that conflict with each other.
    fn conflicts(&self, binder: &mut Binder<'_>, staged: &EphemeralRelation) -> Result<[Query; 2], SqlError> {
        let (new, earlier, stored) = (self.staged_keys(binder, staged)?, self.staged_keys(binder, staged)?, self.stored_keys(binder)?);
        let (number, earlier_number) = (new.columns[0].expr(), earlier.columns[0].expr());
        let (filter, from) = (Some(self.excludes(binder, &new, &stored)?), vec![from_item(new.clone()), from_item(stored)]);
        let with_stored = Select { from, filter, targets: vec![number.clone()], distinct: Some(Distinct::Rows), ..Select::default() };
        let filter = Expr::and(vec![binary(binder, earlier_number.clone(), "<", number.clone())?, self.excludes(binder, &new, &earlier)?]);
        Ok([query_of(binder, with_stored), select(binder, vec![number, earlier_number], vec![new, earlier], Some(filter))])
    }

    /// Builds the query for the pairs of conflicting rows that [`excluding_pair`] reads.
    fn pairs(&self, binder: &mut Binder<'_>, looked: CheckedRows<'_>, staged: Option<&EphemeralRelation>) -> Result<Query, SqlError> {
        let new = match (looked, staged) {
            (CheckedRows::New(_), Some(staged)) => self.staged_keys(binder, staged)?,
            (CheckedRows::Written(rows), Some(staged)) => {
                let (stored, (written, _)) = (stored_rows(binder, &self.table), self.staged(binder, staged));
                let positions = rows.schema_ref().fields().iter().filter_map(|field| self.table.column_index(field.name()));
                // A column whose type has no equality does not filter, so more rows are checked.
                let same =
                    positions.filter_map(|at| not_distinct(binder, written.columns[at].expr(), stored.columns[at].expr()).ok()).collect();
                let was_written = exists(binder, written, Expr::and(same));
                self.keys_of(binder, stored.hidden(HiddenColumn::RowId), stored, Some(was_written))?
            }
            _ => self.stored_keys(binder)?,
        };
        let old = self.stored_keys(binder)?;
        let mut targets = vec![new.columns[0].expr(), self.excludes(binder, &new, &new)?];
        targets.extend([&new, &old].iter().flat_map(|rows| &rows.columns[1..=self.form.keys.len()]).map(Column::expr));
        let filter = self.excludes(binder, &new, &old)?;
        Ok(select(binder, targets, vec![new, old], Some(filter)))
    }

    fn staged(&self, binder: &mut Binder<'_>, staged: &EphemeralRelation) -> (Relation, Expr) {
        let catalog = binder.catalog();
        let columns = new_columns(binder, self.table.columns.iter().map(|column| Type::of_column(column, catalog)));
        numbered_rows(binder, staged, columns)
    }

    fn staged_keys(&self, binder: &mut Binder<'_>, staged: &EphemeralRelation) -> Result<Relation, SqlError> {
        let (rows, number) = self.staged(binder, staged);
        self.keys_of(binder, number, rows, None)
    }

    fn stored_keys(&self, binder: &mut Binder<'_>) -> Result<Relation, SqlError> {
        let rows = stored_rows(binder, &self.table);
        self.keys_of(binder, rows.hidden(HiddenColumn::RowId), rows, None)
    }

    /// Builds a relation of the rows that an exclusion constraint covers: a number, the keys, and both bounds of each range that must not
    /// overlap. A join can search by the bounds.
    fn keys_of(&self, binder: &mut Binder<'_>, number: Expr, rows: Relation, filter: Option<Expr>) -> Result<Relation, SqlError> {
        let BoundIndex { keys, predicate } = binder.index_over(&self.table, self.form, &rows)?;
        let mut targets = [vec![number], keys].concat();
        for (place, key) in self.form.keys.iter().enumerate() {
            if self.form.excluded[place] == "&&" && matches!(type_of(&self.table, key), Some(SqlType::Range(_))) {
                for bound in ["lower", "upper"] {
                    targets.push(binder.call(bound, vec![targets[1 + place].clone()], Position::default())?);
                }
            }
        }
        let query = select(binder, targets, vec![rows], Some(Expr::and(predicate.into_iter().chain(filter).collect())));
        Ok(derived(binder, query, None))
    }

    /// Builds the predicate that two rows conflict under an exclusion constraint. The rows come from two relations that
    /// [`Comparison::keys_of`] has built.
    fn excludes(&self, binder: &mut Binder<'_>, one: &Relation, other: &Relation) -> Result<Expr, SqlError> {
        let mut conditions = vec![];
        for lower in (1 + self.form.keys.len()..one.columns.len()).step_by(2) {
            for (one, other) in [(one, other), (other, one)] {
                let reaches = binary(binder, one.columns[lower].expr(), "<=", other.columns[lower + 1].expr())?;
                conditions.push(Expr::new(ExprKind::Is(Box::new(reaches), Test::NotFalse), Type::BOOL));
            }
        }
        for (place, operator) in self.form.excluded.iter().enumerate() {
            let operator = if operator == "!=" { "<>" } else { operator };
            let collation = self.form.keys[place].equality_collation(&self.table);
            let [one, other] = [one, other].map(|rows| equality_key(binder, rows.columns[1 + place].expr(), collation));
            conditions.push(binary(binder, one, operator, other)?);
        }
        Ok(Expr::and(conditions))
    }
}

/// Extends rows that have some of a table's columns to all columns, with NULL in the missing ones.
fn with_all_columns(rows: &RecordBatch, table: &TableDef) -> Result<RecordBatch, SqlError> {
    let values = |column: &ColumnDef| {
        rows.column_by_name(&column.name).cloned().unwrap_or_else(|| new_null_array(&column.ty.arrow(), rows.num_rows()))
    };
    RecordBatch::try_new(table.arrow_schema_nullable(), table.columns.iter().map(values).collect()).map_err(arrow_error)
}

/// The commutative operators, which are the only ones allowed in an exclusion constraint.
const COMMUTATIVE: [&str; 6] = ["=", "<>", "!=", "&&", "-|-", "~="];

fn type_of(table: &TableDef, key: &IndexKey) -> Option<SqlType> {
    match &key.part {
        KeyPart::Column(id) => table.column(*id).map(|column| column.ty),
        KeyPart::Expression { ty, .. } => Some(*ty),
    }
}

/// Checks that an exclusion constraint's operators are commutative and supported by its index method.
pub(crate) fn check_operators(table: &TableDef, form: &IndexForm) -> Result<(), SqlError> {
    for (key, operator) in form.keys.iter().zip(&form.excluded) {
        let name = type_of(table, key).map(|ty| ty.name()).unwrap_or_default();
        if !COMMUTATIVE.contains(&operator.as_str()) {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("operator {operator}({name},{name}) is not commutative"))
                .with_detail("Only commutative operators can be used in exclusion constraints."));
        }
        if operator != "=" && form.method.is_ordered() {
            return Err(SqlError::new(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("operator {operator}({name},{name}) is not a member of operator family \"{name}_ops\""),
            )
            .with_detail("The exclusion operator must be related to the index operator class for the constraint."));
        }
    }
    Ok(())
}
