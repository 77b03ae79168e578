//! Streams notifications as commits are applied. Only the leader serves them: a partitioned node would stay silent without the listener
//! noticing.

use std::sync::Arc;
use std::time::Duration;

use quire_kit::{Shutdown, clock};
use quire_proto::v1;
use quire_types::Lsn;
use tokio::sync::mpsc;
use tonic::Status;

use super::locks::LockService;
use super::propose_status;
use crate::recent_notifications::CommitNotifications;
use crate::replica::Replica;
use crate::writer_lease::ANONYMOUS;

/// The number of commits' notifications buffered for a slow listener. Beyond that only this listener's stream waits.
pub(super) const AHEAD_MAX: usize = 256;
/// The interval at which a listener gets a progress message and this node confirms its leadership. A listener that reconnects after a
/// node's restart has missed nothing older.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for confirming leadership. After that the stream ends, since another leader may have newer notifications.
const CONFIRM_MAX: Duration = Duration::from_secs(2);

pub(super) type Replies = mpsc::Sender<Result<v1::ListenReply, Status>>;

/// Streams the notifications committed after `after` to a listener until it disconnects.
pub(super) async fn tell(replica: Arc<Replica>, locks: LockService, after: Lsn, replies: Replies, stopping: Shutdown) {
    let why = tokio::select! {
        biased;
        why = stream_until_error(&replica, &locks, after, &replies) => why,
        () = stopping.triggered() => Status::unavailable("this node stops"),
        () = replies.closed() => return,
    };
    // Sending fails only if the listener has disconnected.
    let _gone = replies.send(Err(why)).await;
}

/// Sends notifications and progress messages to a listener, and returns the status that ends the stream.
async fn stream_until_error(replica: &Replica, locks: &LockService, mut after: Lsn, replies: &Replies) -> Status {
    let mut next_progress = clock::now();
    loop {
        let advanced = replica.published().advanced();
        let (lsn, told) = replica.published().notified(after);
        let Some(told) = told else { return Status::out_of_range(format!("notifications after {after} are not remembered")) };
        if !told.is_empty() {
            // A listener may ask any compute node for the commit's rows.
            locks.make_way(ANONYMOUS).await;
        }
        for commit in told {
            if replies.send(Ok(reply(&commit))).await.is_err() {
                return Status::cancelled("the caller has gone");
            }
        }
        after = after.max(lsn);
        if clock::now() >= next_progress {
            match clock::timeout(CONFIRM_MAX, replica.linearize()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return propose_status(error),
                Err(late) => return Status::unavailable(late.to_string()),
            }
            if replies.send(Ok(v1::ListenReply { lsn: after.0, notifications: vec![] })).await.is_err() {
                return Status::cancelled("the caller has gone");
            }
            next_progress = clock::now() + PROGRESS_INTERVAL;
        }
        // A timeout only means that no entry was applied.
        let _late = clock::timeout(PROGRESS_INTERVAL, advanced).await;
    }
}

fn reply(commit: &CommitNotifications) -> v1::ListenReply {
    v1::ListenReply { lsn: commit.lsn.0, notifications: commit.notifications.iter().map(Into::into).collect() }
}
