//! Cache ids of computed pages: parts of documents, and runs of indexes that are made in memory.

use std::collections::HashMap;

use parking_lot::Mutex;
use quire_types::{ColumnDef, ColumnId, ROW_ID_COLUMN};

/// Ids of columns are given out from 1 on, one for each that was ever defined: none comes near this.
const FIRST_ID: u32 = 1 << 31;
/// So many parts have ids at a time. Then they are given new ones, and pages under the old ones go when there is no room.
const PARTS_MAX: usize = 16_384;

/// An id for each part of a column's documents. Columns of several tables share one only if they read a segment alike: clones may
/// have added different columns under the same id.
#[derive(Default)]
pub struct KeptParts {
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    ids: HashMap<String, ColumnId>,
    given: u32,
}

impl KeptParts {
    /// `None` when all ids have been given out.
    pub fn id(&self, column: &ColumnDef, part: String) -> Option<ColumnId> {
        self.named(format!("{} {part} {:?} {:?}", column.id, column.ty, column.missing))
    }

    /// Likewise for any text that says how the pages are made.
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

    use super::{KeptParts, PARTS_MAX};

    #[test]
    fn no_id_stands_for_two_parts() {
        let parts = KeptParts::default();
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
