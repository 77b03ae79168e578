//! The id that `txid_current()` gives a transaction. It lives with the transaction's locks, since no savepoint takes it back.

use std::time::Duration;

use parking_lot::Mutex;
use quire_client::{OpenXid, StorageClient};
use quire_kit::clock;
use quire_types::{Incarnation, Xid, XidRequest};
use tokio::sync::OnceCell;
use tokio::task::JoinHandle;

use crate::SqlError;
use crate::base::errors::{client_error, outcome_error};

/// The feature level from which the log has transaction ids.
const XIDS_LEVEL: u32 = 11;
/// How long a node that has just started waits for the log to list it: longer than an election and the pause between two reports.
const LISTING_MAX: Duration = Duration::from_secs(3);
const LISTING_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the node's incarnation, and waits for it if the node serves before its first report is answered. Returns `None` if the log has
/// no ids to give, or does not list the node.
pub(super) async fn first_incarnation(client: &StorageClient) -> Result<Option<Incarnation>, SqlError> {
    let is_standby = client.known_view().is_some_and(|view| view.standby_at.is_some());
    if client.incarnation().is_none() && !is_standby && Box::pin(client.level()).await.map_err(client_error)? >= XIDS_LEVEL {
        let began = clock::now();
        while client.incarnation().is_none() && clock::since(began) < LISTING_MAX {
            clock::sleep(LISTING_INTERVAL).await;
        }
    }
    Ok(client.incarnation())
}

/// A transaction's id, once it has asked for one.
#[derive(Default)]
pub(crate) struct OwnXid {
    xid: OnceCell<Xid>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    open: Option<OpenXid>,
    /// Whether the transaction has committed without changes.
    has_succeeded: bool,
    has_ended: bool,
}

impl OwnXid {
    pub(crate) fn get(&self) -> Option<Xid> {
        self.xid.get().copied()
    }

    /// Returns the id, which the first call asks the log for.
    pub(super) async fn take(&self, client: &StorageClient, incarnation: Incarnation) -> Result<Xid, SqlError> {
        let refused = |outcome| outcome_error(&outcome, |_| None);
        let ask = async || -> Result<Xid, SqlError> {
            // An autocommit query produces its rows after its commit.
            if self.state.lock().has_ended {
                return client.ended_xid().await.map_err(client_error)?.map_err(refused);
            }
            let (xid, open) = client.open_xid(incarnation).await.map_err(client_error)?.map_err(refused)?;
            let mut state = self.state.lock();
            if !state.has_ended {
                state.open = Some(open);
            }
            Ok(xid)
        };
        self.xid.get_or_try_init(ask).await.copied()
    }

    /// Returns what the transaction's commit must tell the log.
    pub(crate) fn request(&self) -> XidRequest {
        self.get().map_or(XidRequest::None, XidRequest::Commit)
    }

    /// Records that the transaction has committed. `is_logged` says whether the log has its commit, which has ended the id.
    pub(crate) fn note_commit(&self, is_logged: bool) {
        let mut state = self.state.lock();
        state.has_succeeded = true;
        if is_logged && let Some(open) = &mut state.open {
            open.forget();
        }
    }

    /// Records the end of the transaction. Returns the task that tells the log, if the id is still open there.
    pub(super) fn end(&self) -> Option<JoinHandle<()>> {
        let mut state = self.state.lock();
        state.has_ended = true;
        state.open.take()?.end(state.has_succeeded)
    }
}
