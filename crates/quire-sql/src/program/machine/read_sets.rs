//! Records what a search reads at SERIALIZABLE: the committed row with a primary key, the absence of that key, or else the whole table.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_client::View;
use quire_table::cursor::{Cursor, Direction, KeyRange};
use quire_table::indexes::unique_key::UniqueKey;
use quire_table::permits::Permit;
use quire_table::read_set::{AbsentKeys, TableReadSet};
use quire_types::ConstraintKind;

use super::Result;
use crate::base::row_value::RowValue;
use crate::program::code::ScanCode;

pub(super) async fn note(reads: &TableReadSet, scan: &ScanCode, equal: &[RowValue], view: &Arc<View>, permit: Permit<'_>) -> Result<()> {
    // A definition that the transaction has changed may have another key.
    let Some((key, values)) = primary_key(scan, equal).filter(|_| permit.table().version == reads.version()) else {
        reads.note_whole();
        return Ok(());
    };
    // What the transaction wrote itself is certified with its writes.
    let committed = scan.source.access.open(view, permit, None).await?;
    let mut cursor = Cursor::new(committed, scan.source.path.clone(), Arc::default());
    cursor.seek(&KeyRange::equal(equal), Direction::Unordered, 1)?;
    if cursor.next().await? {
        reads.note_keys([cursor.id()], []);
    } else {
        reads.note_keys([], key.asserts(&values)?);
        reads.note_absent_values(AbsentKeys { ordinal: key.ordinal, values });
    }
    Ok(())
}

/// Returns the primary key and the searched value, if the scan looks up one primary key value that the key's columns can hold.
fn primary_key(scan: &ScanCode, equal: &[RowValue]) -> Option<(UniqueKey, RecordBatch)> {
    let (table, path) = (&scan.source.access.def, scan.source.path.as_ref()?);
    let constraint = table.constraints.get(path.ordinal as usize)?;
    if !matches!(constraint.kind, ConstraintKind::PrimaryKey(_)) || equal.len() < path.keys.len() {
        return None;
    }
    let columns = path.keys.iter().zip(equal).map(|(key, value)| {
        let array = value.to_array(key.ty).ok().filter(|array| !value.is_null() && RowValue::from_array(array, 0, key.ty) == *value)?;
        Some((&table.columns[key.column?].name, array))
    });
    let values = RecordBatch::try_from_iter(columns.collect::<Option<Vec<_>>>()?).ok()?;
    Some((UniqueKey::over(table, path.ordinal, &constraint.name, table.primary_key()?).ok()?, values))
}
