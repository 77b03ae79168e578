//! Chooses the full segments of a clustered table that should be merged because their keys overlap.
//!
//! Four segments of one generation that share half of their range become four of the next generation that share nothing. A row is thus
//! written once more each time that the table has grown fourfold, and a key lies in at most three segments of each generation.

use std::collections::BTreeMap;
use std::sync::Arc;

use quire_segment::KeySpan;
use quire_types::{SegmentMeta, TableDef};

use super::choose::Job;
use super::merge::columns_of;

/// The number of overlapping segments that are merged.
const FANOUT: usize = 4;

/// Chooses overlapping segments among full ones with their key spans, of the lowest generation that has enough.
pub(super) fn choose<'a>(def: &TableDef, segments: impl Iterator<Item = (&'a Arc<SegmentMeta>, &'a KeySpan)>) -> Option<Job> {
    let mut generations: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (segment, span) in segments {
        generations.entry((span.generation, columns_of(def, segment))).or_default().push((segment, span));
    }
    generations.into_values().find_map(|segments| {
        let chosen = overlapping(&segments.iter().map(|(_, span)| *span).collect::<Vec<_>>())?;
        Some(Job::Recluster(chosen.into_iter().map(|at| segments[at].0.clone()).collect()))
    })
}

/// Returns the positions of [`FANOUT`] spans that have at least half of their whole range in common.
fn overlapping(spans: &[&KeySpan]) -> Option<Vec<usize>> {
    let mut by_middle: Vec<usize> = (0..spans.len()).collect();
    let shared = shared_bytes(spans.iter().copied());
    by_middle.sort_by_key(|at| (number(&spans[*at].first, shared).midpoint(number(&spans[*at].last, shared)), &spans[*at].first));
    let share_half = |chosen: &&[usize]| {
        let spans = chosen.iter().map(|at| spans[*at]);
        let shared = shared_bytes(spans.clone());
        let (firsts, lasts) = (spans.clone().map(|span| number(&span.first, shared)), spans.map(|span| number(&span.last, shared)));
        let width = |first: Option<u128>, last: Option<u128>| last.zip(first).map_or(0, |(last, first)| last.saturating_sub(first));
        let common = width(firsts.clone().max(), lasts.clone().min());
        common > 0 && common >= width(firsts.min(), lasts.max()) / 2
    };
    by_middle.windows(FANOUT).find(share_half).map(<[usize]>::to_vec)
}

/// Returns the length of the prefix that all keys of the spans share.
fn shared_bytes<'a>(spans: impl Iterator<Item = &'a KeySpan> + Clone) -> usize {
    let extremes = spans.clone().map(|span| &span.first).min().zip(spans.map(|span| &span.last).max());
    extremes.map_or(0, |(least, greatest)| least.iter().zip(greatest).take_while(|(one, other)| one == other).count())
}

/// Reads the bytes of a key after a shared prefix as a number, so that keys have distances.
fn number(key: &[u8], shared: usize) -> u128 {
    u128::from_be_bytes(std::array::from_fn(|at| key.get(shared + at).copied().unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(ranges: &[(u32, u32)]) -> Option<Vec<usize>> {
        let key = |number: u32| [b"a long prefix that all keys share".as_slice(), &number.to_be_bytes()].concat();
        let span = |(first, last): &(u32, u32)| KeySpan { columns: vec![], generation: 0, first: key(*first), last: key(*last) };
        let spans: Vec<KeySpan> = ranges.iter().map(span).collect();
        let mut chosen = overlapping(&spans.iter().collect::<Vec<_>>())?;
        chosen.sort_unstable();
        Some(chosen)
    }

    #[test]
    fn four_segments_must_share_half_of_their_range() {
        assert_eq!(chosen(&[(0, 999), (1, 998), (0, 997)]), None);
        assert_eq!(chosen(&[(0, 250), (250, 500), (1, 249), (251, 499), (0, 251), (2, 250)]), Some(vec![0, 2, 4, 5]));
        assert_eq!(chosen(&[(0, 110), (100, 210), (200, 310), (300, 410)]), None, "neighbours in time");
        assert_eq!(chosen(&[(0, 999), (0, 999), (0, 999), (400, 600)]), None);
        assert_eq!(chosen(&[(7, 7); 4]), None, "a merge cannot part equal keys");
    }
}
