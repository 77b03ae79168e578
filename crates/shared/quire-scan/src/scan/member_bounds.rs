//! Prunes row groups for predicates on document parts, by the bounds of the member columns that segments store beside the documents.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, UInt64Array};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion_common::pruning::PruningStatistics;
use datafusion_common::{Column, ScalarValue};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::utils::{conjunction, reassign_expr_columns};
use datafusion_pruning::{PruningPredicate, PruningPredicateBuilder};
use parking_lot::Mutex;
use quire_segment::Member;
use quire_types::{PageMeta, SegmentId, SegmentMeta};

use super::documents::ByParts;
use crate::document_parts::Part;
use crate::members::OfMember;
use crate::{ColumnSource, ScanError, ScanSpec};

/// The predicates on values extracted from JSON documents, prepared for pruning row groups by the bounds of separately stored members.
pub(super) struct MemberBounds {
    predicate: Arc<PruningPredicate>,
    parts: Vec<Part>,
    /// For each segment, which of its row groups survive pruning.
    verdicts: Mutex<HashMap<SegmentId, Arc<Vec<bool>>>>,
}

impl MemberBounds {
    /// Prepares a scan's predicates on values extracted from JSON documents for pruning row groups. Returns `None` if they cannot prune
    /// anything.
    pub(super) fn of(spec: &ScanSpec, by_parts: &[Option<ByParts>]) -> Result<Option<MemberBounds>, ScanError> {
        let parts: Vec<Part> = spec.parts.iter().filter(|part| part.of_member.is_some()).cloned().collect();
        let conditions = by_parts.iter().flatten().map(|by_parts| by_parts.predicate.expr.clone());
        let conditions: Vec<Arc<dyn PhysicalExpr>> = conditions.collect();
        if parts.is_empty() || conditions.is_empty() {
            return Ok(None);
        }
        let fields = spec.schema.fields().iter().map(|field| field.as_ref().clone());
        let schema: SchemaRef = Arc::new(Schema::new(fields.chain(spec.parts.iter().map(|part| part.field.clone())).collect::<Vec<_>>()));
        let conditions = reassign_expr_columns(conjunction(conditions), &schema)?;
        let predicate = PruningPredicateBuilder::new().with_file_schema(schema).build(conditions);
        Ok(predicate.map(|predicate| MemberBounds { predicate, parts, verdicts: Mutex::default() }))
    }

    /// Whether the bounds of separately stored JSON members prove that no row of a row group satisfies the predicates.
    pub(super) fn exclude(&self, source: &dyn ColumnSource, segment: &SegmentMeta, row_group: usize) -> Result<bool, ScanError> {
        if let Some(verdict) = self.verdicts.lock().get(&segment.id) {
            return Ok(!verdict[row_group]);
        }
        let mut members = vec![];
        for part in &self.parts {
            let Some(taken) = &part.of_member else { continue };
            if let Some(member) = source.member(segment, taken.of, &taken.path)? {
                members.push((part, taken, member));
            }
        }
        let verdict = match members.is_empty() {
            true => vec![true; segment.row_groups.len()],
            false => self.predicate.prune(&Statistics { segment, members }).unwrap_or_else(|error| {
                tracing::debug!(%error, segment = %segment.id, "bounds of members say nothing");
                vec![true; segment.row_groups.len()]
            }),
        };
        let survives = verdict[row_group];
        self.verdicts.lock().insert(segment.id, Arc::new(verdict));
        Ok(!survives)
    }
}

struct Statistics<'a> {
    segment: &'a SegmentMeta,
    members: Vec<(&'a Part, &'a OfMember, Member)>,
}

impl Statistics<'_> {
    fn find(&self, column: &Column) -> Option<&(&Part, &OfMember, Member)> {
        self.members.iter().find(|(part, _, _)| part.field.name() == &column.name)
    }

    /// Iterates over the page metadata of the column that stores one JSON path's values. Yields `None` for row groups in which that column
    /// lacks information that the expression `taken` needs.
    fn pages<'a>(&'a self, taken: &'a OfMember, member: &'a Member) -> Option<impl Iterator<Item = Option<&'a PageMeta>>> {
        let ordinal = self.segment.column_ordinal(member.column)?;
        let pages = self.segment.row_groups.iter().map(move |group| &group.pages[ordinal]);
        Some(pages.zip(&member.told).map(move |(page, told)| (*told >= taken.needs).then_some(page)))
    }

    fn bounds(&self, column: &Column, end: usize) -> Option<ArrayRef> {
        let (part, taken, member) = self.find(column)?;
        let unknown = ScalarValue::try_from(part.field.data_type()).ok()?;
        let bound = |page: Option<&PageMeta>| {
            let bounds = page.and_then(|page| taken.bounds(member, page, &part.field));
            bounds.map_or_else(|| unknown.clone(), |bounds| bounds[end].clone())
        };
        crate::scalars_to_array(self.pages(taken, member)?.map(bound).collect()).ok()
    }
}

impl PruningStatistics for Statistics<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column, 0)
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column, 1)
    }

    fn num_containers(&self) -> usize {
        self.segment.row_groups.len()
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        let (_, taken, member) = self.find(column)?;
        // A part that is monotonic in its member is NULL exactly where the member is.
        let nulls = self.pages(taken, member)?.map(|page| page.filter(|_| taken.ascends).map(|page| u64::from(page.nulls)));
        Some(Arc::new(nulls.collect::<UInt64Array>()))
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        Some(Arc::new(UInt64Array::from_iter_values(self.segment.row_groups.iter().map(|group| u64::from(group.rows)))))
    }

    fn contained(&self, _: &Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}
