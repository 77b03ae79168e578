//! Hypothetical-set aggregates such as `rank(3) WITHIN GROUP (ORDER BY x)`: the rank that a row would have among the rows of a group.
//!
//! The first argument is the array of the group's sort keys, as structs. Three arguments follow for each key: its value in the hypothetical
//! row, whether it descends, and whether NULLs come first.

use arrow::array::{Array, AsArray};
use arrow::compute::SortOptions;
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;

use crate::functions::base::column_builders::{float8s, int8s};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, variadic};

pub(super) fn udfs() -> [ScalarUDF; 4] {
    let udf = |name, gives, run| Function::udf(name, vec![variadic(&[Kind::Array, Kind::Any], ResultType::Is(gives), run)]);
    [
        udf("quire_rank", Kind::Int8, |call| int8s(counts(call, false)?.iter().map(|rows| Ok(Some(rows.before as i64 + 1))))),
        udf("quire_dense_rank", Kind::Int8, |call| int8s(counts(call, true)?.iter().map(|rows| Ok(Some(rows.before as i64 + 1))))),
        udf("quire_percent_rank", Kind::Float8, |call| {
            float8s(counts(call, false)?.iter().map(|rows| Ok(Some(rows.before as f64 / rows.all.max(1) as f64))))
        }),
        udf("quire_cume_dist", Kind::Float8, |call| {
            float8s(counts(call, false)?.iter().map(|rows| Ok(Some((rows.before + rows.peers + 1) as f64 / (rows.all + 1) as f64))))
        }),
    ]
}

/// How many rows of a group sort before the hypothetical row of an aggregate such as `rank(…) WITHIN GROUP`, how many tie with it, and how
/// many there are.
struct Counts {
    before: usize,
    peers: usize,
    all: usize,
}

fn counts(call: &Call, is_dense: bool) -> Result<Vec<Counts>> {
    let (groups, keys) = (call.arrays[0].as_list::<i32>(), call.arrays[1..].as_chunks::<3>().0);
    let fields = keys.iter().map(|[value, descending, nulls_first]| {
        let [descending, nulls_first] = [descending, nulls_first].map(|flag| flag.as_boolean().true_count() > 0);
        SortField::new_with_options(value.data_type().clone(), SortOptions { descending, nulls_first })
    });
    let converter = RowConverter::new(fields.collect())?;
    let hypothetical = converter.convert_columns(&keys.iter().map(|key| key[0].clone()).collect::<Vec<_>>())?;
    let gathered = converter.convert_columns(groups.values().as_struct().columns())?;
    call.room.take(gathered.size()).map_err(sql_error)?;
    let mut counts = vec![];
    for group in call.each_row() {
        let (group, offsets) = (group?, groups.value_offsets());
        let places = if groups.is_null(group) { 0..0 } else { offsets[group] as usize..offsets[group + 1] as usize };
        let (mut rows, sought) = (places.map(|place| gathered.row(place)).collect::<Vec<_>>(), hypothetical.row(group));
        if is_dense {
            rows.sort_unstable();
            rows.dedup();
        }
        let (before, peers) = (rows.iter().filter(|row| **row < sought).count(), rows.iter().filter(|row| **row == sought).count());
        counts.push(Counts { before, peers, all: rows.len() });
    }
    Ok(counts)
}
