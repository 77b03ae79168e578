//! A table's defaults, generated columns and constraints, compiled once for the row writer.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use quire_binder::Type;
use quire_binder::stored::{Site, sequence_of};
use quire_binder::tree::{CastContext, Expr, ExprKind, Id};
use quire_table::access::TableAccess;
use quire_table::indexes::index_settings::IndexSettings;
use quire_table::indexes::unique_key::{UniqueKey, arrow_error};
use quire_types::function_properties::Property;
use quire_types::{Catalog, ColumnDef, ColumnId, ConstraintKind, SqlType, TableDef};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::dml::batches::partition_rows::{PartitionConstraint, partition_constraints};
use crate::dml::constraints::index_keys::unique_keys;
use crate::dml::constraints::key_effects::KeyEffects;
use crate::dml::generated_columns::stored_expression;
use crate::dml::own_queries::unnamed_column;
use crate::dml::row_expressions::{compile_over, value_of};
use crate::dml::rules::row_values::{
    CHECK_ORDER, ValueConstraint, bound_checks, check_violated, failing_row, null_violated, violates_check,
};
use crate::dml::table_cache::prepared_for;
use crate::dml::write_context::WriteContext;
use crate::lower::definitions::{BoundRow, bind_default};
use crate::lower::domain_checks::DomainChecks;
use crate::lower::environment::SessionEnvironment;
use crate::planner::statement_context::StatementContext;
use crate::program::expr::{Frame, RowExpr};
use crate::transaction::locks::row_locks::row_key;
use crate::transaction::row_keys::IndexedKey;
use crate::transaction::state::Transaction;

pub(crate) struct PreparedTable {
    pub(crate) def: Arc<TableDef>,
    pub(crate) access: Arc<TableAccess>,
    /// The schema of stored rows. `nullable_schema` is for rows whose NOT NULL constraints are still unchecked.
    pub(crate) schema: SchemaRef,
    pub(crate) nullable_schema: SchemaRef,
    pub(crate) all_columns: Arc<[usize]>,
    /// The compiled defaults, each with its column's position. `generated` and `domains` have the same layout; a domain's expression fails
    /// for an invalid value.
    defaults: Vec<(usize, RowExpr)>,
    generated: Vec<(usize, RowExpr)>,
    domains: Vec<(usize, RowExpr)>,
    /// The compiled CHECK conditions, each with its constraint's ordinal.
    checks: Vec<(usize, RowExpr)>,
    /// The positions of the columns whose defaults never return the same value twice.
    pub(crate) drawn: Vec<usize>,
    pub(crate) keys: Vec<Arc<IndexedKey>>,
    /// The unique key by which the table's rows are locked.
    pub(crate) row_key: Option<Arc<IndexedKey>>,
    /// An empty collector of keys for the table's foreign keys and exclusion constraints, which each statement copies.
    pub(crate) effects: KeyEffects,
    /// For each of the table's foreign keys, how to look up a single row's referenced key; `None` for a key that can only be checked over
    /// Arrow batches.
    pub(crate) references: Vec<Option<Reference>>,
    pub(crate) places: Vec<PartitionConstraint>,
}

/// A foreign key whose values can be looked up without conversion, in one unpartitioned table.
pub(crate) struct Reference {
    pub(crate) parent: Arc<IndexedKey>,
    /// The positions of the referencing columns, in the order of the referenced key.
    pub(crate) positions: Vec<usize>,
}

/// Returns a table's cached, compiled definition for writing single rows. Returns `None` if the table can only be written in Arrow batches;
/// that path also reports an invalid definition.
pub(crate) fn prepared_table(cx: &WriteContext, table: &Arc<TableDef>) -> Option<Arc<PreparedTable>> {
    prepared_for(cx, table, |cached| &mut cached.definition, "", || PreparedTable::new(cx, table)).ok()
}

impl PreparedTable {
    fn new(cx: &StatementContext, def: &Arc<TableDef>) -> Result<PreparedTable, SqlError> {
        let (catalog, access) = (cx.cell.catalog(), cx.engine.source.access(def));
        let keys = unique_keys(cx, def)?.into_iter().map(|key| IndexedKey::new(&access, key)).collect::<Result<Vec<_>, _>>()?;
        if keys.iter().filter_map(|key| key.key().form.as_ref()?.settings()).any(IndexSettings::has_explicit_reads) {
            return Err(SqlError::unsupported("a prepared key that calls current_setting"));
        }
        let effects = KeyEffects::of(def, cx.engine.references.to(def.id, &catalog), &cx.cell)?;
        let mut table = PreparedTable {
            def: def.clone(),
            access,
            schema: def.arrow_schema(),
            nullable_schema: def.arrow_schema_nullable(),
            all_columns: (0..def.columns.len()).collect(),
            defaults: vec![],
            generated: vec![],
            domains: vec![],
            checks: vec![],
            drawn: vec![],
            row_key: keys.iter().find(|key| Some(key.key().ordinal) == row_key(def)).cloned(),
            keys,
            references: effects.outgoing.iter().map(|key| Reference::of(cx, def, key.constraint, &key.positions)).collect(),
            effects,
            places: partition_constraints(cx, def, &catalog)?,
        };
        for (position, column) in def.columns.iter().enumerate() {
            table.add_column(cx, position, column, &catalog)?;
        }
        for check in bound_checks(&cx.cell, def) {
            let (ordinal, bound) = check?;
            table.checks.push((ordinal, compile_over(cx, &bound.exprs[0], &bound.columns)?));
        }
        Ok(table)
    }

    fn add_column(&mut self, cx: &StatementContext, position: usize, column: &ColumnDef, catalog: &Catalog) -> Result<(), SqlError> {
        let (ty, held) = (Type::of_column(column, catalog), Type::of(column.ty));
        if let Some(sql) = stored_expression(column) {
            let bound = BoundRow::of(Site::Generated(&self.def, &column.name, ty).read(&SessionEnvironment::new(&cx.cell), sql)?);
            self.generated.push((position, compile_over(cx, &bound.exprs[0], &bound.columns)?));
        } else if let Some(default) = bind_default(&cx.cell, column)? {
            self.drawn.extend(never_repeats(&default, catalog).then_some(position));
            self.defaults.push((position, compile_over(cx, &default, &[])?));
        }
        if DomainChecks::of(&cx.context.state_ref().read(), &cx.cell, ty)?.is_empty() {
            return Ok(());
        }
        if ty.oid == held.oid {
            return Err(SqlError::unsupported("a check of single composite values with domains"));
        }
        let value = unnamed_column(Id(1), held);
        let checked = Expr::new(ExprKind::Cast(Box::new(value.expr()), CastContext::Implicit), ty);
        self.domains.push((position, compile_over(cx, &checked, &[value])?));
        Ok(())
    }

    /// Returns the generated-column, domain and CHECK expressions that are evaluated for a new row version. With the columns that an INSERT
    /// has `given`, includes the defaults of the other columns.
    pub(crate) fn expressions<'a>(&'a self, given: Option<&'a [usize]>) -> impl Iterator<Item = &'a RowExpr> {
        let defaults = self.defaults.iter().filter(move |(position, _)| given.is_some_and(|given| !given.contains(position)));
        defaults.chain(&self.generated).chain(&self.domains).chain(&self.checks).map(|(_, expr)| expr)
    }

    /// Builds a new row with `values` at the positions `given`, defaults elsewhere, and its generated columns.
    pub(crate) async fn complete(
        &self,
        cx: &mut StatementContext,
        transaction: &mut Transaction,
        given: &[usize],
        values: &[RowValue],
    ) -> Result<Vec<RowValue>, SqlError> {
        let mut row = self.with_defaults(cx, transaction, given, values).await?;
        self.generate(cx, transaction, &mut row).await?;
        Ok(row)
    }

    /// Builds a new row like [`PreparedTable::complete`], but leaves its generated columns NULL.
    pub(super) async fn with_defaults(
        &self,
        cx: &mut StatementContext,
        transaction: &mut Transaction,
        given: &[usize],
        values: &[RowValue],
    ) -> Result<Vec<RowValue>, SqlError> {
        let mut row = vec![RowValue::Null; self.all_columns.len()];
        assign(&mut row, given, values);
        for (position, default) in &self.defaults {
            if !given.contains(position) {
                row[*position] = value_of(default, cx, transaction, &[], &[]).await?;
            }
        }
        Ok(row)
    }

    /// Sets a row's generated columns to NULL, which is what a BEFORE trigger sees.
    pub(super) fn clear_generated(&self, row: &mut [RowValue]) {
        self.generated.iter().for_each(|(position, _)| row[*position] = RowValue::Null);
    }

    /// Computes a row's generated columns.
    pub(super) async fn generate(
        &self,
        cx: &mut StatementContext,
        transaction: &mut Transaction,
        row: &mut [RowValue],
    ) -> Result<(), SqlError> {
        for (position, expr) in &self.generated {
            row[*position] = value_of(expr, cx, transaction, row, &[]).await?;
        }
        Ok(())
    }

    /// Checks a row against NOT NULL, domain and CHECK constraints. Fails with 23502 or 23514.
    pub(crate) async fn check(&self, cx: &mut StatementContext, transaction: &mut Transaction, row: &[RowValue]) -> Result<(), SqlError> {
        for kind in CHECK_ORDER {
            match kind {
                ValueConstraint::NotNull => {
                    if let Some((column, _)) =
                        self.def.columns.iter().zip(row).find(|(column, value)| value.is_null() && column.refuses_null())
                    {
                        return Err(null_violated(&self.def, column, self.shown(cx, row)?));
                    }
                }
                ValueConstraint::Domain => {
                    for (position, domain) in &self.domains {
                        domain.evaluate(&Frame::new(&cx.cell, &row[*position..], &[]))?;
                    }
                }
                ValueConstraint::Check => {
                    for (ordinal, check) in &self.checks {
                        if violates_check(value_of(check, cx, transaction, row, &[]).await?.as_bool()) {
                            return Err(check_violated(&self.def, &self.def.constraints[*ordinal].name, self.shown(cx, row)?));
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn shown(&self, cx: &StatementContext, row: &[RowValue]) -> Result<Vec<String>, SqlError> {
        Ok(failing_row(&self.def, &self.batch(row, &self.nullable_schema)?, 0, &cx.statement_time_context()))
    }

    /// Converts values in row-major order to a batch in one of the table's schemas.
    pub(crate) fn batch(&self, values: &[RowValue], schema: &SchemaRef) -> Result<RecordBatch, SqlError> {
        let width = self.all_columns.len();
        if values.len() == width {
            return RecordBatch::try_new(schema.clone(), RowValue::arrays_of_row(values, &self.def.columns)?).map_err(arrow_error);
        }
        let mut columns = Vec::with_capacity(width);
        for (position, column) in self.def.columns.iter().enumerate() {
            columns.push(RowValue::array_of(values.iter().skip(position).step_by(width), column.ty)?);
        }
        RecordBatch::try_new(schema.clone(), columns).map_err(arrow_error)
    }

    /// Extracts one row of a batch of the table as values.
    pub(super) fn row_of(&self, rows: &RecordBatch, row: usize) -> Vec<RowValue> {
        rows.columns().iter().zip(&self.def.columns).map(|(values, column)| RowValue::from_array(values, row, column.ty)).collect()
    }
}

/// Puts values at positions of a row.
#[inline]
pub(crate) fn assign(row: &mut [RowValue], positions: &[usize], values: &[RowValue]) {
    for (position, value) in positions.iter().zip(values) {
        row[*position] = value.clone();
    }
}

/// Whether a row's old and new versions differ at one of the positions. Always true for an inserted or deleted row.
#[inline]
pub(crate) fn differs(old: Option<&[RowValue]>, new: Option<&[RowValue]>, positions: &[usize]) -> bool {
    old.zip(new).is_none_or(|(old, new)| positions.iter().any(|position| !old[*position].is_identical(&new[*position])))
}

/// Whether a default is a random UUID, or the next value of a sequence without CYCLE.
fn never_repeats(default: &Expr, catalog: &Catalog) -> bool {
    default.calls(Property::Unique)
        || sequence_of(default).and_then(|id| catalog.sequences.get(&id)).is_some_and(|sequence| !sequence.cycle)
}

impl Reference {
    fn of(cx: &StatementContext, table: &TableDef, constraint: usize, positions: &[usize]) -> Option<Reference> {
        let ConstraintKind::ForeignKey { references, referenced, full, .. } = &table.constraints[constraint].kind else { return None };
        let parent =
            cx.cell.catalog().tables.get(references).filter(|parent| !parent.is_partitioned() && (!full || positions.len() == 1))?.clone();
        let (ordinal, columns) = parent.key_over(referenced)?;
        let position = |id: &ColumnId| {
            let position = positions[referenced.iter().position(|other| other == id)?];
            holds_all(parent.column(*id)?.ty, table.columns[position].ty).then_some(position)
        };
        let positions = columns.iter().map(position).collect::<Option<_>>()?;
        let key = UniqueKey::over(&parent, ordinal, &parent.constraints[ordinal as usize].name, columns).ok()?;
        Some(Reference { parent: IndexedKey::new(&cx.engine.source.access(&parent), key).ok()?, positions })
    }
}

/// Whether every value of type `given` can be compared and hashed as a value of type `key`.
fn holds_all(key: SqlType, given: SqlType) -> bool {
    use SqlType::{Int2, Int4, Int8, Text, Varchar};
    key == given || matches!((key, given), (Int8, Int4 | Int2) | (Int4, Int2) | (Text | Varchar(_), Text | Varchar(_)))
}
