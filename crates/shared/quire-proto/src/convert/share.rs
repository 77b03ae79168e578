//! Conversions of the segments that a clone shares.

use std::sync::Arc;

use quire_types as t;

use super::{Malformed, Result, decode_rows, encode_rows};
use crate::v1 as p;

impl From<&t::Share> for p::Share {
    fn from(share: &t::Share) -> Self {
        let segment = |segment: &t::SharedSegment| match segment {
            t::SharedSegment::Named(id) => p::share::Segment { id: id.0, description: None },
            t::SharedSegment::Described(segment) => p::share::Segment { id: segment.id.0, description: Some(segment.as_ref().into()) },
        };
        p::Share {
            from: share.from.0,
            as_of: share.as_of.0,
            segments: share.segments.iter().map(segment).collect(),
            deleted: encode_rows(&share.deleted),
            next_row_id: share.next_row_id.0,
        }
    }
}

impl TryFrom<p::Share> for t::Share {
    type Error = Malformed;

    fn try_from(share: p::Share) -> Result<Self> {
        let segment = |segment: p::share::Segment| match segment.description {
            Some(description) => Ok(t::SharedSegment::Described(Arc::new(description.try_into()?))),
            None => Ok(t::SharedSegment::Named(t::SegmentId(segment.id))),
        };
        Ok(t::Share {
            from: t::TableId(share.from),
            as_of: t::Lsn(share.as_of),
            segments: share.segments.into_iter().map(segment).collect::<Result<_>>()?,
            deleted: decode_rows(&share.deleted, "share.deleted")?,
            next_row_id: t::RowId(share.next_row_id),
        })
    }
}
