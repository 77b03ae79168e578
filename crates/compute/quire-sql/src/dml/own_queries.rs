//! Builds the bound queries that Quire runs for a statement: over tables, and over rows that the statement holds in memory.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array};
use arrow::datatypes::{FieldRef, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::physical_expr::PhysicalExpr;
use futures::StreamExt;
pub(super) use quire_binder::compose::{binary, case, derived, from_item, new_columns, not_distinct, own_rows, query_of, unnamed_column};
pub(crate) use quire_binder::compose::{exists, select, stored_rows};
use quire_binder::tree::walk::{Node, NodeMut, Visit, replacing};
use quire_binder::tree::{
    Column, Cte, DefinitionRef, Expr, ExprKind, FromItem, Function, HiddenColumn, Id, Query, Relation, Select, Source, column_ids,
};
use quire_binder::{Binder, Options, Type};
use quire_operators::errors::datafusion_error;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::function_properties::Property;
use quire_types::{Collation, SqlType, ViewDef};

use crate::SqlError;
use crate::lower::environment::SessionEnvironment;
use crate::lower::row_expressions;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::program::planned_run::table_of;
use crate::transaction::ephemeral_relations::EphemeralRelation;
use crate::transaction::state::Transaction;

/// Calls `build` with a new binder to construct a bound tree. As in stored definitions, the operators of extensions are found in any
/// schema.
pub(crate) fn compose<T>(cx: &StatementContext, build: impl FnOnce(&mut Binder<'_>) -> Result<T, SqlError>) -> Result<T, SqlError> {
    compose_after(cx, Id(0), build)
}

/// Calls `build` with a new binder whose ids start after `last`, so that the tree can embed parts of a bound statement.
pub(super) fn compose_after<T>(
    cx: &StatementContext,
    last: Id,
    build: impl FnOnce(&mut Binder<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let environment = SessionEnvironment::new(&cx.cell);
    let mut binder = Binder::new(&environment, Options { is_stored: true, ..Options::default() }, vec![]);
    binder.continue_after(last);
    build(&mut binder)
}

/// Compiles an expression for evaluation over batches with the given columns.
pub(crate) fn compile(cx: &StatementContext, expr: &Expr, columns: &[Column]) -> Result<Arc<dyn PhysicalExpr>, SqlError> {
    row_expressions::compile(&cx.context.state_ref().read(), &cx.cell, expr, columns)
}

/// Registers one or more batches of the same types as an in-memory relation that queries can read.
pub(super) fn stage(cx: &StatementContext, batches: &[RecordBatch]) -> Result<EphemeralRelation, SqlError> {
    Ok(cx.cell.ephemeral.add(Arc::new(table_of(batches).map_err(datafusion_error)?)))
}

/// Runs a query to completion, with its functions in the transaction. Returns at least one batch. The rows count against the memory limit.
pub(super) async fn hold_rows(
    cx: &mut StatementContext,
    query: Query,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    let planned = query::plan(&cx.context, &cx.cell, query).await?;
    let (_, mut stream) = Box::pin(cx.start(&planned, transaction)).await?;
    let mut batches = vec![];
    while let Some(batch) = stream.next().await {
        cx.engine.held_rows.push(&mut batches, batch.map_err(datafusion_error)?)?;
    }
    if batches.is_empty() {
        batches.push(RecordBatch::new_empty(stream.schema()));
    }
    Ok(batches)
}

/// Whether only a DataFusion plan can compute an expression: it has a subquery, returns a set, or has to run in the statement's
/// transaction.
pub(super) fn needs_plan(expr: &Expr) -> bool {
    expr.any(&mut |expr| match &expr.kind {
        ExprKind::Subquery(..) => true,
        ExprKind::Call(call) => {
            matches!(call.function, Function::User(_)) || call.function.returns_set() || expr.calls(Property::UsesAdvisoryLocks)
        }
        _ => false,
    })
}

/// Evaluates a compiled expression over a batch, and returns the result's field and values.
pub(super) fn evaluate(expr: &dyn PhysicalExpr, rows: &RecordBatch) -> Result<(FieldRef, ArrayRef), SqlError> {
    let values = expr.evaluate(rows).and_then(|values| values.into_array(rows.num_rows())).map_err(datafusion_error)?;
    let field = Arc::unwrap_or_clone(expr.return_field(rows.schema_ref()).map_err(datafusion_error)?);
    Ok((Arc::new(field.with_nullable(true)), values))
}

fn row_count(rows: usize) -> RecordBatchOptions {
    RecordBatchOptions::new().with_row_count(Some(rows))
}

/// Builds a batch of `rows` rows from columns, of which there may be none.
pub(super) fn batch_of(columns: Vec<(FieldRef, ArrayRef)>, rows: usize) -> Result<RecordBatch, SqlError> {
    let (fields, arrays): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
    RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), arrays, &row_count(rows)).map_err(arrow_error)
}

/// Iterates over a batch's columns, each with its field.
pub(super) fn columns_of(rows: &RecordBatch) -> impl Iterator<Item = (FieldRef, ArrayRef)> {
    rows.schema_ref().fields().iter().cloned().zip(rows.columns().iter().cloned())
}

/// Appends a column of integers to a batch. `ty` must be a type that is stored as `bigint`.
pub(super) fn with_integers(rows: &RecordBatch, ty: SqlType, values: Vec<i64>) -> Result<RecordBatch, SqlError> {
    let last = (Arc::new(ty.field("number", false)), Arc::new(Int64Array::from(values)) as ArrayRef);
    batch_of(columns_of(rows).chain([last]).collect(), rows.num_rows())
}

/// Appends a column that numbers the rows of all batches from 0.
pub(super) fn numbered(batches: &[RecordBatch]) -> Result<Vec<RecordBatch>, SqlError> {
    let mut numbers = 0..;
    batches.iter().map(|rows| with_integers(rows, SqlType::Int8, numbers.by_ref().take(rows.num_rows()).collect())).collect()
}

/// Creates a relation with the given columns that reads rows staged in memory.
pub(super) fn staged_rows(binder: &mut Binder<'_>, rows: &EphemeralRelation, columns: Vec<Column>) -> Relation {
    Relation { columns, ..binder.new_relation("rows", vec![], Source::Ephemeral(rows.number)) }
}

/// Creates a relation over in-memory rows that are [`numbered`]. Also returns the expression for the row number, which follows `columns`.
pub(super) fn numbered_rows(binder: &mut Binder<'_>, rows: &EphemeralRelation, mut columns: Vec<Column>) -> (Relation, Expr) {
    let number = unnamed_column(binder.new_id(), Type::INT8);
    columns.push(number.clone());
    (staged_rows(binder, rows, columns), number.expr())
}

/// Returns a tree visitor that replaces the source `from` by `to` in every relation.
pub(super) fn redirecting(from: &Source, to: &Source) -> impl FnMut(NodeMut<'_>) -> bool {
    move |node| {
        if let NodeMut::Relation(relation) = node
            && relation.source == *from
        {
            relation.source = to.clone();
        }
        true
    }
}

/// Returns those of the WITH queries `with` that a part of a statement reads, directly or through each other.
pub(super) fn read_ctes(with: &[Cte], walk: &dyn Fn(&mut Visit<'_>)) -> Vec<Cte> {
    let (mut read, mut kept) = (cte_references(walk), vec![]);
    for cte in with.iter().rev() {
        if read.contains(&cte.id) {
            read.extend(cte_references(&|visit| cte.walk(visit)));
            kept.push(cte.clone());
        }
    }
    kept.reverse();
    kept
}

fn cte_references(walk: &dyn Fn(&mut Visit<'_>)) -> HashSet<Id> {
    let mut ids = HashSet::new();
    walk(&mut |node| {
        if let Node::Relation(Relation { source: Source::Cte(id), .. }) = node {
            ids.insert(*id);
        }
        true
    });
    ids
}

/// Returns expressions for a relation's row id and then its columns. The rows of a view have the id 0.
pub(super) fn id_and_columns(relation: &Relation) -> Vec<Expr> {
    let id = if let Source::Table(_) = relation.source { relation.hidden(HiddenColumn::RowId) } else { Expr::integer(0, Type::INT8) };
    std::iter::once(id).chain(relation.columns.iter().map(Column::expr)).collect()
}

/// Returns the substitutions by which [`Expr::with_columns`] expands a whole-row reference into the relation's columns. Rows in memory have
/// no whole-row value.
pub(super) fn whole_row_expansion(relation: &Relation) -> HashMap<Id, Expr> {
    relation.replaced_by(relation.columns.iter().map(Column::expr).collect())
}

/// Wraps a value in its collation key, so that `=` follows a nondeterministic collation. Without a collation, returns the value unchanged.
pub(crate) fn equality_key(binder: &Binder<'_>, value: Expr, collation: Option<&Collation>) -> Expr {
    match collation {
        Some(collation) => binder.collation_key(value, collation),
        None => value,
    }
}

/// Wraps an expression so that it is evaluated only for the rows that satisfy a condition.
pub(super) fn guarded(condition: &Expr, value: &Expr) -> Expr {
    match value.kind {
        ExprKind::Column(_) | ExprKind::Constant(_) => value.clone(),
        _ if *condition == Expr::boolean(true) => value.clone(),
        _ => case(vec![[condition.clone(), value.clone()]], value.ty),
    }
}

/// Returns the distinct columns of a FROM list that the expressions read.
pub(super) fn columns_read(exprs: &[Expr], from: &[FromItem]) -> Vec<Column> {
    let (mut unread, mut read) = (column_ids(from), vec![]);
    for expr in exprs {
        expr.walk(&mut |node| {
            if let Node::Expr(expr) = node {
                read.extend(expr.as_column().filter(|id| unread.remove(id)).map(|id| unnamed_column(id, expr.ty)));
            }
            true
        });
    }
    read
}

/// A builder of nested subqueries, from the innermost outwards.
pub(crate) struct Layers {
    pub(super) from: Vec<FromItem>,
    pub(super) conditions: Vec<Expr>,
    /// The expressions that the enclosing subqueries have yet to compute, the innermost first.
    pub(super) later: VecDeque<Expr>,
}

impl Layers {
    /// Moves the current relations and conditions into a subquery. With `shared`, the subquery also computes the next pending expression,
    /// which later expressions read as the column with that id.
    pub(super) fn nest(&mut self, binder: &mut Binder<'_>, shared: Option<Id>, barrier: Option<&DefinitionRef<ViewDef>>) {
        let shared = shared.and_then(|id| Some((id, self.later.pop_front()?)));
        let read = columns_read(self.later.make_contiguous(), &self.from);
        let (ids, targets): (Vec<Id>, Vec<Expr>) = read.iter().map(|column| (column.id, column.expr())).chain(shared).unzip();
        let query = self.take_query(binder, targets);
        let relation = derived(binder, query, barrier);
        let values: HashMap<Id, Expr> = ids.into_iter().zip(relation.columns.iter().map(Column::expr)).collect();
        self.later.iter_mut().for_each(|expr| expr.walk_mut(&mut replacing(|expr| values.get(&expr.as_column()?).cloned())));
        self.from.push(from_item(relation));
    }

    /// Builds the outermost of the nested queries. The first pending expressions are computed once per row under the column ids `shared`,
    /// and the rest become the select list.
    pub(super) fn finish(mut self, binder: &mut Binder<'_>, shared: Vec<Id>) -> Query {
        shared.into_iter().for_each(|id| self.nest(binder, Some(id), None));
        let targets = std::mem::take(&mut self.later).into();
        self.take_query(binder, targets)
    }

    fn take_query(&mut self, binder: &mut Binder<'_>, targets: Vec<Expr>) -> Query {
        let filter = Some(Expr::and(std::mem::take(&mut self.conditions)));
        query_of(binder, Select { targets, from: std::mem::take(&mut self.from), filter, ..Select::default() })
    }
}
