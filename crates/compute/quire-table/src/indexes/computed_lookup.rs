//! Answers `WHERE lower(email) = 'x'` in a scan from the runs of an index that begins with the expression.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::cast;
use async_trait::async_trait;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, InListExpr, Literal};
use datafusion::physical_expr::utils::split_conjunction;
use quire_scan::{IndexSearch, RowFinder, ScanError, SeekTarget};
use quire_types::{IndexForm, SqlType, concatenated};

use crate::access::TableAccess;
use crate::indexes::key_runs::UNDECLARED;
use crate::indexes::run_form::{IndexExpressions, RunForm};
use crate::indexes::scan_lookup::{SpanSearch, external};
use crate::indexes::spans::Index;

/// The longest IN list whose values are looked up one by one in an expression index. A longer list does not use the index.
const VALUES_MAX: usize = 64;

/// A scan's lookup in an expression index, for the values that its filters require of the index's first expression.
pub(crate) struct ComputedLookup {
    name: String,
    access: Arc<TableAccess>,
    index: Arc<Index>,
    values: SeekTarget,
}

impl ComputedLookup {
    pub(crate) fn of(access: &Arc<TableAccess>, form: &Arc<RunForm>, filters: &[Arc<dyn PhysicalExpr>]) -> Option<ComputedLookup> {
        // Types whose equal values can be written in several ways, such as documents, are not looked up.
        let first =
            form.parts.first().filter(|part| form.scheme.is_none() && !part.ty.has_keys() && !matches!(part.ty, SqlType::Composite(_)))?;
        let expr = first.expr.as_ref()?;
        let values = filters.iter().flat_map(split_conjunction).find_map(|filter| values_of(filter, expr, first.ty))?;
        Some(ComputedLookup {
            name: access.def.constraints[form.ordinal as usize].name.clone(),
            index: index_for(access, form, filters)?,
            access: access.clone(),
            values: SeekTarget::Values(concatenated(&values).ok()?),
        })
    }
}

#[async_trait]
impl RowFinder for ComputedLookup {
    fn index(&self) -> &str {
        &self.name
    }

    async fn positions(&self, search: IndexSearch<'_>) -> Result<Option<Vec<u32>>, ScanError> {
        let Some(mut span) = SpanSearch::new(&self.access, self.index.clone(), search, false).map_err(external)? else { return Ok(None) };
        let Some(mut found) = span.find(&self.values).await.map_err(external)? else { return Ok(None) };
        // The filters decide whether a row whose key has failed is an error.
        if self.index.form.as_ref().is_some_and(|form| form.may_fail) {
            found.extend(span.failed().await.map_err(external)?);
            found.sort_unstable();
        }
        Ok((found.len() <= search.most).then_some(found))
    }
}

/// Returns the index for a compiled definition. If the filters do not repeat a partial index's predicate, returns an in-memory index over
/// all rows by the definition's first key.
pub(crate) fn index_for(access: &TableAccess, form: &Arc<RunForm>, filters: &[Arc<dyn PhysicalExpr>]) -> Option<Arc<Index>> {
    let is_repeated = |condition| filters.iter().flat_map(split_conjunction).any(|filter| is_same(filter, condition));
    if form.predicate.iter().flat_map(split_conjunction).all(is_repeated) {
        return Some(access.index(form));
    }
    let index = IndexForm { keys: vec![form.index.keys[form.first_key].clone()], method: form.index.method, ..IndexForm::over(&[]) };
    let sql = form.parts[0].expr.clone().map(|key| IndexExpressions {
        reads: form.reads.clone(),
        keys: vec![key],
        predicate: None,
        definitions: form.id.0.to_string(),
        may_fail: form.may_fail,
        settings: form.settings.clone(),
        words: None,
    });
    Some(access.index(&Arc::new(RunForm::of_index(&access.def, UNDECLARED, &index, sql.as_ref()).pop()?)))
}

/// Returns the non-null constants to which a filter restricts `expr`, by `=` or IN.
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

/// Returns a literal as a one-row array of the type `ty`, if it is not null and compares exactly as that type.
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

/// Whether two expressions are equal when columns are compared by name and not by position.
pub(crate) fn is_same(a: &Arc<dyn PhysicalExpr>, b: &Arc<dyn PhysicalExpr>) -> bool {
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

/// Returns an expression's text without the positions of its columns.
fn unplaced(expr: &Arc<dyn PhysicalExpr>) -> String {
    let text = expr.to_string();
    let mut parts = text.split('@');
    let first = parts.next().unwrap_or_default().to_string();
    parts.fold(first, |text, part| text + "@" + part.trim_start_matches(|c: char| c.is_ascii_digit()))
}
