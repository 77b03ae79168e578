//! The optimizer's statistics of a foreign table. Files have no sketches, so distinct values are counted in one slice.

use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, Statistics};
use quire_scan::datum_scalar;
use quire_types::{Datum, PageMeta, SegmentMeta, TableDef};

use crate::slices::{SlicedFile, Values};

/// The mean size from which a column's values count as wide, which lowers a query's batch size.
const WIDE_BYTES_MIN: u64 = 128;

/// What one slice shows of a column.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ColumnSample {
    /// The number of values that are not NULL.
    pub(crate) values: f64,
    pub(crate) distinct: f64,
    /// The number of integers from the least value to the greatest, if the values are integers.
    pub(crate) span: Option<f64>,
}

/// Returns the number of integers from one bound to the other, if both are integers.
pub(crate) fn span(min: Option<&Datum>, max: Option<&Datum>) -> Option<f64> {
    match (min?, max?) {
        (Datum::Int(min), Datum::Int(max)) => Some(*max as f64 - *min as f64 + 1.0),
        _ => None,
    }
}

/// Estimates the distinct values among a table's `rows`, whose values lie in a `span` of integers if that is known.
fn distinct(sample: ColumnSample, rows: f64, span: Option<f64>) -> f64 {
    if sample.values >= rows || sample.distinct < 1.0 {
        return sample.distinct.min(rows);
    }
    let shares = rows / sample.values;
    // A slice of a sorted column has its own part of the span, and each other part has as many values.
    let parts = span.zip(sample.span).map_or(1.0, |(all, own)| (all / own).clamp(1.0, shares));
    // Among n draws from D equally likely values, D (1 - e^(-n/D)) differ.
    let drawn = |population: f64, draws: f64| population * -(-draws / population).exp_m1();
    let (mut low, mut high) = (sample.distinct, sample.distinct * shares / parts);
    for _ in 0..32 {
        let middle = (low + high) / 2.0;
        *(if drawn(middle, sample.values) < sample.distinct { &mut low } else { &mut high }) = middle;
    }
    (low * parts).min(span.unwrap_or(rows)).min(rows)
}

/// Returns the least and the greatest bound of a column's pages. Pages without bounds are left out, since the result is an estimate.
fn bounds<'a>(pages: impl Iterator<Item = &'a PageMeta> + Clone) -> (Option<&'a Datum>, Option<&'a Datum>) {
    let order = |one: &&Datum, other: &&Datum| match (one, other) {
        (Datum::Int(one), Datum::Int(other)) => one.cmp(other),
        (Datum::Decimal(one), Datum::Decimal(other)) => one.cmp(other),
        (Datum::Float(one), Datum::Float(other)) => one.total_cmp(other),
        (Datum::Text(one), Datum::Text(other)) => one.cmp(other),
        (Datum::Bytes(one), Datum::Bytes(other)) => one.cmp(other),
        (Datum::Bool(one), Datum::Bool(other)) => one.cmp(other),
        _ => std::cmp::Ordering::Equal,
    };
    (pages.clone().filter_map(|page| page.min.as_ref()).min_by(order), pages.filter_map(|page| page.max.as_ref()).max_by(order))
}

/// Returns a table's statistics. `segments` give the bounds, and `sampled` is the file from which the sizes and the samples come.
pub(crate) fn statistics(
    table: &TableDef,
    rows: Precision<usize>,
    segments: &[&SegmentMeta],
    sampled: Option<&SlicedFile>,
    samples: &[Option<ColumnSample>],
) -> Statistics {
    let count = rows.get_value().copied().unwrap_or(0);
    let mut columns = vec![];
    for (position, column) in table.columns.iter().enumerate() {
        let pages = segments.iter().flat_map(|segment| {
            let ordinal = segment.column_ordinal(column.id);
            segment.row_groups.iter().filter_map(move |group| group.pages.get(ordinal?))
        });
        let (min, max) = bounds(pages.clone());
        let estimate = |bound: Option<&Datum>| datum_scalar(Some(bound?), &column.ty.arrow());
        let mut statistics = ColumnStatistics::new_unknown();
        statistics.min_value = estimate(min).map_or(Precision::Absent, Precision::Inexact);
        statistics.max_value = estimate(max).map_or(Precision::Absent, Precision::Inexact);
        let is_constant = |page: &PageMeta| page.min.is_some() && page.min == page.max;
        let counted = match samples[position] {
            _ if pages.clone().next().is_some() && pages.clone().all(is_constant) => Some(constants(pages)),
            Some(sample) => Some(distinct(sample, count as f64, span(min, max))),
            None => span(min, max),
        };
        statistics.distinct_count = counted.map_or(Precision::Absent, |counted| Precision::Inexact((counted as usize).min(count)));
        if let Some(file) = sampled
            && let Values::Stored(stored) = file.values[position]
            && let Some(group) = file.footer.row_groups.iter().find(|group| group.rows > 0)
        {
            let chunk = &group.chunks[stored];
            let share = |nulls: u64| Precision::Inexact((nulls as f64 / group.rows as f64 * count as f64) as usize);
            statistics.null_count = chunk.nulls.map_or(Precision::Absent, share);
            if let wide @ WIDE_BYTES_MIN.. = chunk.uncompressed_bytes / group.rows {
                statistics.byte_size = Precision::Inexact((wide as usize).saturating_mul(count));
            }
        }
        columns.push(statistics);
    }
    Statistics { num_rows: rows, total_byte_size: Precision::Absent, column_statistics: columns }
}

/// Counts the distinct values of pages that have one value each.
fn constants<'a>(pages: impl Iterator<Item = &'a PageMeta>) -> f64 {
    pages.map(|page| format!("{:?}", page.min)).collect::<std::collections::HashSet<_>>().len() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slice_of_lineitem_tells_the_distinct_values_within_a_tenth() {
        let check = |in_slice: f64, span_of_slice: Option<f64>, span: Option<f64>, expected: f64| {
            let estimate = distinct(ColumnSample { values: 122_880.0, distinct: in_slice, span: span_of_slice }, 6e6, span);
            assert!((estimate / expected - 1.0).abs() < 0.1, "{estimate} for {expected}");
        };
        // The sorted key of orders, keys of parts and of suppliers, flags, and texts that all differ.
        check(30_700.0, Some(122_800.0), Some(6e6), 1.5e6);
        check(91_800.0, Some(2e5), Some(2e5), 2e5);
        check(10_000.0, Some(1e4), Some(1e4), 1e4);
        check(3.0, None, None, 3.0);
        check(122_880.0, None, None, 6e6);
    }
}
