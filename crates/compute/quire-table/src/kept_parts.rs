//! Cache ids of computed pages: parts of documents, and runs of indexes that are made in memory.

use std::collections::HashMap;

use parking_lot::Mutex;
use quire_types::{ColumnDef, ColumnId, ROW_ID_COLUMN};

/// The first pseudo column id under which computed values, such as those extracted from JSON, are kept in the page cache. Real column ids
/// count up from 1, and never come near it.
const FIRST_ID: u32 = 1 << 31;
/// The most computed columns, such as values extracted from JSON documents, that have page cache ids at a time. Beyond that all get new
/// ids, and pages under the old ids are evicted when there is no room.
const PARTS_MAX: usize = 16_384;

/// Assigns page cache ids to values that are extracted from JSON columns. Columns of several tables share an id only if they read a segment
/// alike: table clones may have added different columns under the same column id.
#[derive(Default)]
pub struct ComputedPageIds {
    known: Mutex<AssignedIds>,
}

#[derive(Default)]
struct AssignedIds {
    ids: HashMap<String, ColumnId>,
    given: u32,
}

impl ComputedPageIds {
    /// Returns the synthetic column id under which values extracted from a column's JSON documents are cached, or `None` when ids are
    /// exhausted.
    pub fn id(&self, column: &ColumnDef, part: String) -> Option<ColumnId> {
        self.named(format!("{} {part} {:?} {:?}", column.id, column.ty, column.missing))
    }

    /// Returns the cache id for computed pages that `key` describes, or `None` when ids are exhausted.
    pub fn named(&self, key: String) -> Option<ColumnId> {
        let mut known = self.known.lock();
        if let Some(id) = known.ids.get(&key) {
            return Some(*id);
        }
        let id = FIRST_ID.checked_add(known.given).map(ColumnId).filter(|id| *id != ROW_ID_COLUMN)?;
        if known.ids.len() >= PARTS_MAX {
            known.ids.clear();
        }
        known.given += 1;
        known.ids.insert(key, id);
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    use quire_types::ColumnId;

    use super::{ComputedPageIds, PARTS_MAX};

    #[test]
    fn no_id_stands_for_two_parts() {
        let parts = ComputedPageIds::default();
        let id = |column: u32, part: usize| {
            parts
                .id(&quire_types::ColumnDef::new(ColumnId(column), "", quire_types::SqlType::Jsonb), part.to_string())
                .expect("there are many")
        };
        let first = id(1, 0);
        assert_eq!(id(1, 0), first);
        assert_ne!(id(2, 0), first);
        let others: Vec<ColumnId> = (1..=PARTS_MAX).map(|part| id(1, part)).collect();
        assert!(!others.contains(&first));
        // It has been forgotten by now.
        let again = id(1, 0);
        assert!(again != first && !others.contains(&again));
    }
}
