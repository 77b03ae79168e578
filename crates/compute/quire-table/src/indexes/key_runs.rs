//! Chooses the index runs in which checks of a unique key look for rows.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::{DataType, Field};
use arrow::record_batch::RecordBatch;
use datafusion::logical_expr::{ColumnarValue, Volatility, create_udf};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quire_error::SqlError;
use quire_functions::functions::{collation_keys, sql_error};
use quire_types::{Collation, ColumnId, IndexForm, IndexMethod, KeyPart, SqlType, TableDef};
use quire_values::keys::compared_keys;

use crate::indexes::run_form::{IndexExpressions, RunForm};
use crate::indexes::unique_key::UniqueKey;
use crate::partitions::part_type;

/// The ordinal of an ad hoc index that is none of the table's declared indexes. Its entries are built in memory.
pub(crate) const UNDECLARED: u32 = u32::MAX;

impl UniqueKey {
    /// Whether both are the same key of a table's definition.
    pub fn is_same(&self, other: &UniqueKey) -> bool {
        let form = |key: &UniqueKey| key.form.as_ref().map(Arc::as_ptr);
        self.positions == other.positions && form(self) == form(other) && self.collations == other.collations && self.name == other.name
    }

    /// Returns a compiled index definition whose keys begin with this unique key. `declared` are the definitions of the table's indexes.
    pub(crate) fn run_form(&self, table: &TableDef, declared: &[Arc<RunForm>]) -> Result<Arc<RunForm>, SqlError> {
        let columns: Vec<ColumnId> = self.positions.iter().map(|position| table.columns[*position].id).collect();
        let collations = self.form.as_ref().map_or(&self.collations, |form| &form.collations);
        if collations.iter().all(Option::is_none) {
            return self.form.as_ref().map_or_else(|| form_over(table, &columns, declared), |form| Ok(form.run.clone()));
        }
        // The run that orders the index serves, unless it has sort keys of further parts.
        let is_its_own = |index: &quire_types::ConstraintDef| {
            index.name == self.name && (self.form.is_some() || index.kind.unique_columns() == Some(columns.as_slice()))
        };
        let serves = |form: &&Arc<RunForm>| {
            form.ordinal == self.ordinal
                && form.settings.is_none()
                && form.parts.iter().map(|part| part.is_collated).eq(collations.iter().map(Option::is_some))
        };
        let stored = declared.iter().find(serves).filter(|_| table.constraints.get(self.ordinal as usize).is_some_and(is_its_own));
        if let Some(form) = stored.or(self.form.as_ref().map(|form| &form.run)) {
            return Ok(form.clone());
        }
        let column = |(at, position): (usize, &usize)| Arc::new(Column::new(&table.columns[*position].name, at)) as Arc<dyn PhysicalExpr>;
        let (index, keys) = (IndexForm::over(&columns), self.positions.iter().enumerate().map(column).collect());
        let mut sql = IndexExpressions { reads: columns, keys, ..IndexExpressions::default() };
        collated_form(table, UNDECLARED, (&index, collations), &mut sql)
    }

    /// Whether the key's columns are the parts by which its index is sorted.
    pub(crate) fn has_own_parts(&self) -> bool {
        self.form.is_none() && self.collations.iter().all(Option::is_none)
    }

    /// Converts the unique key at `row` to the parts by which its index is sorted. Returns `None` if the key's columns already are those
    /// parts.
    pub fn run_parts(&self, keys: &RecordBatch, row: usize) -> Result<Option<Vec<ArrayRef>>, SqlError> {
        if let Some(form) = &self.form {
            return form.parts(keys.column(0), row).map(Some);
        }
        let part = |(at, column): (usize, &ArrayRef)| match &self.collations[at] {
            Some(by) => collated_keys(&column.slice(row, 1), self.keyed[at], by),
            None => Ok(column.slice(row, 1)),
        };
        self.collations.iter().any(Option::is_some).then(|| keys.columns().iter().enumerate().map(part).collect()).transpose()
    }
}

/// Returns the shortest declared index that covers all rows and begins with these columns, or else the definition of a new in-memory index.
pub(crate) fn form_over(table: &TableDef, columns: &[ColumnId], declared: &[Arc<RunForm>]) -> Result<Arc<RunForm>, SqlError> {
    let begins_so = |form: &RunForm| form.parts.iter().map_while(|part| part.column.as_ref()).take(columns.len()).eq(columns);
    let serving = declared.iter().filter(|form| form.scheme.is_none() && form.predicate.is_none() && !form.may_fail && begins_so(form));
    match serving.min_by_key(|form| form.parts.len()) {
        Some(form) => Ok(form.clone()),
        None => only_form(table, UNDECLARED, &IndexForm::over(columns), None),
    }
}

/// Returns the compiled index definition in which keys have the same bytes exactly if the index treats them as equal. Replaces the keys in
/// `sql` with those of that definition.
pub(crate) fn equality_form(
    table: &TableDef,
    ordinal: u32,
    index: &IndexForm,
    sql: &mut IndexExpressions,
) -> Result<Arc<RunForm>, SqlError> {
    let collations: Vec<_> = index.keys.iter().map(|key| key.equality_collation(table).cloned()).collect();
    collated_form(table, if collations.iter().any(Option::is_some) { UNDECLARED } else { ordinal }, (index, &collations), sql)
}

fn collated_form(
    table: &TableDef,
    ordinal: u32,
    (index, collations): (&IndexForm, &[Option<Collation>]),
    sql: &mut IndexExpressions,
) -> Result<Arc<RunForm>, SqlError> {
    let mut index = IndexForm { method: IndexMethod::Btree, ..index.clone() };
    for ((key, expr), by) in index.keys.iter_mut().zip(&mut sql.keys).zip(collations) {
        if let Some(by) = by {
            *expr = sort_keys(expr.clone(), part_type(table, &key.part), by.clone());
            key.part = KeyPart::Expression { sql: format!("quire_collation_key({:?}, {by:?})", key.part), ty: SqlType::Bytea };
        }
    }
    let has_sql = index.texts().next().is_some();
    only_form(table, ordinal, &index, has_sql.then_some(&*sql))
}

fn only_form(table: &TableDef, ordinal: u32, index: &IndexForm, sql: Option<&IndexExpressions>) -> Result<Arc<RunForm>, SqlError> {
    let form = RunForm::of_index(table, ordinal, index, sql).pop();
    form.map(Arc::new).ok_or_else(|| SqlError::internal(format!("table {} has a key on a column it lacks", table.name)))
}

/// Returns the keys by which a collation compares values. The trailing blanks of a `bpchar` do not count.
pub(super) fn collated_keys(values: &ArrayRef, ty: Option<SqlType>, by: &Collation) -> Result<ArrayRef, SqlError> {
    match ty {
        Some(ty) if ty.has_blanks() => collation_keys(&compared_keys(values, ty), by),
        _ => collation_keys(values, by),
    }
}

fn sort_keys(texts: Arc<dyn PhysicalExpr>, ty: SqlType, by: Collation) -> Arc<dyn PhysicalExpr> {
    const NAME: &str = "quire_collation_key";
    let body = move |arguments: &[ColumnarValue]| {
        let texts = ColumnarValue::values_to_arrays(arguments)?.remove(0);
        collated_keys(&texts, Some(ty), &by).map(ColumnarValue::Array).map_err(sql_error)
    };
    let function = create_udf(NAME, vec![DataType::Utf8View], DataType::BinaryView, Volatility::Immutable, Arc::new(body));
    let field = Arc::new(Field::new(NAME, DataType::BinaryView, true));
    Arc::new(ScalarFunctionExpr::new(NAME, Arc::new(function), vec![texts], field, Arc::default()))
}
