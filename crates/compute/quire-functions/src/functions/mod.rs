//! PostgreSQL's functions that DataFusion lacks or computes differently, and that depend only on their arguments.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use datafusion::functions_aggregate::bool_and_or::bool_and_udaf;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{AggregateUDF, Expr, ScalarUDF};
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
pub use ranges::{MULTIRANGE_CONSTRUCTORS, RANGE_CONSTRUCTORS, RANGE_CONTAINS, RANGE_OVERLAPS, range_constructor, range_edges, range_key};
mod extensions;
pub(crate) mod vectors;

mod geometry;
mod server_values;
pub use server_values::{LSN_KEY, lsn_key};
mod sets;
mod term_conditions;
pub use term_conditions::{IndexedExpression, each_term, wanted_terms};
pub(crate) mod uuids;
mod variadic;
pub use variadic::VARIADIC;

/// All of Quire's scalar and aggregate functions. They replace DataFusion's functions of the same names.
pub struct Functions {
    scalar: Vec<ScalarUDF>,
    aggregate: Vec<AggregateUDF>,
}

impl Default for Functions {
    fn default() -> Functions {
        let every = bool_and_udaf().as_ref().clone().with_aliases(["every"]);
        Functions {
            scalar: scalar_functions(),
            aggregate: aggregates::variance::udafs()
                .into_iter()
                .chain(aggregates::regression::udafs())
                .chain(aggregates::bits::aggregates())
                .chain(vectors::udafs())
                .chain([
                    every,
                    aggregates::approximate_quantile::udaf(),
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
    pub fn scalar(&self) -> &[ScalarUDF] {
        &self.scalar
    }

    /// Returns the aggregate functions.
    pub fn aggregate(&self) -> &[AggregateUDF] {
        &self.aggregate
    }

    /// Registers the functions in a DataFusion session. Every new session state needs this again: a state that is copied from another
    /// registers its functions in arbitrary order, so a DataFusion function that has one of our names as an alias may have replaced ours.
    pub fn register(&self, context: &SessionContext) {
        // The array-valued variants of these set-returning functions have other names.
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

/// Builds all of Quire's scalar functions.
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
        uuids::udfs(),
        json::udfs(),
        addresses::udfs(),
        aggregates::udfs(),
        ranges::udfs(),
        geometry::udfs(),
        server_values::udfs(),
        extensions::udfs(),
        vectors::udfs(),
    ]
    .concat();
    all.extend(ranges::operators());
    all.extend([variadic::udf(), base::missing::udf()]);
    all.extend(sets::udfs());
    all
}

/// Looks up a scalar function by name. The functions are built only once, because that takes as long as planning a small query.
pub fn scalar_function(name: &str) -> Option<&'static Arc<ScalarUDF>> {
    static ALL: OnceLock<HashMap<String, Arc<ScalarUDF>>> = OnceLock::new();
    ALL.get_or_init(|| scalar_functions().into_iter().map(|f| (f.name().to_string(), Arc::new(f))).collect()).get(name)
}

/// Returns the scalar function with this name. Panics if there is none.
pub fn registered(name: &str) -> Arc<ScalarUDF> {
    scalar_function(name).unwrap_or_else(|| unreachable!("{name} is one of our functions")).clone()
}

/// Builds an expression that calls the [`registered`] function `name`.
pub fn operator_call(name: &str, args: Vec<Expr>) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(registered(name), args))
}
