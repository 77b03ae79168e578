//! FROM: relations, joins and LATERAL.

use std::collections::HashSet;

use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{JoinType, LogicalPlan, lit};
use quire_binder::tree::walk::Node;
use quire_binder::tree::{Expr, ExprKind, FromItem, HiddenColumn, Id, JoinKind, Relation, Source};
use quire_operators::errors::datafusion_error;
use quire_optimizer::{guarded, with_true_dependencies, without_dependencies};
use quire_passes::correlation::{as_subquery, expr_has_subquery};

use super::as_of_joins::Side;
use super::limits::{fenced, is_fence};
use super::nodes::{self, List};
use super::{Handles, Rows};
use crate::SqlError;
use crate::lower::{Lowering, Result, Value};

/// The plan of joined FROM items, with the relations that it contains.
struct JoinedItems<'t> {
    plan: LogicalPlan,
    relations: Vec<&'t Relation>,
}

/// Returns the ids of all columns of a relation, hidden ones included, with labels for their fields.
fn columns_of(relation: &Relation) -> impl Iterator<Item = (Id, &str)> {
    let hidden = HiddenColumn::ALL.into_iter().map(|column| (column.id(relation.id), column.name().unwrap_or(&relation.name)));
    relation.columns.iter().map(|column| (column.id, column.name.as_str())).chain(hidden)
}

#[recursive::recursive]
fn has_lateral(item: &FromItem) -> bool {
    match item {
        FromItem::Relation(relation) => relation.is_lateral,
        FromItem::Join(join) => has_lateral(&join.right) || has_lateral(&join.left),
    }
}

impl JoinedItems<'_> {
    fn is_read_by(&self, item: &FromItem) -> bool {
        let mut found = false;
        if has_lateral(item) {
            let ids: HashSet<Id> = self.relations.iter().flat_map(|relation| columns_of(relation)).map(|(id, _)| id).collect();
            item.walk(&mut |node| {
                found |= matches!(node, Node::Expr(expr) if expr.as_column().is_some_and(|id| ids.contains(&id)));
                !found
            });
        }
        found
    }
}

impl Lowering<'_> {
    pub(super) fn sources(&mut self, items: &[FromItem]) -> Result<LogicalPlan> {
        let Some((first, others)) = items.split_first() else { return Ok(nodes::one_row()) };
        let first = self.item(first, false)?;
        Ok(others.iter().try_fold(first, |left, item| self.joined(left, item, JoinKind::Inner, None, false))?.plan)
    }

    /// Lowers one FROM item. `is_nullable` says that an outer join may replace the item's row with NULLs.
    #[recursive::recursive]
    fn item<'t>(&mut self, item: &'t FromItem, is_nullable: bool) -> Result<JoinedItems<'t>> {
        match item {
            FromItem::Relation(relation) => Ok(JoinedItems { plan: self.relation(relation, is_nullable)?, relations: vec![&**relation] }),
            FromItem::Join(join) => {
                let left = self.item(&join.left, is_nullable || matches!(join.kind, JoinKind::Right | JoinKind::Full))?;
                self.joined(left, &join.right, join.kind, join.condition.as_ref(), is_nullable)
            }
        }
    }

    #[recursive::recursive]
    fn joined<'t>(
        &mut self,
        mut left: JoinedItems<'t>,
        right: &'t FromItem,
        kind: JoinKind,
        on: Option<&Expr>,
        is_nullable: bool,
    ) -> Result<JoinedItems<'t>> {
        let right = match (right, kind) {
            _ if !left.is_read_by(right) => self.item(right, is_nullable || matches!(kind, JoinKind::Left | JoinKind::Full))?,
            // `t, u JOIN LATERAL (… t …)` has the rows of `(t, u) JOIN LATERAL (…)`.
            (FromItem::Join(join), JoinKind::Inner) if matches!(join.kind, JoinKind::Inner | JoinKind::Left) => {
                let left = self.joined(left, &join.left, JoinKind::Inner, None, is_nullable)?;
                let all = self.joined(left, &join.right, join.kind, join.condition.as_ref(), is_nullable)?;
                return Ok(JoinedItems { plan: self.filtered(all.plan, on)?, relations: all.relations });
            }
            // Functions are computed as further columns of the left side's rows.
            (FromItem::Relation(relation), JoinKind::Inner) if let Source::Functions { functions, with_ordinality } = &relation.source => {
                let rows = self.function_rows(left.plan, functions, *with_ordinality, &relation.columns)?;
                let plan = self.define_columns(relation, rows)?;
                let plan = self.with_fields_for(plan, relation)?;
                left.relations.push(relation);
                return Ok(JoinedItems { plan: self.filtered(plan, on)?, relations: left.relations });
            }
            _ => self.lateral(right)?,
        };
        if kind == JoinKind::AsOf {
            let plan = self.as_of_join(self.side(left.plan, &left.relations), self.side(right.plan, &right.relations), on)?;
            return Ok(JoinedItems { plan, relations: [left.relations, right.relations].concat() });
        }
        left.relations.extend(right.relations);
        Ok(JoinedItems { plan: self.join_node([left.plan, right.plan], kind, on)?, relations: left.relations })
    }

    fn side<'t>(&self, plan: LogicalPlan, relations: &[&'t Relation]) -> Side<'t> {
        let columns = relations.iter().flat_map(|relation| columns_of(relation)).filter(|(id, _)| self.context.read.contains(id));
        Side { plan, columns: columns.collect() }
    }

    fn join_node(&mut self, [left, right]: [LogicalPlan; 2], kind: JoinKind, on: Option<&Expr>) -> Result<LogicalPlan> {
        let kind = match kind {
            JoinKind::Inner => JoinType::Inner,
            JoinKind::Left => JoinType::Left,
            JoinKind::Right => JoinType::Right,
            JoinKind::Full => JoinType::Full,
            JoinKind::AsOf => return Err(SqlError::internal("an ASOF join has no join node")),
        };
        let Some(on) = on else { return nodes::join(left, right, kind, kind.is_outer().then(|| lit(true))) };
        if kind == JoinType::Inner && on.is_volatile() {
            return self.filtered(nodes::join(left, right, kind, None)?, Some(on));
        }
        let condition = self.without_hoisting(|this| this.predicate(on))?;
        if kind.is_outer() || !on.has_subquery() {
            return nodes::join(left, right, kind, Some(condition));
        }
        // DataFusion turns subqueries into joins only in filters and projections.
        let (above, within): (Vec<_>, Vec<_>) =
            split_conjunction_owned(condition).into_iter().partition(|part| expr_has_subquery(part, &|_| true));
        Ok(conjunction(above).into_iter().fold(nodes::join(left, right, kind, conjunction(within))?, nodes::filter))
    }

    /// Lowers a LATERAL item, which reads the left side of its join, as a correlated subquery.
    fn lateral<'t>(&mut self, item: &'t FromItem) -> Result<JoinedItems<'t>> {
        self.context.depth += 1;
        let JoinedItems { plan, relations } = match item {
            FromItem::Relation(relation) => JoinedItems { plan: self.source(relation)?, relations: vec![&**relation] },
            join => self.item(join, false)?,
        };
        let (ids, mut rows) = self.exported(plan, &relations)?;
        self.context.depth -= 1;
        let subquery = without_dependencies(nodes::ending_in_projection(rows.plan)).and_then(as_subquery).map_err(datafusion_error)?;
        // Only an unused column may have read the left side.
        rows.plan =
            if subquery.outer_ref_columns.is_empty() { subquery.subquery.as_ref().clone() } else { LogicalPlan::Subquery(subquery) };
        self.context.features.subqueries = true;
        Ok(JoinedItems { plan: self.imported(rows, ids, &relations[0].name)?, relations })
    }

    fn relation(&mut self, relation: &Relation, is_nullable: bool) -> Result<LogicalPlan> {
        let plan = self.source(relation)?;
        let closed: fn(LogicalPlan) -> Result<LogicalPlan> = match &relation.source {
            Source::View(view, _) if view.options.security_barrier => |plan| Ok(guarded(plan)),
            Source::View(_, Some(query)) | Source::Subquery(query) if is_fence(query) => fenced,
            Source::View(..) | Source::Subquery(_) | Source::Cte(_) | Source::Functions { .. } => Ok,
            _ => return if is_nullable { self.with_fields_for(plan, relation) } else { Ok(plan) },
        };
        let (ids, Rows { plan, values }) = self.exported(plan, &[relation])?;
        let plan = with_true_dependencies(plan).map_err(datafusion_error)?;
        self.imported(Rows { plan: closed(plan)?, values }, ids, &relation.name)
    }

    /// Lowers the plan that produces a relation's rows, and defines its columns. Their values may still be expressions.
    fn source(&mut self, relation: &Relation) -> Result<LogicalPlan> {
        let missing = || SqlError::internal(format!("relation \"{}\" has no query", relation.name));
        let rows = match &relation.source {
            Source::Table(table) => return self.table(relation, table),
            Source::Sequence(_) | Source::System(..) | Source::Ephemeral(_) | Source::Files(_) => return self.provided_rows(relation),
            Source::Subquery(query) | Source::View(_, Some(query)) => self.query(query, Handles::Inherited)?,
            Source::View(_, None) => return Err(missing()),
            Source::Cte(id) => self.with_query_rows(*id)?.ok_or_else(missing)?,
            Source::Functions { functions, with_ordinality } => {
                self.function_rows(nodes::one_row(), functions, *with_ordinality, &relation.columns)?
            }
        };
        self.define_columns(relation, rows)
    }

    fn define_columns(&mut self, relation: &Relation, rows: Rows) -> Result<LogicalPlan> {
        relation.columns.iter().zip(rows.values).for_each(|(column, value)| self.define(column.id, value));
        self.define_whole_row(relation)?;
        Ok(rows.plan)
    }

    pub(super) fn define_whole_row(&mut self, relation: &Relation) -> Result<()> {
        let id = HiddenColumn::WholeRow.id(relation.id);
        if self.context.read.contains(&id) {
            // The fields of a named row type keep their names, whatever aliases the columns have.
            let mut names = relation.row_type.attributes(&self.catalog).into_iter().flatten().map(|(name, _)| name);
            let fields =
                relation.columns.iter().map(|column| (names.next().unwrap_or_else(|| column.name.clone()), column.expr())).collect();
            let row = self.expr(&Expr::new(ExprKind::Row(fields), relation.row_type))?;
            self.define(id, row);
        }
        Ok(())
    }

    /// Projects the columns of a relation that are expressions into fields, so that an outer join makes them NULL.
    fn with_fields_for(&mut self, plan: LogicalPlan, relation: &Relation) -> Result<LogicalPlan> {
        let mut list = List::keeping(plan);
        for (id, label) in columns_of(relation) {
            if self.context.read.contains(&id) {
                let value = self.column(id)?;
                let value = self.provide(&mut list, value, label);
                self.define(id, value);
            }
        }
        self.project(list)
    }

    /// Projects the columns of `relations` that the statement reads into fields, and returns their ids with the rows. There is at least one
    /// field.
    fn exported(&mut self, plan: LogicalPlan, relations: &[&Relation]) -> Result<(Vec<Id>, Rows)> {
        let read = relations.iter().flat_map(|relation| columns_of(relation)).filter(|(id, _)| self.context.read.contains(id));
        let (ids, labels): (Vec<Id>, Vec<&str>) = read.unzip();
        if ids.is_empty() {
            return Ok((ids, self.materialized(Rows { plan, values: vec![Value::boolean(lit(true))] }, &["row"])?));
        }
        let values = ids.iter().map(|id| self.column(*id)).collect::<Result<_>>()?;
        Ok((ids, self.materialized(Rows { plan, values }, &labels)?))
    }

    /// Gives the projected rows of a FROM item one qualifier, and redefines their column ids to read the qualified fields.
    fn imported(&mut self, rows: Rows, ids: Vec<Id>, label: &str) -> Result<LogicalPlan> {
        let rows = self.qualified(rows, label)?;
        ids.into_iter().zip(rows.values).for_each(|(id, value)| self.define(id, value));
        Ok(rows.plan)
    }
}
