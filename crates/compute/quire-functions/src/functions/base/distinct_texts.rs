//! Runs a costly function once for each distinct text of a batch, where its other arguments are constants.

use arrow::array::{Array, AsArray, StringViewArray, UInt32Array};
use arrow::compute::take;
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};
use foldhash::{HashMap, HashMapExt};
use quire_types::bytes_of;

use super::column_builders::check_cancelled;
use super::native::sql_error;
use super::result_limits::CallMemory;

/// How many rows lie between checks of the share of repeated texts, when a costly function is computed once per distinct text. Smaller
/// batches are not deduplicated. A column without repeats has a sixteenth of a full batch hashed in vain, and a column of a thousand values
/// shows enough repeats.
const SAMPLE_ROWS: usize = 512;
/// A costly function's text argument is deduplicated only while at least one in this many rows is a repeat: a lookup takes about this
/// fraction of the function's time.
const ROWS_PER_REPEAT_MAX: usize = 8;

/// Calls `run` on the distinct texts of the only non-constant argument, and expands the results to all rows. The texts keep the order of
/// their first rows, so the first error is the same.
pub(crate) fn once_for_each(
    mut args: ScalarFunctionArgs,
    run: &dyn Fn(&ScalarFunctionArgs) -> Result<ColumnarValue>,
) -> Result<ColumnarValue> {
    let Some((position, texts)) = only_column(&args) else { return run(&args) };
    let Some(Distinct { first_rows, codes }) = distinct(texts)? else { return run(&args) };
    let values = take(texts, &first_rows, None)?;
    args.number_rows = values.len();
    args.args[position] = ColumnarValue::Array(values);
    let results = run(&args)?.into_array(args.number_rows)?;
    let column = take(&results, &codes, None)?;
    // Equal rows share their bytes here, but a later operator may copy each row.
    CallMemory::of(&args.config_options).fits(bytes_of(&column)).map_err(sql_error)?;
    Ok(ColumnarValue::Array(column))
}

/// Returns the position and values of the only non-constant argument, if it is a text column with enough rows to deduplicate.
fn only_column(args: &ScalarFunctionArgs) -> Option<(usize, &StringViewArray)> {
    if args.number_rows < SAMPLE_ROWS {
        return None;
    }
    let mut columns = args.args.iter().enumerate().filter(|(_, value)| matches!(value, ColumnarValue::Array(_)));
    match (columns.next(), columns.next()) {
        (Some((position, ColumnarValue::Array(column))), None) => Some((position, column.as_string_view_opt()?)),
        _ => None,
    }
}

/// A dictionary encoding of a column, in which NULL is a value.
struct Distinct {
    first_rows: UInt32Array,
    /// The dictionary code of each row: the index of its value among the column's distinct values.
    codes: UInt32Array,
}

/// Dictionary-encodes a text column; `None` if too few texts repeat.
fn distinct(texts: &StringViewArray) -> Result<Option<Distinct>> {
    let mut known: HashMap<Option<&str>, u32> = HashMap::with_capacity(SAMPLE_ROWS);
    let mut first_rows: Vec<u32> = vec![];
    let mut codes: Vec<u32> = Vec::with_capacity(texts.len());
    for (row, text) in texts.iter().enumerate() {
        check_cancelled(row)?;
        if row.is_multiple_of(SAMPLE_ROWS) && row - first_rows.len() < row / ROWS_PER_REPEAT_MAX {
            return Ok(None);
        }
        if row == SAMPLE_ROWS {
            // A table that grows hashes its texts again.
            known.reserve((texts.len() - row) * first_rows.len() / row);
        }
        let next = first_rows.len() as u32;
        let code = *known.entry(text).or_insert(next);
        if code == next {
            first_rows.push(row as u32);
        }
        codes.push(code);
    }
    Ok(Some(Distinct { first_rows: first_rows.into(), codes: codes.into() }))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, StringViewArray};
    use arrow::datatypes::{DataType, Field};
    use datafusion::common::ScalarValue;
    use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};

    use super::once_for_each;

    #[test]
    fn a_function_sees_each_text_once_if_texts_repeat_and_nothing_else_varies() {
        for (rows, values, is_constant, seen) in [(2000, 7, true, 7), (2000, 7, false, 2000), (2000, 1500, true, 2000), (100, 7, true, 100)]
        {
            let text =
                |row: usize| Some(row % values).filter(|value| *value != 3).map(|value| value.to_string().repeat(value % 5 * 5 + 1) + ".");
            let texts: ArrayRef = Arc::new((0..rows).map(text).collect::<StringViewArray>());
            let column = ColumnarValue::Array(texts.clone());
            let other = if is_constant { ColumnarValue::Scalar(ScalarValue::Utf8View(None)) } else { column.clone() };
            let field = Arc::new(Field::new("", DataType::Utf8View, true));
            let args = ScalarFunctionArgs {
                args: vec![other, column],
                arg_fields: vec![field.clone(), field.clone()],
                number_rows: rows,
                return_field: field,
                config_options: Arc::default(),
            };
            let result = once_for_each(args, &|args| {
                assert_eq!(args.number_rows, seen);
                Ok(args.args[1].clone())
            });
            assert_eq!(&result.and_then(|result| result.into_array(rows)).expect("a column"), &texts);
        }
    }
}
