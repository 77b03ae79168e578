//! Transaction ids that another node can work out, to learn whether a job's run has committed before its node was lost.

use quire_client::{ClientError, StorageClient};
use quire_types::{Outcome, TxnId};

/// The ids for the attempts to commit the last transaction of a run, in order.
pub(crate) struct ClosingIds {
    next: TxnId,
    /// Whether the command's last statement has begun.
    pub(crate) is_due: bool,
}

impl ClosingIds {
    /// Returns the ids of a run that the scheduler with the random `key` has claimed. The lowest 16 bits count the attempts.
    pub(crate) fn of_run(key: i64, runid: i64) -> ClosingIds {
        ClosingIds { next: TxnId(u128::from(key.cast_unsigned()) << 64 | u128::from(runid.cast_unsigned() << 16)), is_due: false }
    }

    pub(super) fn take(&mut self) -> TxnId {
        let id = self.next;
        self.next = TxnId(id.0 + 1);
        id
    }

    /// Whether the run's last transaction has committed. If not, it never will.
    pub(crate) async fn have_committed(mut self, client: &StorageClient) -> Result<bool, ClientError> {
        loop {
            match client.final_outcome(self.take()).await? {
                Some(Outcome::Committed(_)) => return Ok(true),
                Some(_) => {}
                None => return Ok(false),
            }
        }
    }
}
