//! Advisory locks with one stream per session, for compute nodes of earlier versions and for logs below feature level 10.
//!
//! Leadership passes between nodes without a handshake, so each side ensures that two leaders never grant the same lock. The old leader
//! ends its streams as soon as it no longer leads or cannot confirm that it does. The new leader grants nothing for a while.

use std::time::Duration;

use quire_kit::{clock, random, task};
use quire_proto::v1;
use quire_types::{DatabaseId, LockMode, LockName};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use super::{CONFIRM_MAX, LOOK_INTERVAL, LockService, Phase, Replies};
use crate::locks::{Answer, ClientId, Policy, RequestKey, Session};

/// How long a new leader grants no advisory locks. A partitioned leader's lease ends before the election, and it notices after one more
/// check and confirmation.
const SETTLING: Duration = Duration::from_millis(1200);
const _: () = assert!(LOOK_INTERVAL.as_millis() + CONFIRM_MAX.as_millis() < SETTLING.as_millis(), "two may grant one lock");
/// How long a caller waits for a new leader to start granting advisory locks before it looks for another leader.
const BEGIN_MAX: Duration = Duration::from_secs(2);

/// The reply stream of one session's advisory locks.
pub(super) struct Stream {
    /// The session's reply channel. It is unbounded because a session has only one request in flight.
    replies: mpsc::UnboundedSender<Result<v1::LockReply, Status>>,
    /// A sender whose drop stops the task that reads the session's requests.
    _is_open: oneshot::Sender<()>,
}

impl Stream {
    pub(super) fn tell(&self, request: u64, outcome: v1::LockOutcome) {
        // Sending fails only if the session has disconnected.
        let _gone = self.replies.send(Ok(v1::LockReply { id: request, outcome: outcome.into() }));
    }

    pub(super) fn end(self, why: &Status) {
        let _gone = self.replies.send(Err(why.clone()));
    }
}

/// Converts the result of a lock wait to an advisory lock outcome.
pub(super) fn outcome(status: v1::lock_answer::Status) -> v1::LockOutcome {
    match status {
        v1::lock_answer::Status::Done => v1::LockOutcome::Done,
        v1::lock_answer::Status::Deadlock => v1::LockOutcome::Deadlock,
        _ => v1::LockOutcome::Busy,
    }
}

impl LockService {
    pub(super) async fn open_stream(&self, requests: Streaming<v1::LockRequest>) -> Result<Replies<v1::LockReply>, Status> {
        self.settled().await?;
        self.opened().await?;
        let ((replies, outgoing), (is_open, ended)) = (mpsc::unbounded_channel(), oneshot::channel());
        let client = ClientId(random::u64());
        let mut state = self.current()?;
        if state.phase != Phase::Open {
            return Err(Status::unavailable("this node does not lead any more"));
        }
        state.sessions.insert(client, Stream { replies, _is_open: is_open });
        task::spawn("session's locks", self.clone().serve(client, requests, ended));
        Ok(Box::pin(UnboundedReceiverStream::new(outgoing)))
    }

    /// Ends all streams whenever this node cannot confirm that it leads, since nothing certifies advisory locks.
    pub(super) async fn watch_streams(&self) {
        loop {
            clock::sleep(LOOK_INTERVAL).await;
            if self.state.lock().sessions.is_empty() {
                continue;
            }
            let Err(status) = self.confirm().await else { continue };
            let mut state = self.state.lock();
            let sessions = std::mem::take(&mut state.sessions);
            tracing::info!(sessions = sessions.len(), reason = status.message(), "advisory locks end with the lead");
            // All streams are gone before a lock is released, so no waiter among them is told of a grant.
            for (client, stream) in sessions {
                stream.end(&status);
                state.close(client, None);
            }
        }
    }

    /// Waits until this node has led for long enough to grant locks.
    async fn settled(&self) -> Result<(), Status> {
        let began = clock::now();
        loop {
            self.confirm().await?;
            if self.state.lock().leads_since.is_some_and(|since| clock::since(since) >= SETTLING) {
                return Ok(());
            }
            if clock::since(began) >= BEGIN_MAX {
                return Err(Status::unavailable("this node has only begun to lead"));
            }
            clock::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Serves a session's advisory lock requests one after the other.
    async fn serve(self, client: ClientId, mut requests: Streaming<v1::LockRequest>, mut ended: oneshot::Receiver<()>) {
        let why = loop {
            let request = tokio::select! {
                biased;
                _ = &mut ended => return,
                request = requests.message() => request,
            };
            match request {
                Ok(Some(request)) => {
                    if let Err(status) = self.answer(client, request).await {
                        break Some(status);
                    }
                }
                Ok(None) | Err(_) => break None,
            }
        };
        self.state.lock().close(client, why.as_ref());
    }

    async fn answer(&self, client: ClientId, request: v1::LockRequest) -> Result<(), Status> {
        let action = v1::LockAction::try_from(request.action).map_err(|_| Status::invalid_argument("action"))?;
        let owner = client.itself();
        self.confirm().await?;
        let mut state = self.state.lock();
        if !state.sessions.contains_key(&client) {
            return Ok(()); // it was ended meanwhile, and told why
        }
        state.table.register_owner(owner, Session { id: if request.session == 0 { client.0 } else { request.session }, pid: request.pid });
        if action != v1::LockAction::GiveUp && state.table.waits(owner) {
            return Err(Status::invalid_argument("a request before the reply to the last one"));
        }
        let outcome = match action {
            v1::LockAction::Confirm => Some(v1::LockOutcome::Done),
            v1::LockAction::GiveUp => {
                state.table.release_since(owner, request.id);
                None
            }
            v1::LockAction::GiveBack => {
                request.locks.iter().map(named).for_each(|(name, mode)| state.table.release(owner, name, mode));
                Some(v1::LockOutcome::Done)
            }
            v1::LockAction::Take | v1::LockAction::Try => {
                let [lock] = request.locks.as_slice() else { return Err(Status::invalid_argument("not one lock")) };
                let ((name, mode), asked) = (named(lock), RequestKey { owner, request: request.id, mark: request.id });
                match state.table.ask(asked, name, mode, if action == v1::LockAction::Take { Policy::Wait } else { Policy::NoWait }) {
                    Answer::Granted => Some(v1::LockOutcome::Done),
                    Answer::Busy => Some(v1::LockOutcome::Busy),
                    Answer::Deadlock => Some(v1::LockOutcome::Deadlock),
                    Answer::Full => Some(v1::LockOutcome::Full),
                    Answer::Waits => {
                        self.watch(&mut state, asked, 0, request.deadlock_timeout_ms);
                        None
                    }
                }
            }
        };
        state.deliver();
        if let (Some(outcome), Some(stream)) = (outcome, state.sessions.get(&client)) {
            stream.tell(request.id, outcome);
        }
        Ok(())
    }
}

fn named(lock: &v1::AdvisoryLock) -> (LockName, LockMode) {
    let mode = if lock.is_shared { LockMode::Share } else { LockMode::Exclusive };
    (LockName::Advisory { database: DatabaseId(lock.database), key: lock.key, is_pair: lock.is_pair }, mode)
}
