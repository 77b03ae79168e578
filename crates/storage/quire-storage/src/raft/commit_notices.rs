//! Piggybacks the commit index on the next entries sent to a follower, if those come soon.
//!
//! openraft sends a request without entries after each commit. Under load that is every second request, and the next entries wait behind
//! it. No client waits for that request: a commit is acknowledged when the leader has applied it.

use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::alias::LogIdOf;
use quire_kit::clock::{self, Instant};

use super::Group;

/// How long a Raft append request without entries is held back, so that a later request can replace it. A follower applies the last entry
/// that much later.
const WAIT_MAX: Duration = Duration::from_millis(10);
/// How long the commit index is held back during continuous appends, so that a follower applies those entries together.
const HELD_MAX: Duration = Duration::from_millis(40);

type Request = AppendEntriesRequest<Group>;

/// Drops each append request without entries that is quickly followed by another, which carries the same information. A heartbeat is the
/// last of its stream and does not wait.
pub(super) fn joined(requests: impl Stream<Item = Request> + Send + Unpin + 'static) -> BoxStream<'static, Request> {
    let next = |mut requests: stream::Fuse<_>| async move {
        let request: Request = requests.next().await?;
        let later = match request.entries.is_empty() {
            true => clock::timeout(WAIT_MAX, requests.next()).await.unwrap_or_default(),
            false => None,
        };
        Some((later.unwrap_or(request), requests))
    };
    stream::unfold(requests.fuse(), next).boxed()
}

/// The commit index last sent to a follower, and when it was sent.
#[derive(Default)]
pub(super) struct LastNotice(Option<(LogIdOf<Group>, Instant)>);

impl LastNotice {
    /// Replaces the commit index in a Raft append request with the one last sent, while that is recent, so that the follower applies
    /// several appends at once. Changes only requests with uncommitted entries, whose commit makes the leader send the index again.
    pub(super) fn hold_back(&mut self, request: &mut Request, now: Instant) {
        let Some(committed) = request.leader_commit else { return };
        match self.0 {
            Some((told, at)) if now - at < HELD_MAX && request.entries.last().is_some_and(|last| last.log_id > committed) => {
                request.leader_commit = Some(told.min(committed));
            }
            _ => self.0 = Some((committed, now)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt;
    use futures::channel::mpsc;
    use openraft::entry::RaftEntry;
    use openraft::testing::log_id;
    use openraft::type_config::alias::{EntryOf, VoteOf};

    use super::*;

    fn request(committed: u64, entries: u64) -> Request {
        let at = |index| log_id::<Group>(1, 1, index);
        Request {
            vote: VoteOf::<Group>::new_committed(1, 1),
            prev_log_id: Some(at(committed)),
            entries: (1..=entries).map(|next| EntryOf::<Group>::new_blank(at(committed + next))).collect(),
            leader_commit: Some(at(committed)),
        }
    }

    fn told(request: Option<Request>) -> Option<(u64, usize)> {
        request.map(|request| (request.leader_commit.unwrap().index, request.entries.len()))
    }

    #[tokio::test]
    async fn entries_take_a_notice_along_and_one_alone_is_not_lost() {
        let (given, requests) = mpsc::unbounded();
        let mut sent = joined(requests);
        for request in [request(1, 1), request(2, 0), request(2, 3), request(5, 0)] {
            given.unbounded_send(request).unwrap();
        }
        assert_eq!(told(sent.next().now_or_never().unwrap()), Some((1, 1)));
        assert_eq!(told(sent.next().now_or_never().unwrap()), Some((2, 3)));
        assert_eq!(told(sent.next().await), Some((5, 0)));
        given.unbounded_send(request(5, 2)).unwrap();
        assert_eq!(told(sent.next().await), Some((5, 2)));
    }

    #[test]
    fn a_notice_is_held_back_only_briefly_and_when_another_follows() {
        let (mut last, start) = (LastNotice::default(), clock::now());
        for (committed, entries, waits, said) in [(1, 1, 0, 1), (2, 1, 0, 1), (3, 1, 1, 3), (4, 0, 1, 4)] {
            let mut request = request(committed, entries);
            last.hold_back(&mut request, start + HELD_MAX * waits);
            assert_eq!(told(Some(request)), Some((said, entries as usize)));
        }
    }

    #[tokio::test]
    async fn a_heartbeat_does_not_wait() {
        let mut sent = joined(stream::iter([request(7, 0)]));
        assert_eq!(told(sent.next().now_or_never().unwrap()), Some((7, 0)));
        assert_eq!(told(sent.next().await), None);
    }
}
