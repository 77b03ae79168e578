//! Computes a user-defined aggregate by folding lists of arguments with its functions.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array, new_null_array};
use arrow::compute::{cast, interleave, take};
use arrow::datatypes::FieldRef;
use quire_binder::{Binder, Environment, Options, Type};
use quire_types::{Collation, FunctionBody, FunctionDef, FunctionKind, SqlType};
use quire_values::{TimeContext, parse_text};

use crate::SqlError;
use crate::base::wire_values::as_stored;
use crate::names::functions::{instantiated, value_type};
use crate::names::user_function::{Calls, FunctionCall, internal};

/// The transition and final functions of a user-defined aggregate, with the types of one call.
pub(crate) struct Fold {
    pub(crate) transition: Arc<FunctionDef>,
    finish: Option<Arc<FunctionDef>>,
    state: SqlType,
    initial: Option<String>,
    /// Whether each collected input of a user-defined aggregate is a composite value that begins with the arguments. Otherwise the input is
    /// the only argument.
    gathers_rows: bool,
}

fn picked(array: &dyn Array, rows: impl Iterator<Item = usize>) -> Result<ArrayRef, SqlError> {
    take(array, &UInt32Array::from_iter_values(rows.map(|row| row as u32)), None).map_err(internal)
}

impl Fold {
    pub(crate) fn of(
        function: &FunctionDef,
        (args, collation): (&[Type], Option<&Collation>),
        result: Type,
        gathers_rows: bool,
        env: &dyn Environment,
    ) -> Option<Fold> {
        let FunctionKind::Aggregate(aggregate) = &function.kind else { return None };
        let declared: Vec<Type> = function.given().map(|argument| Type::of_function(argument.ty)).collect();
        let (binder, catalog) = (Binder::new(env, Options::default(), vec![]), env.catalog());
        let state = binder.actual_type(Type::of_function(aggregate.state), args, &declared).ok()?.plain();
        let instance = |id, args: &[Type], result| {
            let function = catalog.functions.get(id)?;
            let collation = collation.filter(|_| matches!(function.body, FunctionBody::Text(_)));
            Some(instantiated(function, (args, collation), (result, &[]), catalog))
        };
        Some(Fold {
            transition: instance(aggregate.transition, &[&[state], args].concat(), state)?,
            finish: aggregate.finish.and_then(|finish| instance(finish, &[state], result)),
            state: state.sql_type(catalog)?,
            initial: aggregate.initial.clone(),
            gathers_rows,
        })
    }

    /// Computes the aggregate's value for each list of inputs. Each call of the transition function advances all lists by one item.
    pub(crate) fn run(
        &self,
        lists: &ArrayRef,
        result: &FieldRef,
        time_context: &TimeContext<'_>,
        calls: &Calls,
    ) -> Result<ArrayRef, SqlError> {
        let (rows, lists) = (lists.len(), lists.as_list::<i32>());
        let items = if self.gathers_rows { lists.values().as_struct().columns() } else { std::slice::from_ref(lists.values()) };
        let items = items
            .iter()
            .zip(self.transition.given().skip(1))
            .map(|(items, declared)| as_stored(items, value_type(declared.ty), time_context));
        let items = items.collect::<Result<Vec<_>, _>>()?;
        let length = |row: usize| if lists.is_null(row) { 0 } else { lists.value_length(row) };
        let (gives, is_strict) = (Arc::new(self.state.field("state", true)), self.transition.is_strict);
        let mut state = match &self.initial {
            Some(initial) => picked(&parse_text(self.state, initial, time_context)?, std::iter::repeat_n(0, rows))?,
            None => new_null_array(&self.state.arrow(), rows),
        };
        for at in 0..(0..rows).map(length).max().unwrap_or(0) {
            let place = |row: &usize| (lists.value_offsets()[*row] + at) as usize;
            // A strict function sees no NULL, and the first item becomes the state if there is none yet.
            let counts = |row: &usize| length(*row) > at && !(is_strict && items.iter().any(|items| items.is_null(place(row))));
            let (begin, go_on): (Vec<usize>, Vec<usize>) = (0..rows).filter(counts).partition(|row| is_strict && state.is_null(*row));
            let mut next: Vec<(usize, usize)> = (0..rows).map(|row| (0, row)).collect();
            let mut sources = vec![state.clone()];
            let mut put = |changed: &[usize], made: ArrayRef| {
                changed.iter().enumerate().for_each(|(at, row)| next[*row] = (sources.len(), at));
                sources.push(made);
            };
            if let (false, Some(items)) = (begin.is_empty(), items.first()) {
                put(&begin, cast(&picked(items, begin.iter().map(place))?, &self.state.arrow()).map_err(internal)?);
            }
            let arguments = items.iter().map(|items| picked(items, go_on.iter().map(place)));
            let arguments = [picked(&state, go_on.iter().copied())].into_iter().chain(arguments).collect::<Result<_, _>>()?;
            put(&go_on, calls.run(FunctionCall { function: self.transition.clone(), arguments, gives: gives.clone(), rows: go_on.len() })?);
            state = interleave(&sources.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>(), &next).map_err(internal)?;
        }
        let Some(finish) = &self.finish else { return Ok(state) };
        calls.run(FunctionCall { function: finish.clone(), arguments: vec![state], gives: result.clone(), rows })
    }
}
