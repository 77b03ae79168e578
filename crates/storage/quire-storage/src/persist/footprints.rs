//! The stored footprints. Those of one commit share a record, because a key costs RocksDB more than the bytes of a small footprint.

use quire_log::{Footprint, Record};
use quire_proto::v1::state_record as r;
use quire_proto::{Malformed, decode_regions, encode_regions};
use quire_types::{FOOTPRINT_REGIONS_MAX, Lsn, TableId};

use super::{key, put};
use crate::store::Write;

/// Returns the write that stores a commit's first footprint and its `others`.
pub(super) fn write(first: &Footprint, others: &[Footprint]) -> Write {
    assert!(others.iter().all(|other| other.lsn == first.lsn), "footprints that share a record are evicted together");
    put(key(b'F', &[first.lsn.0, first.table.0.into()]), r::Record::Footprint(message(first, others)))
}

fn message(first: &Footprint, others: &[Footprint]) -> r::Footprint {
    r::Footprint {
        lsn: first.lsn.0,
        table: first.table.0,
        previous: first.previous.0,
        regions: encode_regions(&first.regions),
        others: others.iter().map(|other| message(other, &[])).collect(),
    }
}

/// Appends a record for each footprint of a stored message.
pub(super) fn load(stored: r::Footprint, out: &mut Vec<Record>) -> Result<(), Malformed> {
    let r::Footprint { lsn, table, previous, regions, others } = stored;
    let regions = decode_regions(regions, FOOTPRINT_REGIONS_MAX)?;
    out.push(Record::Footprint(Footprint { lsn: Lsn(lsn), table: TableId(table), previous: Lsn(previous), regions }));
    for other in others {
        load(other, out)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quire_types::{ColumnMask, Region};

    use super::*;

    #[test]
    fn all_footprints_of_a_commit_are_loaded() {
        let all = [7, 3, 5].map(|table: u32| Footprint {
            lsn: Lsn(9),
            table: TableId(table),
            previous: Lsn(table.into()),
            regions: vec![Region { columns: ColumnMask(table.into()), intervals: Default::default() }],
        });
        let mut loaded = vec![];
        assert_eq!(load(message(&all[0], &all[1..]), &mut loaded), Ok(()));
        assert_eq!(loaded, all.map(Record::Footprint));
    }
}
