//! Lowers bound trees to DataFusion's plans and expressions.
//!
//! 1. A field's name is unique in its plan: a relation is `name#n`, and a computed field is `label#n`.
//! 2. Every cast is explicit. DataFusion's analyzer does not run.
//! 3. One record gives a signature its kernel: `kernels`.
//! 4. One rule gives a type's equality and sort key: `keys`.
//! 5. A `numeric` is a Decimal128 only where that gives PostgreSQL's value and scale: `numeric`.

pub(crate) mod definitions;
pub(crate) mod domain_checks;
pub(crate) mod environment;
pub(crate) mod expr;
pub(crate) mod files;
pub(crate) mod kernels;
pub(crate) mod keys;
pub(crate) mod numeric;
pub(crate) mod query;
pub(crate) mod row_expressions;
pub(crate) mod row_kernels;
pub(crate) mod shown_expressions;
mod sql_json;
pub(crate) mod user_functions;
pub(crate) mod value;

use std::sync::Arc;

use datafusion::execution::SessionState;
pub(crate) use quire_binder::Result;
use quire_error::sqlstate;
use quire_functions::functions::time_context_of;
use quire_types::Catalog;
pub(crate) use value::Value;

use crate::SqlError;
use crate::transaction::scope::ScopeCell;
use quire_values::TimeContext;

/// The state for lowering one bound query, or expressions over one row, to DataFusion's plans and expressions.
pub(crate) struct Lowering<'a> {
    pub(crate) state: &'a SessionState,
    pub(crate) cell: &'a ScopeCell,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) time_context: TimeContext<'a>,
    context: query::Context,
    /// The number of bound expression nodes that have been lowered so far.
    bound_nodes: usize,
}

impl<'a> Lowering<'a> {
    pub(crate) fn new(state: &'a SessionState, cell: &'a ScopeCell) -> Lowering<'a> {
        let time_context = time_context_of(state.config_options());
        Lowering { state, cell, catalog: cell.catalog(), time_context, context: query::Context::default(), bound_nodes: 0 }
    }
}

/// Returns the error 54001 for a statement whose plan would have too many copies of one of its parts.
fn too_many_copies(part: &str) -> SqlError {
    SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, format!("statement is too complex: its plan repeats {part} too often"))
        .with_hint("Store intermediate results in a temporary table.")
}
