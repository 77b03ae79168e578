//! Trigger events: the rows that a statement inserts, updates and deletes.

use std::sync::Arc;

use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use quire_types::{Actions, RoleId, RowId, TableDef, TableId};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::oids::new_oid;
use crate::transaction::pending_write::PendingWrite;
use crate::transaction::state::Transaction;

/// The kind of change that fires a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Insert,
    Update,
    Delete,
    Truncate,
}

impl Operation {
    /// Returns the operation as the action that publications name.
    #[inline]
    pub(crate) fn action(self) -> Actions {
        match self {
            Operation::Insert => Actions::INSERT,
            Operation::Update => Actions::UPDATE,
            Operation::Delete => Actions::DELETE,
            Operation::Truncate => Actions::TRUNCATE,
        }
    }

    /// Returns the operation's name as TG_OP shows it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Operation::Insert => "INSERT",
            Operation::Update => "UPDATE",
            Operation::Delete => "DELETE",
            Operation::Truncate => "TRUNCATE",
        }
    }
}

/// The old and new versions of the rows that an operation has changed, for triggers.
#[derive(Clone)]
pub(crate) struct RowEvents {
    pub(crate) operation: Operation,
    pub(crate) old: Option<RecordBatch>,
    pub(crate) new: Option<RecordBatch>,
}

impl RowEvents {
    pub(crate) fn rows(&self) -> usize {
        self.old.as_ref().or(self.new.as_ref()).map_or(0, RecordBatch::num_rows)
    }

    /// Returns the trigger event of one row: the operation, with the row's old and new versions.
    pub(crate) fn row(&self, row: usize) -> RowEvents {
        let one = |rows: &Option<RecordBatch>| rows.as_ref().map(|rows| rows.slice(row, 1));
        RowEvents { operation: self.operation, old: one(&self.old), new: one(&self.new) }
    }

    /// Returns the trigger events of only the rows for which `wanted` is true.
    pub(crate) fn chosen(&self, wanted: &BooleanArray) -> Result<RowEvents, SqlError> {
        let left = |rows: &Option<RecordBatch>| rows.as_ref().map(|rows| filter_record_batch(rows, wanted)).transpose();
        let (old, new) = (left(&self.old), left(&self.new));
        let internal = |error: arrow::error::ArrowError| SqlError::internal(error.to_string());
        Ok(RowEvents { operation: self.operation, old: old.map_err(internal)?, new: new.map_err(internal)? })
    }
}

/// A transition table: the changed rows, as a relation that a trigger function can read (REFERENCING).
pub(crate) struct TransitionTable<'a> {
    pub(crate) name: &'a str,
    pub(crate) table: &'a TableDef,
    pub(crate) rows: Vec<RecordBatch>,
}

/// The transition tables that [`Transaction::show`] has added to a transaction, and the temporary tables that they hide.
pub(crate) struct TransitionTables {
    shown: Vec<TableId>,
    hidden: Vec<Arc<TableDef>>,
    /// Whether the temporary schema was created just for the transition tables.
    is_first: bool,
}

impl Transaction {
    /// Makes transition tables readable by a trigger's statements, which run as `role`, as temporary tables.
    pub(crate) fn show(&mut self, tables: Vec<TransitionTable<'_>>, backend_pid: i32, role: RoleId) -> TransitionTables {
        let mut shown = TransitionTables { shown: vec![], hidden: vec![], is_first: !self.catalog().schemas.contains_key(&TEMP_SCHEMA) };
        for TransitionTable { name, table, rows } in tables {
            let schema = self.temp_schema(backend_pid).id;
            let id = TableId(new_oid());
            let mut def =
                TableDef { id, schema, name: name.to_string(), version: 1, constraints: vec![], clustering: vec![], ..table.clone() };
            for column in &mut def.columns {
                (column.default, column.generated, column.nullable) = (None, None, true);
            }
            def.row_security = Default::default();
            let mut write = PendingWrite::new(1, RowId::default());
            write.own.batches = rows.into_iter().filter(|rows| rows.num_rows() > 0).collect();
            shown.hidden.extend(self.hide_temporary(name));
            shown.shown.push(id);
            self.add_temporary(def, write, role);
        }
        shown
    }

    pub(crate) fn hide(&mut self, tables: TransitionTables) {
        self.remove_temporary(&tables.shown, tables.hidden, tables.is_first);
    }
}
