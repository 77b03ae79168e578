//! Turns: transactions of one compute node that are about to change the same row do so one after the other.
//!
//! The first to commit wins, so of ten that change a row at once nine do their work in vain. Those of one node need not: who is to change the
//! row that has a key waits until the one before it has ended, and only then takes its snapshot. It is a matter of speed and nothing else: who has
//! waited for long goes on without its turn, so that no two wait for each other for ever, and certification decides, as it does between nodes.
//!
//! A statement that has lost all the same, because nobody could know which rows it changes, runs again in its turn with the whole table. While one
//! has that, those that come to change rows of the table wait behind it: sooner or later it wins.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::clock;
use quire_types::TableId;
use tokio::sync::OwnedMutexGuard;

use crate::SqlError;

/// As long as Postgres waits before it looks for a deadlock.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(1);

/// A row by its key: the table, and the key's number among its constraints and hash.
pub(crate) type RowKey = (TableId, u32, u64);

/// What stands for all rows of a table: no constraint has that number.
fn whole(table: TableId) -> RowKey {
    (table, u32::MAX, 0)
}

/// The turns of a compute node.
#[derive(Default)]
pub(crate) struct Turns {
    rows: Mutex<HashMap<RowKey, Arc<tokio::sync::Mutex<()>>>>,
}

/// A transaction's turn with a row; it ends when the transaction and its savepoints do.
pub(crate) struct Turn {
    key: RowKey,
    held: Option<OwnedMutexGuard<()>>,
    turns: Arc<Turns>,
}

impl Turns {
    /// Waits for the turns with rows, but for those that `has` says are there already. `limit` is the session's `lock_timeout`; 55P03 when it is
    /// over first. In the order of their keys, so that two statements that change the same rows do not wait for each other.
    pub(crate) async fn with(
        self: &Arc<Self>,
        changed: &ChangedRows,
        has: impl Fn(RowKey) -> bool,
        limit: Option<Duration>,
    ) -> Result<Vec<Turn>, SqlError> {
        let table = changed.table;
        if self.rows.lock().contains_key(&whole(table)) && !has(whole(table)) {
            // Behind who has the table, and then with the others.
            drop(self.wait(whole(table), limit).await?);
        }
        let mut turns = vec![];
        for key in changed.rows.iter().copied().filter(|key| !has(*key)) {
            turns.extend(self.wait(key, limit).await?);
        }
        Ok(turns)
    }

    /// Whether somebody has the turn with one of the rows.
    pub(crate) fn is_taken(&self, changed: &ChangedRows) -> bool {
        let taken = self.rows.lock();
        changed.rows.iter().any(|row| taken.contains_key(row))
    }

    /// Waits for the turn with a whole table.
    pub(crate) async fn with_table(self: &Arc<Self>, table: TableId, limit: Option<Duration>) -> Result<Option<Turn>, SqlError> {
        self.wait(whole(table), limit).await
    }

    /// Waits for the turn with a row; `None` when that takes too long.
    async fn wait(self: &Arc<Self>, key: RowKey, limit: Option<Duration>) -> Result<Option<Turn>, SqlError> {
        let row = self.rows.lock().entry(key).or_default().clone();
        // From here on the row is forgotten when the turn ends, or is given up.
        let mut turn = Turn { key, held: None, turns: self.clone() };
        let held = match row.clone().try_lock_owned() {
            Ok(held) => held,
            Err(_) => {
                metrics::counter!("quire_sql_turns_waited_total").increment(1);
                match clock::timeout(limit.unwrap_or(WAIT_MAX).min(WAIT_MAX), row.lock_owned()).await {
                    Ok(held) => held,
                    Err(_) if limit.is_some_and(|limit| limit < WAIT_MAX) => {
                        return Err(SqlError::new("55P03", "canceling statement due to lock timeout"));
                    }
                    Err(_) => return Ok(None),
                }
            }
        };
        turn.held = Some(held);
        Ok(Some(turn))
    }
}

impl Turn {
    /// Whether it is with this row.
    pub(crate) fn is_with(&self, key: RowKey) -> bool {
        self.key == key
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.held = None;
        let mut rows = self.turns.rows.lock();
        // Who waits, or holds it, has a share of it.
        if rows.get(&self.key).is_some_and(|row| Arc::strong_count(row) == 1) {
            rows.remove(&self.key);
        }
    }
}

/// A table that is to be changed, and which of its rows, as far as the statement tells.
pub(crate) struct ChangedRows {
    pub(crate) table: TableId,
    /// Ascending, each once.
    rows: Vec<RowKey>,
}

impl ChangedRows {
    pub(crate) fn new(table: TableId, mut rows: Vec<RowKey>) -> ChangedRows {
        rows.sort_unstable();
        rows.dedup();
        ChangedRows { table, rows }
    }

    pub(crate) fn rows(&self) -> &[RowKey] {
        &self.rows
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn key(hash: u64) -> RowKey {
        (TableId(1), 0, hash)
    }

    async fn turn(turns: &Arc<Turns>, hash: u64) -> Vec<Turn> {
        let changed = ChangedRows { table: TableId(1), rows: vec![key(hash)] };
        turns.with(&changed, |_| false, None).await.unwrap()
    }

    #[tokio::test]
    async fn one_after_the_other_and_nothing_is_left() {
        let turns = Arc::new(Turns::default());
        let first = turn(&turns, 1).await;
        let other = turn(&turns, 2).await;
        let second = quire_kit::task::spawn("second turn", {
            let turns = turns.clone();
            async move { turn(&turns, 1).await.len() }
        });
        tokio::task::yield_now().await;
        assert!(!second.is_finished());
        drop(first);
        assert_eq!(second.await.unwrap(), 1);
        drop(other);
        assert!(turns.rows.lock().is_empty());
    }

    #[tokio::test]
    async fn who_waits_for_long_goes_on_without() {
        let turns = Arc::new(Turns::default());
        let first = turn(&turns, 1).await;
        assert!(turn(&turns, 1).await.is_empty());
        let changed = ChangedRows { table: TableId(1), rows: vec![key(1)] };
        let refused = turns.with(&changed, |_| false, Some(Duration::from_millis(1))).await;
        assert_eq!(refused.err().map(|error| error.code), Some("55P03"));
        drop(first);
        assert!(turns.rows.lock().is_empty());
    }

    #[tokio::test]
    async fn who_has_the_table_is_left_alone() {
        let turns = Arc::new(Turns::default());
        let table = turns.with_table(TableId(1), None).await.unwrap();
        let row = quire_kit::task::spawn("a row of the table", {
            let turns = turns.clone();
            async move { turn(&turns, 1).await.len() }
        });
        tokio::task::yield_now().await;
        assert!(!row.is_finished());
        drop(table);
        assert_eq!(row.await.unwrap(), 1);
        assert!(turns.rows.lock().is_empty());
    }
}
