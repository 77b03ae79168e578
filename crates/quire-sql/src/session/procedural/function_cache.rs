//! A session's cache of parsed PL/pgSQL functions.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::AccessExpr;
use quire_binder::Type;
use quire_types::{Catalog, FunctionDef, FunctionId};

use crate::session::prepared::Repeated;
use crate::session::procedural::compiled::Compiled;
use crate::syntax::parse::Parsed;

/// What a session keeps of its functions.
#[derive(Default)]
pub(crate) struct Procedural {
    /// Cursors that have got a name by themselves.
    pub(crate) portals: u32,
    /// Transactions that functions have ended.
    pub(crate) ended: u64,
    /// Calls under way.
    pub(crate) depth: usize,
    /// The function under way may end the transaction.
    pub(crate) may_commit: bool,
    /// The block is that of a statement, and ends with it however that ends.
    pub(crate) owns_block: bool,
    /// By the value's type, the variable's type, and the part that is assigned to.
    pub(crate) assignments: HashMap<(Type, Type, Vec<AccessExpr>), Arc<Compiled>>,
    /// Functions as they were read.
    pub(crate) read: ReadFunctions,
    pub(crate) bodies: ReadBodies,
}

/// Functions that a session has read, as they were defined then.
pub(crate) type ReadFunctions = HashMap<FunctionId, (Arc<FunctionDef>, Arc<Catalog>, Arc<quire_plpgsql::Function>)>;

/// Functions in SQL that a session has read, as they were defined then.
pub(crate) type ReadBodies = HashMap<FunctionId, Arc<ReadBody>>;

pub(crate) struct ReadBody {
    pub(crate) function: Arc<FunctionDef>,
    pub(crate) statements: Vec<(Arc<Parsed>, Repeated)>,
}
