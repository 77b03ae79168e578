//! Collects the keys that a statement's rows affect: new references, removed referenced keys, and the columns of exclusion constraints.
//! They are collected while rows are written and checked afterwards ([`crate::dml::constraints::foreign_keys`],
//! [`crate::dml::constraints::exclusions`]).

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, BooleanArray};
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use quire_operators::key_memory::{KeyMemory, count_copies};
use quire_operators::tally::Tallies;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ColumnId, ConstraintDef, ConstraintKind, TableDef, compact};

use crate::SqlError;
use crate::dml::rules::foreign_key::{KeyMatch, mixed_nulls};
use crate::dml::rules::unique_key::sets_key;
use crate::lower::definitions::columns_read;
use crate::transaction::scope::ScopeCell;

/// The number of references that a statement collects before it first drops repeated keys.
const REPEATED_KEYS_MAX: usize = 1 << 18;

/// The key values that one statement's rows add or remove, collected for foreign key and exclusion checks.
#[derive(Clone, Default)]
pub(crate) struct KeyEffects {
    /// Whether updated rows may leave this partition, which removes referenced keys even if they are not assigned.
    pub(crate) rows_may_move: bool,
    pub(crate) outgoing: Vec<OutgoingKeys>,
    pub(crate) incoming: Vec<IncomingKeys>,
    pub(crate) excluding: Vec<ExclusionValues>,
    pub(crate) memory: KeyMemory,
}

/// A foreign key of the written table, with the keys that the new rows reference.
#[derive(Clone)]
pub(crate) struct OutgoingKeys {
    pub(crate) constraint: usize,
    pub(crate) positions: Vec<usize>,
    pub(crate) pointed: Vec<RecordBatch>,
    /// The number of keys that were added since repeated keys were last dropped.
    new_keys: usize,
    /// Whether a trigger or another part of the statement may have changed or deleted the referencing rows since they were written. Only
    /// the remaining rows are then checked against the foreign key.
    pub(crate) may_be_outdated: bool,
    /// The error for a row with nulls in only some of a foreign key's columns; `None` unless the foreign key is MATCH FULL.
    mixed: Option<SqlError>,
}

impl OutgoingKeys {
    /// Returns what the foreign key requires of a row that has `nulls` null values in the key's columns.
    #[inline]
    pub(crate) fn key_match(&self, nulls: usize) -> KeyMatch {
        KeyMatch::of(self.mixed.is_some(), nulls, self.positions.len())
    }

    /// Adds referenced keys. Repeated keys are dropped whenever the list has doubled, so its size follows the number of distinct keys.
    fn push(&mut self, keys: RecordBatch, memory: &mut KeyMemory) -> Result<(), SqlError> {
        self.new_keys += keys.num_rows();
        self.pointed.push(memory.count(keys));
        if self.new_keys >= REPEATED_KEYS_MAX.max(self.pointed[0].num_rows())
            && let Some(held_rows) = &memory.held_rows
        {
            let distinct = compact(&distinct_of_all(&self.pointed, &held_rows.tallies)?).map_err(arrow_error)?;
            memory.release(std::mem::take(&mut self.pointed));
            self.pointed.push(memory.count(distinct));
            self.new_keys = 0;
        }
        Ok(())
    }

    /// Returns the keys of new rows that the referenced table must have. Fails for a row that MATCH FULL refuses.
    fn required_keys(&self, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let keys = rows.project(&self.positions).map_err(arrow_error)?;
        if keys.columns().iter().all(|column| column.null_count() == 0) {
            return Ok(keys);
        }
        let mut is_required = Vec::with_capacity(keys.num_rows());
        for row in 0..keys.num_rows() {
            match (self.key_match(keys.columns().iter().filter(|column| column.is_null(row)).count()), &self.mixed) {
                (KeyMatch::MixedNulls, Some(error)) => return Err(error.clone()),
                (found, _) => is_required.push(matches!(found, KeyMatch::Required)),
            }
        }
        filter_record_batch(&keys, &BooleanArray::from(is_required)).map_err(arrow_error)
    }
}

/// Columns of the written table that foreign keys reference, with the keys of the deleted and updated rows.
#[derive(Clone)]
pub(crate) struct IncomingKeys {
    pub(crate) columns: Vec<ColumnId>,
    pub(crate) positions: Vec<usize>,
    /// The keys of changed rows before and after the change. Deleted rows have `None` as the second.
    pub(crate) changed: Vec<(RecordBatch, Option<RecordBatch>)>,
}

impl KeyEffects {
    /// Creates an empty collector of keys for a statement on `table`. `pointing` are the foreign keys that reference the table.
    pub(crate) fn of(table: &TableDef, pointing: Vec<(Arc<TableDef>, ConstraintDef)>, cell: &ScopeCell) -> Result<KeyEffects, SqlError> {
        let positions =
            |ids: &[ColumnId]| -> Vec<usize> { ids.iter().filter_map(|id| table.columns.iter().position(|c| c.id == *id)).collect() };
        let mut effects = KeyEffects { excluding: ExclusionValues::all_of(table, cell)?, ..KeyEffects::default() };
        for (constraint, def) in table.constraints.iter().enumerate() {
            if let ConstraintKind::ForeignKey { columns, full, .. } = &def.kind
                && !def.has_disabled_triggers
                && !def.not_enforced
            {
                let mixed = full.then(|| mixed_nulls(table, &def.name));
                effects.outgoing.push(OutgoingKeys {
                    constraint,
                    positions: positions(columns),
                    pointed: vec![],
                    new_keys: 0,
                    may_be_outdated: false,
                    mixed,
                });
            }
        }
        for (_, constraint) in pointing {
            if let ConstraintKind::ForeignKey { referenced, .. } = constraint.kind
                && !effects.incoming.iter().any(|i| i.columns == referenced)
                && table.key_over(&referenced).is_none_or(|(ordinal, _)| !table.constraints[ordinal as usize].has_disabled_triggers)
            {
                effects.incoming.push(IncomingKeys { positions: positions(&referenced), columns: referenced, changed: vec![] });
            }
        }
        Ok(effects)
    }

    /// Whether no foreign key or exclusion constraint is affected by the statement.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.outgoing.is_empty() && self.incoming.is_empty() && self.excluding.is_empty()
    }

    /// Records that a trigger or another part of the statement may have changed or deleted the new rows. Only the remaining rows are then
    /// checked.
    pub(crate) fn may_be_outdated(&mut self) {
        self.outgoing.iter_mut().for_each(|outgoing| outgoing.may_be_outdated = true);
        self.excluding.iter_mut().for_each(|excluding| excluding.may_be_outdated = true);
    }

    /// Keeps only the constraints that an UPDATE of the columns at the positions `set` can affect.
    pub(crate) fn setting(&mut self, set: &[usize]) {
        self.outgoing.retain(|outgoing| sets_key(&outgoing.positions, set));
        self.incoming.retain(|incoming| self.rows_may_move || sets_key(&incoming.positions, set));
        self.excluding.retain(|excluding| sets_key(&excluding.positions, set));
    }

    /// Records the foreign key and exclusion constraint values of new rows.
    pub(crate) fn added(&mut self, rows: &RecordBatch) -> Result<(), SqlError> {
        for excluding in &mut self.excluding {
            excluding.added.push(self.memory.count(rows.project(&excluding.positions).map_err(arrow_error)?));
        }
        for outgoing in &mut self.outgoing {
            let keys = outgoing.required_keys(rows)?;
            if keys.num_rows() > 0 {
                outgoing.push(keys, &mut self.memory)?;
            }
        }
        Ok(())
    }

    /// Records the referenced keys of deleted or updated rows. `after` is `None` for a deletion.
    pub(crate) fn changed(&mut self, before: &RecordBatch, after: Option<&RecordBatch>) -> Result<(), SqlError> {
        for incoming in &mut self.incoming {
            let old = before.project(&incoming.positions).map_err(arrow_error)?;
            let new = after.map(|rows| rows.project(&incoming.positions)).transpose().map_err(arrow_error)?;
            incoming.changed.push((self.memory.count(old), new.map(|keys| self.memory.count(keys))));
        }
        Ok(())
    }

    /// Records updated rows that move out of this partition. A key that the update has not changed leaves with its row, so it counts as
    /// deleted.
    pub(crate) fn moved(&mut self, before: &RecordBatch, after: &RecordBatch) -> Result<(), SqlError> {
        for incoming in &mut self.incoming {
            let keys = |rows: &RecordBatch| rows.project(&incoming.positions).map_err(arrow_error);
            let (old, new) = (keys(before)?, keys(after)?);
            let converter = converter(&old)?;
            let comparable = |keys: &RecordBatch| converter.convert_columns(keys.columns()).map_err(arrow_error);
            let (old_rows, new_rows) = (comparable(&old)?, comparable(&new)?);
            let is_unchanged: BooleanArray = old_rows.iter().zip(new_rows.iter()).map(|(old, new)| Some(old == new)).collect();
            if is_unchanged.true_count() > 0 {
                incoming.changed.push((self.memory.count(filter_record_batch(&old, &is_unchanged).map_err(arrow_error)?), None));
            }
        }
        Ok(())
    }
}

/// An exclusion constraint of the written table, with the new rows' values in the columns that it reads.
#[derive(Clone)]
pub(crate) struct ExclusionValues {
    /// The constraint's ordinal in the table's definition.
    pub(crate) constraint: usize,
    pub(crate) positions: Vec<usize>,
    pub(crate) added: Vec<RecordBatch>,
    /// Whether the rows collected for an exclusion constraint's check may have changed since they were written; see
    /// [`KeyEffects::may_be_outdated`].
    pub(crate) may_be_outdated: bool,
}

impl ExclusionValues {
    /// Creates an empty collector for each exclusion constraint of a table.
    fn all_of(table: &TableDef, cell: &ScopeCell) -> Result<Vec<ExclusionValues>, SqlError> {
        let mut all = vec![];
        for (constraint, def) in table.constraints.iter().enumerate() {
            let Some(form) = def.kind.exclusion() else { continue };
            let mut read: Vec<ColumnId> = form.columns().collect();
            for sql in form.texts() {
                read.extend(columns_read(cell, table, sql)?);
            }
            let positions = (0..table.columns.len()).filter(|at| read.contains(&table.columns[*at].id)).collect();
            all.push(ExclusionValues { constraint, positions, added: vec![], may_be_outdated: false });
        }
        Ok(all)
    }
}

/// Distinct referenced keys that a statement has deleted or changed.
pub(crate) struct RemovedKeys {
    pub(crate) keys: RecordBatch,
    /// The new value of each referenced key after an UPDATE; `None` if the rows were deleted.
    pub(crate) after: Option<RecordBatch>,
    pub(crate) updated: bool,
}

impl RemovedKeys {
    /// Returns a set with only the removed key at position `row`.
    pub(crate) fn row(&self, row: usize) -> RemovedKeys {
        RemovedKeys { keys: self.keys.slice(row, 1), after: self.after.as_ref().map(|after| after.slice(row, 1)), updated: self.updated }
    }

    /// Returns the removed keys for which `wanted` is true.
    pub(crate) fn chosen(&self, wanted: &BooleanArray) -> Result<RemovedKeys, SqlError> {
        let chosen = |rows: &RecordBatch| filter_record_batch(rows, wanted).map_err(arrow_error);
        Ok(RemovedKeys { keys: chosen(&self.keys)?, after: self.after.as_ref().map(chosen).transpose()?, updated: self.updated })
    }

    /// Whether an updated row has received a key that another row has lost.
    pub(crate) fn has_reused_key(&self) -> Result<bool, SqlError> {
        let Some(after) = &self.after else { return Ok(false) };
        let converter = converter(&self.keys)?;
        let old = converter.convert_columns(self.keys.columns()).map_err(arrow_error)?;
        let old: HashSet<_> = old.iter().collect();
        Ok(converter.convert_columns(after.columns()).map_err(arrow_error)?.iter().any(|key| old.contains(&key)))
    }
}

/// Returns the referenced keys that updated rows (if `updated`) or deleted rows have lost, or `None` if there are none. A MERGE has rows of
/// both kinds. Keys with a NULL are skipped, since they cannot be referenced.
pub(crate) fn removed_referenced_keys(incoming: &IncomingKeys, updated: bool, tallies: &Tallies) -> Result<Option<RemovedKeys>, SqlError> {
    let changed: Vec<_> = incoming.changed.iter().filter(|(_, after)| after.is_some() == updated).collect();
    let Some((first, after)) = changed.first() else { return Ok(None) };
    let _copies = count_copies(changed.iter().flat_map(|(before, after)| std::iter::once(before).chain(after)), tallies);
    let before: Vec<&RecordBatch> = changed.iter().map(|(before, _)| before).collect();
    let keys = concat_batches(&first.schema(), before).map_err(arrow_error)?;
    let after = match after {
        None => None,
        Some(one) => {
            let after: Vec<&RecordBatch> = changed.iter().filter_map(|(_, after)| after.as_ref()).collect();
            Some(concat_batches(&one.schema(), after).map_err(arrow_error)?)
        }
    };
    let converter = converter(&keys)?;
    let old = converter.convert_columns(keys.columns()).map_err(arrow_error)?;
    let new = after.as_ref().map(|rows| converter.convert_columns(rows.columns())).transpose().map_err(arrow_error)?;
    let gone: BooleanArray = (0..keys.num_rows())
        .map(|row| {
            let complete = keys.columns().iter().all(|c| c.is_valid(row));
            Some(complete && new.as_ref().is_none_or(|new| new.row(row) != old.row(row)))
        })
        .collect();
    if gone.true_count() == 0 {
        return Ok(None);
    }
    Ok(Some(RemovedKeys {
        keys: filter_record_batch(&keys, &gone).map_err(arrow_error)?,
        updated: after.is_some(),
        after: after.map(|rows| filter_record_batch(&rows, &gone)).transpose().map_err(arrow_error)?,
    }))
}

fn converter(keys: &RecordBatch) -> Result<RowConverter, SqlError> {
    RowConverter::new(keys.columns().iter().map(|c| SortField::new(c.data_type().clone())).collect()).map_err(arrow_error)
}

/// Returns the distinct keys of one or more batches.
pub(super) fn distinct_of_all(keys: &[RecordBatch], tallies: &Tallies) -> Result<RecordBatch, SqlError> {
    let _copies = count_copies(keys.iter(), tallies);
    distinct(&concat_batches(keys[0].schema_ref(), keys).map_err(arrow_error)?)
}

/// Removes duplicate rows from a batch of keys.
pub(crate) fn distinct(keys: &RecordBatch) -> Result<RecordBatch, SqlError> {
    if keys.num_rows() < 2 {
        return Ok(keys.clone());
    }
    let rows = converter(keys)?.convert_columns(keys.columns()).map_err(arrow_error)?;
    let mut seen = HashSet::with_capacity(rows.num_rows());
    let first: BooleanArray = rows.iter().map(|row| Some(seen.insert(row))).collect();
    filter_record_batch(keys, &first).map_err(arrow_error)
}
