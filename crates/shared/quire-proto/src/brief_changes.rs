//! The short forms in which snapshots carry the changes of small commits.

use bytes::Bytes;
use prost::Message;
use quire_types::{Change, DeltaMeta, RowId, TableId};

use crate::{Malformed, v1};

/// The most deleted rows that are listed by their ids. More are shorter as a bitmap.
const LISTED_ROWS_MAX: u64 = 8;
/// The bytes to reserve for each change. An update of one row has three changes, which take less than 40 bytes together.
const USUAL_BYTES: usize = 16;

/// Encodes changes as `BriefChange` messages. `split` converts a change that has no short form, into several messages if it is large.
pub fn encode_brief(mut changes: &[Change], split: fn(&Change) -> Vec<v1::Change>) -> Vec<Bytes> {
    // The messages share one buffer.
    let (mut buffer, mut places) = (Vec::with_capacity(changes.len() * USUAL_BYTES), Vec::with_capacity(changes.len()));
    let mut push = |change: v1::BriefChange| {
        let start = buffer.len();
        change.encode(&mut buffer).expect("a vector grows as needed");
        places.push(start..buffer.len());
    };
    loop {
        changes = match changes {
            [] => break,
            [Change::DeltaAdded { table, delta }, limit, rest @ ..] if *limit == limit_after(*table, delta) => {
                push(v1::BriefChange { table: table.0, delta: Some(delta.into()), ..Default::default() });
                rest
            }
            [Change::RowsDeleted { table, rows }, rest @ ..] if (1..=LISTED_ROWS_MAX).contains(&rows.len()) => {
                push(v1::BriefChange { table: table.0, deleted: rows.iter().map(|row| row.0).collect(), ..Default::default() });
                rest
            }
            [other, rest @ ..] => {
                split(other).into_iter().for_each(|other| push(v1::BriefChange { other: Some(other), ..Default::default() }));
                rest
            }
        };
    }
    let buffer = Bytes::from(buffer);
    places.into_iter().map(|place| buffer.slice(place)).collect()
}

/// Decodes one message of [`encode_brief`], and appends its changes.
pub fn decode_brief(bytes: Bytes, changes: &mut Vec<Change>) -> Result<(), Malformed> {
    let v1::BriefChange { table, delta, deleted, other } = v1::BriefChange::decode(bytes).map_err(|_| Malformed("brief change"))?;
    match (TableId(table), delta, other) {
        (_, _, Some(other)) => changes.push(other.try_into()?),
        (table, Some(delta), None) => {
            let delta = DeltaMeta::from(delta);
            changes.extend([Change::DeltaAdded { table, delta }, limit_after(table, &delta)]);
        }
        (_, None, None) if deleted.is_empty() => return Err(Malformed("brief change")),
        (table, None, None) => changes.push(Change::RowsDeleted { table, rows: deleted.into_iter().map(RowId).collect() }),
    }
    Ok(())
}

fn limit_after(table: TableId, delta: &DeltaMeta) -> Change {
    Change::RowLimit { table, next: RowId(delta.first.0.saturating_add(delta.rows)) }
}

#[cfg(test)]
mod tests {
    use quire_types::Lsn;

    use super::*;

    #[test]
    fn an_update_of_one_row_takes_few_bytes_and_all_changes_return() {
        let (table, delta) = (TableId(16_400), DeltaMeta { first: RowId(9_000_000), rows: 1, bytes: 400, version: 3, lsn: Lsn(5_000_000) });
        let deleted = |rows: std::ops::Range<u64>| Change::RowsDeleted { table, rows: rows.map(RowId).collect() };
        let update = [Change::DeltaAdded { table, delta }, limit_after(table, &delta), deleted(77_777..77_778)];
        let others = [Change::DeltaAdded { table, delta }, Change::RowLimit { table, next: RowId(9_500_000) }, deleted(0..100)];
        let encode = |changes: &[Change]| encode_brief(changes, |change| vec![change.into()]);
        assert!(encode(&update).iter().map(Bytes::len).sum::<usize>() < 40);
        let (all, mut decoded) = ([update, others].concat(), vec![]);
        encode(&all).into_iter().try_for_each(|bytes| decode_brief(bytes, &mut decoded)).expect("it was just encoded");
        assert_eq!(decoded, all);
    }
}
