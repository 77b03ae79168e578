//! UNION, INTERSECT, EXCEPT and VALUES. Each column first gets one representation in all branches.

use std::sync::Arc;

use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use datafusion::common::{self as common, DFSchema, NullEquality, TableReference};
use datafusion::datasource::MemTable;
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::{self as df, Join, JoinConstraint, JoinType, LogicalPlan, Union, Values, lit};
use quire_binder::tree::{Column, Expr, SetOperation, SetOperator};
use quire_operators::errors::datafusion_error;
use quire_values::keys::has_blanks;

use super::nodes::{self, List, from_scaled_parts, scaled_parts};
use super::select::labels;
use super::{Handles, Rows};
use crate::lower::numeric::ScaledNumerics;
use crate::lower::{Lowering, Result, Value};

/// The most constant rows of VALUES that stay expressions. More rows become a batch, because each optimizer rule would visit every value.
const LISTED_ROWS_MAX: usize = 64;

impl Lowering<'_> {
    pub(super) fn set_operation(&mut self, operation: &SetOperation, columns: &[Column]) -> Result<Rows> {
        let branches = operation.queries.iter().map(|query| self.query(query, Handles::Used)).collect::<Result<_>>()?;
        let (mut branches, labels) = (self.unified(branches, columns)?, labels(columns));
        if operation.operator == SetOperator::Union && !operation.all && branches[0].values.iter().any(|value| has_blanks(&value.field)) {
            return self.padded_union(branches, labels);
        }
        let first = match operation.operator {
            SetOperator::Union => self.concatenated(std::mem::take(&mut branches), &labels)?,
            _ => self.materialized(branches.remove(0), &labels)?,
        };
        let mut rows = if operation.all { first } else { self.distinct_rows(first, None)? };
        for other in branches {
            let other = self.materialized(other, &labels)?;
            rows = self.matched(rows, other, operation)?;
        }
        Ok(rows)
    }

    /// Lowers a UNION that has a `bpchar` column. Equal values get the padding of the first branch that has them, as in PostgreSQL.
    fn padded_union(&mut self, mut branches: Vec<Rows>, mut labels: Vec<&str>) -> Result<Rows> {
        (0..).zip(&mut branches).for_each(|(number, branch)| branch.values.push(Value::int4(number)));
        labels.push("branch");
        let mut rows = self.concatenated(branches, &labels)?;
        let number = rows.values.pop();
        self.distinct_rows(rows, number.as_ref())
    }

    fn unified(&mut self, mut branches: Vec<Rows>, columns: &[Column]) -> Result<Vec<Rows>> {
        for (at, column) in columns.iter().enumerate() {
            let converted = |value: &Value| if value.ty.is(column.ty) { Ok(value.clone()) } else { self.convert(value.clone(), column.ty) };
            let values = branches.iter().map(|branch| converted(&branch.values[at])).collect::<Result<Vec<_>>>()?;
            let values = match ScaledNumerics::of(&values, column.ty) {
                Some(all) => {
                    all.decimals.iter().zip(&all.scales).map(|(decimal, scale)| all.chosen(decimal.clone(), scale.clone())).collect()
                }
                None => self.unify(values, column.ty)?,
            };
            branches.iter_mut().zip(values).for_each(|(branch, value)| branch.values[at] = value);
        }
        Ok(branches)
    }

    /// Builds the UNION ALL of two or more branches whose values have the same representations.
    pub(super) fn concatenated(&mut self, branches: Vec<Rows>, labels: &[&str]) -> Result<Rows> {
        let (mut lists, rows): (Vec<List>, Vec<Vec<Value>>) = branches.into_iter().map(|rows| (List::new(rows.plan), rows.values)).unzip();
        let column = |at: usize| rows.iter().map(|row| row[at].clone()).collect();
        let values = (0..rows[0].len()).map(|at| self.union_column(&mut lists, column(at), labels[at])).collect();
        let inputs = lists.into_iter().map(|list| Ok(Arc::new(LogicalPlan::Projection(list.build()?)))).collect::<Result<_>>()?;
        Ok(Rows { plan: LogicalPlan::Union(Union::try_new(inputs).map_err(datafusion_error)?), values })
    }

    fn union_column(&mut self, lists: &mut [List], values: Vec<Value>, label: &str) -> Value {
        if let Some(parts) = values.iter().map(scaled_parts).collect::<Option<Vec<_>>>()
            && parts.iter().all(|[number, _]| number.data_type() == parts[0][0].data_type())
        {
            let (numbers, scales) = parts.into_iter().map(|[number, scale]| (number, scale)).unzip();
            return from_scaled_parts(self.union_column(lists, numbers, label), self.union_column(lists, scales, "scale"));
        }
        let name = self.unique_name(label);

        let column = self.reference(common::Column::new_unqualified(&name), &values[0]);
        lists.iter_mut().zip(values).for_each(|(list, value)| list.push(value, &name));
        column
    }

    /// Lowers INTERSECT or EXCEPT as a join. With ALL, equal rows are numbered on both sides, and the join compares the numbers too.
    fn matched(&mut self, left: Rows, right: Rows, operation: &SetOperation) -> Result<Rows> {
        let (mut plans, mut keys) = ([left.plan, right.plan], [vec![], vec![]]);
        for (one, other) in left.values.iter().zip(right.values) {
            keys.iter_mut().zip(self.comparable(one.clone(), other)?).for_each(|(keys, key)| keys.push(key));
        }
        for (plan, keys) in plans.iter_mut().zip(&mut keys).filter(|_| operation.all) {
            let (call, number) = self.numbering(row_number_udwf(), keys.clone(), vec![]);
            *plan = nodes::window(std::mem::take(plan), vec![call])?;
            keys.push(number.expr);
        }
        let kind = if operation.operator == SetOperator::Intersect { JoinType::LeftSemi } else { JoinType::LeftAnti };
        let ([one, other], [own_keys, other_keys]) = (plans.map(Arc::new), keys);
        let always = own_keys.is_empty().then(|| lit(true));
        let on = own_keys.into_iter().zip(other_keys).collect();
        let join = Join::try_new(one, other, on, always, kind, JoinConstraint::On, NullEquality::NullEqualsNull, false);
        Ok(Rows { plan: LogicalPlan::Join(join.map_err(datafusion_error)?), values: left.values })
    }

    /// Lowers a VALUES list of two or more rows.
    pub(super) fn values_list(&mut self, rows: &[Vec<Expr>], columns: &[Column]) -> Result<Rows> {
        // DataFusion computes its VALUES while it plans, when no subquery can run.
        if columns.is_empty() || rows.iter().flatten().any(Expr::has_subquery) {
            let branches = rows.iter().map(|row| self.selected(nodes::one_row(), row, columns)).collect::<Result<_>>()?;
            let branches = self.unified(branches, columns)?;
            return self.concatenated(branches, &labels(columns));
        }
        let (mut fields, mut values, mut cells) = (vec![], vec![], Vec::<Vec<df::Expr>>::new());
        for (at, column) in columns.iter().enumerate() {
            let (own, name) = (self.without_hoisting(|this| this.values_column(rows, at, column))?, self.unique_name(&column.name));
            fields.push(own[0].field.as_ref().clone().with_name(&name).with_nullable(true));
            values.push(self.reference(common::Column::new_unqualified(name), &own[0]));
            cells.push(own.into_iter().map(|value| value.expr).collect());
        }
        if rows.len() > LISTED_ROWS_MAX && cells.iter().flatten().all(|cell| cell.as_literal().is_some()) {
            let table = in_memory(Schema::new(fields), &cells).map_err(datafusion_error)?;
            let name = TableReference::bare(self.unique_name("values"));
            return self.scanned(name, Arc::new(table), &columns.iter().map(|column| column.ty).enumerate().collect::<Vec<_>>());
        }
        let listed = (0..rows.len()).map(|row| cells.iter_mut().map(|column| std::mem::take(&mut column[row])).collect()).collect();
        let schema = Arc::new(DFSchema::try_from(Schema::new(fields)).map_err(datafusion_error)?);
        Ok(Rows { plan: LogicalPlan::Values(Values { schema, values: listed }), values })
    }

    fn values_column(&mut self, rows: &[Vec<Expr>], at: usize, column: &Column) -> Result<Vec<Value>> {
        let mut values = Vec::with_capacity(rows.len());
        for row in rows {
            quire_kit::cancel::check()?;
            values.push(self.expr(&row[at])?);
        }
        self.unify(values, column.ty)
    }
}

fn in_memory(schema: Schema, columns: &[Vec<df::Expr>]) -> common::Result<MemTable> {
    let arrays =
        columns.iter().map(|column| quire_scan::scalars_to_array(column.iter().filter_map(|cell| cell.as_literal().cloned()).collect()));
    let batch = RecordBatch::try_new(Arc::new(schema), arrays.collect::<common::Result<_>>()?)?;
    MemTable::try_new(batch.schema(), vec![vec![batch]])
}
