//! The rows that a statement changes, where it names them by their keys and says nothing else of them. It locks them before it runs.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use quire_binder::tree::{Action, ConflictTarget, Expr, Insert, Relation, Source, Statement};
use quire_types::{LockMode, LockName, TableDef, TableId, concatenated};

use crate::dml::point_statements::{RowsByKey, below_assignment, compared};
use crate::table::unique_key::UniqueKey;
use crate::transaction::key_locks::key_names;
use crate::transaction::row_locks::row_key;

/// Rows of a table, and the mode in which a statement needs them.
pub(crate) struct NamedRows {
    pub(crate) table: TableId,
    /// In the statement's order; at least one.
    pub(crate) names: Vec<LockName>,
    pub(crate) mode: LockMode,
}

impl NamedRows {
    /// The row of a DELETE, or of an UPDATE that sets these positions. Whether an UPDATE of a unique column changes the key, and so
    /// needs the stronger mode, only the row can tell.
    pub(crate) fn by_key(table: &TableDef, rows: &RowsByKey, set: Option<&[usize]>) -> Option<NamedRows> {
        let is_unique = |position: &usize| table.unique_keys().any(|(.., columns)| columns.contains(&table.columns[*position].id));
        if rows.rest.is_some() || row_key(table) != Some(rows.key.ordinal) || set.is_some_and(|set| set.iter().any(is_unique)) {
            return None;
        }
        let mode = if set.is_some() { LockMode::Update } else { LockMode::Delete };
        Some(NamedRows { table: table.id, names: key_names(table.id, &rows.key, &rows.wanted).ok()?, mode })
    }

    /// The rows that a statement names. If its table is another one by the time it runs, the statement has only waited for nothing.
    pub(crate) fn of(statement: &Statement) -> Option<NamedRows> {
        let Statement::Change(change) = statement else { return None };
        let Source::Table(table) = &change.target.source else { return None };
        let by_key = |set| NamedRows::by_key(&table.def, &RowsByKey::named_by(change.filter.as_ref()?, &change.target, &table.def)?, set);
        match &change.action {
            Action::Insert(insert, Some(conflict)) if conflict.update.is_some() => {
                let names = upserted(insert, &conflict.target, &change.target, &table.def)?;
                Some(NamedRows { table: table.def.id, names, mode: LockMode::Update })
            }
            Action::Update(set) => by_key(Some(set.columns.as_slice())),
            Action::Delete => by_key(None),
            Action::Insert(..) | Action::Merge(_) => None,
        }
    }
}

/// The rows that have, or will have, the keys of VALUES.
fn upserted(insert: &Insert, target: &ConflictTarget, relation: &Relation, table: &TableDef) -> Option<Vec<LockName>> {
    let key = UniqueKey::of(table).ok()?.into_iter().find(|key| row_key(table) == Some(key.ordinal))?;
    let has = |keys: &[Expr], position: &usize| keys.iter().any(|key| key.as_column() == Some(relation.columns[*position].id));
    let is_arbiter = match target {
        ConflictTarget::Index { keys, .. } => keys.len() == key.positions.len() && key.positions.iter().all(|position| has(keys, position)),
        ConflictTarget::Constraint(name) => *name == key.name,
        ConflictTarget::Any => false,
    };
    let column = |position: &usize| -> Option<ArrayRef> {
        let (at, ty) = (insert.columns.iter().position(|target| target == position)?, table.columns[*position].ty);
        concatenated(&insert.rows.iter().map(|row| compared(below_assignment(row.get(at)?, ty), ty)).collect::<Option<Vec<_>>>()?).ok()
    };
    let columns = key.positions.iter().map(column).collect::<Option<Vec<ArrayRef>>>().filter(|_| is_arbiter)?;
    let keys = RecordBatch::try_new(Arc::new(table.arrow_schema().project(&key.positions).ok()?), columns).ok()?;
    key_names(table.id, &key, &keys).ok()
}
