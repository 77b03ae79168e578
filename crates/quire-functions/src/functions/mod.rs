//! Functions of our own: those of Postgres that the planner lacks and that depend on nothing but their arguments.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::bool_and_or::bool_and_udaf;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{AggregateUDF, ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use datafusion::prelude::SessionContext;

pub(crate) mod base;
pub use base::*;
mod casts;
pub use casts::*;
mod numbers;
pub use numbers::*;
pub(crate) mod comparison;
pub use comparison::*;
mod arrays;
pub use arrays::*;
mod rows;
pub use rows::*;
pub(crate) mod datetime;
pub use datetime::*;
pub(crate) mod text;
pub use text::*;
pub(crate) mod binary;
pub use binary::*;
pub(crate) mod json;
pub use json::*;
mod addresses;
mod aggregates;
pub use aggregates::*;
mod ranges;
pub use ranges::{MULTIRANGE_CONSTRUCTORS, RANGE_CONSTRUCTORS, range_constructor, range_key};
mod extensions;

mod geometry;
mod sets;
mod term_conditions;
pub use term_conditions::{Indexed, each_term, wanted_terms};
mod variadic;
pub use variadic::VARIADIC;

/// The release of Postgres that Quire is like, as `server_version` tells it.
pub const SERVER_VERSION: &str = "15.0";

/// What `version()` says.
pub fn version() -> String {
    format!("PostgreSQL {SERVER_VERSION} (Quire {})", env!("CARGO_PKG_VERSION"))
}

/// All of them. Those with a name that the planner knows take its place.
pub struct Functions {
    scalar: Vec<ScalarUDF>,
    aggregate: Vec<AggregateUDF>,
}

impl Default for Functions {
    fn default() -> Functions {
        let version = ScalarUDF::from(Constant::new("version", version()));
        let every = bool_and_udaf().as_ref().clone().with_aliases(["every"]);
        Functions {
            scalar: scalar_functions().into_iter().chain([version]).collect(),
            aggregate: aggregates::variance::udafs()
                .into_iter()
                .chain(aggregates::regression::udafs())
                .chain(aggregates::bits::aggregates())
                .chain([
                    every,
                    aggregates::array_agg::array_agg(),
                    aggregates::string_agg::string_agg(),
                    sum().as_ref().clone(),
                    first_value().as_ref().clone(),
                ])
                .collect(),
        }
    }
}

impl Functions {
    /// The scalar functions.
    pub fn scalar(&self) -> &[ScalarUDF] {
        &self.scalar
    }

    /// The aggregates.
    pub fn aggregate(&self) -> &[AggregateUDF] {
        &self.aggregate
    }

    /// Adds them to a state. For every state anew: one that is made from another has its functions in no order, and a function of the
    /// planner that has one of our names for an alias may have come back under it.
    pub fn register(&self, context: &SessionContext) {
        // What gives rows is called by another name where it gives an array.
        for name in ["generate_series", "range"] {
            context.deregister_udf(name);
        }
        for function in &self.scalar {
            context.register_udf(function.clone());
        }
        for function in &self.aggregate {
            context.register_udaf(function.clone());
        }
    }
}

/// All scalar functions.
fn scalar_functions() -> Vec<ScalarUDF> {
    let mut all = [
        casts::udfs(),
        numbers::udfs(),
        comparison::udfs(),
        arrays::udfs(),
        rows::udfs(),
        datetime::udfs(),
        text::udfs(),
        binary::udfs(),
        json::udfs(),
        addresses::udfs(),
        aggregates::udfs(),
        ranges::udfs(),
        geometry::udfs(),
        extensions::udfs(),
    ]
    .concat();
    all.extend(ranges::operators());
    all.extend([variadic::udf(), base::missing::udf()]);
    all.extend(sets::udfs());
    all
}

/// The scalar function with a name, if there is one. The functions are made once: that takes as long as planning a small query.
pub fn scalar_function(name: &str) -> Option<&'static Arc<ScalarUDF>> {
    static ALL: OnceLock<HashMap<String, Arc<ScalarUDF>>> = OnceLock::new();
    ALL.get_or_init(|| scalar_functions().into_iter().map(|f| (f.name().to_string(), Arc::new(f))).collect()).get(name)
}

/// A scalar function that the caller knows to exist.
pub fn registered(name: &str) -> Arc<ScalarUDF> {
    scalar_function(name).unwrap_or_else(|| unreachable!("{name} is one of our functions")).clone()
}

/// A call of a [`registered`] function.
pub fn operator_call(name: &str, args: Vec<Expr>) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(registered(name), args))
}

/// A function without arguments that always gives the same text.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Constant {
    name: &'static str,
    value: String,
    signature: Signature,
}

impl Constant {
    fn new(name: &'static str, value: String) -> Constant {
        Constant { name, value, signature: Signature::nullary(Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for Constant {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(ColumnarValue::Scalar(ScalarValue::Utf8(Some(self.value.clone()))))
    }
}
