//! The last entries of Raft's log, in memory: each is read right after it was appended, once for each follower and once to be applied.

use std::collections::VecDeque;
use std::ops::Range;

use openraft::entry::RaftEntry;
use openraft::type_config::alias::EntryOf;

use super::Group;

/// The maximum number of Raft entries cached in memory: as many as a follower lags behind when the majority does not need it.
const ENTRIES_MAX: usize = super::spare_followers::ENTRIES_MAX;
/// The maximum size of a cached Raft entry, so that the cache takes at most 8 MiB.
const ENTRY_BYTES_MAX: usize = 64 << 10;

/// An in-memory cache of the last consecutive entries of the Raft log.
#[derive(Default)]
pub(super) struct LogTail(VecDeque<EntryOf<Group>>);

impl LogTail {
    /// Caches a newly appended entry whose encoded size is `bytes`.
    pub(super) fn push(&mut self, entry: EntryOf<Group>, bytes: usize) {
        if bytes > ENTRY_BYTES_MAX {
            return self.clear();
        }
        if self.0.back().is_some_and(|last| last.index() + 1 != entry.index()) {
            self.clear();
        }
        if self.0.len() == ENTRIES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(entry);
    }

    /// Empties the cache of recent Raft entries, after the log was truncated or purged.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the entries in an index range, if all of them are cached.
    pub(super) fn get(&self, indexes: Range<u64>) -> Option<Vec<EntryOf<Group>>> {
        let first = self.0.front()?.index();
        let (from, to) = (indexes.start.checked_sub(first)?, indexes.end.checked_sub(first)?);
        (from <= to && to <= self.0.len() as u64).then(|| self.0.range(from as usize..to as usize).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use openraft::testing::log_id;

    use super::*;

    #[test]
    fn it_gives_all_of_a_range_or_nothing() {
        let mut tail = LogTail::default();
        let push = |tail: &mut LogTail, index, bytes| tail.push(EntryOf::<Group>::new_blank(log_id::<Group>(1, 1, index)), bytes);
        let got = |tail: &LogTail, range| tail.get(range).map(|entries| entries.iter().map(RaftEntry::index).collect::<Vec<_>>());
        (1..=200).for_each(|index| push(&mut tail, index, 10));
        assert_eq!(got(&tail, 198..201), Some(vec![198, 199, 200]));
        assert_eq!(got(&tail, 73..74), Some(vec![73]));
        assert_eq!((got(&tail, 72..74), got(&tail, 200..202)), (None, None));
        push(&mut tail, 201, ENTRY_BYTES_MAX + 1);
        push(&mut tail, 202, 10);
        assert_eq!((got(&tail, 201..203), got(&tail, 202..203)), (None, Some(vec![202])));
        push(&mut tail, 300, 10);
        assert_eq!((got(&tail, 202..204), got(&tail, 300..301)), (None, Some(vec![300])), "after a snapshot");
    }
}
