//! The work of ALTER TABLE on existing rows: checks them against new constraints, or rewrites them.

use std::sync::Arc;

use futures::StreamExt;
use quire_binder::tree::{CastContext, Expr, ExprKind, Position, Query, Relation, SortKey, Test};
use quire_binder::{Binder, Clause, Options, Type};
use quire_error::sqlstate;
use quire_operators::errors::datafusion_error;
use quire_settings::definer::Definition;
use quire_types::{ColumnDef, ColumnId, ConstraintDef, ConstraintKind, IndexForm, TableDef};
use sqlparser::ast;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::altered_foreign_keys::check_foreign_keys;
use crate::dml::batches::table_writer::{TableWriter, WriteTarget};
use crate::dml::batches::writer_setup::compile_checks;
use crate::dml::column_defaults::{complete_rows, default_values};
use crate::dml::constraints::exclusions::check_exclusion_of_all_rows;
use crate::dml::constraints::index_keys::{repeated_key, unique_keys};
use crate::dml::generated_columns::stored_columns;
use crate::dml::own_queries::{compose, equality_key, exists, select, stored_rows};
use crate::dml::rules::foreign_key::{missing_referenced_key, mixed_nulls};
use crate::lower::definitions::bind_default;
use crate::lower::environment::SessionEnvironment;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::pending_write::PendingWrite;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// An altered table definition, with the checks and conversions that the existing rows need.
pub(crate) struct NewDefinition {
    pub(crate) old: Arc<TableDef>,
    pub(crate) def: TableDef,
    /// The ordinal that each constraint had before the ALTER TABLE; `None` for a new constraint.
    pub(crate) origins: Vec<Option<u32>>,
    /// The columns whose existing values ALTER TABLE must check to contain no NULL.
    pub(crate) not_null: Vec<ColumnId>,
    /// The columns whose type ALTER TABLE changes, each with its USING expression, if any.
    pub(crate) conversions: Vec<(ColumnId, Option<ast::Expr>)>,
    /// Whether the changes of column types preserve equality across all tables, so that foreign keys need no new check.
    pub(crate) keeps_equal: bool,
    /// Whether the rewrite is that of CLUSTER, which sorts the rows and changes none.
    pub(crate) is_reordered: bool,
}

/// A function that builds a bound condition over a table's rows.
type Condition<'a> = dyn Fn(&mut Binder<'_>, &Relation) -> Result<Expr, SqlError> + 'a;

impl NewDefinition {
    /// Returns the new constraints and unique indexes that the existing rows must be checked against.
    fn new_constraints(&self) -> impl Iterator<Item = &ConstraintDef> {
        let asks = |c: &ConstraintDef| !c.not_valid && (c.is_constraint() || c.kind.is_unique());
        self.def.constraints.iter().zip(&self.origins).filter(move |(c, origin)| origin.is_none() && asks(c)).map(|(c, _)| c)
    }
}

/// Decides the value of an added column in existing rows: evaluates its default once, or schedules a rewrite of the rows.
pub(crate) async fn fill_added(cx: &mut StatementContext, alteration: &mut Alteration<'_>, id: ColumnId) -> Result<(), SqlError> {
    let Some(column) = alteration.def().column(id).cloned() else { return Ok(()) };
    // A domain's constraints are checked when the rows are rewritten.
    if column.generated.is_some() || column.domain.is_some() || crate::ddl::tables::altered_definition::takes_from_sequence(&column) {
        alteration.rewrite = true;
        return Ok(());
    }
    let one_value = bind_default(&cx.cell, &column)?.is_none_or(|default| !default.is_volatile());
    let mut missing = None;
    if one_value && column.default.is_some() {
        let value = default_values(cx, alteration.def(), &column, 1).await?;
        missing = quire_segment::missing_datum(&value);
        alteration.rewrite |= missing.is_none() && value.null_count() == 0;
    }
    alteration.rewrite |= !one_value;
    let has_value = missing.is_some();
    alteration.builder.column_mut(id)?.missing = missing;
    if !column.nullable && !has_value && !alteration.rewrite {
        alteration.forbid_null(id)?;
    }
    Ok(())
}

/// Checks the existing rows against the new constraints of an altered table, and records the new definition.
pub(crate) async fn check_existing_rows(
    cx: &mut StatementContext,
    mut new: NewDefinition,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let checked = !new.not_null.is_empty() || new.new_constraints().next().is_some();
    let needs_unwritten = !new.not_null.is_empty() || new.new_constraints().any(|one| !is_enforced(&new.def, one, transaction));
    let mut parents = vec![];
    if checked {
        // The planner must not assume the constraints that are being checked.
        let mut relaxed = new.def.clone();
        relaxed.columns.iter_mut().for_each(|c| c.nullable = true);
        let unique: Vec<bool> =
            new.def.constraints.iter().zip(&new.origins).map(|(c, origin)| origin.is_none() && c.kind.is_unique()).collect();
        let mut added = unique.iter();
        relaxed.constraints.retain(|_| !added.next().copied().unwrap_or(false));
        cx.cell.set(transaction.scope_with(&relaxed)?);
        for id in &new.not_null {
            check_no_nulls(cx, &new.def, *id).await?;
        }
        for constraint in new.new_constraints() {
            // The table had such a check before, so the statement has not written it.
            let is_stored =
                matches!(constraint.kind, ConstraintKind::Check(_)) && new.old.constraints.iter().any(|c| c.name == constraint.name);
            let mut operation = if is_stored { cx.as_other_owner(Definition::Table(&new.def), transaction)? } else { None };
            let parent = check_constraint(operation.as_deref_mut().unwrap_or(&mut *cx), &new.def, constraint, transaction).await;
            operation.iter_mut().for_each(|operation| cx.end_restricted(operation));
            let parent = parent?;
            parents.extend(parent.filter(|_| !is_enforced(&new.def, constraint, transaction)));
        }
    }
    for id in std::mem::take(&mut new.not_null) {
        if let Some(column) = new.def.columns.iter_mut().find(|c| c.id == id) {
            column.had_nulls = true;
        }
    }
    let (id, version) = (new.def.id, new.def.version);
    let widens_temporary = new.def.schema == TEMP_SCHEMA && new.def.columns.iter().any(|column| new.old.column(column.id).is_none());
    transaction.redefine("ALTER TABLE", new.def, &new.origins)?;
    if widens_temporary && let Some(write) = transaction.existing_write(id) {
        write.recount_memory(&cx.engine.held_rows)?;
    }
    if needs_unwritten {
        transaction.write("ALTER TABLE", id, version)?.unwritten = true;
    }
    for parent in parents {
        transaction.certify_other_end(id, parent.id)?;
    }
    cx.cell.set(transaction.scope());
    Ok(())
}

async fn check_no_nulls(cx: &mut StatementContext, def: &TableDef, id: ColumnId) -> Result<(), SqlError> {
    let Some(column) = def.column(id) else { return Ok(()) };
    let nulls = rows_where(cx, def, &[], &|_, rows| Ok(Expr::or(null_tests(columns_of(def, &[id], rows), true))))?;
    cx.first_row(nulls).await?.map_or(Ok(()), |_| Err(contains_nulls(def, column)))
}

/// Builds a query for the columns `shown` of a table's stored rows that satisfy a condition.
pub(crate) fn rows_where(cx: &StatementContext, def: &TableDef, shown: &[ColumnId], condition: &Condition<'_>) -> Result<Query, SqlError> {
    compose(cx, |binder| {
        let rows = stored_rows(binder, &as_scanned(cx, def));
        let condition = condition(binder, &rows)?;
        let targets = if shown.is_empty() { vec![Expr::boolean(true)] } else { columns_of(def, shown, &rows) };
        Ok(select(binder, targets, vec![rows], Some(condition)))
    })
}

/// Returns a table's definition as the statement's scans see it, without the new constraints that are being checked.
fn as_scanned(cx: &StatementContext, def: &TableDef) -> Arc<TableDef> {
    cx.cell.catalog().tables.get(&def.id).cloned().unwrap_or_else(|| Arc::new(def.clone()))
}

/// Checks a table's stored rows against one constraint. Fails with 23514, 23505, 23P01 or 23503. For a foreign key, returns the referenced
/// table.
pub(crate) async fn check_constraint(
    cx: &mut StatementContext,
    def: &TableDef,
    constraint: &ConstraintDef,
    transaction: &Transaction,
) -> Result<Option<Arc<TableDef>>, SqlError> {
    match &constraint.kind {
        ConstraintKind::Check(sql) => {
            let violating = rows_where(cx, def, &[], &|binder, _| binder.stored_condition(sql, Clause::Check).map(not))?;
            if cx.first_row(violating).await?.is_some() {
                return Err(check_violated(def, &constraint.name));
            }
        }
        ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) | ConstraintKind::Index { .. } => {
            check_index(cx, def, constraint, transaction).await?;
        }
        ConstraintKind::ForeignKey { columns, references, referenced, full, .. } => {
            let own = || Arc::new(def.clone());
            let found = if *references == def.id { Some(own()) } else { transaction.catalog().tables.get(references).cloned() };
            let parent = found.ok_or_else(|| SqlError::internal("the referenced table is gone"))?;
            let dangling = rows_where(cx, def, columns, &|binder, rows| {
                let (keys, other) = (columns_of(def, columns, rows), stored_rows(binder, &as_scanned(cx, &parent)));
                let pairs = columns_of(&parent, referenced, &other).into_iter().zip(keys.clone());
                let equal = |(pair, id): ((Expr, Expr), &ColumnId)| {
                    let collation = parent.column(*id).and_then(ColumnDef::equality_collation);
                    let operands = [pair.0, pair.1].map(|value| equality_key(binder, value, collation));
                    binder.operator("=", operands.into(), Position::default())
                };
                let same = pairs.zip(referenced).map(equal).collect::<Result<_, _>>()?;
                Ok(Expr::and([null_tests(keys, false), vec![not(exists(binder, other, Expr::and(same)))]].concat()))
            })?;
            if let Some(row) = cx.first_row(dangling).await? {
                return Err(missing_referenced_key((def, columns, &constraint.name), &parent, &row, &cx.statement_time_context())?);
            }
            if *full {
                let mixed = rows_where(cx, def, &[], &|_, rows| {
                    Ok(Expr::and([true, false].map(|is_null| Expr::or(null_tests(columns_of(def, columns, rows), is_null))).into()))
                })?;
                if cx.first_row(mixed).await?.is_some() {
                    return Err(mixed_nulls(def, &constraint.name));
                }
            }
            return Ok(Some(parent));
        }
    }
    Ok(None)
}

/// Checks the stored rows for a new index. Its expressions and its predicate run in a security-restricted operation of the table's owner.
async fn check_index(cx: &mut StatementContext, def: &TableDef, index: &ConstraintDef, transaction: &Transaction) -> Result<(), SqlError> {
    if index.kind.index_form().is_none_or(|form| form.has_columns_only()) {
        return Box::pin(check_index_keys(cx, def, index)).await;
    }
    let mut operation = cx.as_owner_of(def, transaction)?;
    let checked = Box::pin(check_index_keys(&mut operation, def, index)).await;
    cx.end_restricted(&mut operation);
    checked
}

/// Checks a table's stored rows against a unique index or an exclusion constraint. Fails with 23505 or 23P01.
async fn check_index_keys(cx: &mut StatementContext, def: &TableDef, index: &ConstraintDef) -> Result<(), SqlError> {
    let form = match &index.kind {
        ConstraintKind::Index { unique: true, form: Some(form), .. } => IndexForm::clone(form),
        ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) | ConstraintKind::Index { columns, unique: true, .. } => {
            IndexForm::over(columns)
        }
        _ => return check_exclusion_of_all_rows(cx, def, index).await,
    };
    let repeated = repeated_key(cx, &as_scanned(cx, def), &form).await?;
    repeated.map_or(Ok(()), |key| Err(not_unique(def, &index.name, format!("{key} is duplicated."))))
}

/// Rewrites all rows of a table under its altered definition, and checks them against its constraints.
pub(crate) async fn rewrite_rows(cx: &mut StatementContext, new: NewDefinition, transaction: &mut Transaction) -> Result<(), SqlError> {
    let NewDefinition { old, mut def, origins, conversions, keeps_equal, is_reordered, .. } = new;
    // No row that was stored under the old definition remains.
    def.columns.iter_mut().for_each(|c| {
        c.missing = None;
        c.had_nulls = false;
    });
    cx.cell.set(transaction.scope());
    // Only the statement's own expressions run as its role: USING, and the defaults of new columns.
    let operation = cx.as_other_owner(Definition::Table(&def), transaction)?;
    let reader = if keeps_equal { operation.as_deref().unwrap_or(cx) } else { &*cx };
    let targets: Vec<usize> =
        (0..def.columns.len()).filter(|at| old.column(def.columns[*at].id).is_some() && !is_stored(&def.columns[*at])).collect();
    let values = {
        let env = SessionEnvironment::new(&reader.cell);
        let binder = &mut Binder::new(&env, Options::default(), vec![]);
        let rows = stored_rows(binder, &old);
        let mut values = vec![];
        for column in targets.iter().map(|at| &def.columns[*at]) {
            let own = columns_of(&old, &[column.id], &rows).remove(0);
            values.push(match conversions.iter().find(|(id, _)| *id == column.id) {
                Some((_, using)) => converted(binder, own, using.as_ref(), column, keeps_equal)?,
                None => own,
            });
        }
        values.extend(values.is_empty().then(|| Expr::boolean(true)));
        let target = |id: &ColumnId| targets.iter().position(|at| def.columns[*at].id == *id).filter(|_| is_reordered);
        let order = def.clustering.iter().map_while(target).map(|key| SortKey { key, descending: false, nulls_first: false }).collect();
        Query { order, ..select(binder, values, vec![rows], None) }
    };
    let planned = query::plan(&reader.context, &reader.cell, values).await?;
    let (_, mut rows) = query::start(&reader.context, &planned).await?;
    let before = transaction.begin_rewrite(def.id);
    transaction.redefine("ALTER TABLE", def.clone(), &origins)?;
    cx.cell.set(transaction.scope());
    let def = Arc::new(def);
    let fresh = PendingWrite::emptied(def.version);
    let mut checked = def.as_ref().clone();
    checked.constraints.retain(|constraint| !constraint.not_valid && !is_reordered);
    let as_owner = operation.as_deref().unwrap_or(cx);
    as_owner.cell.set(transaction.scope());
    let (generated, mut given) = (stored_columns(as_owner, &def)?, def.as_ref().clone());
    given.columns.iter_mut().filter(|column| is_stored(column)).for_each(|column| column.generated = None);
    // The rows need not satisfy a NOT NULL that is NOT VALID.
    let mut written = def.as_ref().clone();
    written.columns.iter_mut().for_each(|column| column.not_null.not_valid = false);
    let target = WriteTarget {
        marks: None,
        table: Arc::new(written),
        checks: compile_checks(as_owner, &checked)?,
        keys: Arc::new(unique_keys(cx, &def)?),
        forms: cx.run_forms(&def)?,
        committed: Arc::default(),
        scope: Scope { locks: Locks::default(), ..transaction.scope().without_own_rows() },
        client: cx.engine.client.clone(),
        source: cx.engine.source.clone(),
        held_rows: cx.engine.held_rows.clone(),
        reads: None,
        time_context: cx.statement_time_context(),
    };
    let mut writer = TableWriter::new(Arc::new(target), fresh);
    while let Some(batch) = rows.next().await {
        let batch = batch.map_err(datafusion_error)?;
        if batch.num_rows() > 0 {
            let rows = generated.fill(complete_rows(cx, &given, &targets, &batch).await?)?;
            writer.push(rows).await.map_err(|e| as_alteration(e, &def))?;
        }
    }
    let mut finished = writer.finish().await.map_err(|e| as_alteration(e, &def))?;
    finished.write.mark_rewrite_of(&before);
    *transaction.write("ALTER TABLE", def.id, def.version)? = finished.write;
    cx.cell.set(transaction.scope());
    let converted: Vec<ColumnId> = conversions.iter().filter(|_| !keeps_equal).map(|(id, _)| *id).collect();
    for constraint in def.constraints.iter().filter(|constraint| constraint.kind.exclusion().is_some()) {
        check_index(cx, &def, constraint, transaction).await?;
    }
    check_foreign_keys(cx, &def, &origins, &converted, transaction).await
}

/// Whether the constraint is already committed as NOT VALID. All writers then check their rows against it, so VALIDATE CONSTRAINT only has
/// to check the rows of its snapshot.
pub(super) fn is_enforced(table: &TableDef, constraint: &ConstraintDef, transaction: &Transaction) -> bool {
    let Some(committed) = transaction.view().catalog.tables.get(&table.id) else { return false };
    let is_it = |old: &ConstraintDef| old.not_valid && !old.not_enforced && old.name == constraint.name && old.kind == constraint.kind;
    !constraint.not_enforced && committed.constraints.iter().any(is_it)
}

/// Builds the expression that converts a column's value to its new type. With `is_label`, the value is a renamed enum label as text, which
/// needs an explicit cast.
fn converted(binder: &mut Binder<'_>, own: Expr, using: Option<&ast::Expr>, column: &ColumnDef, is_label: bool) -> Result<Expr, SqlError> {
    let (mut value, ty) =
        (using.map_or(Ok(own), |using| binder.expr_in(using, Clause::Transform))?, Type::of_column(column, binder.catalog()));
    binder.apply_collations(&mut value)?;
    binder.coerce(value, ty, if is_label { CastContext::Explicit } else { CastContext::Assignment })?.ok_or_else(|| {
        let message =
            format!("result of USING clause for column \"{}\" cannot be cast automatically to type {}", column.name, binder.shown(ty));
        SqlError::new(sqlstate::DATATYPE_MISMATCH, message).with_hint("You might need to add an explicit cast.")
    })
}

/// Returns expressions for the given columns of a table, which a query reads as `rows`.
pub(crate) fn columns_of(def: &TableDef, columns: &[ColumnId], rows: &Relation) -> Vec<Expr> {
    columns.iter().filter_map(|id| def.columns.iter().position(|column| column.id == *id)).map(|at| rows.columns[at].expr()).collect()
}

/// Builds an IS NULL test, or an IS NOT NULL test, for each value. A composite value whose fields are all NULL must count as not null, so
/// its text is tested.
pub(crate) fn null_tests(values: Vec<Expr>, is_null: bool) -> Vec<Expr> {
    let test = |value: Expr| {
        let value =
            if value.ty.is_builtin() { value } else { Expr::new(ExprKind::Cast(Box::new(value), CastContext::Explicit), Type::TEXT) };
        Expr::new(ExprKind::Is(Box::new(value), if is_null { Test::Null } else { Test::NotNull }), Type::BOOL)
    };
    values.into_iter().map(test).collect()
}

pub(crate) fn not(condition: Expr) -> Expr {
    Expr::new(ExprKind::Not(Box::new(condition)), Type::BOOL)
}

fn is_stored(column: &ColumnDef) -> bool {
    matches!(column.generated, Some(quire_types::Generated::Stored(_)))
}

/// Rewords a constraint violation from a write as the error that ALTER TABLE reports for existing rows.
pub(crate) fn as_alteration(error: SqlError, def: &TableDef) -> SqlError {
    let constraint = error.object.constraint.clone().unwrap_or_default();
    let column = error.object.column.as_ref().and_then(|name| def.columns.iter().find(|c| c.name == *name));
    match (error.code, column) {
        (sqlstate::NOT_NULL_VIOLATION, Some(column)) => contains_nulls(def, column),
        (sqlstate::CHECK_VIOLATION, _) => check_violated(def, &constraint),
        (sqlstate::UNIQUE_VIOLATION, _) => {
            let detail = error.detail.as_deref().unwrap_or_default().replace(" already exists.", " is duplicated.");
            not_unique(def, &constraint, detail)
        }
        _ => error,
    }
}

fn contains_nulls(def: &TableDef, column: &ColumnDef) -> SqlError {
    SqlError::new(sqlstate::NOT_NULL_VIOLATION, format!("column \"{}\" of relation \"{}\" contains null values", column.name, def.name))
        .on_table(def)
        .on_column(&column.name)
}

fn check_violated(def: &TableDef, constraint: &str) -> SqlError {
    SqlError::new(
        sqlstate::CHECK_VIOLATION,
        format!("check constraint \"{constraint}\" of relation \"{}\" is violated by some row", def.name),
    )
    .on_table(def)
    .on_constraint(constraint)
}

fn not_unique(def: &TableDef, constraint: &str, detail: String) -> SqlError {
    SqlError::new(sqlstate::UNIQUE_VIOLATION, format!("could not create unique index \"{constraint}\""))
        .with_detail(detail)
        .on_table(def)
        .on_constraint(constraint)
}
