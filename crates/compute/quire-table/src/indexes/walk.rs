//! Iterates over the index entries that a probe finds in one batch or one span, by their ranks in the index's order.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quire_error::SqlError;
use quire_scan::MemoryRows;
use quire_segment::{Block, KEY_BYTES_MAX, Leaf, Run};
use quire_values::terms::RequiredTerms;

use crate::access::OpenTable;
use crate::indexes::batch_index::{BatchIndex, DeadRanks};
use crate::indexes::clustered_search;
use crate::indexes::key_range::Probe;
use crate::indexes::seeks::{self, Sought};
use crate::indexes::spans::{Index, Span, SpanOrder};
use crate::indexes::term_search::TermSearch;
use crate::row_reader::{RowReader, WantedOrder, Window, run_error};

/// The state of one index lookup that its iterators over batches and segments share.
pub(crate) struct Lookup {
    pub(crate) index: Arc<Index>,
    pub(crate) probe: Probe,
    /// The terms that are sought, if the index is a GIN index.
    pub(crate) terms: Option<RequiredTerms>,
    pub(crate) reader: RowReader,
    /// The page of row ids that was used last.
    pub(crate) ids: Option<Window>,
}

impl Lookup {
    #[inline]
    pub(crate) fn new(index: Arc<Index>, reader: RowReader) -> Lookup {
        Lookup { index, probe: Probe::default(), terms: None, reader, ids: None }
    }
}

/// Where the rows are whose index entries a cursor iterates: in an in-memory batch or in a part of a segment.
pub(crate) enum Rows {
    /// The rows are in an in-memory batch. `base` is the row id of its first row.
    Batch {
        batch: Arc<MemoryRows>,
        base: u64,
        visible: Range<u32>,
    },
    Span(Arc<Span>),
}

enum Entries {
    /// The searched key range has not been looked up in this batch or segment yet.
    Unknown,
    /// The positions of the rows that a term search has found.
    Listed(Vec<u32>),
    /// All rows of a batch in storage order.
    Batch(Arc<BatchIndex>),
    Sorted(Arc<BatchIndex>),
    /// The rows of a part of a segment in storage order, with the key columns that were read last.
    Span(Vec<Window>),
    /// An index's sorted entries for a segment, with the leaf block that was read last and the number of its first entry.
    Run(Option<(u32, Block)>),
}

/// The next item of an iterator over index entries.
pub(crate) enum Head {
    /// A live row; or, without an id, one that may be live and whose id has to be fetched.
    Row {
        position: u32,
        id: Option<u64>,
    },
    Missing,
    End,
}

pub(crate) struct Walk {
    pub(crate) rows: Rows,
    entries: Entries,
    /// The positions, in index order, of the entries that an index iterator has yet to visit.
    pub(crate) ranks: Range<u32>,
    /// The key by which an ordered merge sorts this index iterator: its next row's key, truncated as in stored indexes, or a bound on that
    /// key.
    pub(crate) key: Vec<u8>,
}

impl Walk {
    #[inline]
    pub(crate) fn new(rows: Rows) -> Walk {
        Walk { rows, entries: Entries::Unknown, ranks: 0..0, key: vec![] }
    }

    /// Creates an iterator over the entries `ranks` of an in-memory batch's index.
    #[inline]
    pub(crate) fn sorted(rows: Rows, index: Arc<BatchIndex>, ranks: Range<u32>) -> Walk {
        Walk { rows, entries: Entries::Sorted(index), ranks, key: vec![] }
    }

    /// Whether an index iterator is known to have no more entries.
    #[inline]
    pub(crate) fn is_over(&self) -> bool {
        self.ranks.is_empty() && !matches!(self.entries, Entries::Unknown)
    }

    /// Looks up the searched key range in an index iterator's batch or segment, unless that has been done. Returns false if data must be
    /// fetched first.
    pub(crate) fn open(&mut self, lookup: &mut Lookup) -> Result<bool, SqlError> {
        if !matches!(self.entries, Entries::Unknown) {
            return Ok(true);
        }
        let found = match &self.rows {
            Rows::Batch { batch, visible, .. } => in_batch(lookup, batch, visible)?,
            Rows::Span(span) if lookup.terms.is_some() => by_terms(lookup, span)?,
            Rows::Span(span) => in_span(lookup, span, &mut self.key)?,
        };
        let Some(found) = found else { return Ok(false) };
        (self.entries, self.ranks) = found;
        Ok(true)
    }

    /// Returns the position, in index order, of an index iterator's next entry: the last remaining one if `backward`, otherwise the first.
    #[inline]
    pub(crate) fn rank(&self, backward: bool) -> u32 {
        if backward { self.ranks.end - 1 } else { self.ranks.start }
    }

    #[inline]
    pub(crate) fn advance(&mut self, backward: bool) {
        if backward { self.ranks.end -= 1 } else { self.ranks.start += 1 }
    }

    /// Returns the position of an index entry's row in its batch or segment; `None` if a leaf block of the index has to be fetched.
    #[inline]
    pub(crate) fn position(&mut self, lookup: &mut Lookup, rank: u32) -> Result<Option<u32>, SqlError> {
        Ok(Some(match (&mut self.entries, &self.rows) {
            (Entries::Listed(positions), _) => positions[rank as usize],
            (Entries::Batch(_), _) => rank,
            (Entries::Sorted(index), _) => index.position(rank),
            (Entries::Span(_), Rows::Span(span)) => span.rows.start + rank,
            (Entries::Run(leaf), Rows::Span(span)) => {
                if leaf.as_ref().is_none_or(|(first, leaf)| (rank.wrapping_sub(*first) as usize) >= leaf.len()) {
                    *leaf = leaf_with(lookup, span, rank)?;
                }
                return Ok(leaf.as_ref().map(|(first, leaf)| leaf.position((rank - first) as usize)));
            }
            _ => unreachable!("the walk is open"),
        }))
    }

    /// Returns an index iterator's next row, skipping the rows that the statement does not see.
    pub(crate) fn head(&mut self, lookup: &mut Lookup, table: &OpenTable, backward: bool) -> Result<Head, SqlError> {
        let mut dead_in_a_row = 0;
        loop {
            let mut ranks = self.ranks.clone();
            if let Some(dead) = self.dead() {
                dead.trim(&mut ranks, table.lsn);
            }
            self.ranks = ranks;
            if self.ranks.is_empty() {
                return Ok(Head::End);
            }
            let rank = self.rank(backward);
            let Some(position) = self.position(lookup, rank)? else { return Ok(Head::Missing) };
            let (id, is_sealed, is_newer) = match &self.rows {
                Rows::Batch { base, visible, .. } => (base + u64::from(position), position < visible.start, position >= visible.end),
                Rows::Span(span) => match lookup.reader.row_id(&mut lookup.ids, &span.segment, position) {
                    Some(id) => (id, false, false),
                    None => return Ok(Head::Row { position, id: None }),
                },
            };
            if is_sealed || table.is_dead(id) {
                dead_in_a_row += 1;
            } else if is_newer || table.is_deleted_by_transaction(id) {
                dead_in_a_row = 0;
            } else {
                return Ok(Head::Row { position, id: Some(id) });
            }
            let ends_stretch = (rank + u32::from(!backward)).is_multiple_of(DeadRanks::STRETCH);
            if ends_stretch
                && dead_in_a_row >= DeadRanks::STRETCH
                && let Some(dead) = self.dead()
            {
                dead.note(rank, table.lsn);
            }
            self.advance(backward);
        }
    }

    #[inline]
    fn dead(&self) -> Option<&DeadRanks> {
        match (&self.entries, &self.rows) {
            (Entries::Batch(index) | Entries::Sorted(index), _) => Some(&index.dead),
            (Entries::Span(_) | Entries::Run(_), Rows::Span(span)) => Some(&span.dead),
            _ => None,
        }
    }

    /// Whether the key of the entry that an index iterator has just passed may be truncated.
    pub(crate) fn has_cut_key(&self, backward: bool) -> bool {
        let Entries::Run(Some((first, leaf))) = &self.entries else { return false };
        let rank = if backward { self.ranks.end } else { self.ranks.start - 1 };
        let (prefix, suffix) = leaf.key((rank - first) as usize);
        prefix.len() + suffix.len() == KEY_BYTES_MAX
    }

    /// Sets an index iterator's `key` to the key of the entry whose position was requested last. Returns false if data must be fetched
    /// first.
    pub(crate) fn read_key(&mut self, lookup: &mut Lookup, rank: u32) -> Result<bool, SqlError> {
        let before = self.key.len();
        match (&mut self.entries, &self.rows) {
            (Entries::Sorted(index), _) => self.key.extend_from_slice(index.key(rank)),
            (Entries::Run(Some((first, leaf))), _) => leaf.write_key((rank - *first) as usize, &mut self.key),
            (Entries::Span(columns), Rows::Span(span)) => {
                let row = (span.as_ref(), span.rows.start + rank);
                if !clustered_search::write_key(&mut lookup.reader, lookup.index.parts(), row, columns, &mut self.key)? {
                    return Ok(false);
                }
            }
            _ => unreachable!("only entries with keys are merged"),
        }
        self.key.drain(..before);
        self.key.truncate(KEY_BYTES_MAX);
        Ok(true)
    }
}

type EntryRange = Option<(Entries, Range<u32>)>;

fn listed(positions: Vec<u32>) -> EntryRange {
    let ranks = 0..positions.len() as u32;
    Some((Entries::Listed(positions), ranks))
}

fn in_batch(lookup: &mut Lookup, batch: &Arc<MemoryRows>, visible: &Range<u32>) -> Result<EntryRange, SqlError> {
    let Some(index) = BatchIndex::at_hand(batch, &lookup.index)? else {
        lookup.reader.want(WantedOrder::Batch(batch.clone()));
        return Ok(None);
    };
    if !lookup.index.parts().is_empty() {
        return Ok(Some((Entries::Sorted(index.clone()), index.ranks(&lookup.probe))));
    }
    let search = index.terms.as_ref().zip(lookup.terms.as_ref()).and_then(|(run, wanted)| Some((run, TermSearch::new(run, wanted)?)));
    let Some((run, search)) = search else { return Ok(Some((Entries::Batch(index.clone()), visible.clone()))) };
    let leaf = |number: &usize| match run.leaf(*number).map_err(run_error)? {
        Leaf::InMemory(leaf) => Ok(leaf),
        Leaf::Stored(_) => unreachable!("the run is in memory"),
    };
    Ok(listed(search.positions(&search.leaves().iter().map(leaf).collect::<Result<Vec<_>, SqlError>>()?)))
}

fn by_terms(lookup: &mut Lookup, span: &Arc<Span>) -> Result<EntryRange, SqlError> {
    let Some(run) = lookup.reader.run(&lookup.index, span)? else { return Ok(None) };
    let Some(search) = lookup.terms.as_ref().and_then(|wanted| TermSearch::new(&run, wanted)) else {
        return Ok(Some((Entries::Span(vec![]), 0..span.rows.len() as u32)));
    };
    let mut leaves = vec![];
    for number in search.leaves() {
        leaves.extend(lookup.reader.leaf(span, &run, *number)?);
    }
    Ok(if leaves.len() == search.leaves().len() { listed(search.positions(&leaves)) } else { None })
}

fn in_span(lookup: &mut Lookup, span: &Arc<Span>, scratch: &mut Vec<u8>) -> Result<EntryRange, SqlError> {
    let Lookup { index, probe, reader, .. } = lookup;
    let all = 0..span.rows.len() as u32;
    let has_all = probe.low <= span.bounds.least && span.bounds.beyond <= probe.high && index.has_every_row();
    let is_in_order = matches!(span.order, SpanOrder::None | SpanOrder::Clustered(_));
    let entries = |leaf: Option<(u32, Block)>| if is_in_order { Entries::Span(vec![]) } else { Entries::Run(leaf) };
    if probe.seeks_failed && span.has_no_failed_rows.load(Ordering::Relaxed) {
        return Ok(listed(vec![]));
    }
    if has_all {
        return Ok(Some((entries(None), all)));
    }
    Ok(match seeks::sought(reader, index, span, probe)? {
        Sought::Absent => listed(vec![]),
        Sought::Found(found) => Some((entries(found.leaf.map(|leaf| (found.ranks.start, leaf))), found.ranks)),
        Sought::Wanted => None,
        Sought::Here if is_in_order => {
            clustered_search::ranks(reader, index.parts(), span, probe, scratch)?.map(|ranks| (entries(None), ranks))
        }
        Sought::Here => match reader.run(index, span)? {
            Some(run) => in_run(reader, span, &run, probe)?,
            None => None,
        },
    })
}

fn in_run(reader: &mut RowReader, span: &Arc<Span>, run: &Run, probe: &Probe) -> Result<EntryRange, SqlError> {
    let leaves = run.leaves(&probe.low, &probe.high);
    if leaves.is_empty() {
        if probe.seeks_failed {
            span.has_no_failed_rows.store(true, Ordering::Relaxed);
        }
        return Ok(listed(vec![]));
    }
    let first = reader.leaf(span, run, leaves.start)?;
    let other = if leaves.len() > 1 { Some(reader.leaf(span, run, leaves.end - 1)?) } else { None };
    let Some(first) = first else { return Ok(None) };
    let (before, within) = (run.entries(0..leaves.start), first.first_from(0, &probe.low));
    let end = match other {
        None => before + first.first_from(within, &probe.high),
        Some(Some(last)) => run.entries(0..leaves.end - 1) + last.first_from(0, &probe.high),
        Some(None) => return Ok(None),
    };
    Ok(Some((Entries::Run(Some((before as u32, first))), (before + within) as u32..end as u32)))
}

fn leaf_with(lookup: &mut Lookup, span: &Arc<Span>, rank: u32) -> Result<Option<(u32, Block)>, SqlError> {
    let Some(run) = lookup.reader.run(&lookup.index, span)? else { return Ok(None) };
    let number = run.leaf_of(rank as usize);
    Ok(lookup.reader.leaf(span, &run, number)?.map(|leaf| (run.entries(0..number) as u32, leaf)))
}
