//! Computes document parts from the separate columns in which a segment stores recurring document members.

use std::fmt::Write;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringViewBuilder};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{CastOptions, cast_with_options, take};
use arrow::datatypes::{DataType, Decimal128Type, Field, Float64Type, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion_common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion_common::{Result, ScalarValue};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_expr::utils::reassign_expr_columns;
use quire_segment::{Member, pack, unpack};
use quire_types::json::{Kind, OperatorCoverage, quoted};
use quire_types::{ColumnId, Datum, PageMeta, SqlType};

use crate::{ScanError, TakenMember};

/// The bound below which integers convert to floats exactly.
const EXACT_FLOATS_BELOW: i128 = 1 << 53;

/// How to compute an expression over JSON documents from the separate column in which a segment stores the values at one JSON path.
#[derive(Clone, Debug)]
pub(crate) struct OfMember {
    /// The id of the column that holds the JSON documents.
    pub(crate) of: ColumnId,
    pub(crate) path: Vec<String>,
    pub(crate) needs: OperatorCoverage,
    is_cast: bool,
    pub(crate) ascends: bool,
    /// The expression that computes a value extracted from JSON documents. Its only input column, in `schema`, is the one JSON member that
    /// the segment stores separately.
    expr: Arc<dyn PhysicalExpr>,
    schema: SchemaRef,
}

impl OfMember {
    /// Rewrites an expression over the JSON column `of` to read the separately stored member instead. `documents` is the schema of the JSON
    /// column alone.
    pub(crate) fn new(expr: &Arc<dyn PhysicalExpr>, of: ColumnId, taken: TakenMember, documents: &Schema) -> Result<OfMember> {
        let given = reassign_expr_columns(taken.given_by.clone(), documents)?;
        let field = given.return_field(documents)?.as_ref().clone().with_name("member").with_nullable(true);
        let member: Arc<dyn PhysicalExpr> = Arc::new(Column::new(field.name(), 0));
        let expr = expr.clone().transform_down(|node| {
            Ok(match Arc::ptr_eq(&node, &taken.given_by) {
                true => Transformed::new(member.clone(), true, TreeNodeRecursion::Jump),
                false => Transformed::no(node),
            })
        })?;
        let TakenMember { path, needs, is_cast, ascends, .. } = taken;
        Ok(OfMember { of, path, needs, is_cast, ascends, expr: expr.data, schema: Arc::new(Schema::new(vec![field])) })
    }

    /// Evaluates a JSON extraction for a row group from `page`, the member's separately stored column, instead of from the documents. The
    /// result may be narrowed or dictionary-encoded. Returns `None` if the column cannot answer the expression.
    pub(crate) fn values(&self, member: &Member, page: &ArrayRef, field: &Field) -> Result<Option<ArrayRef>, ScanError> {
        if self.schema.field(0).data_type() == &DataType::Boolean {
            // The expression only tests whether the member exists.
            let there = page.nulls().map_or_else(|| BooleanBuffer::new_set(page.len()), |nulls| nulls.inner().clone());
            return Ok(Some(Arc::new(BooleanArray::new(there, None))));
        }
        if member.kind == Kind::String && self.needs == OperatorCoverage::Texts && self.expr.is::<Column>() {
            return Ok(Some(page.clone()));
        }
        if self.is_cast
            && self.needs == OperatorCoverage::Texts
            && let SqlType::Numeric { scale, .. } = member.ty
            && let Some(numbers) = numbers(&unpack(page, &member.ty.arrow())?, scale, field.data_type())?
        {
            return Ok(Some(pack(numbers)));
        }
        // Evaluate each dictionary entry once.
        let (entries, keys) = match page.as_any_dictionary_opt() {
            Some(dictionary) => (dictionary.values().clone(), Some(dictionary.keys())),
            None => (unpack(page, &member.ty.arrow())?, None),
        };
        let Ok(values) = self.evaluated(&entries, member) else { return Ok(None) };
        Ok(Some(pack(keys.map_or(Ok(values.clone()), |keys| take(&values, keys, None))?)))
    }

    fn evaluated(&self, members: &ArrayRef, member: &Member) -> Result<ArrayRef, ScanError> {
        let batch = RecordBatch::try_new(self.schema.clone(), vec![self.as_given(members, member)])?;
        Ok(self.expr.evaluate(&batch)?.into_array(members.len())?)
    }

    /// Converts the stored values of a JSON member to the text that `->>` or `->` returns.
    fn as_given(&self, members: &ArrayRef, member: &Member) -> ArrayRef {
        let mut given = StringViewBuilder::with_capacity(members.len());
        let mut text = String::new();
        for row in 0..members.len() {
            if members.is_null(row) {
                given.append_null();
                continue;
            }
            text.clear();
            match member.ty {
                SqlType::Bool => text.push_str(if members.as_boolean().value(row) { "true" } else { "false" }),
                SqlType::Numeric { scale, .. } => write_number(members.as_primitive::<Decimal128Type>().value(row), scale, &mut text),
                _ if member.kind == Kind::String && self.needs != OperatorCoverage::Texts => {
                    text = quoted(members.as_string_view().value(row))
                }
                _ => text.push_str(members.as_string_view().value(row)),
            }
            given.append_value(&text);
        }
        Arc::new(given.finish())
    }

    /// Returns the lower and upper bound of an extracted JSON value in a row group, derived from the bounds of the member's column, if that
    /// is possible.
    pub(crate) fn bounds(&self, member: &Member, page: &PageMeta, field: &Field) -> Option<[ScalarValue; 2]> {
        let is_ordered_alike = match (member.kind, field.data_type()) {
            (_, DataType::BinaryView) => true,
            (Kind::String | Kind::Bool, DataType::Utf8View) | (Kind::Bool, DataType::Boolean) => true,
            // A number that does not fit the type is an error.
            (Kind::Number, DataType::Int16 | DataType::Int32 | DataType::Int64) => matches!(member.ty, SqlType::Numeric { .. }),
            (Kind::Number, DataType::Decimal128(..) | DataType::Float32 | DataType::Float64 | DataType::LargeBinary) => true,
            _ => false,
        };
        if !self.ascends || !is_ordered_alike {
            return None;
        }
        let bound = |bound: &Option<Datum>| {
            let bound = crate::datum_scalar(Some(bound.as_ref()?), &member.ty.arrow())?;
            let value = self.evaluated(&bound.to_array_of_size(1).ok()?, member).ok()?;
            ScalarValue::try_from_array(&value, 0).ok()
        };
        Some([bound(&page.min)?, bound(&page.max)?])
    }
}

/// Casts decimal values directly to `ty`, if that gives the same result as casting their text.
fn numbers(values: &ArrayRef, scale: i8, ty: &DataType) -> Result<Option<ArrayRef>, ScanError> {
    let is_kept = match ty {
        DataType::Decimal128(_, wanted) => *wanted >= scale,
        DataType::Int16 | DataType::Int32 | DataType::Int64 => scale == 0,
        DataType::Float64 => {
            let values = values.as_primitive::<Decimal128Type>();
            if !values.iter().flatten().all(|value| value.abs() < EXACT_FLOATS_BELOW) {
                return Ok(None);
            }
            // One division of two exact numbers is rounded as a text is.
            let unit = 10f64.powi(scale.into());
            return Ok(Some(Arc::new(values.unary::<_, Float64Type>(|value| value as f64 / unit))));
        }
        _ => false,
    };
    // If a value does not fit, the cast of its text reports the error.
    let options = CastOptions { safe: false, ..CastOptions::default() };
    Ok(if is_kept { cast_with_options(values, ty, &options).ok() } else { None })
}

fn write_number(value: i128, scale: i8, text: &mut String) {
    let scale = usize::from(scale.unsigned_abs());
    let unit = 10u128.pow(scale as u32);
    let (sign, digits) = (if value < 0 { "-" } else { "" }, value.unsigned_abs());
    let written = match scale {
        0 => write!(text, "{value}"),
        _ => write!(text, "{sign}{}.{:0scale$}", digits / unit, digits % unit),
    };
    written.expect("writing to a string does not fail");
}

#[cfg(test)]
mod tests;
