//! Streams the log's entries to a follower: from the archive's queue, or from its objects where the queue no longer has them.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quire_kit::{Shutdown, clock, task};
use quire_objects::Objects;
use quire_proto::v1;
use quire_types::Lsn;
use tokio::sync::mpsc;
use tonic::Status;

use super::propose_status;
use super::store_outage::unless_down;
use crate::archive::names::ArchiveKeys;
use crate::archive::replay::{ReadAhead, RestoreTarget, unbroken_run};
use crate::archive::{ArchiveError, queue};
use crate::replica::Replica;

/// The number of replies buffered for a slow follower. Beyond that only this follower's stream waits.
pub(super) const AHEAD_MAX: usize = 2;
/// The size at which a reply is closed, and above which an entry is sent in pieces. A follower decodes it in some milliseconds.
const REPLY_BYTES: usize = 1 << 20;
/// The shortest time between two looks for new entries. Each look hands the store's buffered writes to RocksDB, and costs a message.
const PACE: Duration = Duration::from_millis(10);
/// The interval at which this node confirms its leadership, and tells the follower so.
const BEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for confirming leadership. After that the stream ends, since another leader may have later entries.
const CONFIRM_MAX: Duration = Duration::from_secs(2);

/// The stream of entries to one follower.
pub(super) struct Feed {
    pub(super) replica: Arc<Replica>,
    pub(super) objects: Objects,
    pub(super) log: String,
    pub(super) replies: mpsc::Sender<Result<v1::FollowReply, Status>>,
}

fn unavailable(error: impl ToString) -> Status {
    Status::unavailable(error.to_string())
}

impl Feed {
    /// Streams the entries after an LSN until the follower disconnects, or the node stops or no longer leads.
    pub(super) async fn run(self, after: Lsn, stopping: Shutdown) {
        let Err(why) = tokio::select! {
            biased;
            () = self.replies.closed() => return,
            () = stopping.triggered() => Err(Status::unavailable("this node stops")),
            failed = self.beat() => failed,
            failed = Box::pin(self.send_after(after)) => failed,
        };
        tracing::debug!(rpc = "follow", outcome = ?why.code(), reason = why.message());
        // A follower that reads nothing must not keep this node's store open.
        let replies = self.replies.clone();
        drop(self);
        // Sending fails only if the follower has disconnected.
        let _gone = replies.send(Err(why)).await;
    }

    /// Tells the follower regularly that this node leads, also while the object store is slow.
    async fn beat(&self) -> Result<Infallible, Status> {
        loop {
            clock::sleep(BEAT_INTERVAL).await;
            clock::timeout(CONFIRM_MAX, self.replica.linearize()).await.map_err(unavailable)?.map_err(propose_status)?;
            self.reply(v1::FollowReply::default()).await?;
        }
    }

    async fn send_after(&self, mut after: Lsn) -> Result<Infallible, Status> {
        loop {
            self.replica.published().reached(Lsn(after.0 + 1)).await;
            let (began, through) = (clock::now(), self.replica.view().lsn);
            // The holder of the writer lease may lack these entries until the present lease ends. Each later lease comes with them.
            self.replica.writer_lease.ended().await;
            while after < through {
                let store = self.replica.store.clone();
                let read = move || {
                    let found = queue::up_to(store.as_ref(), after, through, REPLY_BYTES);
                    found.map(|found| found.iter().map(|decided| Bytes::from(decided.encode_to_vec())).collect::<Vec<_>>())
                };
                after = match task::blocking(read).await {
                    Ok(entries) if !entries.is_empty() => self.send(after, entries).await?,
                    Ok(_) | Err(ArchiveError::Gap(_)) => unless_down(&self.objects, Box::pin(self.send_archived(after, through))).await??,
                    Err(error) => return Err(unavailable(error)),
                };
            }
            clock::sleep(PACE.saturating_sub(clock::since(began))).await;
        }
    }

    /// Sends the entries from the archive's objects, as far as those lead towards `through`. Returns the last LSN that was sent.
    async fn send_archived(&self, mut after: Lsn, through: Lsn) -> Result<Lsn, Status> {
        // What the log records as archived before the listing begins is in the listing, unless it is gone.
        let agreed = self.replica.published().agreed().terms();
        let names = ArchiveKeys::of(&self.log);
        let checkpoints = names.checkpoints(&self.objects).await.map_err(unavailable)?;
        let listing = names.with_changes(&self.objects, checkpoints, after).await.map_err(unavailable)?;
        let (run, after_hole) = unbroken_run(&listing.changes, after, RestoreTarget::Lsn(through));
        if run.is_empty() {
            let is_gone = after < agreed.archived && (after_hole.is_some() || after < agreed.gap.max(agreed.horizon.lsn));
            let why = format!("the archive lacks the entry after LSN {after}");
            return Err(if is_gone { Status::out_of_range(why) } else { unavailable(why) });
        }
        let mut parts = ReadAhead::new(&self.objects, &self.log, run.iter().map(|changes| (changes.key.clone(), changes.bytes)).collect());
        for changes in run {
            let mut entries = parts.read_encoded().await.map_err(unavailable)?.unwrap_or_default();
            if changes.first.0 + entries.len() as u64 != changes.last.0 + 1 {
                return Err(unavailable(format!("{} has other entries than its name says", changes.key)));
            }
            // The objects of two leaders may overlap.
            entries.truncate((through.0 + 1 - changes.first.0) as usize);
            after = self.send(after, entries.split_off((after.0 + 1 - changes.first.0) as usize)).await?;
        }
        Ok(after)
    }

    /// Sends the encoded entries that follow an LSN, and returns the LSN of the last.
    async fn send(&self, after: Lsn, entries: Vec<Bytes>) -> Result<Lsn, Status> {
        let last = Lsn(after.0 + entries.len() as u64);
        for reply in replies(entries) {
            self.reply(reply).await?;
        }
        Ok(last)
    }

    async fn reply(&self, reply: v1::FollowReply) -> Result<(), Status> {
        self.replies.send(Ok(reply)).await.map_err(|_| Status::cancelled("the caller has gone"))
    }
}

/// Distributes encoded entries over replies of bounded size.
fn replies(entries: Vec<Bytes>) -> Vec<v1::FollowReply> {
    let (mut replies, mut room) = (Vec::<v1::FollowReply>::new(), 0);
    for mut entry in entries {
        while entry.len() > REPLY_BYTES {
            replies.push(v1::FollowReply { decided: vec![], piece: entry.split_to(REPLY_BYTES) });
            room = 0;
        }
        let bytes = entry.len();
        match replies.last_mut().filter(|_| bytes <= room) {
            Some(reply) => reply.decided.push(entry),
            None => {
                replies.push(v1::FollowReply { decided: vec![entry], piece: Bytes::new() });
                room = REPLY_BYTES;
            }
        }
        room -= bytes;
    }
    replies
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_entries_share_a_reply_and_a_large_one_goes_in_pieces() {
        let entries = [1, 2, 2 * REPLY_BYTES + 3, 4, REPLY_BYTES].map(|bytes| Bytes::from(vec![0; bytes]));
        let sizes = |reply: &v1::FollowReply| (reply.piece.len(), reply.decided.iter().map(Bytes::len).collect::<Vec<_>>());
        let expected = [(0, vec![1, 2]), (REPLY_BYTES, vec![]), (REPLY_BYTES, vec![]), (0, vec![3, 4]), (0, vec![REPLY_BYTES])];
        assert_eq!(replies(entries.into()).iter().map(sizes).collect::<Vec<_>>(), expected);
    }
}
