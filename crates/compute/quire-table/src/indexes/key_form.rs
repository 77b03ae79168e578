//! Computes the keys of an index with expressions or a predicate.
//!
//! For comparisons, each key is one binary value: the bytes of all its parts. The key is null for a row that equals no other: one that the
//! predicate excludes, or one with a null part unless the index is NULLS NOT DISTINCT.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayRef, AsArray, BinaryBuilder, BooleanArray, new_null_array};
use arrow::compute::{concat, filter_record_batch, prep_null_mask_filter};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow::row::{RowConverter, SortField};
use datafusion::physical_expr::PhysicalExpr;
use parking_lot::Mutex;
use quire_error::SqlError;
use quire_operators::errors::datafusion_error;
use quire_types::{Collation, ColumnId, IndexForm, SqlType, TableDef, TableId};
use quire_values::TimeContext;
use quire_values::keys::canonical_values;

use crate::indexes::index_settings::IndexSettings;
use crate::indexes::key_runs::{UNDECLARED, equality_form};
use crate::indexes::run_form::{IndexExpressions, RunForm, is_error_of_row};
use crate::indexes::run_forms::Forms;
use crate::indexes::unique_key::arrow_error;
use crate::partitions::part_type;

/// The most compiled index keys that are cached for one table. A table seldom has more.
const OF_TABLE_MAX: usize = 64;
/// The most tables for which compiled index keys are cached.
const TABLES_MAX: usize = 10_000;

/// The compiled key expressions and predicate of an index, which compute one binary key for each row.
pub struct KeyForm {
    /// The compiled definition of the index in which rows are looked up by this key.
    pub run: Arc<RunForm>,
    /// The columns that an index's keys and predicate read, in the order in which they expect them.
    pub reads: Vec<ColumnId>,
    /// The index definition that was compiled, and the schema of the columns that it read then.
    made_of: (IndexForm, SchemaRef),
    predicate: Option<Arc<dyn PhysicalExpr>>,
    keys: Vec<(Arc<dyn PhysicalExpr>, SqlType)>,
    /// The types of the keys as users see them, before collations turn some into sort keys.
    shown_types: Vec<SqlType>,
    /// For each key, the collation by which texts of different bytes may be equal.
    pub collations: Vec<Option<Collation>>,
    encoder: RowConverter,
    /// The keys' text for the message of a unique violation, once [`KeyForm::named`] has set it.
    names: OnceLock<String>,
}

impl KeyForm {
    fn new(table: &TableDef, index: &IndexForm, mut sql: IndexExpressions) -> Result<KeyForm, SqlError> {
        let shown_types = index.keys.iter().map(|key| part_type(table, &key.part)).collect();
        let ordinal = (0..).zip(&table.constraints).find(|(_, constraint)| constraint.kind.index_form() == Some(index));
        let run = equality_form(table, ordinal.map_or(UNDECLARED, |(ordinal, _)| ordinal), index, &mut sql)?;
        let IndexExpressions { reads, keys, predicate, .. } = sql;
        let keys: Vec<_> = keys.into_iter().zip(run.parts.iter().map(|part| part.ty)).collect();
        let encoder = RowConverter::new(keys.iter().map(|(_, ty)| SortField::new(ty.arrow())).collect()).map_err(arrow_error)?;
        let made_of = (index.clone(), columns_of(table, &reads));
        let collations = index.keys.iter().map(|key| key.equality_collation(table).cloned()).collect();
        Ok(KeyForm { run, collations, shown_types, reads, made_of, predicate, keys, encoder, names: OnceLock::new() })
    }

    /// Returns the run-time parameters that an index's keys depend on.
    pub fn settings(&self) -> Option<&IndexSettings> {
        self.run.settings.as_deref()
    }

    /// Sets the text by which unique violations name the keys, unless it is already set.
    pub fn named(self: Arc<KeyForm>, names: impl FnOnce() -> String) -> Arc<KeyForm> {
        self.names.get_or_init(names);
        self
    }

    fn batch(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch, SqlError> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(self.made_of.1.clone(), columns, &options).map_err(arrow_error)
    }

    /// Decodes the binary key at `row` into the values of its parts, as a lookup in the index expects them.
    pub fn parts(&self, keys: &ArrayRef, row: usize) -> Result<Vec<ArrayRef>, SqlError> {
        self.encoder.convert_rows([self.encoder.parser().parse(keys.as_binary::<i32>().value(row))]).map_err(arrow_error)
    }

    /// Returns the Arrow field of a column of computed binary keys.
    pub fn field() -> Field {
        Field::new("key", DataType::Binary, true)
    }

    /// Computes the binary key of each row from the columns that the index reads.
    pub fn of_rows(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<ArrayRef, SqlError> {
        let all = self.batch(columns, rows)?;
        let inside = self.predicate.as_ref().map(|predicate| taken(predicate, &all)).transpose()?;
        let counted = match &inside {
            Some(inside) => filter_record_batch(&all, inside).map_err(arrow_error)?,
            None => all,
        };
        let parts = self.keys.iter().map(|(expr, ty)| value(expr, *ty, &counted)).collect::<Result<Vec<_>, _>>()?;
        let encoded = self.encoder.convert_columns(&parts).map_err(arrow_error)?;
        let nulls_equal = self.made_of.0.nulls_not_distinct;
        let mut keys = BinaryBuilder::with_capacity(rows, 0);
        let mut next = 0;
        for row in 0..rows {
            if inside.as_ref().is_some_and(|inside| !inside.value(row)) {
                keys.append_null();
                continue;
            }
            match nulls_equal || parts.iter().all(|part| part.is_valid(next)) {
                true => keys.append_value(encoded.row(next)),
                false => keys.append_null(),
            }
            next += 1;
        }
        Ok(Arc::new(keys.finish()))
    }

    /// Computes the binary keys of stored rows. A row for which an expression fails (`a / b`) gets no key: it may be a deleted row that is
    /// older than the index.
    pub(crate) fn of_stored(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<ArrayRef, SqlError> {
        let error = match self.of_rows(columns.clone(), rows) {
            Err(error) if is_error_of_row(&error) => error,
            keys => return keys,
        };
        let half = rows / 2;
        let part = |from: usize, rows: usize| self.of_stored(columns.iter().map(|column| column.slice(from, rows)).collect(), rows);
        match rows {
            0 => Err(error),
            1 => Ok(new_null_array(&DataType::Binary, 1)),
            _ => concat(&[part(0, half)?.as_ref(), part(half, rows - half)?.as_ref()]).map_err(arrow_error),
        }
    }

    /// Formats the detail of a unique violation: `Key (lower(email))=(x) already exists.`
    pub fn describe(&self, key: &ArrayRef, row: usize, time_context: &TimeContext<'_>) -> String {
        // A collation's sort key does not tell its text.
        if self.run.parts.iter().any(|part| part.is_collated) {
            return format!("Key ({}) already exists.", self.names.get().map_or("", String::as_str));
        }
        let parts = self.parts(key, row).unwrap_or_default();
        format!("{} already exists.", self.shown(&parts, time_context))
    }

    /// Formats the values of a key's parts for an error's detail: `Key (lower(email))=(x)`.
    pub fn described(&self, parts: &[ArrayRef], time_context: &TimeContext<'_>) -> Result<String, SqlError> {
        let typed = parts.iter().zip(&self.shown_types).map(|(part, ty)| arrow::compute::cast(part, &ty.arrow()));
        Ok(self.shown(&typed.collect::<Result<Vec<_>, _>>().map_err(arrow_error)?, time_context))
    }

    fn shown(&self, parts: &[ArrayRef], time_context: &TimeContext<'_>) -> String {
        let names = self.names.get().map_or("", String::as_str);
        let shown = parts.iter().zip(&self.shown_types).map(|(part, ty)| {
            if part.is_null(0) {
                return "null".to_string();
            }
            quire_values::shown_text(part, 0, *ty, time_context)
        });
        format!("Key ({names})=({})", shown.collect::<Vec<_>>().join(", "))
    }
}

/// Evaluates an index's predicate for each row, with null as false.
fn taken(predicate: &Arc<dyn PhysicalExpr>, rows: &RecordBatch) -> Result<BooleanArray, SqlError> {
    let value = predicate.evaluate(rows).and_then(|v| v.into_array(rows.num_rows())).map_err(datafusion_error)?;
    let value = value.as_boolean_opt().ok_or_else(|| SqlError::internal("the predicate of an index is not boolean"))?;
    Ok(if value.null_count() > 0 { prep_null_mask_filter(value) } else { value.clone() })
}

fn value(expr: &Arc<dyn PhysicalExpr>, ty: SqlType, rows: &RecordBatch) -> Result<ArrayRef, SqlError> {
    let array = expr.evaluate(rows).and_then(|v| v.into_array(rows.num_rows())).map_err(datafusion_error)?;
    let array = arrow::compute::cast(&array, &ty.arrow()).map_err(arrow_error)?;
    Ok(canonical_values(&array, ty))
}

/// Returns the schema of the table columns that an index reads, all nullable.
fn columns_of(table: &TableDef, reads: &[ColumnId]) -> SchemaRef {
    let all = table.arrow_schema_nullable();
    let position = |id: &ColumnId| table.columns.iter().position(|column| column.id == *id);
    let fields: Vec<_> = reads.iter().filter_map(position).map(|position| all.fields()[position].clone()).collect();
    Arc::new(Schema::new(fields))
}

/// A node's cache of the compiled keys of all tables' indexes.
#[derive(Default)]
pub struct KeyForms(Mutex<HashMap<TableId, Vec<(Forms, Arc<KeyForm>)>>>);

impl KeyForms {
    /// Returns the compiled key expressions of a table's index from the cache, or compiles the ones that `make` returns. A cached entry
    /// must belong to `runs`, the table's current compiled indexes, and `has_values` must accept the settings that it was compiled for.
    pub fn get(
        &self,
        table: &TableDef,
        index: &IndexForm,
        runs: &Forms,
        has_values: &dyn Fn(&IndexSettings) -> bool,
        make: impl FnOnce() -> Result<IndexExpressions, SqlError>,
    ) -> Result<Arc<KeyForm>, SqlError> {
        let is_it = |(of, form): &&(Forms, Arc<KeyForm>)| Arc::ptr_eq(of, runs) && form.made_of.0 == *index;
        let known: Vec<Arc<KeyForm>> =
            self.0.lock().get(&table.id).into_iter().flatten().filter(is_it).map(|(_, form)| form.clone()).collect();
        if let Some(form) = known.into_iter().find(|form| form.settings().is_none_or(has_values)) {
            return Ok(form);
        }
        let form = Arc::new(KeyForm::new(table, index, make()?)?);
        let mut tables = self.0.lock();
        if tables.len() >= TABLES_MAX {
            tables.clear();
        }
        let forms = tables.entry(table.id).or_default();
        forms.insert(0, (runs.clone(), form.clone()));
        forms.truncate(OF_TABLE_MAX);
        Ok(form)
    }
}
