//! `(a, b) IN ((1, 2), (3, 4), …)` as one lookup in a set of rows.
//!
//! The result is NULL if no listed row is equal, but one could be with other values in place of NULLs.

use std::collections::{HashMap, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray};
use arrow::datatypes::DataType;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use parking_lot::Mutex;

/// The most columns in a row-valued IN set: a row's null mask must fit in one 64-bit word.
pub const SET_COLUMNS_MAX: usize = 64;

/// Builds an expression that tests whether `columns` equal one of the constant `rows`, compared by their bytes.
pub fn among_rows(columns: Vec<Expr>, rows: &[Vec<ScalarValue>]) -> Result<Expr> {
    Ok(ScalarUDF::from(AmongRows::new(rows)?).call(columns))
}

/// A scalar function that tests whether its arguments equal one of a list of constant rows.
#[derive(Debug, Clone)]
struct AmongRows {
    signature: Signature,
    rows: Arc<ListedRows>,
}

impl AmongRows {
    fn new(rows: &[Vec<ScalarValue>]) -> Result<AmongRows> {
        let width = rows.first().map_or(0, Vec::len);
        let column = |column: usize| ScalarValue::iter_to_array(rows.iter().map(|row| row[column].clone()));
        let columns = (0..width).map(column).collect::<Result<Vec<ArrayRef>>>()?;
        let sorted = columns.iter().map(|column| RowConverter::new(vec![SortField::new(column.data_type().clone())]));
        let converters = sorted.collect::<Result<Vec<_>, _>>()?;
        let bytes = bytes_of(&converters, &columns)?;
        let nulls = (0..rows.len()).map(|row| nulls_of(&columns, row)).collect();
        let rows = ListedRows { columns, converters, bytes, nulls, sets: Mutex::default() };
        Ok(AmongRows { signature: Signature::any(width, Volatility::Immutable), rows: Arc::new(rows) })
    }
}

impl PartialEq for AmongRows {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.rows, &other.rows) || self.rows.columns == other.rows.columns
    }
}

impl Eq for AmongRows {}

impl Hash for AmongRows {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.rows.bytes.iter().flatten().for_each(|value| value.hash(state));
    }
}

impl ScalarUDFImpl for AmongRows {
    fn name(&self) -> &str {
        "quire_among_rows"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let found = self.rows.have(&ColumnarValue::values_to_arrays(&args.args)?)?;
        match args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_))) {
            true => ScalarValue::try_from_array(&found, 0).map(ColumnarValue::Scalar),
            false => Ok(ColumnarValue::Array(Arc::new(found))),
        }
    }
}

/// The constant rows of a row-valued IN list, prepared for lookups.
#[derive(Debug)]
struct ListedRows {
    columns: Vec<ArrayRef>,
    converters: Vec<RowConverter>,
    /// The values of each column in Arrow's row format.
    bytes: Vec<Rows>,
    /// For each row, a bit mask of its NULL columns.
    nulls: Vec<u64>,
    /// Cached hash sets of the constant rows of an IN list, by the null mask of the row that is searched for. Each is built on first use.
    sets: Mutex<HashMap<u64, Arc<Sets>>>,
}

/// Hash sets of constant rows, one for each mask of ignored (NULL) columns. A row is stored as the bytes of its other columns.
type Sets = Vec<(u64, HashSet<Vec<u8>>)>;

fn bytes_of(converters: &[RowConverter], columns: &[ArrayRef]) -> Result<Vec<Rows>> {
    let of = |(converter, column): (&RowConverter, &ArrayRef)| converter.convert_columns(std::slice::from_ref(column));
    Ok(converters.iter().zip(columns).map(of).collect::<Result<Vec<_>, _>>()?)
}

fn nulls_of(columns: &[ArrayRef], row: usize) -> u64 {
    columns.iter().enumerate().filter(|(_, column)| column.is_null(row)).fold(0, |nulls, (at, _)| nulls | 1 << at)
}

/// Writes a row's lookup key into `key`: the bytes of the columns that are not in the mask `left_out`.
fn key(bytes: &[Rows], row: usize, left_out: u64, key: &mut Vec<u8>) {
    key.clear();
    for (_, rows) in bytes.iter().enumerate().filter(|(at, _)| left_out & 1 << at == 0) {
        key.extend_from_slice(rows.row(row).as_ref());
    }
}

impl ListedRows {
    fn have(&self, columns: &[ArrayRef]) -> Result<BooleanArray> {
        let count = columns.first().map_or(0, |column| column.len());
        let bytes = bytes_of(&self.converters, columns)?;
        let (mut buffer, mut last) = (vec![], (0, self.sets(0)));
        let found = (0..count).map(|row| {
            let nulls = nulls_of(columns, row);
            if nulls != last.0 {
                last = (nulls, self.sets(nulls));
            }
            let mut answer = Some(false);
            for (left_out, rows) in last.1.iter() {
                key(&bytes, row, *left_out, &mut buffer);
                if rows.contains(buffer.as_slice()) {
                    answer = (*left_out == 0).then_some(true);
                    if answer == Some(true) {
                        break;
                    }
                }
            }
            answer
        });
        Ok(found.collect())
    }

    /// Returns the hash sets of an IN list's constant rows in which to look up a row with the null mask `nulls`. The set that compares all
    /// columns comes first.
    fn sets(&self, nulls: u64) -> Arc<Sets> {
        let make = || {
            let mut sets: Sets = vec![];
            let mut buffer = vec![];
            for (row, own) in self.nulls.iter().enumerate() {
                let left_out = own | nulls;
                key(&self.bytes, row, left_out, &mut buffer);
                match sets.iter_mut().find(|(other, _)| *other == left_out) {
                    Some((_, rows)) => {
                        rows.insert(buffer.clone());
                    }
                    None => sets.push((left_out, HashSet::from([buffer.clone()]))),
                }
            }
            sets.sort_by_key(|(left_out, _)| *left_out);
            Arc::new(sets)
        };
        self.sets.lock().entry(nulls).or_insert_with(make).clone()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::{Int32Array, StringViewArray};

    use super::*;

    fn row(number: Option<i32>, text: Option<&str>) -> Vec<ScalarValue> {
        vec![ScalarValue::Int32(number), ScalarValue::Utf8View(text.map(Into::into))]
    }

    #[test]
    fn rows_are_found_or_may_be() {
        let listed = AmongRows::new(&[row(Some(1), Some("a")), row(Some(2), None), row(Some(12), Some("b"))]).unwrap();
        let numbers: ArrayRef = Arc::new(Int32Array::from(vec![Some(1), Some(1), Some(2), Some(3), None, None, Some(12), None]));
        let texts = vec![Some("a"), Some("b"), Some("x"), Some("a"), Some("a"), Some("c"), None, None];
        let texts: ArrayRef = Arc::new(StringViewArray::from(texts));
        let found = listed.rows.have(&[numbers, texts]).unwrap();
        let expected = vec![Some(true), Some(false), None, Some(false), None, None, None, None];
        assert_eq!(found, BooleanArray::from(expected));
    }
}
