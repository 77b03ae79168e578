//! `quire_bm25_weights` in DataFusion's plans. It is stable, so the optimizer folds a call with a constant query, and other nodes get the
//! weights. Any other call is tied to its statement then, because a cursor computes its rows while later statements run.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, new_null_array};
use arrow::compute::interleave;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use datafusion::prelude::SessionContext;
use futures::FutureExt;
use quire_functions::functions::sql_error;
use quire_types::{SqlType, TableId};

use crate::SqlError;
use crate::pg_catalog::functions::udf::{argument, read_as, text_of, wait_until_cancelled, wrong_argument};
use crate::planner::indexes::text_weights::Weigher;
use crate::transaction::scope::ScopeCell;

const NAME: &str = "quire_bm25_weights";

#[derive(Clone)]
struct WeightsUdf {
    cell: Arc<ScopeCell>,
    /// The statement that a call is tied to; `None` for whichever is current.
    weigher: Option<Arc<Weigher>>,
    signature: Signature,
}

pub(super) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let signature = Signature::variadic_any(Volatility::Stable);
    context.register_udf(ScalarUDF::from(WeightsUdf { cell: cell.clone(), weigher: None, signature }));
}

impl WeightsUdf {
    fn weights(&self, args: &[ArrayRef]) -> Result<ArrayRef, SqlError> {
        let weigher = self.weigher.clone().unwrap_or_else(|| Arc::new(Weigher::of(&self.cell)));
        let tables = read_as(argument(args, 0)?, SqlType::Int8)?;
        let ordinals = read_as(argument(args, 1)?, SqlType::Int8)?;
        let queries = text_of(argument(args, 2)?)?;
        let mut found = vec![new_null_array(&DataType::BinaryView, 1)];
        let mut places = Vec::with_capacity(queries.len());
        let mut last = None;
        for (row, query) in queries.as_string::<i32>().iter().enumerate() {
            let Some(((table, ordinal), query)) = number_at(&tables, row).zip(number_at(&ordinals, row)).zip(query) else {
                places.push((0, 0));
                continue;
            };
            if last != Some((table, ordinal, query)) {
                found.push(wait_until_cancelled(weigher.weights(&self.cell, TableId(table), ordinal, query).boxed())??);
                last = Some((table, ordinal, query));
            }
            places.push((found.len() - 1, 0));
        }
        // Rows with the same query share the bytes of its weights.
        let found: Vec<&dyn Array> = found.iter().map(|weights| weights.as_ref()).collect();
        interleave(&found, &places).map_err(wrong_argument)
    }
}

fn number_at(numbers: &ArrayRef, row: usize) -> Option<u32> {
    if numbers.is_null(row) { None } else { u32::try_from(numbers.as_primitive::<Int64Type>().value(row)).ok() }
}

impl ScalarUDFImpl for WeightsUdf {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::BinaryView)
    }

    fn simplify(&self, args: Vec<Expr>, _: &SimplifyContext) -> Result<ExprSimplifyResult> {
        if self.weigher.is_some() {
            return Ok(ExprSimplifyResult::Original(args));
        }
        let tied = WeightsUdf { weigher: Some(Arc::new(Weigher::of(&self.cell))), ..self.clone() };
        Ok(ExprSimplifyResult::Simplified(ScalarUDF::from(tied).call(args)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = args.args.iter().map(|arg| arg.to_array(args.number_rows)).collect::<Result<Vec<_>>>()?;
        self.weights(&arrays).map(ColumnarValue::Array).map_err(sql_error)
    }
}

impl fmt::Debug for WeightsUdf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NAME)
    }
}

/// The calls in one plan belong to one statement.
impl PartialEq for WeightsUdf {
    fn eq(&self, other: &WeightsUdf) -> bool {
        self.weigher.is_some() == other.weigher.is_some()
    }
}

impl Eq for WeightsUdf {}

impl Hash for WeightsUdf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.weigher.is_some().hash(state);
    }
}
