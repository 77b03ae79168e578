//! The fields of COPY FROM that ask for their columns' defaults, by the option DEFAULT.

use arrow::compute::interleave;
use arrow::record_batch::RecordBatch;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{Rights, RightsTarget, TableDef, sequences_of};

use crate::SqlError;
use crate::dml::column_defaults::{default_values, defaults_read_sequences, volatile_user_defaults};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Consecutive rows that have values for the same columns.
pub(super) struct GivenRows {
    /// The table positions of the batch's columns. The other columns get their defaults.
    pub(super) targets: Vec<usize>,
    pub(super) batch: RecordBatch,
}

/// Resolves the fields of a batch that ask for a default, which `asking` lists by row and column. Plain defaults are computed here, a column
/// at a time. Those that must run in the transaction or row by row are left to the caller, as omitted columns.
pub(super) async fn with_defaults(
    cx: &mut StatementContext,
    table: &TableDef,
    GivenRows { targets, batch }: GivenRows,
    asking: &[(usize, usize)],
    transaction: &mut Transaction,
) -> Result<Vec<GivenRows>, SqlError> {
    let rows_of = |column: usize| asking.iter().filter(move |(_, of)| *of == column).map(|(row, _)| *row);
    let (asked, given): (Vec<usize>, Vec<usize>) = (0..targets.len()).partition(|column| rows_of(*column).next().is_some());
    for sequence in asked.iter().filter_map(|column| table.columns[targets[*column]].default.as_deref()).flat_map(sequences_of) {
        cx.require(RightsTarget::Relation(sequence), Rights::USAGE | Rights::UPDATE, transaction)?;
    }
    let given: Vec<usize> = given.into_iter().map(|column| targets[column]).collect();
    if defaults_read_sequences(table, &given) || !volatile_user_defaults(cx, table, &given)?.is_empty() {
        return without_asking_fields(&targets, &batch, asking);
    }
    let mut columns = batch.columns().to_vec();
    for column in asked {
        let rows: Vec<usize> = rows_of(column).collect();
        let defaults = default_values(cx, table, &table.columns[targets[column]], rows.len()).await?;
        let mut sources: Vec<(usize, usize)> = (0..batch.num_rows()).map(|row| (0, row)).collect();
        rows.into_iter().enumerate().for_each(|(ordinal, row)| sources[row] = (1, ordinal));
        columns[column] = interleave(&[columns[column].as_ref(), defaults.as_ref()], &sources).map_err(arrow_error)?;
    }
    Ok(vec![GivenRows { targets, batch: RecordBatch::try_new(batch.schema(), columns).map_err(arrow_error)? }])
}

/// Cuts a batch into runs of rows that ask for the same defaults, and leaves those columns out of each run.
fn without_asking_fields(targets: &[usize], batch: &RecordBatch, asking: &[(usize, usize)]) -> Result<Vec<GivenRows>, SqlError> {
    let mut omitted: Vec<Vec<usize>> = vec![vec![]; batch.num_rows()];
    asking.iter().for_each(|(row, column)| omitted[*row].push(*column));
    let (mut runs, mut start) = (vec![], 0);
    for run in omitted.chunk_by(|one, next| one == next) {
        let given: Vec<usize> = (0..targets.len()).filter(|column| !run[0].contains(column)).collect();
        let batch = batch.slice(start, run.len()).project(&given).map_err(arrow_error)?;
        runs.push(GivenRows { targets: given.into_iter().map(|column| targets[column]).collect(), batch });
        start += run.len();
    }
    Ok(runs)
}
