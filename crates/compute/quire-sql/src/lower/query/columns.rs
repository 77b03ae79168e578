//! Maps the binder's column ids to lowered values, and generates unique field names.

use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::Expr;
use quire_binder::tree::{self, Id};
use quire_operators::errors::datafusion_error;
use quire_walk::Walk;

use crate::SqlError;
use crate::lower::{Lowering, Result, Value};

impl Lowering<'_> {
    /// Sets the lowered value of a column id, for the current query and its subqueries.
    pub(crate) fn define(&mut self, id: Id, value: Value) {
        self.context.values.insert(id, (self.context.depth, value));
    }

    /// Returns the lowered value of a column id. Within a subquery, an outer column's value is made of outer references.
    pub(crate) fn column(&self, id: Id) -> Result<Value> {
        let (depth, value) = self.context.values.get(&id).ok_or_else(|| SqlError::internal(format!("column {} is not defined", id.0)))?;
        match *depth < self.context.depth {
            true => Ok(value.with_expr(self.with_outer_references(value.expr.clone(), &|_| true)?)),
            false => Ok(value.clone()),
        }
    }

    /// Returns a bound expression that stands for an already lowered value, under a temporary column id.
    pub(crate) fn temporary(&mut self, value: Value) -> tree::Expr {
        let (id, ty) = (self.temporary_id(), value.ty);
        self.define(id, value);
        tree::Expr::column(id, ty)
    }

    /// Allocates a temporary column id, far above the ids that the binder assigns.
    pub(super) fn temporary_id(&mut self) -> Id {
        self.context.last_number += 1;
        Id(u32::MAX / 2 + self.context.last_number)
    }

    /// Returns a name, `label#n`, that is unique in the plan.
    pub(super) fn unique_name(&mut self, label: &str) -> String {
        self.context.last_number += 1;
        format!("{label}#{}", self.context.last_number)
    }

    /// Returns a value that reads the plan column `column`, with the type and field of `held`. Records the field for outer references.
    pub(super) fn reference(&mut self, column: Column, held: &Value) -> Value {
        self.context.fields.insert(column.clone(), held.field.clone());
        held.with_expr(Expr::Column(column))
    }

    /// Rewrites the columns that `is_outer` accepts as outer references, for use within a subquery.
    pub(super) fn with_outer_references(&self, expr: Expr, is_outer: &dyn Fn(&Column) -> bool) -> Result<Expr> {
        let changed = expr.transform_up(|expr| match expr {
            Expr::Column(column) if is_outer(&column) => match self.context.fields.get(&column) {
                // An outer join may have made the column nullable.
                Some(field) => Ok(Transformed::yes(Expr::OuterReferenceColumn(field.as_ref().clone().with_nullable(true).into(), column))),
                None => datafusion::common::internal_err!("the outer column {column} has no field"),
            },
            other => Ok(Transformed::no(other)),
        });
        Ok(changed.map_err(datafusion_error)?.data)
    }
}
