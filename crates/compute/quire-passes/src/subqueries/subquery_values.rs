//! The sorted values of an IN subquery that is the same for all rows and has not become a join, as in `x NOT IN (SELECT …) OR …`.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, make_comparator, new_empty_array};
use arrow::compute::{SortOptions, cast, sort_to_indices};
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::TryStreamExt;
use quire_operators::task_context::task_context;
use quire_types::{bytes_of, concatenated};

pub(crate) struct SubqueryValues {
    values: ArrayRef,
    /// The indices of an IN subquery's non-null values, in ascending order of value.
    ascending: Vec<u32>,
    _memory: MemoryReservation,
}

impl SubqueryValues {
    /// Runs an IN subquery, casts its values to the type of `sought`, and sorts them.
    pub(crate) async fn of(subquery: Arc<dyn ExecutionPlan>, sought: &ArrayRef, session: &SessionState) -> Result<SubqueryValues> {
        let memory = MemoryConsumer::new("values of a subquery").register(&session.runtime_env().memory_pool);
        let mut parts = vec![new_empty_array(sought.data_type())];
        let mut rows = execute_stream(subquery, task_context(session))?;
        while let Some(batch) = rows.try_next().await? {
            let values = cast(batch.column(0), sought.data_type())?;
            // Allow for the copies made by concatenating and sorting.
            memory.try_grow(3 * bytes_of(&values) + 2 * size_of::<u32>() * values.len())?;
            parts.push(values);
        }
        let values = concatenated(&parts)?;
        let nulls = values.logical_null_count();
        let ascending = match values.len() - nulls {
            0 => vec![],
            _ if values.data_type().is_nested() => by_comparisons(&values)?,
            _ => sort_to_indices(&values, None, None)?.values()[nulls..].to_vec(),
        };
        Ok(SubqueryValues { values, ascending, _memory: memory })
    }

    /// Evaluates IN, or NOT IN if `negated`, for each value of `sought` against the subquery's values.
    pub(crate) fn have(&self, sought: &ArrayRef, negated: bool) -> Result<BooleanArray> {
        if self.ascending.is_empty() {
            return Ok(BooleanArray::from(vec![self.values.is_empty().then_some(negated); sought.len()]));
        }

        let (compare, nulls) = (make_comparator(&self.values, sought, SortOptions::default())?, sought.logical_nulls());
        let answer = |row: usize| match self.ascending.binary_search_by(|at| compare(*at as usize, row)) {
            _ if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) => None,
            Ok(_) => Some(!negated),
            Err(_) => (self.ascending.len() == self.values.len()).then_some(negated),
        };
        Ok((0..sought.len()).map(answer).collect())
    }
}

/// Returns the sorted indices of the non-null values, using a comparator, since Arrow cannot sort structs.
fn by_comparisons(values: &ArrayRef) -> Result<Vec<u32>> {
    let compare = make_comparator(values, values, SortOptions::default())?;
    let mut places: Vec<u32> = (0..values.len()).filter(|at| values.is_valid(*at)).map(|at| at as u32).collect();
    places.sort_unstable_by(|one, other| compare(*one as usize, *other as usize));
    Ok(places)
}
