//! `pg_get_keywords()`: the library's list, which is that of a later PostgreSQL, as version 15 has it.

use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray};
use arrow::compute::{cast, concat_batches, filter_record_batch};
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, TableFunctionImpl, TableProvider};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Expr;

use crate::postgres::fixed_rows::library_tables;

/// Keywords that came later.
const LATER: &str = "absent conditional empty enforced error format indent json json_array json_arrayagg json_exists json_object \
    json_objectagg json_query json_scalar json_serialize json_table json_value keep keys merge_action nested objects omit path period plan \
    quotes scalar source string system_user target unconditional virtual";
/// The one that has gone since.
const RECHECK: [&str; 5] = ["recheck", "U", "true", "unreserved", "can be bare label"];

/// The function.
#[derive(Debug)]
pub(crate) struct Keywords;

impl TableFunctionImpl for Keywords {
    fn call(&self, _: &[Expr]) -> Result<Arc<dyn TableProvider>> {
        let table = &library_tables()?.pg_get_keywords;
        let schema = table.schema();
        let all = concat_batches(&schema, table.data())?;
        let words = cast(all.column(0), &DataType::Utf8)?;
        let is_kept = |word: Option<&str>| Some(!LATER.split_whitespace().any(|later| Some(later) == word));
        let kept = filter_record_batch(&all, &words.as_string::<i32>().iter().map(is_kept).collect::<BooleanArray>())?;
        let recheck =
            RECHECK.iter().zip(schema.fields()).map(|(value, field)| ScalarValue::from(*value).cast_to(field.data_type())?.to_array());
        let recheck = RecordBatch::try_new(schema.clone(), recheck.collect::<Result<_>>()?)?;
        Ok(Arc::new(MemTable::try_new(schema, vec![vec![kept, recheck]])?))
    }
}
