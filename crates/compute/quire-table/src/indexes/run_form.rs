//! Computes the entries of an index's run for given rows. Writers and readers of runs share this code, so they agree on each byte.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::compute::{cast, filter_record_batch};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::physical_expr::PhysicalExpr;
use quire_error::SqlError;
use quire_error::sqlstate::{self, class};
use quire_functions::functions::each_term;
use quire_operators::errors::datafusion_error;
use quire_segment::{Footer, KeyOrder, Keys, PlainRun, RunBuilder, RunId, has_direct_keys, stored_as, unpack};
use quire_types::{ColumnDef, ColumnId, IndexForm, IndexKey, IndexMethod, KeyPart, SqlType, TableDef};
use quire_values::keys::{canonical_array, compared_keys, has_equal_keys};
use quire_values::terms::Scheme;
use quire_values::text_search::Config;

use crate::indexes::index_settings::IndexSettings;
use crate::text_search::keys::each_key;

/// A version number in the fingerprint of the data that segments store for expression, partial and inverted indexes. Raise it when terms or
/// the results of an immutable function change: that data is then rebuilt.
const COMPUTED_VERSION: u32 = 2;
/// The number of rows whose index keys are evaluated between two checks for cancellation.
const BATCH_ROWS: usize = 8192;
/// The most rows whose keys are written value by value, which costs less than setting up a batch for them.
const FEW_ROWS_MAX: usize = 16;
/// The SQLSTATE classes of errors that say nothing about a row.
const PASSING_ERRORS: [&str; 8] = [
    class::CONNECTION_EXCEPTION,
    class::TRANSACTION_ROLLBACK,
    class::INSUFFICIENT_RESOURCES,
    class::OBJECT_NOT_IN_PREREQUISITE_STATE,
    class::OPERATOR_INTERVENTION,
    class::SYSTEM_ERROR,
    class::SNAPSHOT_FAILURE,
    class::INTERNAL_ERROR,
];
/// The index key, or sole GIN term, stored for a row on which the index's expression or predicate raises an error. It sorts after all keys
/// of real values.
pub(crate) const FAILED_KEY: &[u8] = b"\xff\xfffailed";

type CompiledExpr = Arc<dyn PhysicalExpr>;

/// The compiled definition of one run (sorted entries) of an index. An ordered index has one form, and one more if it has collated keys; an
/// inverted index has one for each key.
pub struct RunForm {
    pub id: RunId,
    /// The index's ordinal among the table's constraints.
    pub ordinal: u32,
    pub index: IndexForm,
    /// The position, among an index's keys, of the first key that this compiled definition covers.
    pub(crate) first_key: usize,
    /// The columns that an index's keys and predicate read, in the order in which they expect them.
    pub reads: Vec<ColumnId>,
    pub parts: Vec<RunPart>,
    pub predicate: Option<CompiledExpr>,
    /// How a value becomes terms, if the index is inverted.
    pub scheme: Option<Scheme>,
    /// The configuration that finds the words of a text, if the index is a BM25 index.
    pub words: Option<Arc<Config>>,
    /// Whether rows may have [`FAILED_KEY`] because an expression fails. No other search finds such a row, so each reader has to look for
    /// them.
    pub may_fail: bool,
    pub settings: Option<Arc<IndexSettings>>,
    plain: Option<PlainRun>,
    schema: SchemaRef,
}

/// One column or expression of an index's keys, as its stored entries encode it.
pub struct RunPart {
    pub ty: SqlType,
    pub order: KeyOrder,
    pub column: Option<ColumnId>,
    /// An index key's expression over the columns that the index reads, or `None` for a bare column.
    pub expr: Option<CompiledExpr>,
    /// Whether the key part's values are the sort keys of a collation.
    pub(crate) is_collated: bool,
}

/// The compiled key expressions and predicate of an index.
#[derive(Default)]
pub struct IndexExpressions {
    pub reads: Vec<ColumnId>,
    /// The compiled expression of each key of the index.
    pub keys: Vec<CompiledExpr>,
    pub predicate: Option<CompiledExpr>,
    /// The text of the catalog definitions on which the values of the index's expressions depend.
    pub definitions: String,
    /// Whether a key or the predicate may raise an error for a row.
    pub may_fail: bool,
    /// The run-time parameters that the expressions depend on. `None` if they run no user-defined code and read no parameter.
    pub settings: Option<Arc<IndexSettings>>,
    /// The text search configuration of a BM25 index.
    pub words: Option<Arc<Config>>,
}

impl RunPart {
    fn new(table: &TableDef, key: &IndexKey, compiled: Option<&CompiledExpr>) -> Option<RunPart> {
        let order = KeyOrder::of(key);
        Some(match &key.part {
            KeyPart::Column(id) => RunPart { ty: table.column(*id)?.ty, order, column: Some(*id), expr: None, is_collated: false },
            KeyPart::Expression { sql, ty } => {
                RunPart { ty: *ty, order, column: None, expr: Some(compiled?.clone()), is_collated: sql.contains("quire_collation_key(") }
            }
        })
    }

    /// Whether the key part's encoded bytes sort as its values do. Otherwise the bytes only show which values are equal.
    #[inline]
    pub fn is_ordered(&self) -> bool {
        !matches!(self.ty, SqlType::Enum(_) | SqlType::Array(_) | SqlType::Composite(_))
    }

    /// Whether [`KeyOrder`] can encode the key part's values without normalizing them first.
    #[inline]
    pub(crate) fn is_direct(&self) -> bool {
        has_direct_keys(self.ty)
    }

    /// Encodes the value at `row` as this key part, and appends it to `out`.
    #[inline]
    pub fn push(&self, values: &ArrayRef, row: usize, out: &mut Vec<u8>) -> Result<(), SqlError> {
        let value = unpack(&values.slice(row, 1), &self.ty.arrow()).map_err(run_error)?;
        self.order.value(self.normal(value).as_ref(), 0, out).map_err(run_error)
    }

    /// Normalizes values so that equal values have the same bytes.
    fn normal(&self, values: ArrayRef) -> ArrayRef {
        match self.ty {
            _ if self.is_direct() => values,
            ty if has_equal_keys(ty) => compared_keys(&values, ty),
            _ => canonical_array(&values),
        }
    }
}

impl RunForm {
    /// Returns the compiled definitions of all of a table's indexes that have no expression, predicate or text search configuration.
    pub(crate) fn without_sql(table: &TableDef) -> Vec<Arc<RunForm>> {
        let bare = declared_indexes(table).filter(|(_, index)| index.texts().next().is_none());
        bare.flat_map(|(ordinal, index)| RunForm::of_index(table, ordinal, &index, None)).map(Arc::new).collect()
    }

    /// Returns the compiled definition of each set of sorted entries (run) that an index stores, given its compiled expressions if it has
    /// any.
    pub fn of_index(table: &TableDef, ordinal: u32, index: &IndexForm, sql: Option<&IndexExpressions>) -> Vec<RunForm> {
        let form = |keys: Range<usize>| RunForm::new(table, ordinal, index, keys, sql);
        match index.method {
            method if method.is_ordered() => form(0..index.keys.len()).into_iter().collect(),
            IndexMethod::Gin | IndexMethod::Gist => (0..index.keys.len()).filter_map(|at| form(at..at + 1)).collect(),
            IndexMethod::Bm25 if sql.is_some_and(|sql| sql.words.is_some()) => form(0..1).into_iter().collect(),
            _ => vec![],
        }
    }

    fn new(table: &TableDef, ordinal: u32, index: &IndexForm, keys: Range<usize>, sql: Option<&IndexExpressions>) -> Option<RunForm> {
        let part = |at: usize| RunPart::new(table, &index.keys[at], sql.map(|sql| &sql.keys[at]));
        let parts: Vec<RunPart> = keys.clone().map(part).collect::<Option<_>>()?;
        let scheme = match index.method {
            method if method.is_ordered() => None,
            IndexMethod::Bm25 => Some(Scheme::Words),
            _ => Some(Scheme::of(parts[0].ty, index.keys[keys.start].class.as_deref())?),
        };
        let reads = sql.map_or_else(|| parts.iter().filter_map(|part| part.column).collect(), |sql| sql.reads.clone());
        let columns: Vec<&ColumnDef> = reads.iter().map(|id| table.column(*id)).collect::<Option<_>>()?;
        let plain = PlainRun::of(table, index);
        Some(RunForm {
            id: plain.as_ref().map_or_else(|| computed_id(index, keys.clone(), &columns, sql), |plain| plain.id),
            ordinal,
            index: index.clone(),
            first_key: keys.start,
            schema: Arc::new(Schema::new(columns.iter().map(|column| column.ty.field(&column.name, true)).collect::<Vec<_>>())),
            reads,
            parts,
            predicate: sql.and_then(|sql| sql.predicate.clone()),
            scheme,
            words: sql.and_then(|sql| sql.words.clone()),
            may_fail: sql.is_some_and(|sql| sql.may_fail),
            settings: sql.and_then(|sql| sql.settings.clone()),
            plain,
        })
    }

    /// Whether a segment's rows are stored in this index's order, so that the segment needs no entries for the index.
    pub(crate) fn is_clustered(&self, footer: &Footer) -> bool {
        self.plain.as_ref().is_some_and(|plain| plain.is_clustered(footer.sorted_by()))
    }

    /// Computes the untruncated index keys or the terms of rows. Equal keys are in row order. `columns` are the columns that the index
    /// reads, and may be packed.
    pub fn keys(&self, columns: &[ArrayRef], rows: usize) -> Result<Keys, SqlError> {
        let mut keys = Keys::default();
        // Each commit and each own row comes this way, mostly with one row.
        if rows <= FEW_ROWS_MAX
            && self.plain.is_some()
            && columns.iter().zip(self.schema.fields()).all(|(column, field)| column.data_type() == field.data_type())
        {
            return Keys::of_first_rows(columns.iter().zip(self.parts.iter().map(|part| part.order)), rows).map_err(run_error);
        }
        let failed = self.each_batch(columns, 0..rows as u32, &mut |parts, positions| match self.scheme {
            Some(scheme) => self.take_terms(scheme, &parts[0].0, &mut |row, term| keys.push(term, positions[row])),
            None => keys.push_rows(parts, positions, usize::MAX).map_err(run_error),
        })?;
        failed.into_iter().for_each(|position| keys.push(FAILED_KEY, position));
        Ok(keys)
    }

    /// Returns an empty builder for an index's sorted entries: for terms if the index is inverted, otherwise for keys.
    pub fn builder(&self) -> RunBuilder {
        if self.scheme.is_some() { RunBuilder::of_terms() } else { RunBuilder::of_keys() }
    }

    /// Adds the index entries of the rows at `positions` to the builder `run`. `columns` are the columns that the index reads.
    pub fn add(&self, run: &mut RunBuilder, columns: &[ArrayRef], positions: Range<u32>) -> Result<(), SqlError> {
        let failed = self.each_batch(columns, positions, &mut |parts, positions| match self.scheme {
            Some(scheme) => self.take_terms(scheme, &parts[0].0, &mut |row, term| run.push(term, &[positions[row]])),
            None => run.push_rows(parts, positions).map_err(run_error),
        })?;
        if !failed.is_empty() {
            run.push(FAILED_KEY, &failed);
        }
        Ok(())
    }

    /// Calls `take` with the number of each row and each of its terms.
    fn take_terms(&self, scheme: Scheme, values: &ArrayRef, take: &mut dyn FnMut(usize, &[u8])) -> Result<(), SqlError> {
        match &self.words {
            Some(config) => each_key(config, values, take),
            None => each_term(scheme, values, take).map_err(datafusion_error),
        }
    }

    /// Evaluates an index's keys in batches and passes them to `take`. Returns the positions of the rows for which evaluation failed.
    fn each_batch(&self, columns: &[ArrayRef], all: Range<u32>, take: &mut TakeBatch<'_>) -> Result<Vec<u32>, SqlError> {
        let mut failed = vec![];
        for start in (0..all.len()).step_by(BATCH_ROWS) {
            let positions: Vec<u32> = all.clone().skip(start).take(BATCH_ROWS).collect();
            self.take_rows(&self.batch(columns, start, positions.len())?, &positions, take, &mut failed)?;
        }
        Ok(failed)
    }

    /// Evaluates the keys of some rows and passes them to `take`. On an error it bisects the rows, and adds the failing ones to `failed`.
    fn take_rows(&self, rows: &RecordBatch, positions: &[u32], take: &mut TakeBatch<'_>, failed: &mut Vec<u32>) -> Result<(), SqlError> {
        quire_kit::cancel::check().map_err(|_| SqlError::cancelled())?;
        match self.entries(rows, positions) {
            Ok((_, inside)) if inside.is_empty() => {}
            Ok((parts, inside)) => take(&parts, &inside)?,
            Err(error) if !self.may_fail || !is_error_of_row(&error) => return Err(error),
            Err(_) if positions.len() == 1 => failed.push(positions[0]),
            Err(_) => {
                let (first, second) = positions.split_at(positions.len() / 2);
                self.take_rows(&rows.slice(0, first.len()), first, take, failed)?;
                self.take_rows(&rows.slice(first.len(), second.len()), second, take, failed)?;
            }
        }
        Ok(())
    }

    /// Returns the values of each key part for the rows that satisfy the index's predicate, and the positions of those rows.
    fn entries(&self, rows: &RecordBatch, positions: &[u32]) -> Result<(Vec<(ArrayRef, KeyOrder)>, Vec<u32>), SqlError> {
        let (mut rows, mut positions) = (rows.clone(), positions.to_vec());
        if let Some(predicate) = &self.predicate {
            let inside = evaluated(predicate, SqlType::Bool, &rows)?;
            positions = positions.into_iter().zip(inside.as_boolean()).filter_map(|(position, is_in)| is_in?.then_some(position)).collect();
            rows = filter_record_batch(&rows, inside.as_boolean()).map_err(run_error)?;
        }
        let parts = self.parts.iter().filter(|_| !positions.is_empty()).map(|part| self.values(part, &rows)).collect::<Result<_, _>>()?;
        Ok((parts, positions))
    }

    fn batch(&self, columns: &[ArrayRef], start: usize, rows: usize) -> Result<RecordBatch, SqlError> {
        let columns = columns.iter().zip(self.schema.fields()).map(|(column, field)| unpack(&column.slice(start, rows), field.data_type()));
        let columns = columns.collect::<Result<_, _>>().map_err(run_error)?;
        RecordBatch::try_new_with_options(self.schema.clone(), columns, &RecordBatchOptions::new().with_row_count(Some(rows)))
            .map_err(run_error)
    }

    fn values(&self, part: &RunPart, rows: &RecordBatch) -> Result<(ArrayRef, KeyOrder), SqlError> {
        let values = match &part.expr {
            Some(expr) => evaluated(expr, part.ty, rows)?,
            None => rows.column(self.reads.iter().position(|id| Some(*id) == part.column).expect("a form reads its columns")).clone(),
        };
        Ok((if self.scheme.is_some() { values } else { part.normal(values) }, part.order))
    }
}

/// A callback that receives the values of each key part for some indexed rows, and the positions of those rows.
type TakeBatch<'a> = dyn FnMut(&[(ArrayRef, KeyOrder)], &[u32]) -> Result<(), SqlError> + 'a;

/// A table's indexes, with their ordinals among its constraints.
pub fn declared_indexes(table: &TableDef) -> impl Iterator<Item = (u32, IndexForm)> {
    table.indexes().map(move |(ordinal, _, columns)| {
        (ordinal, table.constraints[ordinal as usize].kind.index_form().cloned().unwrap_or_else(|| IndexForm::over(columns)))
    })
}

fn evaluated(expr: &CompiledExpr, ty: SqlType, rows: &RecordBatch) -> Result<ArrayRef, SqlError> {
    let values = expr.evaluate(rows).and_then(|value| value.into_array(rows.num_rows())).map_err(datafusion_error)?;
    cast(&values, &ty.arrow()).map_err(run_error)
}

/// Whether an error may come from the values of a row. A user's function can raise any SQLSTATE.
pub fn is_error_of_row(error: &SqlError) -> bool {
    !sqlstate::is_in(error.code, &PASSING_ERRORS)
}

fn computed_id(index: &IndexForm, keys: Range<usize>, reads: &[&ColumnDef], sql: Option<&IndexExpressions>) -> RunId {
    let (major, minor, _) = char::UNICODE_VERSION;
    let mut meaning = vec![format!("{COMPUTED_VERSION} {major}.{minor} {}", index.method.is_ordered())];
    meaning.extend(reads.iter().map(|column| format!("{} {}", column.id.0, stored_as(column.ty))));
    for key in &index.keys[keys] {
        meaning.push(match &key.part {
            KeyPart::Column(id) => id.0.to_string(),
            KeyPart::Expression { sql, ty } => format!("{} {sql}", stored_as(*ty)),
        });
        meaning.push(format!("{} {}", key.descending, key.nulls_first));
    }
    if let Some(sql) = sql {
        meaning.extend(reads.iter().map(|column| column.name.clone()));
        meaning.extend([index.predicate.clone().unwrap_or_default(), sql.definitions.clone()]);
        // Earlier versions gave a failed row the key NULL, so their runs of such an index must not be found.
        meaning.extend(sql.may_fail.then(|| "failed rows".to_string()));
        meaning.extend(sql.settings.iter().flat_map(|settings| &settings.values).map(|(name, value)| format!("{name}={value}")));
    }
    RunId::computed(&meaning.join("\0"))
}

fn run_error(error: impl std::fmt::Display) -> SqlError {
    SqlError::internal(format!("cannot make the keys of an index: {error}"))
}
