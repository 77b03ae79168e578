//! `WHERE lower(email) = 'x'` in a scan: rows are looked for among the computed keys of an index, as those of a column are in its order.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::cast;
use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use datafusion::common::{DataFusionError, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, InListExpr, Literal};
use datafusion::physical_expr::utils::split_conjunction;
use quire_scan::{RowFinder, ScanError};
use quire_types::{SegmentMeta, SqlType, TableDef};

use crate::SqlError;
use crate::table::key_form::{KeyForm, searched_form};
use crate::table::page_reader::PageColumns;
use crate::table::unique_key::UniqueKey;

/// Values that are looked for one by one.
const VALUES_MAX: usize = 64;

/// What predicates say that the first expression of an index equals.
pub(crate) struct ComputedLookup {
    index: String,
    key: UniqueKey,
    form: Arc<KeyForm>,
    /// A row of one key each.
    wanted: Vec<RecordBatch>,
    table: Arc<TableDef>,
    source: Arc<PageColumns>,
}

impl ComputedLookup {
    /// Those that filters have for the indexes of a table.
    pub(crate) fn all(source: &Arc<PageColumns>, filters: &[Arc<dyn PhysicalExpr>], table: &Arc<TableDef>) -> Vec<ComputedLookup> {
        let mut lookups: Vec<ComputedLookup> = vec![];
        for (ordinal, constraint) in (0..).zip(&table.constraints) {
            let Some(form) = constraint.kind.index_form().and_then(searched_form).and_then(|form| source.forms.known(table, &form)) else {
                continue;
            };
            if lookups.iter().any(|lookup| lookup.form.id == form.id) {
                continue;
            }
            // Documents that mean the same may be written in many ways.
            let Some((expr, ty)) = form.first().filter(|(_, ty)| !ty.has_keys() && !matches!(ty, SqlType::Composite(_))) else { continue };
            let Some(values) = filters.iter().flat_map(split_conjunction).find_map(|filter| values_of(filter, expr, ty)) else { continue };
            let Ok(key) = UniqueKey::computed(table, (ordinal, &constraint.name), form.clone()) else { continue };
            let Ok(wanted) = values.into_iter().map(|value| form.key_of(value)).collect::<Result<Vec<_>, SqlError>>() else { continue };
            let (table, source) = (table.clone(), source.clone());
            lookups.push(ComputedLookup { index: constraint.name.clone(), key, form, wanted, table, source });
        }
        lookups
    }
}

#[async_trait]
impl RowFinder for ComputedLookup {
    fn index(&self) -> &str {
        &self.index
    }

    async fn positions(&self, segment: &Arc<SegmentMeta>, row_group: usize, most: usize) -> Result<Option<Vec<u32>>, ScanError> {
        let rows = segment.row_groups[row_group].rows as usize;
        if !self.source.keys.has_room_for(segment.id, row_group, self.form.id, rows) {
            return Ok(None);
        }
        let mut found = vec![];
        for wanted in &self.wanted {
            let matches = self.key.hashed_matches(&self.table, wanted, segment, row_group, &self.source).await;
            found.extend(matches.map_err(|e| DataFusionError::External(Box::new(e)))?.into_iter().map(|position| position as u32));
            if found.len() > most {
                return Ok(None);
            }
        }
        found.sort_unstable();
        found.dedup();
        Ok(Some(found))
    }
}

/// The values of which a filter says that the expression is one; NULL is none.
fn values_of(filter: &Arc<dyn PhysicalExpr>, expr: &Arc<dyn PhysicalExpr>, ty: SqlType) -> Option<Vec<ArrayRef>> {
    if let Some(list) = filter.downcast_ref::<InListExpr>() {
        let is_it = !list.negated() && list.len() <= VALUES_MAX && is_same(list.expr(), expr);
        return if is_it { list.list().iter().map(|item| constant(item, ty)).collect() } else { None };
    }
    let binary = filter.downcast_ref::<BinaryExpr>()?;
    if *binary.op() != Operator::Eq {
        return None;
    }
    let value = match (is_same(binary.left(), expr), is_same(binary.right(), expr)) {
        (true, false) => constant(binary.right(), ty)?,
        (false, true) => constant(binary.left(), ty)?,
        _ => return None,
    };
    Some(vec![value])
}

/// A literal as a value of the type that it was compared as.
fn constant(expr: &Arc<dyn PhysicalExpr>, ty: SqlType) -> Option<ArrayRef> {
    let value: ScalarValue = match expr.downcast_ref::<CastExpr>() {
        Some(cast) => cast.expr().downcast_ref::<Literal>()?.value().cast_to(cast.cast_type()).ok()?,
        None => expr.downcast_ref::<Literal>()?.value().clone(),
    };
    let (array, wanted) = (value.to_array().ok()?, ty.arrow());
    let is_text = |data_type: &arrow::datatypes::DataType| data_type.is_string();
    // Numbers of other types may be equal to none of this one.
    let comparable = *array.data_type() == wanted || is_text(array.data_type()) && is_text(&wanted);
    let array = if comparable { cast(&array, &wanted).ok()? } else { return None };
    array.is_valid(0).then_some(array)
}

/// Whether two expressions are one but for the places of the columns, which both name.
pub(super) fn is_same(a: &Arc<dyn PhysicalExpr>, b: &Arc<dyn PhysicalExpr>) -> bool {
    match (a.downcast_ref::<Column>(), b.downcast_ref::<Column>()) {
        (Some(a), Some(b)) => return a.name() == b.name(),
        (None, None) => {}
        _ => return false,
    }
    match (a.downcast_ref::<Literal>(), b.downcast_ref::<Literal>()) {
        (Some(a), Some(b)) => return a.value() == b.value(),
        (None, None) => {}
        _ => return false,
    }
    let (of_a, of_b) = (a.children(), b.children());
    of_a.len() == of_b.len() && of_a.iter().zip(&of_b).all(|(a, b)| is_same(a, b)) && unplaced(a) == unplaced(b)
}

/// An expression's text with all its columns in one place.
fn unplaced(expr: &Arc<dyn PhysicalExpr>) -> String {
    let text = expr.to_string();
    let mut parts = text.split('@');
    let first = parts.next().unwrap_or_default().to_string();
    parts.fold(first, |text, part| text + "@" + part.trim_start_matches(|c: char| c.is_ascii_digit()))
}
