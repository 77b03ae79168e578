//! A session's PL/pgSQL state: cached functions with their prepared SQL, and the calls in progress.

use std::sync::Arc;

use foldhash::HashMap;
use quire_plpgsql::{Error, Function, RowType};
use quire_types::{Catalog, FunctionDef, FunctionId, TableId, TypeId};
use tokio::time::Instant;

use crate::SqlError;
use crate::session::connection::Session;
use crate::session::procedural::assignments::Target;
use crate::session::procedural::functions::read;
use crate::session::procedural::sql_text::Text;
use crate::session::procedural::types::row_type;
use crate::session::procedural::variants::Variants;
use crate::session::text_cache::TextCache;

/// The maximum number of PL/pgSQL functions that a session caches, more than an application calls. The cache is cleared when it is full.
const FUNCTIONS_MAX: usize = 1024;
/// The maximum number of cached instances of one PL/pgSQL function: for different argument types and collations, and for replaced
/// definitions.
const INSTANCES_MAX: usize = 16;

/// A session's PL/pgSQL state: cached functions and the calls in progress.
#[derive(Default)]
pub(crate) struct Procedural {
    /// The counter used to name unnamed cursors.
    pub(super) portals: u32,
    /// The number of transactions that PL/pgSQL code has committed or rolled back.
    pub(super) ended: u64,
    /// The number of nested PL/pgSQL calls in progress.
    pub(crate) depth: usize,
    /// Whether the running PL/pgSQL code may commit or roll back.
    pub(super) may_commit: bool,
    /// Whether the open transaction block belongs to a DO or CALL, and ends with that statement whatever its outcome.
    pub(super) owns_block: bool,
    /// When the statements of the client's DO or CALL last took a snapshot.
    pub(super) snapshot_at: Option<Instant>,
    pub(super) assignments: HashMap<Target, Variants>,
    /// The catalog under which the cached functions and row types were resolved.
    catalog: Option<Arc<Catalog>>,
    /// The cache of parsed PL/pgSQL functions. A trigger function is parsed once for each table.
    functions: HashMap<(FunctionId, Option<TableId>), Vec<(Arc<FunctionDef>, Arc<Function>)>>,
    row_types: HashMap<TypeId, Option<Arc<RowType>>>,
    /// The cache of dynamic SQL that PL/pgSQL's EXECUTE has run more than once.
    dynamic: TextCache<Arc<[Arc<Text>]>>,
}

impl Procedural {
    pub(super) fn dynamic_text(&mut self, sql: &str, catalog: &Catalog) -> Result<Arc<[Arc<Text>]>, Error> {
        if let Some(known) = self.dynamic.get(sql) {
            return Ok(known.clone());
        }
        let text = Text::read_dynamic(sql, catalog)?;
        if self.dynamic.recurs(sql) {
            self.dynamic.insert(sql, text.clone());
        }
        Ok(text)
    }

    /// Switches to a new catalog, and clears the cached functions and row types unless names of relations and types still mean the same.
    fn move_to(&mut self, now: &Arc<Catalog>) {
        if self.catalog.as_ref().is_some_and(|then| Arc::ptr_eq(then, now)) {
            return;
        }
        let is_same = |then: Arc<Catalog>| {
            then.tables == now.tables && then.views == now.views && then.types == now.types && then.schemas == now.schemas
        };
        if !self.catalog.replace(now.clone()).is_some_and(is_same) {
            self.functions.clear();
            self.row_types.clear();
        }
    }
}

impl Session {
    pub(super) fn read_function(&mut self, function: &Arc<FunctionDef>, table: Option<TableId>) -> Result<Arc<Function>, SqlError> {
        self.statement.cell.with(|scope| self.procedural.move_to(&scope.catalog));
        if self.procedural.functions.len() >= FUNCTIONS_MAX {
            self.procedural.functions.clear();
        }
        let instances = self.procedural.functions.entry((function.id, table)).or_default();
        if let Some((_, known)) = instances.iter().find(|(def, _)| Arc::ptr_eq(def, function) || def == function) {
            return Ok(known.clone());
        }
        let new = Arc::new(read(&self.statement, function, false)?);
        instances.truncate(INSTANCES_MAX - 1);
        instances.insert(0, (function.clone(), new.clone()));
        Ok(new)
    }

    /// Returns the fields of a composite type or of a relation's row type, from the session's cache if possible.
    pub(super) fn row_type(&mut self, id: TypeId) -> Option<Arc<RowType>> {
        let statement = &self.statement;
        statement.cell.with(|scope| self.procedural.move_to(&scope.catalog));
        self.procedural.row_types.entry(id).or_insert_with(|| row_type(id, &statement.cell.catalog(), &statement.search_path())).clone()
    }
}
