//! Aggregates that users define: `array_agg` gathers what they are given, and their functions fold these lists.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray, UInt32Array, new_null_array};
use arrow::compute::{interleave, take};
use arrow::datatypes::{DataType, Field, FieldRef};
use quire_types::{ColumnDef, ColumnId, FunctionDef, FunctionKind, FunctionType, SqlType, UserFunctions};

use crate::names::user_function::FunctionCall;
use crate::{SqlError, values};

/// How an aggregate comes to its value.
#[derive(Debug)]
pub(crate) struct Folding {
    pub(crate) transition: Arc<FunctionDef>,
    finish: Option<Arc<FunctionDef>>,
    pub(crate) state: FunctionType,
    initial: Option<String>,
}

fn internal(error: arrow::error::ArrowError) -> SqlError {
    SqlError::internal(error.to_string())
}

fn picked(array: &dyn Array, rows: impl Iterator<Item = usize>) -> Result<ArrayRef, SqlError> {
    take(array, &UInt32Array::from_iter_values(rows.map(|row| row as u32)), None).map_err(internal)
}

impl Folding {
    /// Of an aggregate.
    pub(crate) fn of(function: &FunctionDef, functions: &UserFunctions) -> Option<Folding> {
        let FunctionKind::Aggregate(aggregate) = &function.kind else { return None };
        Some(Folding {
            transition: functions.get(aggregate.transition)?.clone(),
            finish: aggregate.finish.and_then(|finish| functions.get(finish)).cloned(),
            state: aggregate.state,
            initial: aggregate.initial.clone(),
        })
    }

    fn start(&self, state: SqlType, rows: usize, home: &values::Home<'_>) -> Result<ArrayRef, SqlError> {
        let Some(initial) = &self.initial else { return Ok(new_null_array(&state.arrow(), rows)) };
        let text: ArrayRef = Arc::new(StringArray::from(vec![initial.as_str(); rows]));
        let column = ColumnDef::new(ColumnId(0), "state", state);
        Ok(values::coerce(text, &Field::new("state", DataType::Utf8, true), &column, "", home)?)
    }

    /// The value of each row's lists, one for each argument. All rows take their next items at once. `ty` is what the state is in this call.
    pub(crate) fn fold(
        &self,
        lists: &[ArrayRef],
        (ty, finished): (SqlType, &FieldRef),
        rows: usize,
        home: &values::Home<'_>,
        run: impl Fn(FunctionCall) -> Result<ArrayRef, SqlError>,
    ) -> Result<ArrayRef, SqlError> {
        let lists: Vec<&ListArray> = lists.iter().map(|list| list.as_list::<i32>()).collect();
        let length = |row: usize| lists.iter().map(|list| if list.is_null(row) { 0 } else { list.value_length(row) }).max().unwrap_or(0);
        let gives = Arc::new(ty.field(&self.transition.name, true));
        let is_strict = self.transition.is_strict;
        let mut state = self.start(ty, rows, home)?;
        for at in 0..(0..rows).map(length).max().unwrap_or(0) {
            let place = |list: &ListArray, row: usize| (list.value_offsets()[row] + at) as usize;
            // A strict function sees no NULL, and where there is no state yet the first item is it.
            let counts =
                |row: &usize| length(*row) > at && !(is_strict && lists.iter().any(|list| list.values().is_null(place(list, *row))));
            let (begin, go_on): (Vec<usize>, Vec<usize>) = (0..rows).filter(counts).partition(|row| is_strict && state.is_null(*row));
            let mut next: Vec<(usize, usize)> = (0..rows).map(|row| (0, row)).collect();
            let mut sources = vec![state.clone()];
            let mut put = |changed: &[usize], made: ArrayRef| {
                changed.iter().enumerate().for_each(|(at, row)| next[*row] = (sources.len(), at));
                sources.push(made);
            };
            if let (false, Some(list)) = (begin.is_empty(), lists.first()) {
                let first = picked(list.values(), begin.iter().map(|row| place(list, *row)))?;
                put(&begin, arrow::compute::cast(&first, &ty.arrow()).map_err(internal)?);
            }
            if !go_on.is_empty() {
                let mut arguments = vec![picked(&state, go_on.iter().copied())?];
                for list in &lists {
                    arguments.push(picked(list.values(), go_on.iter().map(|row| place(list, *row)))?);
                }
                let call = FunctionCall { function: self.transition.clone(), arguments, gives: gives.clone(), rows: go_on.len() };
                put(&go_on, run(call)?);
            }
            let sources: Vec<&dyn Array> = sources.iter().map(AsRef::as_ref).collect();
            state = interleave(&sources, &next).map_err(internal)?;
        }
        let Some(finish) = &self.finish else { return Ok(state) };
        run(FunctionCall { function: finish.clone(), arguments: vec![state], gives: finished.clone(), rows })
    }
}
