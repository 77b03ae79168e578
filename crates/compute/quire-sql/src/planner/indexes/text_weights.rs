//! Weighs the words of a BM25 query by the statistics of an index, over all rows that the statement's snapshot has.

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryViewArray};
use quire_error::sqlstate;
use quire_scan::ScanCounters;
use quire_table::permits::{Permits, Purpose};
use quire_table::text_search::{IndexedTable, statistics};
use quire_types::{Catalog, TableDef, TableId};
use quire_values::text_search::Config;
use quire_values::text_search::bm25::{Weights, query_words};

use crate::SqlError;
use crate::lower::row_kernels::with_state;
use crate::names::inherited::constraint_below;
use crate::planner::indexes::index_forms::run_forms;
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::scope::{Scope, ScopeCell, WeightsMemo};

/// The most query texts whose weights a statement remembers. Texts that come from rows may be any number. A full memo is cleared.
const REMEMBERED_TEXTS_MAX: usize = 1024;
/// The most bytes of those texts and weights, beside the newest. This memory is not accounted for.
const REMEMBERED_BYTES_MAX: usize = 4 << 20;

/// Implements `quire_bm25_weights` for the current statement: see [`Weigher::weights`].
pub(crate) async fn text_weights(cell: &ScopeCell, table: TableId, ordinal: u32, query: &str) -> Result<ArrayRef, SqlError> {
    let key = (table, ordinal, query.to_string());
    let known = cell.text_weights().lock().get(&key).cloned();
    match known {
        Some(known) => Ok(known),
        None => Weigher::of(cell).weights(cell, table, ordinal, query).await,
    }
}

/// The snapshot and the privileges under which one statement weighs queries. A cursor keeps them while other statements run.
pub(crate) struct Weigher {
    scope: Scope,
    permits: Permits,
    memo: Arc<WeightsMemo>,
}

impl Weigher {
    pub(crate) fn of(cell: &ScopeCell) -> Weigher {
        // A cursor WITH HOLD outlives its transaction, and must not keep the locks.
        let scope = Scope { locks: Locks::default(), ..cell.get() };
        Weigher { scope, permits: cell.permits.clone(), memo: cell.text_weights() }
    }

    /// Returns an array of one `bytea`: the weights of a query for a table's index at `ordinal`.
    pub(crate) async fn weights(&self, cell: &ScopeCell, table: TableId, ordinal: u32, query: &str) -> Result<ArrayRef, SqlError> {
        let key = (table, ordinal, query.to_string());
        let known = self.memo.lock().get(&key).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let weights = Box::pin(self.weigh(cell, table, ordinal, query)).await?;
        let array: ArrayRef = Arc::new(BinaryViewArray::from_iter_values([weights.to_bytes()]));
        let mut memo = self.memo.lock();
        let bytes: usize = memo.iter().map(|(key, weights)| key.2.len() + weights.get_buffer_memory_size()).sum();
        if memo.len() >= REMEMBERED_TEXTS_MAX || bytes > REMEMBERED_BYTES_MAX {
            memo.clear();
        }
        memo.insert(key, array.clone());
        Ok(array)
    }

    async fn weigh(&self, cell: &ScopeCell, table: TableId, ordinal: u32, query: &str) -> Result<Weights, SqlError> {
        let catalog: &Catalog = &self.scope.catalog;
        let gone = || SqlError::new(sqlstate::UNDEFINED_OBJECT, "the BM25 index of this statement does not exist");
        let def = catalog.tables.get(&table).ok_or_else(gone)?;
        let constraint = def.constraints.get(ordinal as usize).ok_or_else(gone)?;
        let index = constraint.kind.index_form().and_then(|form| form.text_index()).ok_or_else(gone)?;
        let config = Config::of(index.config.into(), Some(catalog))?;
        let words = query_words(&config, query)?;
        let parts = if def.is_partitioned() { catalog.with_rows(def) } else { vec![def.clone()] };
        let mut tables = Vec::with_capacity(parts.len());
        for part in &parts {
            let Some(below) = constraint_below(catalog, def, ordinal as usize, part) else {
                let message = format!("partition \"{}\" lacks the index \"{}\"", part.name, constraint.name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            };
            tables.push(self.open(cell, part, below).await?);
        }
        let counters = ScanCounters::default();
        let counted = Box::pin(statistics(&tables, &words, &counters)).await?;
        Ok(Weights::new(index, words, &counted))
    }

    /// Opens a table that stores rows, with its index at `ordinal`.
    async fn open(&self, cell: &ScopeCell, table: &Arc<TableDef>, ordinal: usize) -> Result<IndexedTable, SqlError> {
        let permit = self.permits.table(table, Purpose::Find, &self.scope.catalog)?;
        let forms = with_state(cell, |state| run_forms(state, cell, cell.source(), table))?;
        let Some(form) = forms.iter().find(|form| form.ordinal as usize == ordinal) else {
            let message = format!("the definition of index \"{}\" is no longer valid", table.constraints[ordinal].name);
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        };
        cell.with(|current| current.note_read(table.id));
        // Each row has a share in the statistics.
        if let Some(reads) = self.scope.reads_of(table.id) {
            reads.note_everything();
        }
        let access = cell.source().access(table);
        let index = access.index(form);
        let table = access.open(&self.scope.view, permit, self.scope.own.get(&table.id)).await?;
        Ok(IndexedTable { table, index })
    }
}
