//! Values extracted from JSON documents, cached as virtual columns called parts.
//!
//! `data ->> 'kind'` reads a whole document for a few bytes. So a source caches extracted values like the pages of columns: a row group's
//! values are computed once, packed, and evicted when memory is short. A scan then reads no documents. If a part is unavailable, because a
//! cast fails on some row or few rows are needed, its expression is evaluated on the wanted rows as usual. If a segment stores the member
//! in a column of its own, the part is computed from that column.
//!
//! A part has a position like a column, after the table's columns and the row id.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, NullArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion_common::Result;
use datafusion_common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_expr::utils::{collect_columns, reassign_expr_columns};
use quire_segment::{pack, unpack};
use quire_types::ColumnId;

use crate::members::OfMember;
use crate::{ColumnSource, Predicate, ScanError, ScanSpec};

/// A virtual column: an expression that extracts a value from the documents of a JSON column.
#[derive(Clone, Debug)]
pub struct Part {
    /// The position of the document column in the table.
    pub(crate) column: usize,
    /// The column id under which the pages of a value extracted from JSON documents are cached.
    pub(crate) id: ColumnId,
    /// The expression that extracts a value from JSON documents, over a `schema` that has only the document column.
    expr: Arc<dyn PhysicalExpr>,
    schema: SchemaRef,
    pub(crate) field: Field,
    /// How to compute an extracted JSON value from a segment's separate column for the document member, if it has one.
    pub(crate) of_member: Option<OfMember>,
}

impl Part {
    /// Evaluates the expression of this virtual column on each of the JSON documents.
    pub(crate) fn values(&self, documents: &ArrayRef) -> Result<ArrayRef, ScanError> {
        let documents = unpack(documents, self.schema.field(0).data_type())?;
        let rows = documents.len();
        let batch = RecordBatch::try_new(self.schema.clone(), vec![documents])?;
        Ok(self.expr.evaluate(&batch)?.into_array(rows)?)
    }

    /// Extracts this expression's values from a row group's JSON documents, as a page to cache. If the expression fails on some document,
    /// returns a marker that the values are unavailable.
    pub(crate) fn page(&self, documents: &ArrayRef) -> ArrayRef {
        match self.values(documents) {
            Ok(values) => pack(values),
            Err(_) => Arc::new(NullArray::new(0)),
        }
    }
}

/// Whether a cached page is the marker that values could not be extracted from a row group's JSON documents.
pub(crate) fn has_none(page: &ArrayRef) -> bool {
    *page.data_type() == DataType::Null
}

impl ScanSpec {
    fn first_part(&self) -> usize {
        self.table.columns.len() + 1
    }

    /// Returns the virtual column, extracted from JSON documents, at a column position, or `None` if the position is a real column.
    pub(crate) fn part(&self, position: usize) -> Option<&Part> {
        self.parts.get(position.checked_sub(self.first_part())?)
    }

    /// Returns the Arrow field of the table column or virtual JSON column at a position.
    pub(crate) fn field(&self, position: usize) -> &Field {
        self.part(position).map_or_else(|| self.schema.field(position), |part| &part.field)
    }

    /// Returns the name that EXPLAIN shows for the table column or virtual JSON column at a position.
    pub fn shown(&self, position: usize) -> String {
        self.part(position).map_or_else(|| self.schema.field(position).name().clone(), |part| part.expr.to_string())
    }

    fn position(&self, name: &str) -> Result<usize> {
        match self.parts.iter().position(|part| part.field.name() == name) {
            Some(part) => Ok(self.first_part() + part),
            None => Ok(self.schema.index_of(name)?),
        }
    }

    /// Replaces the subexpressions that extract values from JSON documents by references to cached virtual columns.
    fn with_parts(&mut self, expr: &Arc<dyn PhysicalExpr>, source: &dyn ColumnSource) -> Result<Transformed<Arc<dyn PhysicalExpr>>> {
        expr.clone().transform_down(|node| {
            Ok(match self.part_of(&node, source)? {
                Some(part) => {
                    let part = Arc::new(Column::new(self.field(part).name(), part));
                    Transformed::new(part as Arc<dyn PhysicalExpr>, true, TreeNodeRecursion::Jump)
                }
                None => Transformed::no(node),
            })
        })
    }

    /// Returns the position of the virtual column for an expression that extracts a value from JSON documents, registering it if it is new.
    /// Returns `None` if the expression cannot be such a column.
    fn part_of(&mut self, expr: &Arc<dyn PhysicalExpr>, source: &dyn ColumnSource) -> Result<Option<usize>> {
        if expr.children().is_empty() {
            return Ok(None);
        }
        let columns = collect_columns(expr);
        let Some(column) = columns.iter().next().filter(|_| columns.len() == 1) else { return Ok(None) };
        let Ok(column) = self.schema.index_of(column.name()) else { return Ok(None) };
        let Some(def) = self.table.columns.get(column).filter(|def| def.ty.is_document()) else { return Ok(None) };
        let Some((id, taken)) = source.part(def, expr) else { return Ok(None) };
        let def = def.id;
        let known = self.parts.iter().position(|part| part.id == id);
        let place = match known {
            Some(place) => place,
            None => {
                let schema = Arc::new(self.schema.project(&[column])?);
                let of_member = taken.map(|taken| OfMember::new(expr, def, taken, &schema)).transpose()?;
                let expr = reassign_expr_columns(expr.clone(), &schema)?;
                let field = expr.return_field(&schema)?.as_ref().clone().with_name(format!("quire:part {}", id.0)).with_nullable(true);
                self.parts.push(Part { column, id, expr, schema, field, of_member });
                self.parts.len() - 1
            }
        };
        Ok(Some(self.first_part() + place))
    }

    /// Rewrites a predicate to read cached virtual columns instead of extracting values from JSON documents. Returns `None` if it can use
    /// no such column.
    pub(crate) fn by_parts(&mut self, predicate: &Predicate, source: &dyn ColumnSource) -> Result<Option<Predicate>> {
        let table = self.table.clone();
        let is_document = |position: &usize| table.columns.get(*position).is_some_and(|column| column.ty.is_document());
        if predicate.is_optional() || !predicate.columns.iter().any(is_document) {
            return Ok(None);
        }
        let by_members = source.by_members(&predicate.expr, &predicate.schema)?;
        let taken = self.with_parts(by_members.as_ref().unwrap_or(&predicate.expr), source)?;
        if !taken.transformed {
            return Ok(None);
        }
        let columns = collect_columns(&taken.data);
        let mut columns = columns.iter().map(|column| self.position(column.name())).collect::<Result<Vec<_>>>()?;
        // The rewrite to members is valid only if it reads no whole documents any more.
        if by_members.is_some() && columns.iter().any(is_document) {
            return Ok(None);
        }
        columns.sort_unstable();
        columns.dedup();
        let schema = Arc::new(Schema::new(columns.iter().map(|column| self.field(*column).clone()).collect::<Vec<_>>()));
        let expr = reassign_expr_columns(taken.data, &schema)?;
        Ok(Some(predicate.over(expr, columns, schema)))
    }

    /// Rewrites the scan to return values extracted from JSON documents, for a consumer that evaluates only `exprs`, and rewrites `exprs`
    /// over the new output. Returns `None` if they extract nothing from documents.
    #[allow(clippy::type_complexity)]
    pub fn giving_parts(
        &self,
        exprs: &[Arc<dyn PhysicalExpr>],
        source: &dyn ColumnSource,
    ) -> Result<Option<(ScanSpec, Vec<Arc<dyn PhysicalExpr>>)>> {
        let is_document = |position: &usize| self.table.columns.get(*position).is_some_and(|column| column.ty.is_document());
        if !self.projection.iter().any(is_document) {
            return Ok(None);
        }
        let mut spec = self.clone();
        let taken = exprs.iter().map(|expr| spec.with_parts(expr, source)).collect::<Result<Vec<_>>>()?;
        if !taken.iter().any(|expr| expr.transformed) {
            return Ok(None);
        }
        let mut wanted = vec![];
        for column in taken.iter().flat_map(|expr| collect_columns(&expr.data)) {
            wanted.push(spec.position(column.name())?);
        }
        wanted.sort_unstable();
        wanted.dedup();
        spec.projection = wanted;
        let schema = spec.output_schema()?;
        let exprs = taken.into_iter().map(|expr| reassign_expr_columns(expr.data, &schema)).collect::<Result<Vec<_>>>()?;
        Ok(Some((spec, exprs)))
    }
}
