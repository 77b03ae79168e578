//! The queries that a refresh runs again and again, so that it keeps them compiled.

use std::sync::Arc;

use quire_binder::tree::Query;
use quire_binder::{Binder, Result, SqlError};
use quire_types::TableDef;

use crate::shape::{Method, Shape};
use crate::shown_sums::Addition;
use crate::stored_rows::{Probe, candidate_rows};
use crate::terms::{changed_partners, partner_counts, term};

/// A query of a refresh, which may read rows in memory. A table is named by its index in [`Shape::tables`].
///
/// A table's changes have the columns that the view reads, and then the sign. Those of a nullable table have its keys before the sign.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Reads the deleted and inserted rows of a nullable table, and returns the changes among its partners.
    ChangedPartners(usize),
    /// Reads distinct keys of a nullable table, and returns each with its number of partners, unless that is zero.
    PartnerCounts(usize),
    /// Returns all keys of a nullable table, each with its number of partners.
    AllPartnerCounts(usize),
    /// Reads the changes of each of these tables. Without groups it returns rows of the view, each with a sign. With groups it returns
    /// their keys, and for a view of sums also a sign and the aggregates of the rows with that sign.
    Term(Vec<usize>),
    /// Reads the terms of [`Method::ShownSums`], in which these grouping keys have NULL. For each group that differs it returns the id of
    /// the old row or NULL, whether the group still exists, whether a sum is NaN, and then the new row.
    AddedSums(Vec<bool>),
    /// Returns all rows that a node keeps for [`Method::KeptSums`].
    AllSums,
    /// Reads kept rows and terms, and returns the new kept rows. A last column tells whether a sum is NaN.
    MergedSums,
    /// Reads the kept rows of some groups, and returns the view's rows for these groups.
    RowsOfSums,
    /// Reads values of these columns, and returns the view's rows that have them, with the row id as a last column.
    CandidateRows(Vec<Probe>),
}

impl Step {
    /// Builds the query for the view that is stored in `table`. It reads its rows in memory under the numbers from `staged` on.
    pub fn query(&self, binder: &mut Binder<'_>, shape: &Shape, table: &Arc<TableDef>, staged: u64) -> Result<Query> {
        match (self, &shape.method, &shape.key_columns) {
            (Step::ChangedPartners(at), ..) => Ok(changed_partners(binder, &shape.tables[*at], staged)),
            (Step::PartnerCounts(at), ..) => partner_counts(binder, &shape.tables[*at], Some(staged)),
            (Step::AllPartnerCounts(at), ..) => partner_counts(binder, &shape.tables[*at], None),
            (Step::Term(changed), ..) => term(binder, shape, changed, staged),
            (Step::AddedSums(has_nulls), Method::ShownSums(sums), Some(key_columns)) => {
                sums.added(binder, &Addition { select: &shape.select, grouping: shape.grouping(), key_columns, table, staged, has_nulls })
            }
            (Step::AllSums, Method::KeptSums(sums), _) => Ok(sums.all(binder, &shape.select)),
            (Step::MergedSums, Method::KeptSums(sums), _) => sums.merged(binder, staged),
            (Step::RowsOfSums, Method::KeptSums(sums), _) => sums.view_rows(binder, &shape.select, staged),
            (Step::CandidateRows(probes), ..) => candidate_rows(binder, table, probes, staged),
            _ => Err(SqlError::internal("a step of a refresh does not fit the view")),
        }
    }
}
