//! Answers `WHERE tags @> '{a}'` in a scan from the runs of a GIN index.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use parking_lot::Mutex;
use quire_error::SqlError;
use quire_functions::functions::{IndexedExpression, members_contained};
use quire_scan::{IndexSearch, RowFinder, ScanError};
use quire_types::SegmentId;
use quire_values::terms::RequiredTerms;

use crate::access::TableAccess;
use crate::indexes::computed_lookup::{index_for, is_same};
use crate::indexes::run_form::{FAILED_KEY, RunForm};
use crate::indexes::scan_lookup::{SpanSearch, external};
use crate::indexes::spans::Index;

/// A scan's lookup in one key of a GIN index, for the terms that its filters require.
pub(crate) struct TermLookup {
    name: String,
    access: Arc<TableAccess>,
    index: Arc<Index>,
    wanted: RequiredTerms,
    /// Whether the scan's filters are fast without the GIN index, because the JSON keys that they test have [columns of their
    /// own](members_contained).
    has_quick_filters: bool,
    /// The rows that the GIN index found in the last searched part of a segment, with that part's segment and first row. A scan asks for
    /// each row group of such a part in turn.
    last: Mutex<Option<((SegmentId, u32), Arc<Vec<u32>>)>>,
}

impl TermLookup {
    pub(crate) fn of(access: &Arc<TableAccess>, form: &Arc<RunForm>, filters: &[Arc<dyn PhysicalExpr>]) -> Option<TermLookup> {
        let (table, key) = (&access.def, form.parts.first()?);
        let is_indexed = |operand: &Arc<dyn PhysicalExpr>| match (&key.expr, key.column.and_then(|id| table.column(id))) {
            (Some(expr), _) => is_same(operand, expr),
            (None, key) => operand.downcast_ref::<Column>().zip(key).is_some_and(|(column, key)| column.name() == key.name),
        };
        let indexed = IndexedExpression { is_indexed: &is_indexed, scheme: form.scheme? };
        let asked = filters.iter().map(|filter| (filter, indexed.wanted(filter))).filter(|(_, wanted)| wanted.narrows());
        let (answered, wanted): (Vec<_>, Vec<_>) = asked.unzip();
        if answered.is_empty() {
            return None;
        }
        let is_quick = |filter: &&Arc<dyn PhysicalExpr>| match members_contained(filter, &table.arrow_schema()) {
            Ok(Some(conditions)) => !conditions.contains(filter),
            _ => false,
        };
        let wanted = RequiredTerms::All(wanted);
        Some(TermLookup {
            name: table.constraints[form.ordinal as usize].name.clone(),
            access: access.clone(),
            index: index_for(access, form, filters)?,
            // The filters decide whether a row whose terms have failed is an error.
            wanted: if form.may_fail { RequiredTerms::Any(vec![wanted, RequiredTerms::Term(FAILED_KEY.to_vec())]) } else { wanted },
            has_quick_filters: answered.iter().all(is_quick),
            last: Mutex::default(),
        })
    }

    async fn find(&self, search: IndexSearch<'_>) -> Result<Option<Vec<u32>>, SqlError> {
        let Some(mut span) = SpanSearch::new(&self.access, self.index.clone(), search, self.has_quick_filters)? else { return Ok(None) };
        let place = (search.segment.id, span.span.rows.start);
        let last = self.last.lock().clone().filter(|(of, _)| *of == place);
        let all = match last {
            Some((_, all)) => all,
            None => Arc::new(span.with_terms(self.wanted.clone()).await?),
        };
        *self.last.lock() = Some((place, all.clone()));
        let rows = &span.row_group;
        let found = &all[all.partition_point(|position| *position < rows.start)..all.partition_point(|position| *position < rows.end)];
        // Other filters take so long for each row that skipping half of the rows pays.
        let most = if self.has_quick_filters { search.most } else { rows.len().div_ceil(2) };
        Ok((found.len() <= most).then(|| found.iter().map(|position| position - rows.start).collect()))
    }
}

#[async_trait]
impl RowFinder for TermLookup {
    fn index(&self) -> &str {
        &self.name
    }

    async fn positions(&self, search: IndexSearch<'_>) -> Result<Option<Vec<u32>>, ScanError> {
        self.find(search).await.map_err(external)
    }
}
