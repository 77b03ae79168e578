//! The instructions that read tables through cursors. A table is opened when its first row is needed.

use std::ops::{Bound, Range};
use std::sync::Arc;

use quire_binder::tree;
use quire_client::View;
use quire_functions::functions::wanted_terms;
use quire_operators::errors::scan_error;
use quire_scan::OWN_SEGMENT_ROWS;
use quire_table::access::OpenTable;
use quire_table::cursor::{Cursor, CursorCounts, KeyRange, Step};
use quire_table::nearest::NearestRows;
use quire_table::partitions::Partitions;
use quire_table::permits::{Permit, Purpose};
use quire_types::TableId;
use quire_values::terms::RequiredTerms;

use super::read_sets::{self, RegionRecorder};
use super::{Flow, Machine, Result};
use crate::base::row_value::RowValue;
use crate::program::code::{Demand, Instruction, Label, ScanCode, Slot};
use crate::program::plan::{SEEK_COST, ScanSource};
use crate::transaction::scope::Scope;

/// The expected cost of each row that an index scan finds, including the operators above the scan, in the units of the query interpreter's
/// work budget.
const CANDIDATE_WORK: u64 = 2;
/// The number of waits for a table's delta at which a run fetches the deltas of all its tables together. It probably goes through many
/// partitions then.
const LATE_OPENS_MAX: usize = 8;

pub(super) struct OpenScan {
    pub(super) cursor: Cursor,
    /// The number of the cursor's last seek whose key has been looked up ahead.
    pub(super) seeks_ahead: u64,
    /// The recorder of the searches, if the transaction is SERIALIZABLE.
    regions: Option<Box<RegionRecorder>>,
    /// Whether the size of an index search's range has yet to be checked against the work budget of a query that runs row by row, without
    /// DataFusion.
    is_unchecked: bool,
}

/// Returns the snapshot that a scan reads: a newer one, if the statement has one and the scan finds the rows to change, and otherwise the
/// statement's own.
pub(super) fn view_of<'s>(scope: &'s Scope, source: &ScanSource) -> &'s Arc<View> {
    scope.target_view.as_ref().filter(|_| source.is_target && source.purpose == tree::Purpose::Find).unwrap_or(&scope.view)
}

impl OpenScan {
    fn new(table: Arc<OpenTable>, code: &ScanCode, scope: &Scope) -> OpenScan {
        let regions = scope.reads_of(code.source.access.def.id).map(|reads| Box::new(RegionRecorder::new(reads, code)));
        let positions = match regions.as_ref().and_then(|regions| regions.ordering_column()) {
            Some(ordering) => code.positions.iter().copied().chain([ordering]).collect(),
            None => code.positions.clone(),
        };
        OpenScan { cursor: Cursor::new(table, code.source.path.clone(), positions), seeks_ahead: 0, regions, is_unchecked: false }
    }
}

impl Machine<'_> {
    pub(super) fn seek(&mut self, number: usize, empty: Label) -> Result<Flow> {
        let code = &self.program.scans[number];
        if code.strict.iter().any(|slot| self.slots[*slot].is_null()) {
            return Ok(Flow::Jump(empty));
        }
        if self.scans[number].is_none() && !code.source.may_lack_rows() {
            self.scans[number] = self.context.cell.with(|scope| -> Result<_> {
                let ScanSource { access, .. } = &code.source;
                let table =
                    access.open_now(view_of(scope, &code.source), self.permit(scope, &code.source)?, scope.own.get(&access.def.id))?;
                Ok(table.map(|table| OpenScan::new(table, code, scope)))
            })?;
        }
        if self.scans[number].as_ref().is_none_or(|scan| scan.regions.is_some()) { Ok(Flow::Wait) } else { self.search(number) }
    }

    pub(super) async fn open_and_seek(&mut self, number: usize) -> Result<Flow> {
        let (code, scope) = (&self.program.scans[number], self.context.cell.get());
        let (access, permit) = (&code.source.access, self.permit(&scope, &code.source)?);
        if self.scans[number].is_none() {
            self.late_opens += 1;
            if self.late_opens == LATE_OPENS_MAX {
                let tables: Vec<TableId> = self.program.scans.iter().map(|scan| scan.source.access.def.id).collect();
                Box::pin(self.context.engine.source.prefetch_deltas(tables, view_of(&scope, &code.source))).await.map_err(scan_error)?;
            }
            self.open(number, &scope, permit).await?;
        }
        if let Some(reads) = scope.reads_of(access.def.id).filter(|reads| !reads.is_whole()) {
            read_sets::note_key(&reads, code, &self.slots[code.equal.clone()], view_of(&scope, &code.source), permit).await?;
        }
        self.search(number)
    }

    /// Opens a table for a scan in the interpreter for small queries. If a row is missing from the index because computing its key failed,
    /// the query falls back to DataFusion, since only the statement's own conditions can tell whether that row is an error.
    async fn open(&mut self, number: usize, scope: &Scope, permit: Permit<'_>) -> Result<()> {
        let code = &self.program.scans[number];
        let ScanSource { access, path, .. } = &code.source;
        let table = access.open(view_of(scope, &code.source), permit, scope.own.get(&access.def.id)).await?;
        if code.source.may_lack_rows() {
            let mut failed = Cursor::new(table.clone(), path.clone(), Arc::default());
            failed.seek_failed();
            if failed.next().await? {
                return Err(self.give_up());
            }
        }
        self.scans[number] = Some(OpenScan::new(table, code, scope));
        Ok(())
    }

    /// Opens in advance the tables whose indexes may lack rows, if the compiled query has side effects or takes locks. After those it could
    /// no longer fall back to DataFusion on reaching such a table.
    pub(super) async fn open_before_effects(&mut self) -> Result<()> {
        let program = self.program;
        if !program.code.iter().any(|instruction| matches!(instruction, Instruction::Persist | Instruction::Lock(_))) {
            return Ok(());
        }
        let scope = self.context.cell.get();
        for (number, scan) in program.scans.iter().enumerate() {
            let source = &scan.source;
            if source.may_lack_rows() {
                let permit = self.permit(&scope, source)?;
                self.open(number, &scope, permit).await?;
            }
        }
        Ok(())
    }

    pub(super) fn permit<'t>(&self, scope: &Scope, source: &'t ScanSource) -> Result<Permit<'t>> {
        let purpose = match source.purpose {
            tree::Purpose::Select => Purpose::Select,
            tree::Purpose::Find => Purpose::Find,
            tree::Purpose::Constraint => Purpose::Constraint,
        };
        // A row that is changed by its key is covered by its own lock.
        if !(self.program.is_keyed && source.is_target && purpose == Purpose::Find) {
            scope.note_read(source.access.def.id);
        }
        self.context.cell.permits.table(&source.access.def, purpose, &scope.catalog)
    }

    fn search(&mut self, number: usize) -> Result<Flow> {
        let code = &self.program.scans[number];
        let rows_wanted = match code.demand {
            _ if code.is_single => 1,
            Demand::Counted(counters) => self.rows_wanted(counters),
            Demand::All | Demand::Unknown => usize::MAX,
        };
        let (scan, slots) = (self.scans[number].as_mut().expect("the table is open"), &self.slots);
        // The size of a range says nothing if its rows may earn credit.
        scan.is_unchecked = !code.is_single && code.demand == Demand::All && self.program.advance == 0;
        self.work += SEEK_COST;
        if !code.terms.is_empty() {
            let terms = code.terms.iter().map(|(test, slot, ty)| {
                Ok(wanted_terms(test.scheme, test.operator, test.is_key_left, &slots[*slot].to_array(*ty)?, test.threshold))
            });
            scan.regions.iter_mut().try_for_each(|regions| regions.begin(&KeyRange::equal(&[])))?;
            scan.cursor.seek_terms(RequiredTerms::All(terms.collect::<Result<_>>()?));
        } else {
            let prefix = code.pattern.and_then(|slot| slots[slot].as_str()).map(prefix_range);
            let [lower, upper] = match &prefix {
                Some((first, end)) => [Bound::Included(&first[..]), end.as_ref().map_or(Bound::Unbounded, |end| Bound::Excluded(&end[..]))],
                None => code.bounds.each_ref().map(|bound| bound_of(bound.as_ref(), slots)),
            };
            let range = KeyRange { equal: &slots[code.equal.clone()], lower, upper };
            scan.regions.iter_mut().try_for_each(|regions| regions.begin(&range))?;
            scan.cursor.seek(&range, code.source.direction, rows_wanted)?;
        }
        Ok(Flow::Next)
    }

    #[inline]
    pub(super) fn step(&mut self, number: usize, ended: Label) -> Result<Flow> {
        let (code, scan) = (&self.program.scans[number], self.scans[number].as_mut().expect("the table is open"));
        match scan.cursor.step()? {
            Step::Row => {}
            Step::End => {
                scan.regions.iter_mut().for_each(|regions| regions.exhaust());
                return Ok(Flow::Jump(ended));
            }
            Step::Load => return Ok(Flow::Wait),
        }
        if let Some(regions) = scan.regions.as_mut().filter(|regions| regions.ordering_column().is_some()) {
            regions.reach(scan.cursor.value(code.positions.len()));
        }
        for (column, slot) in code.slots.iter().enumerate() {
            self.slots[*slot] = scan.cursor.value(column);
        }
        if let Some(slot) = code.row_id {
            let id = scan.cursor.id();
            self.slots[slot] = RowValue::Int((if id < OWN_SEGMENT_ROWS { id + code.source.id_offset } else { id }) as i64);
        }
        self.work += 1;
        if std::mem::take(&mut scan.is_unchecked) {
            let candidates = scan.cursor.candidates();
            self.expect_work(candidates * CANDIDATE_WORK)?;
        }
        Ok(Flow::Next)
    }

    pub(super) async fn load(&mut self, number: usize) -> Result<Flow> {
        self.read_ahead(number)?;
        self.scans[number].as_mut().expect("the table is open").cursor.load().await?;
        Ok(Flow::Again)
    }

    pub(super) fn route(&self, partitions: &Partitions, key: Range<Slot>, children: &[(TableId, Label)]) -> Result<Flow> {
        // No row has a value that the key's type cannot hold.
        let key = self.slots[key].iter().zip(partitions.types()).map(|(value, ty)| value.to_array(*ty).ok());
        let Some(key) = key.collect::<Option<Vec<_>>>() else { return Ok(Flow::Next) };
        let found = partitions.find(&key)?.pop().flatten();
        Ok(children.iter().find(|(child, _)| Some(*child) == found).map_or(Flow::Next, |(_, start)| Flow::Jump(*start)))
    }

    /// Adds the cursors' counters to the statistics of the tables and of the statement.
    pub(super) fn close_scans(&mut self) {
        if self.program.counters > 0 {
            self.figures.scans = self.scans.iter().map(|scan| scan.as_ref().map(|scan| scan.cursor.counts()).unwrap_or_default()).collect();
            self.figures.searches =
                self.searches.iter().map(|search| search.as_ref().map(NearestRows::counts).unwrap_or_default()).collect();
        }
        let total = &mut self.context.work.scanned;
        let mut add = |counts: CursorCounts| {
            total.rows_scanned += counts.rows;
            total.pages_memory += counts.pages_memory;
            total.pages_disk += counts.pages_disk;
            total.pages_remote += counts.pages_remote;
            total.bytes_disk += counts.bytes_disk;
            total.bytes_remote += counts.bytes_remote;
        };
        for OpenScan { cursor, .. } in self.scans.iter().flatten() {
            add(cursor.counts());
            cursor.note_usage();
        }
        for (search, code) in self.searches.iter().zip(&self.program.searches).filter_map(|(search, code)| search.as_ref().zip(Some(code)))
        {
            add(search.counts());
            search.note_usage(&|number| code.tables[number].name.as_str());
        }
    }
}

/// Builds a range bound from slots. The bound ends before the first NULL, since only the values before it can decide a row comparison.
fn bound_of<'v>(bound: Option<&(Range<Slot>, bool)>, slots: &'v [RowValue]) -> Bound<&'v [RowValue]> {
    let Some((range, is_inclusive)) = bound else { return Bound::Unbounded };
    let values = slots[range.clone()].split(RowValue::is_null).next().unwrap_or_default();
    if *is_inclusive { Bound::Included(values) } else { Bound::Excluded(values) }
}

/// Returns the range of texts that a LIKE pattern can match: its literal prefix, and an exclusive upper bound if there is one.
fn prefix_range(pattern: &str) -> ([RowValue; 1], Option<[RowValue; 1]>) {
    let (mut prefix, mut letters) = (String::new(), pattern.chars());
    while let Some(letter) = letters.next().filter(|letter| !matches!(letter, '%' | '_')) {
        prefix.extend(if letter == '\\' { letters.next() } else { Some(letter) });
    }
    let first = [RowValue::text(&prefix)];
    let successor = std::iter::from_fn(|| prefix.pop()).find_map(|last| (last..=char::MAX).nth(1));
    (first, successor.map(|last| [RowValue::text(&format!("{prefix}{last}"))]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_bounds_its_matches() {
        for (pattern, first, end) in [
            ("ab%", "ab", Some("ac")),
            ("a\\%b_c", "a%b", Some("a%c")),
            ("%a", "", None),
            ("a\u{10ffff}%", "a\u{10ffff}", Some("b")),
            ("\u{d7ff}", "\u{d7ff}", Some("\u{e000}")),
        ] {
            assert_eq!(prefix_range(pattern), ([RowValue::text(first)], end.map(|end| [RowValue::text(end)])), "{pattern}");
        }
    }
}
