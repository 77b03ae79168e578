//! Advisory locks: a stream is a session's, and only the leader has any.
//!
//! The lead passes from one node to another without a word between them, so each does its part that never two grant the same lock. Who led
//! before ends its streams as soon as it does not lead any more, or cannot make sure of it. Who leads now grants nothing for a while.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use parking_lot::Mutex;
use quire_kit::clock::Instant;
use quire_kit::{Shutdown, clock, task};
use quire_proto::v1;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::propose_status;
use crate::locks::{Answer, Asked, Key, LockTable, Mode, SessionId};
use crate::replica::Replica;

/// Between two looks at whether this node still leads.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// A majority answers within milliseconds, and on a machine that is overrun within this.
const CONFIRM_MAX: Duration = Duration::from_secs(1);
/// For so long a new leader grants nothing. One that was cut off knows a second later (its lease), and then looks and asks once more; by then
/// nobody has been elected for 1.5 s at the earliest.
const SETTLING: Duration = Duration::from_secs(1);
const _: () = assert!(1000 + LOOK_INTERVAL.as_millis() + CONFIRM_MAX.as_millis() < 1500 + SETTLING.as_millis(), "two may grant one lock");
/// A caller waits so long for a new leader to begin; then it looks for another.
const BEGIN_MAX: Duration = Duration::from_secs(2);
/// A wait that takes so long is looked at: it may be one for itself. As PostgreSQL's `deadlock_timeout`.
const DEADLOCK_AFTER: Duration = Duration::from_secs(1);

type Replies = mpsc::UnboundedSender<Result<v1::LockReply, Status>>;

/// The locks' service. Clones share the locks.
#[derive(Clone)]
pub(crate) struct LockService {
    replica: Arc<Replica>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    table: LockTable,
    streams: BTreeMap<SessionId, Open>,
    last_session: u64,
    /// Since when this node leads, as far as it knows.
    leads_since: Option<Instant>,
}

/// A session's stream.
struct Open {
    /// One for each request, and a session has one request under way: never more than a few wait here.
    replies: Replies,
    /// Dropped with this, which tells who reads the requests.
    _is_open: oneshot::Sender<()>,
    /// What the session's client knows it by.
    pid: i32,
}

impl State {
    /// A new session, unless this node has ceased to lead.
    fn open(&mut self, replies: Replies) -> Option<(SessionId, oneshot::Receiver<()>)> {
        self.leads_since?;
        self.last_session += 1;
        let session = SessionId(self.last_session);
        let (is_open, ended) = oneshot::channel();
        self.streams.insert(session, Open { replies, _is_open: is_open, pid: 0 });
        Some((session, ended))
    }

    fn tell(&self, asked: Asked, outcome: v1::LockOutcome) {
        if let Some(stream) = self.streams.get(&asked.session) {
            // Who is gone has dropped its end.
            let _gone = stream.replies.send(Ok(v1::LockReply { id: asked.request, outcome: outcome.into() }));
        }
    }

    fn tell_granted(&self, granted: Vec<Asked>) {
        granted.into_iter().for_each(|asked| self.tell(asked, v1::LockOutcome::Done));
    }

    /// The end of a session, with the reason if it is not its own.
    fn close(&mut self, session: SessionId, why: Option<Status>) {
        if let (Some(stream), Some(why)) = (self.streams.remove(&session), why) {
            let _gone = stream.replies.send(Err(why));
        }
        let granted = self.table.close(session);
        self.tell_granted(granted);
    }

    /// The end of all of them: nobody's turn comes.
    fn end(&mut self, why: &Status) {
        self.leads_since = None;
        self.table = LockTable::default();
        for stream in std::mem::take(&mut self.streams).into_values() {
            let _gone = stream.replies.send(Err(why.clone()));
        }
    }
}

impl LockService {
    pub(crate) fn new(replica: Arc<Replica>) -> LockService {
        LockService { replica, state: Arc::default() }
    }

    /// Ends all streams when this node does not lead any more, and when it stops: a session may last for days, and nobody waits for it.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        loop {
            tokio::select! {
                biased;
                () = shutdown.triggered() => break,
                () = clock::sleep(LOOK_INTERVAL) => {}
            }
            // Without sessions it need not be certain.
            let is_used = !self.state.lock().streams.is_empty();
            let leads = match is_used {
                true => self.confirm().await,
                false if self.replica.is_leader() => Ok(()),
                false => Err(Status::unavailable("this node does not lead the log")),
            };
            let mut state = self.state.lock();
            match leads {
                Ok(()) => state.leads_since = state.leads_since.or_else(|| Some(clock::now())),
                Err(status) => {
                    if !state.streams.is_empty() {
                        tracing::info!(sessions = state.streams.len(), reason = status.message(), "advisory locks end with the lead");
                    }
                    state.end(&status);
                }
            }
        }
        self.state.lock().end(&Status::unavailable("this node stops"));
    }

    /// Makes sure that this node leads.
    async fn confirm(&self) -> Result<(), Status> {
        let late = |_| Status::unavailable("this node cannot make sure that it leads");
        clock::timeout(CONFIRM_MAX, self.replica.linearize()).await.map_err(late)?.map_err(propose_status)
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

    /// Does what a session asks for, one request after the other.
    async fn serve(self, session: SessionId, mut requests: Streaming<v1::LockRequest>, mut ended: oneshot::Receiver<()>) {
        let why = loop {
            let request = tokio::select! {
                biased;
                _ = &mut ended => return,
                request = requests.message() => request,
            };
            match request {
                Ok(Some(request)) => {
                    if let Err(status) = self.answer(session, request).await {
                        break Some(status);
                    }
                }
                Ok(None) | Err(_) => break None,
            }
        };
        self.state.lock().close(session, why);
    }

    async fn answer(&self, session: SessionId, request: v1::LockRequest) -> Result<(), Status> {
        let action = v1::LockAction::try_from(request.action).map_err(|_| Status::invalid_argument("action"))?;
        let asked = Asked { session, request: request.id };
        self.confirm().await?;
        let mut state = self.state.lock();
        let Some(stream) = state.streams.get_mut(&session) else {
            return Ok(()); // it was ended meanwhile, and told why
        };
        stream.pid = request.pid;
        if action != v1::LockAction::GiveUp && state.table.waits(session) {
            return Err(Status::invalid_argument("a request before the reply to the last one"));
        }
        let outcome = match action {
            v1::LockAction::Confirm => v1::LockOutcome::Done,
            v1::LockAction::GiveUp => {
                let granted = state.table.give_up(asked);
                state.tell_granted(granted);
                return Ok(());
            }
            v1::LockAction::GiveBack => {
                for (key, mode) in request.locks.iter().map(named) {
                    let granted = state.table.give_back(session, key, mode);
                    state.tell_granted(granted);
                }
                v1::LockOutcome::Done
            }
            v1::LockAction::Take | v1::LockAction::Try => {
                let [lock] = request.locks.as_slice() else { return Err(Status::invalid_argument("not one lock")) };
                let (key, mode) = named(lock);
                match state.table.ask(asked, key, mode, action == v1::LockAction::Take) {
                    Answer::Granted => v1::LockOutcome::Done,
                    Answer::Busy => v1::LockOutcome::Busy,
                    Answer::Full => v1::LockOutcome::Full,
                    Answer::Waits => {
                        task::spawn("deadlock", end_circle(self.state.clone(), asked));
                        return Ok(());
                    }
                }
            }
        };
        state.tell(asked, outcome);
        Ok(())
    }
}

/// Refuses a request that still waits after a while if it closes a circle of sessions that wait for each other. One look is enough: a circle
/// is complete when the last of them begins to wait.
async fn end_circle(state: Arc<Mutex<State>>, asked: Asked) {
    clock::sleep(DEADLOCK_AFTER).await;
    let mut state = state.lock();
    if state.table.closes_circle(asked) {
        let granted = state.table.give_up(asked);
        state.tell(asked, v1::LockOutcome::Deadlock);
        state.tell_granted(granted);
    }
}

fn named(lock: &v1::AdvisoryLock) -> (Key, Mode) {
    let mode = if lock.is_shared { Mode::Shared } else { Mode::Exclusive };
    (Key { database: lock.database, key: lock.key, is_pair: lock.is_pair }, mode)
}

#[tonic::async_trait]
impl v1::locks_server::Locks for LockService {
    type HoldStream = Pin<Box<dyn Stream<Item = Result<v1::LockReply, Status>> + Send>>;

    async fn list(&self, _: Request<v1::ListLocksRequest>) -> Result<Response<v1::ListLocksReply>, Status> {
        self.confirm().await?;
        let state = self.state.lock();
        let locks = state.table.all().map(|(Key { database, key, is_pair }, mode, session, is_granted)| v1::ListedLock {
            lock: Some(v1::AdvisoryLock { key, is_pair, is_shared: mode == Mode::Shared, database }),
            pid: state.streams.get(&session).map_or(0, |stream| stream.pid),
            is_granted,
        });
        Ok(Response::new(v1::ListLocksReply { locks: locks.collect() }))
    }

    async fn hold(&self, request: Request<Streaming<v1::LockRequest>>) -> Result<Response<Self::HoldStream>, Status> {
        self.settled().await?;
        let (replies, outgoing) = mpsc::unbounded_channel();
        let opened = self.state.lock().open(replies);
        let (session, ended) = opened.ok_or_else(|| Status::unavailable("this node does not lead any more"))?;
        task::spawn("session's locks", self.clone().serve(session, request.into_inner(), ended));
        Ok(Response::new(Box::pin(UnboundedReceiverStream::new(outgoing))))
    }
}
