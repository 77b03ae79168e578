//! Builds plan nodes from expressions whose names and types are settled.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, DFSchema, NullEquality, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{
    EmptyRelation, Expr, Filter, Join, JoinConstraint, JoinType, LogicalPlan, Projection, Sort, SortExpr, SubqueryAlias, TableScanBuilder,
    Window,
};
use quire_binder::Type;
use quire_operators::errors::datafusion_error;

use super::Rows;
use crate::lower::numeric::{has_own_scale, split, with_scale};
use crate::lower::{Lowering, Result, Value};

/// A projection under construction.
pub(super) struct List {
    input: LogicalPlan,
    /// The projection's expressions: columns and aliases.
    items: Vec<Expr>,
    fields: Vec<FieldRef>,
    /// The input columns that the projection passes on unchanged.
    passed: HashSet<Column>,
    /// The names of the input columns that the projection passes on. They are tracked because two fields of one name cannot share a
    /// qualifier.
    names: HashSet<String>,
}

impl List {
    pub(super) fn new(input: LogicalPlan) -> List {
        List { input, items: vec![], fields: vec![], passed: HashSet::new(), names: HashSet::new() }
    }

    /// Starts a projection that passes on all columns of its input.
    pub(super) fn keeping(input: LogicalPlan) -> List {
        let (schema, mut list) = (input.schema().clone(), List::new(input));
        schema.columns().into_iter().zip(schema.fields()).for_each(|(column, field)| list.pass(column, field));
        list
    }

    pub(super) fn pass(&mut self, column: Column, field: &FieldRef) {
        self.names.insert(column.name.clone());
        self.passed.insert(column.clone());
        self.items.push(Expr::Column(column));
        self.fields.push(field.clone());
    }

    /// Adds a value to the projection as a field with this name.
    pub(super) fn push(&mut self, value: Value, name: &str) {
        self.items.push(value.expr.alias(name));
        self.fields.push(value.field);
    }

    pub(super) fn build(self) -> Result<Projection> {
        let input = self.input.schema();
        let (mut fields, mut sources) = (vec![], vec![]);
        for (item, field) in self.items.iter().zip(&self.fields) {
            let value = if let Expr::Alias(alias) = item { alias.expr.as_ref() } else { item };
            let source = value.try_as_col().map(|column| input.index_of_column(column)).transpose().map_err(datafusion_error)?;
            let nullable =
                source.map_or_else(|| value.as_literal().is_none_or(|value| value.is_null()), |at| input.field(at).is_nullable());
            let (qualifier, name) = item.qualified_name();
            fields.push((qualifier, Arc::new(field.as_ref().clone().with_name(name).with_nullable(nullable))));
            sources.push(source.unwrap_or(usize::MAX));
        }
        let dependencies = input.functional_dependencies().project_functional_dependencies(&sources, sources.len());
        DFSchema::new_with_metadata(fields, HashMap::new())
            .and_then(|schema| schema.with_functional_dependencies(dependencies))
            .and_then(|schema| Projection::try_new_with_schema(self.items, Arc::new(self.input), Arc::new(schema)))
            .map_err(datafusion_error)
    }
}

impl Lowering<'_> {
    /// Adds a value to a projection, and returns the value by which the plan nodes above read it. A column is passed on only once, and a
    /// numeric with a per-row scale stays two fields.
    pub(super) fn provide(&mut self, list: &mut List, value: Value, label: &str) -> Value {
        if let Some([number, scale]) = scaled_parts(&value) {
            return from_scaled_parts(self.provide(list, number, label), self.provide(list, scale, "scale"));
        }
        if value.expr.try_as_col().is_some_and(|column| list.passed.contains(column)) { value } else { self.append(list, value, label) }
    }

    /// Adds exactly one field for a value to a projection, and returns the value by which plan nodes above the projection read that field.
    pub(super) fn append(&mut self, list: &mut List, value: Value, label: &str) -> Value {
        if let Some(column) = value.expr.try_as_col().filter(|column| !list.names.contains(&column.name)) {
            list.pass(column.clone(), &value.field);
            return value;
        }
        self.append_renamed(list, value, label)
    }

    /// Adds a value to a projection under a new unique name, and returns the value that reads it above.
    pub(super) fn append_renamed(&mut self, list: &mut List, value: Value, label: &str) -> Value {
        let name = self.unique_name(label);
        let reference = self.reference(Column::new_unqualified(&name), &value);
        list.push(value, &name);
        reference
    }

    /// Builds a projection node from a select list. Adds the columns that identify rows to lock, and puts values that must be computed only
    /// once into projections below it.
    pub(super) fn projection(&mut self, mut list: List) -> Result<Projection> {
        let input = list.input.schema().clone();
        for target in &self.context.handles {
            if let Some(at) = input.index_of_column_by_name(None, &target.column).filter(|_| !list.names.contains(&target.column)) {
                list.pass(input.qualified_field(at).into(), input.field(at));
            }
        }
        list.input = self.with_hoisted(list.input, &mut list.items)?;
        list.build()
    }

    pub(super) fn project(&mut self, list: List) -> Result<LogicalPlan> {
        self.projection(list).map(unless_identity)
    }

    /// Projects rows to just the fields that hold their values, each with a distinct name.
    pub(super) fn materialized(&mut self, rows: Rows, labels: &[&str]) -> Result<Rows> {
        let mut list = List::new(rows.plan);
        let values = rows.values.into_iter().zip(labels).map(|(value, label)| self.provide(&mut list, value, label)).collect();
        Ok(Rows { plan: self.project(list)?, values })
    }

    /// Gives the fields of materialized rows a new unique qualifier.
    pub(super) fn qualified(&mut self, rows: Rows, label: &str) -> Result<Rows> {
        let qualifier = TableReference::bare(self.unique_name(label));
        let values = rows.values.into_iter().map(|value| self.requalified(value, &qualifier)).collect();
        let alias = SubqueryAlias::try_new(Arc::new(rows.plan), qualifier).map_err(datafusion_error)?;
        Ok(Rows { plan: LogicalPlan::SubqueryAlias(alias), values })
    }

    fn requalified(&mut self, value: Value, qualifier: &TableReference) -> Value {
        match scaled_parts(&value) {
            Some([number, scale]) => from_scaled_parts(self.requalified(number, qualifier), self.requalified(scale, qualifier)),
            None => self.reference(Column::new(Some(qualifier.clone()), value.expr.qualified_name().1), &value),
        }
    }
}

/// Splits a numeric whose scale differs by row into its decimal and its scale; `None` for other values.
pub(super) fn scaled_parts(value: &Value) -> Option<[Value; 2]> {
    let (decimal, scale) = split(has_own_scale(value).then(|| value.clone())?);
    Some([decimal, Value::plain(scale?, Type::INT4, DataType::Int32)])
}

pub(super) fn from_scaled_parts(decimal: Value, scale: Value) -> Value {
    Value { ty: decimal.ty, ..with_scale(decimal, Some(scale.expr)) }
}

pub(super) fn unless_identity(projection: Projection) -> LogicalPlan {
    let (own, input) = (&projection.schema, projection.input.schema());
    match own
        .iter()
        .map(|(qualifier, field)| (qualifier, field.name()))
        .eq(input.iter().map(|(qualifier, field)| (qualifier, field.name())))
    {
        true => Arc::unwrap_or_clone(projection.input),
        false => LogicalPlan::Projection(projection),
    }
}

/// Ensures that a plan ends in a projection, where DataFusion looks for a subquery's select list.
pub(super) fn ending_in_projection(plan: LogicalPlan) -> LogicalPlan {
    let schema = plan.schema().clone();
    if matches!(plan, LogicalPlan::Projection(_)) {
        plan
    } else {
        LogicalPlan::Projection(Projection::new_from_schema(Arc::new(plan), schema))
    }
}

pub(super) fn named(name: &str) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}

pub(super) fn one_row() -> LogicalPlan {
    LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: Arc::new(DFSchema::empty()) })
}

pub(super) fn scan(name: TableReference, provider: Arc<dyn TableProvider>, columns: Option<Vec<usize>>) -> Result<LogicalPlan> {
    let scan = TableScanBuilder::new(name, provider_as_source(provider)).with_projection(columns).build();
    scan.map(LogicalPlan::TableScan).map_err(datafusion_error)
}

pub(super) fn filter(input: LogicalPlan, condition: Expr) -> LogicalPlan {
    LogicalPlan::Filter(Filter::new(condition, Arc::new(input)))
}

pub(super) fn sort(input: LogicalPlan, keys: &[SortExpr]) -> LogicalPlan {
    if keys.is_empty() { input } else { LogicalPlan::Sort(Sort { expr: keys.to_vec(), input: Arc::new(input), fetch: None }) }
}

pub(super) fn join(left: LogicalPlan, right: LogicalPlan, kind: JoinType, condition: Option<Expr>) -> Result<LogicalPlan> {
    let join =
        Join::try_new(left.into(), right.into(), vec![], condition, kind, JoinConstraint::On, NullEquality::NullEqualsNothing, false);
    join.map(LogicalPlan::Join).map_err(datafusion_error)
}

pub(super) fn window(input: LogicalPlan, calls: Vec<Expr>) -> Result<LogicalPlan> {
    Window::try_new(calls, Arc::new(input)).map(LogicalPlan::Window).map_err(datafusion_error)
}
