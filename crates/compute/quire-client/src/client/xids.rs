//! The transaction ids that this node has open in the log. Until an id has ended there, it holds back the `xmin` of every snapshot.

use std::time::Duration;

use quire_kit::{clock, random, task};
use quire_types::{Commit, Incarnation, Lsn, Outcome, StreamRequest, TxnId, Xid, XidRequest};
use tokio::task::JoinHandle;

use crate::client::StorageClient;
use crate::error::ClientError;

/// The first wait before an id is ended again. It doubles, because a demoted database refuses each attempt until it is promoted.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// A transaction id that is being opened, or is open. Dropping it aborts the id.
pub struct OpenXid(Option<Unended>);

struct Unended {
    client: StorageClient,
    incarnation: Incarnation,
    /// The commit that opens the id.
    opened_by: TxnId,
    /// The id, if that commit is known to have succeeded.
    xid: Option<Xid>,
}

impl StorageClient {
    /// Opens a transaction id in the log. The inner error is the log's refusal.
    pub async fn open_xid(&self, incarnation: Incarnation) -> Result<Result<(Xid, OpenXid), Outcome>, ClientError> {
        let opened_by = TxnId(random::u128());
        let mut guard = OpenXid(Some(Unended { client: self.clone(), incarnation, opened_by, xid: None }));
        let lsn = match self.request_xid(opened_by, Some(incarnation), XidRequest::Open).await? {
            Outcome::Committed(lsn) => lsn,
            refusal => {
                guard.forget();
                return Ok(Err(refusal));
            }
        };
        let xid = self.xid_at(lsn).await?;
        guard.0.iter_mut().for_each(|unended| unended.xid = Some(xid));
        Ok(Ok((xid, guard)))
    }

    /// Returns a new id for a transaction that has ended without changes. The inner error is the log's refusal.
    pub async fn ended_xid(&self) -> Result<Result<Xid, Outcome>, ClientError> {
        match self.request_xid(TxnId(random::u128()), None, XidRequest::None).await? {
            Outcome::Committed(lsn) => self.xid_at(lsn).await.map(Ok),
            refusal => Ok(Err(refusal)),
        }
    }

    async fn request_xid(&self, txn_id: TxnId, incarnation: Option<Incarnation>, xid: XidRequest) -> Result<Outcome, ClientError> {
        let snapshot = self.known_view().map_or(Lsn(0), |view| view.lsn);
        Box::pin(self.commit(Commit::of_stream(txn_id, snapshot, incarnation, StreamRequest { xid, ..StreamRequest::default() }))).await
    }

    async fn xid_at(&self, lsn: Lsn) -> Result<Xid, ClientError> {
        // The log's first commit decides where its ids begin.
        let view = match self.known_view().filter(|view| view.lsn > Lsn(0)) {
            Some(view) => view,
            None => Box::pin(self.snapshot()).await?,
        };
        Ok(view.xids.at(lsn))
    }
}

impl OpenXid {
    /// Ends the id in a task: as committed, for a transaction without changes, or as aborted.
    pub fn end(mut self, commits: bool) -> Option<JoinHandle<()>> {
        self.0.take().map(|unended| unended.end(commits))
    }

    /// Records that the id needs no end, because its transaction's commit has ended it.
    pub fn forget(&mut self) {
        self.0 = None;
    }
}

impl Drop for OpenXid {
    fn drop(&mut self) {
        if let Some(unended) = self.0.take() {
            unended.end(false);
        }
    }
}

impl Unended {
    fn end(self, commits: bool) -> JoinHandle<()> {
        task::spawn("end a transaction id", async move {
            let mut pause = RETRY_MIN;
            // The leader aborts the ids of an incarnation that the log has expelled.
            while self.client.incarnation() == Some(self.incarnation) {
                match self.try_end(commits).await {
                    Ok(true) => return,
                    Ok(false) => {}
                    Err(error) => tracing::debug!(%error, "a transaction id has not ended yet, trying again"),
                }
                clock::sleep(pause).await;
                pause = (pause * 2).min(RETRY_MAX);
            }
        })
    }

    /// Returns whether the id is no longer open.
    async fn try_end(&self, commits: bool) -> Result<bool, ClientError> {
        let xid = match self.xid {
            Some(xid) => xid,
            None => match Box::pin(self.client.final_outcome(self.opened_by)).await? {
                Some(Outcome::Committed(lsn)) => self.client.xid_at(lsn).await?,
                _ => return Ok(true),
            },
        };
        let request = if commits { XidRequest::Commit(xid) } else { XidRequest::Abort(xid) };
        Ok(self.client.request_xid(TxnId(random::u128()), None, request).await? != Outcome::ReadOnly)
    }
}
