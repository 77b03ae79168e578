//! Reads the primary's whole state, for a standby that begins or has fallen behind the primary's history.
//!
//! A checkpoint alone may name segments that the primary has merged and removed since, so the changes after it are applied first.

use std::collections::HashMap;

use prost::Message;
use quire_kit::task;
use quire_proto::v1;
use quire_types::{Change, RowId, TableId, View};

use super::FollowError;
use super::copies::Translated;
use super::cursor::{ENTRY_BYTES, Question};
use crate::archive::names::{ArchiveKeys, CheckpointName};
use crate::archive::replay::{ReadAhead, Replay, ReplayObserver, check_level, unbroken_run};
use crate::archive::restore::RestoreError;
use crate::archive::{checkpoint, queue};
use crate::raft::Rebase;

/// Collects the delta batches of a replay.
#[derive(Default)]
struct Batches(HashMap<(TableId, RowId), v1::DecidedRows>);

impl ReplayObserver for Batches {
    fn follow(&mut self, _: &View, changes: &[Change], rows: Vec<v1::DecidedRows>, _: usize) -> Result<(), RestoreError> {
        for change in changes {
            if let Change::DeltaSealed { table, first, end } = change {
                self.0.retain(|(of, row), _| of != table || !(first..end).contains(&row));
            }
        }
        self.0.extend(rows.into_iter().map(|rows| (queue::batch(&rows), rows)));
        Ok(())
    }
}

/// Returns the records of the newest state that is due, each of which fits an entry, and the entry that ends them.
pub(super) async fn read(question: &Question<'_>, from: &CheckpointName) -> Result<(Translated, Rebase), FollowError> {
    let Question { objects, log, level, target, .. } = *question;
    check_level(&from.prefix, checkpoint::read_done(objects, from).await?.level, level)?;
    let mut replay = Box::pin(Replay::new(Batches::default()).begin(objects, log, Some(from))).await?;
    let names = ArchiveKeys::of(log);
    let listing = names.with_changes(objects, names.checkpoints(objects).await?, from.lsn).await?;
    let keys = unbroken_run(&listing.changes, from.lsn, target).0.into_iter().map(|changes| (changes.key.clone(), changes.bytes)).collect();
    let mut parts = ReadAhead::new(objects, log, keys).up_to(level);
    let mut is_over = false;
    while !is_over {
        match parts.read_next().await {
            Ok(Some(decided)) => (replay, is_over) = replay.take_up_to(decided, target).await?,
            // The standby goes as far as it can, and meets a damaged object again from there.
            Err(RestoreError::Archive(_)) if replay.view.lsn > question.applied => break,
            Ok(None) => break,
            Err(error) => return Err(error.into()),
        }
    }
    let Replay { view, at, follower: batches } = replay;
    let lsn = view.lsn;
    let translated = task::blocking(move || cut(&view, batches)).await?;
    let records = translated.records.len() as u64;
    Ok((translated, Rebase { lsn, at, records }))
}

fn cut(view: &View, Batches(mut batches): Batches) -> Result<Translated, FollowError> {
    let mut translated = Translated::of_checkpoint();
    let mut changes = view.dump().into_iter().map(|change| v1::Change::from(&change)).peekable();
    while changes.peek().is_some() {
        let mut record = v1::Decided { lsn: view.lsn.0, ..v1::Decided::default() };
        let mut bytes = 0;
        while bytes < ENTRY_BYTES
            && let Some(change) = changes.next()
        {
            let rows = queue::added(&change).and_then(|batch| batches.remove(&batch));
            bytes += change.encoded_len() + rows.as_ref().map_or(0, |rows| rows.rows.len());
            record.rows.extend(rows);
            record.changes.push(change);
        }
        translated.add(record)?;
    }
    Ok(translated)
}
