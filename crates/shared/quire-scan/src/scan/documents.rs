//! Reads what predicates and output need of a row group: document parts where they are available, otherwise columns.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use arrow::array::ArrayRef;
use quire_segment::Member;
use quire_types::{ColumnDef, SegmentMeta};

use super::Scan;
use crate::document_parts::{Part, has_none};
use crate::mask::PredicateStatistics;
use crate::{Predicate, ScanError, ScanSpec, Tier};

/// A value is extracted from all JSON documents of a row group, and cached, if at least one in this many rows needs it.
const ROWS_PER_ASKED: usize = 4;

/// A predicate rewritten to read cached values extracted from JSON documents, with its runtime statistics.
pub(super) struct ByParts {
    pub(super) predicate: Predicate,
    tally: PredicateStatistics,
}

impl ByParts {
    pub(super) fn new(predicate: Predicate) -> ByParts {
        ByParts { predicate, tally: PredicateStatistics::default() }
    }
}

/// Returns the JSON columns from which the scan needs only extracted values, each with the virtual columns for those values.
pub(super) fn spared(spec: &ScanSpec, by_parts: &[Option<ByParts>]) -> HashMap<usize, Vec<Part>> {
    let mut spared: HashMap<usize, Vec<Part>> = HashMap::new();
    for part in &spec.parts {
        spared.entry(part.column).or_default().push(part.clone());
    }
    let is_read = |column: &usize| {
        let by_parts = by_parts.iter().map(|by_parts| by_parts.as_ref().map(|by_parts| &by_parts.predicate));
        let mut predicates = spec.predicates.iter().zip(by_parts).map(|(plain, by_parts)| by_parts.unwrap_or(plain));
        spec.projection.contains(column) || predicates.any(|predicate| predicate.columns.contains(column))
    };
    spared.retain(|column, _| !is_read(column));
    spared
}

/// Returns the definition of the column that stores a JSON member, with a number that no table column has.
fn numbered(member: &Member) -> (usize, ColumnDef) {
    (member.column.0 as usize, ColumnDef::new(member.column, "", member.ty))
}

impl Scan {
    /// Returns each predicate with its statistics. A predicate is rewritten over values extracted from JSON documents if `columns` has
    /// those values.
    pub(super) fn conditions(&self, columns: &HashMap<usize, ArrayRef>) -> Vec<(&Predicate, &PredicateStatistics)> {
        let plain = self.spec.predicates.iter().zip(&self.tallies);
        let chosen = plain.zip(&self.by_parts).map(|(plain, by_parts)| match by_parts {
            Some(ByParts { predicate, tally }) if predicate.columns.iter().all(|column| columns.contains_key(column)) => (predicate, tally),
            _ => plain,
        });
        chosen.collect()
    }

    /// Whether the predicate at index `at` sees a large share of the rows, and not only the few that earlier predicates leave.
    fn is_asked_often(&self, at: usize) -> bool {
        let asked = |at: usize| self.tallies[at].seen() + self.by_parts[at].as_ref().map_or(0, |by_parts| by_parts.tally.seen());
        at == 0 || (asked(0) > 0 && asked(at) * ROWS_PER_ASKED >= asked(0))
    }

    /// Returns the columns of separately stored JSON members to read in place of a JSON column, each with its number for the scan's page
    /// counts. The list is empty if all extracted values are cached. Returns `None` if the whole documents are needed.
    pub(super) fn members_instead(&self, segment: &SegmentMeta, row_group: usize, column: usize) -> Option<Vec<(usize, ColumnDef)>> {
        let mut members = vec![];
        for part in self.spared.get(&column)? {
            match self.source.kept(segment, row_group, part.id) {
                Some(page) if has_none(&page) => return None,
                Some(_) => {}
                None => members.push(numbered(&self.member(segment, row_group, part).ok()??)),
            }
        }
        Some(members)
    }

    /// Returns the segment's separate column for a JSON member, from which the virtual column `part` can be computed in this row group, if
    /// there is one.
    fn member(&self, segment: &SegmentMeta, row_group: usize, part: &Part) -> Result<Option<Member>, ScanError> {
        let Some(taken) = &part.of_member else { return Ok(None) };
        let member = self.source.member(segment, taken.of, &taken.path)?;
        Ok(member.filter(|member| member.told.get(row_group).is_some_and(|told| *told >= taken.needs)))
    }

    /// Computes an extracted JSON value from the separate column of its document member, and caches it. Returns `None` if there is no such
    /// column or the computation fails.
    async fn of_member(&self, segment: &Arc<SegmentMeta>, row_group: usize, part: &Part) -> Result<Option<ArrayRef>, ScanError> {
        let (Some(taken), Some(member)) = (&part.of_member, self.member(segment, row_group, part)?) else { return Ok(None) };
        let (number, column) = numbered(&member);
        let page = match self.source.resident(segment, row_group, &column) {
            Some(page) => (page, Tier::Memory, 0),
            None => self.page(segment, row_group, &column).await?,
        };
        let (page, tier, bytes) = page;
        self.count((segment.id, row_group, number), tier, bytes, &page);
        let values = taken.values(&member, &page, &part.field)?;
        if let Some(values) = values.as_ref().filter(|values| !Arc::ptr_eq(values, &page)) {
            self.source.keep(segment, row_group, part.id, values.clone());
        }
        Ok(values)
    }

    /// Reads the columns and extracted JSON values that a scan's predicates need.
    pub(super) async fn read_filters(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<(), ScanError> {
        if self.spec.parts.is_empty() {
            return self.read_columns(segment, row_group, &self.filter_columns, columns).await;
        }
        let mut plain = BTreeSet::new();
        for (at, predicate) in self.spec.predicates.iter().enumerate() {
            let mut asked = &predicate.columns;
            if let Some(ByParts { predicate, .. }) = &self.by_parts[at]
                && self.read_parts(segment, row_group, &predicate.columns, self.is_asked_often(at), columns).await?
            {
                asked = &predicate.columns;
            }
            let is_stored = |column: &usize| *column < self.spec.table.columns.len();
            plain.extend(asked.iter().copied().filter(is_stored));
        }
        self.read_columns(segment, row_group, &plain.into_iter().collect::<Vec<_>>(), columns).await
    }

    /// Reads the output columns and extracted JSON values of a row group in which `left` rows passed the predicates.
    pub(super) async fn read_results(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        left: usize,
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<(), ScanError> {
        if self.spec.parts.is_empty() {
            return self.read_columns(segment, row_group, &self.payload_columns, columns).await;
        }
        let are_most = self.spec.limit.is_none() && left * ROWS_PER_ASKED >= segment.row_groups[row_group].rows as usize;
        let mut plain = vec![];
        for &position in &self.spec.projection {
            match self.spec.part(position) {
                None if position < self.spec.table.columns.len() => plain.push(position),
                None => {}
                Some(part) => {
                    let is_read = self.read_parts(segment, row_group, &[position], are_most, columns).await?;
                    plain.extend((!is_read).then_some(part.column));
                }
            }
        }
        self.read_columns(segment, row_group, &plain, columns).await
    }

    /// Reads the virtual columns extracted from JSON documents among `positions`, and returns false if one is unavailable. One that is not
    /// cached is computed only if that is `worth_it`.
    async fn read_parts(
        &self,
        segment: &Arc<SegmentMeta>,
        row_group: usize,
        positions: &[usize],
        worth_it: bool,
        columns: &mut HashMap<usize, ArrayRef>,
    ) -> Result<bool, ScanError> {
        for &position in positions {
            let Some(part) = self.spec.part(position).filter(|_| !columns.contains_key(&position)) else { continue };
            let documents_are_there =
                || columns.contains_key(&part.column) || self.source.resident(segment, row_group, self.column(part.column)).is_some();
            let page = match self.source.kept(segment, row_group, part.id) {
                Some(page) => page,
                None if !worth_it && documents_are_there() => return Ok(false),
                None => match self.of_member(segment, row_group, part).await? {
                    Some(page) => page,
                    None if !worth_it => return Ok(false),
                    None => {
                        self.read_columns(segment, row_group, &[part.column], columns).await?;
                        let page = part.page(&columns[&part.column]);
                        self.source.keep(segment, row_group, part.id, page.clone());
                        page
                    }
                },
            };
            if has_none(&page) {
                return Ok(false);
            }
            columns.insert(position, page);
        }
        Ok(true)
    }
}
