//! The window function of ASOF joins, which gives each row the value of the last right row of its partition so far. quire-optimizer
//! `as_of_joins` shows the plan.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, new_null_array};
use arrow::compute::interleave;
use arrow::datatypes::{FieldRef, Int16Type};
use datafusion::common::Result;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl};
use quire_optimizer::{CARRIED, RIGHT_SIDE};

use super::backlog::Backlog;
use super::frames::RowPosition;
use crate::sort::unshared;

/// The array of `interleave` that holds NULL, and the one that holds the value carried over from earlier rows.
const NO_VALUE: usize = 0;
const EARLIER_VALUE: usize = 1;
const OWN_VALUES: usize = 2;

/// Returns the window function [`CARRIED`].
pub fn carried() -> Arc<WindowUDF> {
    Arc::new(WindowUDF::new_from_impl(CarriedFunction(Signature::any(2, Volatility::Immutable))))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct CarriedFunction(Signature);

impl WindowUDFImpl for CarriedFunction {
    fn name(&self) -> &str {
        CARRIED
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn partition_evaluator(&self, _: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(Carried::default()))
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(args.input_fields()[0].as_ref().clone().with_name(args.name()).with_nullable(true)))
    }
}

/// What the function keeps from one batch to the next.
#[derive(Debug, Default)]
pub(crate) struct Carried {
    /// The result of the last row, as an array of one value.
    last: Option<ArrayRef>,
}

impl Carried {
    /// Computes the function for the rows in `places`, which lie in one batch of `arguments`.
    pub(super) fn evaluate(&mut self, places: &[RowPosition], arguments: &mut Backlog) -> Result<ArrayRef> {
        let first = places[0].row;
        let end = first + places.len();
        let batch = arguments.first_of(first..end)?;
        arguments.release_before(end, None);
        self.carry(batch.columns(), &|row| places[row].row == places[row].partition.start)
    }

    /// Computes the function for the next rows, from their values and sides.
    pub(crate) fn carry(&mut self, arguments: &[ArrayRef], begins_partition: &impl Fn(usize) -> bool) -> Result<ArrayRef> {
        let values = &arguments[0];
        let sides = arguments[1].as_primitive::<Int16Type>();
        let mut pick = (EARLIER_VALUE, 0);
        let mut picks = Vec::with_capacity(values.len());
        for (row, side) in sides.values().iter().enumerate() {
            if *side == RIGHT_SIDE {
                pick = (OWN_VALUES, row);
            } else if begins_partition(row) {
                pick = (NO_VALUE, 0);
            }
            picks.push(pick);
        }
        let null = new_null_array(values.data_type(), 1);
        let sources = [null.as_ref(), self.last.as_ref().unwrap_or(&null).as_ref(), values.as_ref()];
        let results = interleave(&sources, &picks)?;
        // The kept value must not hold the texts of its batch, and through them those of all earlier batches.
        let last = RecordBatch::try_from_iter([("last", interleave(&sources, &[pick])?)])?;
        self.last = Some(unshared(last)?.column(0).clone());
        Ok(results)
    }
}

/// DataFusion's operator evaluates the function if Quire's cannot run in its place.
impl PartitionEvaluator for Carried {
    fn evaluate_all(&mut self, arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
        self.carry(arguments, &|row| row == 0)
    }
}
