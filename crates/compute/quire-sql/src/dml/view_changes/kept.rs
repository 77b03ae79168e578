//! The counts and sums that a node keeps in memory between the refreshes of a view. A refresh can do without them, only more slowly.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_operators::held_rows::{Charge, HeldRows};
use quire_table::indexes::unique_key::arrow_error;
use quire_views::{GroupRows, Method, RowCounts, Step};

use crate::SqlError;
use crate::dml::view_changes::steps::Refresh;

/// The most groups, or keys of an outer join, that a full refresh loads. With more, a change touches so small a share of them that it is
/// cheap to recompute.
const LOADED_ROWS_MAX: usize = 250_000;
/// The most memory that a view keeps: enough for [`LOADED_ROWS_MAX`] groups with ten sums.
const KEPT_BYTES_MAX: usize = 96 << 20;

/// Counts and sums at the snapshot of a view's last refresh.
#[derive(Default)]
pub(crate) struct Kept {
    pub(super) sums: Option<GroupRows>,
    /// For a nullable table, by its index among the query's tables: the number of partners with each key.
    pub(super) partners: BTreeMap<usize, RowCounts>,
    charge: Option<Charge>,
}

impl Kept {
    /// Computes what the view keeps. Returns the view's rows if they follow from that, so that its query need not run as well.
    pub(super) async fn load(&mut self, refresh: &mut Refresh<'_>) -> Result<Option<RecordBatch>, SqlError> {
        let shape = refresh.shape;
        for (at, table) in shape.tables.iter().enumerate() {
            if table.is_nullable()
                && let Some(counts) = loaded_rows(refresh, Step::AllPartnerCounts(at)).await?
            {
                self.partners.insert(at, RowCounts::of_signed(&counts, 0).map_err(arrow_error)?);
            }
        }
        let Method::KeptSums(method) = &shape.method else { return Ok(None) };
        let Some(sums) = loaded_rows(refresh, Step::AllSums).await? else { return Ok(None) };
        self.sums = Some(GroupRows::of(&sums, method.group_width()).map_err(arrow_error)?);
        unless_unfit(refresh.run(Step::RowsOfSums, vec![vec![sums]]).await)
    }

    /// Counts the memory against the node's limit, in the share of temporary tables. Gives everything up if it does not fit.
    pub(super) fn count_memory(&mut self, held: &Arc<HeldRows>) {
        let bytes: usize = self.sums.iter().map(GroupRows::used_bytes).chain(self.partners.values().map(RowCounts::used_bytes)).sum();
        drop(self.charge.take());
        match held.reserve(bytes) {
            Ok(charge) if bytes <= KEPT_BYTES_MAX && held.check_temporary(bytes).is_ok() => self.charge = charge,
            _ => *self = Kept::default(),
        }
    }
}

/// Returns the rows of a step, unless they are too many to keep.
async fn loaded_rows(refresh: &mut Refresh<'_>, step: Step) -> Result<Option<RecordBatch>, SqlError> {
    let rows = unless_unfit(refresh.run_limited(step, vec![], Some(LOADED_ROWS_MAX + 1)).await)?;
    Ok(rows.filter(|rows| rows.num_rows() <= LOADED_ROWS_MAX))
}

/// Turns a lack of resources or a data exception into `None`. The view's own query may need less, and may not compute the failing value.
fn unless_unfit(rows: Result<RecordBatch, SqlError>) -> Result<Option<RecordBatch>, SqlError> {
    match rows {
        Err(error) if error.code.starts_with("53") || error.code.starts_with("22") => Ok(None),
        rows => rows.map(Some),
    }
}
