//! Conversions of the regions of reads and writes.

use quire_types as t;

use super::{Malformed, Result};
use crate::v1 as p;

pub fn encode_regions(regions: &[t::Region]) -> Vec<p::Region> {
    let interval = |of: &t::Interval| p::region::Interval { column: of.column.0, low: of.low, span: of.high - of.low };
    regions
        .iter()
        .map(|region| p::Region { columns: region.columns.0, intervals: region.intervals.iter().map(interval).collect() })
        .collect()
}

/// Decodes at most `count_max` regions.
pub fn decode_regions(regions: Vec<p::Region>, count_max: usize) -> Result<Vec<t::Region>> {
    if regions.len() > count_max || regions.iter().any(|region| region.intervals.len() > t::INTERVALS_MAX) {
        return Err(Malformed("regions"));
    }
    let interval = |of: p::region::Interval| {
        Ok(t::Interval { column: t::ColumnId(of.column), low: of.low, high: of.low.checked_add(of.span).ok_or(Malformed("region.span"))? })
    };
    let region = |region: p::Region| {
        Ok(t::Region {
            columns: t::ColumnMask(region.columns),
            intervals: region.intervals.into_iter().map(interval).collect::<Result<_>>()?,
        })
    };
    regions.into_iter().map(region).collect()
}
