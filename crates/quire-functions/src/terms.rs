//! Inverted indexes (GIN): the terms that values hold, such as the items of an array or the keys of a document, and which rows of a page
//! hold which.
//!
//! An index only narrows: a condition is evaluated on all rows that are found. So terms are hashes, and two things may share one.

use arrow::array::UInt64Array;

/// The hash of something that a value holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term(pub(crate) u32);

impl Term {
    pub(crate) fn of(hash: u64) -> Term {
        Term((hash >> 32) as u32)
    }
}

/// The terms without which a condition is not true of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// This one.
    Term(Term),
    /// What each of these asks for.
    All(Vec<Wanted>),
    /// What one of these asks for.
    Any(Vec<Wanted>),
}

impl Wanted {
    /// Of a condition that may be true of any value.
    pub(crate) const ANYTHING: Wanted = Wanted::All(vec![]);

    /// Whether there are values that it leaves out.
    pub fn narrows(&self) -> bool {
        match self {
            Wanted::Term(_) => true,
            Wanted::All(parts) => parts.iter().any(Wanted::narrows),
            Wanted::Any(parts) => parts.iter().all(Wanted::narrows),
        }
    }
}

/// A term that more than one row in so many has is *common*. It is noted without its rows, which are most of what documents would take
/// and would spare little.
const ROWS_PER_HOLDER: usize = 4;
/// Stands for the rows of a common term.
const COMMON: u32 = u32::MAX;

/// Which rows of a page hold which terms: a term in the upper half of each number and a row's position in the lower, ascending. It is an
/// Arrow array so that the page cache can keep and count it.
#[derive(Clone, Debug)]
pub struct Postings(pub UInt64Array);

impl Postings {
    /// Of so many rows; `add` adds the terms of the row at a position.
    pub(crate) fn new<E>(rows: usize, mut add: impl FnMut(usize, &mut Vec<Term>) -> Result<(), E>) -> Result<Postings, E> {
        let (mut all, mut terms) = (vec![], vec![]);
        for row in 0..rows {
            terms.clear();
            add(row, &mut terms)?;
            terms.sort_unstable();
            terms.dedup();
            all.extend(terms.iter().map(|term| posting(*term, row as u32)));
        }
        all.sort_unstable();
        let mut kept = vec![];
        for holders in all.chunk_by(|one, next| one >> 32 == next >> 32) {
            match holders.len() > (rows / ROWS_PER_HOLDER).max(1) {
                true => kept.push(posting(Term::of(holders[0]), COMMON)),
                false => kept.extend_from_slice(holders),
            }
        }
        kept.shrink_to_fit();
        Ok(Postings(kept.into()))
    }

    /// The positions of the rows that have what is wanted, ascending; `None` when that may be any row.
    pub fn rows(&self, wanted: &Wanted) -> Option<Vec<u32>> {
        match wanted {
            Wanted::Term(term) => {
                let all = self.0.values();
                let from = all.partition_point(|other| *other < posting(*term, 0));
                let holders = all[from..].iter().take_while(|other| Term::of(**other) == *term);
                let rows: Vec<u32> = holders.map(|holder| *holder as u32).collect();
                (rows != [COMMON]).then_some(rows)
            }
            Wanted::All(parts) => parts.iter().filter_map(|part| self.rows(part)).reduce(|one, other| {
                let (mut few, many) = if one.len() < other.len() { (one, other) } else { (other, one) };
                few.retain(|row| many.binary_search(row).is_ok());
                few
            }),
            Wanted::Any(parts) => {
                let mut rows = parts.iter().map(|part| self.rows(part)).collect::<Option<Vec<_>>>()?.concat();
                rows.sort_unstable();
                rows.dedup();
                Some(rows)
            }
        }
    }
}

fn posting(term: Term, row: u32) -> u64 {
    u64::from(term.0) << 32 | u64::from(row)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::{Postings, Term, Wanted};

    #[test]
    fn rows_are_found_by_terms_that_are_not_common() {
        // Each of 16 rows has the term 100, twice, and one of its own; each fourth has the same of 200 to 203.
        let add = |row: usize, terms: &mut Vec<Term>| {
            terms.extend([100, row as u32, 200 + row as u32 % 4, 100].map(Term));
            Ok::<(), Infallible>(())
        };
        let postings = Postings::new(16, add).unwrap();
        let terms = |terms: &[u32]| terms.iter().map(|term| Wanted::Term(Term(*term))).collect::<Vec<_>>();
        for (wanted, rows) in [
            (Wanted::All(terms(&[201])), Some(vec![1, 5, 9, 13])),
            (Wanted::All(terms(&[100, 201, 5])), Some(vec![5])),
            (Wanted::All(terms(&[201, 99])), Some(vec![])),
            (Wanted::All(terms(&[100])), None),
            (Wanted::ANYTHING, None),
            (Wanted::Any(terms(&[203, 3, 0])), Some(vec![0, 3, 7, 11, 15])),
            (Wanted::Any(terms(&[3, 100])), None),
            (Wanted::Any(vec![]), Some(vec![])),
        ] {
            assert_eq!(postings.rows(&wanted), rows, "{wanted:?}");
        }
        assert_eq!(postings.0.len(), 16 + 16 + 1);
    }
}
