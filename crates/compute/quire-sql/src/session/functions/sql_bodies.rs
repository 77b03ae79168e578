//! A session's cache of the parsed bodies of SQL functions.

use std::collections::HashMap;
use std::sync::Arc;

use quire_binder::FunctionArguments;
use quire_syntax::parse::TextSource;
use quire_types::{FunctionDef, FunctionId};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::planner::function_bodies::statements_of;
use crate::planner::parameters::{Parameters, StatementOrigin, is_anonymous};
use crate::session::prepared::ReusableStatement;
use crate::transaction::scope::ScopeCell;

/// The maximum number of SQL functions whose bodies a session caches. Only a session that keeps defining functions reaches it, and the
/// cache is then cleared.
const FUNCTIONS_MAX: usize = 1024;
/// The maximum number of cached bodies of one SQL function: for different argument types and collations, and for replaced definitions.
const BODIES_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct SqlBodies(HashMap<FunctionId, Vec<Body>, foldhash::fast::RandomState>);

struct Body {
    function: Arc<FunctionDef>,
    statements: Arc<[ReusableStatement]>,
}

impl SqlBodies {
    /// Returns the parsed statements of a SQL function for a call with these arguments, from the cache if possible.
    pub(crate) fn of(
        &mut self,
        function: &Arc<FunctionDef>,
        arguments: &[RowValue],
        cell: &ScopeCell,
    ) -> Result<Arc<[ReusableStatement]>, SqlError> {
        let is_same = |body: &&Body| Arc::ptr_eq(&body.function, function) || body.function == *function;
        if let Some(known) = self.0.get(&function.id).and_then(|bodies| bodies.iter().find(is_same)) {
            return Ok(known.statements.clone());
        }
        let mut parameters = Parameters::new(FunctionArguments(function).types(), vec![], StatementOrigin::Function(function.clone()));
        parameters.collations = (0..parameters.types.len()).filter_map(|place| Some((place, function.call_collation.clone()?))).collect();
        // The next call's anonymous rows may have other fields.
        if parameters.types.iter().any(|ty| is_anonymous(*ty)) {
            return read(function, cell, &parameters.with_values(arguments, &cell.catalog())?);
        }
        if self.0.len() >= FUNCTIONS_MAX {
            self.0.clear();
        }
        let (statements, bodies) = (read(function, cell, &parameters)?, self.0.entry(function.id).or_default());
        bodies.truncate(BODIES_MAX - 1);
        bodies.insert(0, Body { function: function.clone(), statements: statements.clone() });
        Ok(statements)
    }
}

fn read(function: &FunctionDef, cell: &ScopeCell, parameters: &Parameters) -> Result<Arc<[ReusableStatement]>, SqlError> {
    let statements = statements_of(function, &cell.catalog(), TextSource::Stored)?;
    Ok(statements.into_iter().map(|parsed| ReusableStatement::new(Arc::new(parsed), parameters.clone())).collect())
}
