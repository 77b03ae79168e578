//! The key of a cached plan: a bound query, which has the definitions of its tables, and the settings.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::walk::Node;
use quire_binder::tree::{Body, Constant, Expr, ExprKind, Function, Purpose, Query, Source, Volatility};
use quire_settings::settings::PlanSettings;
use quire_types::{Catalog, TableDef};

use crate::base::parameter_values::names_objects;
use crate::planner::plan_cache::literals::Literal;
use crate::transaction::scope::Scope;

pub(super) const COLUMN_BYTES: usize = 256;
const EXPRESSION_BYTES: usize = 128;

/// The maximum estimated size of a query that is cached, counting its expressions and their texts.
const STATEMENT_BYTES_MAX: usize = 128 << 10;

/// The key of a cached plan: the parameterized query, its literals and the planner settings.
pub(super) struct PlanKey {
    pub(super) shape: Query,
    pub(super) literals: Vec<Literal>,
    pub(super) bytes: usize,
    pub(super) planning: Arc<PlanSettings>,
    /// The plan cache's hash of a parameterized query, the kinds of its literals and the planner settings.
    pub(super) shape_key: u64,
    /// The plan cache's hash of a query together with the values of its literals.
    pub(super) own_key: u64,
}

impl PlanKey {
    pub(super) fn has_shape_of(&self, other: &PlanKey) -> bool {
        let have_one_class = |(own, other): (&Literal, &Literal)| own.class == other.class;
        self.planning == other.planning && self.shape == other.shape && self.literals.iter().zip(&other.literals).all(have_one_class)
    }
}

/// Whether the catalog contains exactly this version of the table's definition.
pub(super) fn is_in(table: &Arc<TableDef>, catalog: &Catalog) -> bool {
    catalog.tables.get(&table.id).is_some_and(|known| Arc::ptr_eq(known, table))
}

/// Returns the tables that a query names, with their descendants. Returns `None` if any definition is private to this transaction or
/// session.
pub(super) fn shared_tables(query: &Query, scope: &Scope) -> Option<Vec<Arc<TableDef>>> {
    let mut tables = vec![];
    query.walk(&mut |node| {
        if let Node::Relation(relation) = node
            && let Source::Table(table) = &relation.source
        {
            tables.extend(scope.catalog.descendants(&table.def.0));
        }
        true
    });
    tables.iter().all(|table| is_in(table, &scope.view.catalog)).then_some(tables)
}

/// Estimates a query's size in bytes. Returns `None` if the query is too large to cache, or if its plan would be valid only for this
/// session or moment.
pub(super) fn cacheable_bytes(query: &Query) -> Option<usize> {
    let (mut bytes, mut columns, mut is_cacheable) = (0, 0, true);
    query.walk(&mut |node| {
        match node {
            Node::Expr(Expr { kind: ExprKind::Constant(Constant::Text(text)), .. }) => bytes += EXPRESSION_BYTES + text.len(),
            Node::Relation(relation) => columns += relation.columns.len(),
            _ => bytes += EXPRESSION_BYTES,
        }
        is_cacheable = is_cacheable && bytes <= STATEMENT_BYTES_MAX && can_be_shared(node);
        is_cacheable
    });
    is_cacheable.then_some(bytes + columns * EXPRESSION_BYTES)
}

fn can_be_shared(node: Node<'_>) -> bool {
    match node {
        Node::Expr(Expr { kind: ExprKind::Call(call), .. })
            if call.args.is_empty() && call.function.volatility() != Volatility::Immutable =>
        {
            false
        }
        // Lowering computes the array of an operator that has no kernel for ANY.
        Node::Expr(Expr { kind: ExprKind::Quantified(operator, _, pair), .. }) if operator.name != "=" => !pair[1].any(&mut may_change),
        Node::Expr(expr) => !matches!(&expr.kind, ExprKind::Call(call) if matches!(call.function, Function::User(_))),
        Node::Aggregate(aggregate) => !matches!(aggregate.call.function, Function::User(_)),
        Node::Query(query) => !has_changing_counts(query),
        Node::Relation(relation) => match &relation.source {
            Source::Table(table) => {
                table.purpose == Purpose::Select && table.policy.is_none() && table.lock.is_none() && table.sample.is_none()
            }
            Source::Subquery(_) | Source::Cte(_) | Source::Functions { .. } => true,
            Source::View(..) | Source::Sequence(_) | Source::System(..) | Source::Ephemeral(_) | Source::Files(_) => false,
        },
    }
}

/// Whether a query casts a type such as `regclass` from or to anything but `oid`. Such a cast may look up names, which it does in the
/// session that has planned it.
pub(super) fn casts_object_names(query: &Query, catalog: &Catalog) -> bool {
    let mut found = false;
    query.walk(&mut |node| {
        if let Node::Expr(Expr { kind: ExprKind::Cast(value, _), ty, .. }) = node {
            let types = [value.ty, *ty];
            found |= !types.contains(&Type::OID) && types.iter().any(|ty| ty.sql_type(catalog).is_some_and(names_objects));
        }
        !found
    });
    found
}

fn may_change(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call(call) if call.function.volatility() != Volatility::Immutable)
}

/// Whether a query's limits, window frames or window calls use a function that is not immutable. Lowering evaluates limits and offsets, so
/// the plan does not show such calls.
fn has_changing_counts(query: &Query) -> bool {
    let mut found = false;
    let mut visit = |node: Node<'_>| {
        found |= matches!(node, Node::Expr(expr) if may_change(expr));
        !found
    };
    query.offset.iter().chain(&query.limit).for_each(|count| count.walk(&mut visit));
    if let Body::Select(select) = &query.body {
        for window in &select.windows {
            window.frame.iter().flat_map(|frame| [&frame.start, &frame.end]).for_each(|bound| bound.walk(&mut visit));
            window.calls.iter().for_each(|(_, call)| call.walk(&mut visit));
        }
    }
    found
}
