//! One walk through a query, which finds what it reads and whether a row program can run it.

use std::sync::Arc;

use foldhash::HashSet;
use quire_binder::tree::walk::Node;
use quire_binder::tree::{Body, ExprKind, Function, HiddenColumn, Id, Query, SetOperator, Source, Volatility};
use quire_types::TableDef;
use quire_types::function_properties::Property;

use super::conditions::is_effect;

/// The maximum number of tree nodes in a query that runs row by row. A larger query runs through DataFusion: it is mostly constants, which
/// Arrow handles better.
const NODES_MAX: usize = 20_000;
/// The maximum number of queries and subqueries in a statement that is compiled to run without DataFusion; with more, DataFusion runs it.
/// It bounds the depth of the planner's recursion, of a plan, and of subqueries that wait for each other.
const QUERIES_MAX: usize = 40;
/// The most relations in a query that is interpreted without DataFusion; with more, DataFusion runs it. The planner keeps a set of
/// relations in the bits of a `u64`.
const RELATIONS_MAX: usize = 40;

#[derive(Default)]
pub(super) struct Survey {
    read: HashSet<Id>,
    /// One entry for each reference to a WITH query.
    pub(super) with_references: Vec<Id>,
    pub(super) tables: Vec<Arc<TableDef>>,
    pub(super) relations: usize,
    pub(super) has_effects: bool,
    pub(super) calls_users: bool,
    /// Whether a function that the query calls may change a run-time parameter while the query runs.
    pub(super) changes_settings: bool,
    takes_locks: bool,
    locks_rows: bool,
    pub(super) reads_catalogs: bool,
    pub(super) queries: usize,
    nodes: usize,
}

impl Survey {
    /// Collects what a query reads and calls, in order to compile it to run without DataFusion. Returns `None` if only DataFusion can run
    /// it.
    pub(super) fn of(query: &Query) -> Option<Survey> {
        let (mut survey, mut is_supported) = (Survey::default(), true);
        query.walk(&mut |node| {
            is_supported = is_supported && survey.note(node);
            is_supported
        });
        // A program that reads system catalogs must be able to give up, since their sizes are only guessed.
        is_supported &= !survey.reads_catalogs || survey.tables.is_empty() && !survey.has_effects;
        // Which rows get an advisory lock depends on the plan, and must not change with the size of a table.
        (is_supported && (!survey.takes_locks || survey.tables.is_empty())).then_some(survey)
    }

    /// Whether the query's program may grow beyond its budget. It must be able to give up at any time, and to count all its work.
    pub(super) fn may_earn_credit(&self) -> bool {
        !(self.has_effects || self.locks_rows || self.reads_catalogs)
    }

    pub(super) fn reads(&self, id: Id) -> bool {
        self.read.contains(&id)
    }

    pub(super) fn reads_hidden(&self, relation: Id, column: HiddenColumn) -> bool {
        self.reads(column.id(relation))
    }

    fn note(&mut self, node: Node<'_>) -> bool {
        self.nodes += 1;
        let is_supported = match node {
            Node::Expr(expr) => {
                self.read.extend(expr.as_column());
                self.has_effects |= is_effect(expr);
                if let ExprKind::Call(call) = &expr.kind { self.note_call(&call.function) } else { true }
            }
            Node::Aggregate(_) => true,
            Node::Query(query) => {
                self.queries += 1;
                self.locks_rows |= !query.locks.is_empty();
                !query.with_ties && has_operators_for(&query.body)
            }
            Node::Relation(relation) => {
                self.relations += 1;
                self.note_source(&relation.source)
            }
        };
        is_supported && self.nodes <= NODES_MAX && self.queries <= QUERIES_MAX && self.relations <= RELATIONS_MAX
    }

    fn note_call(&mut self, function: &Function) -> bool {
        let properties = function.properties();
        self.calls_users |= matches!(function, Function::User(_));
        self.changes_settings |= match function {
            Function::User(_) => function.volatility() == Volatility::Volatile,
            _ => properties.has(Property::ChangesSetting),
        };
        self.takes_locks |= properties.has(Property::TakesAdvisoryLock);
        // A program runs in its session's task, which has to stay responsive.
        !properties.has(Property::BlocksThread)
    }

    fn note_source(&mut self, source: &Source) -> bool {
        match source {
            Source::Table(table) if table.sample.is_none() && !table.def.is_foreign() => self.tables.push(table.def.0.clone()),
            Source::Cte(id) => self.with_references.push(*id),
            Source::View(_, Some(_)) | Source::Subquery(_) | Source::Functions { .. } | Source::Ephemeral(_) => {}
            Source::System(..) => self.reads_catalogs = true,
            Source::Table(_) | Source::View(_, None) | Source::Sequence(_) | Source::Files(_) => return false,
        }
        true
    }
}

fn has_operators_for(body: &Body) -> bool {
    match body {
        Body::Select(select) => select.grouping.as_ref().is_none_or(|grouping| grouping.sets.is_empty()),
        Body::Values(_) => true,
        Body::SetOperation(operation) => operation.operator == SetOperator::Union || !operation.all,
    }
}
