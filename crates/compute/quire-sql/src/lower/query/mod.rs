//! Lowers bound queries. Each clause takes the plan of the clauses before it, and defines the values of the ids that it provides.

mod as_of_joins;
mod columns;
mod frames;
mod from;
mod grouping;
mod hoisting;
mod limits;
pub(crate) mod lock_rows;
mod nodes;
mod select;
mod set_functions;
mod set_operations;
pub(crate) mod sought_relations;
mod subqueries;
pub(crate) mod survey;
mod tables;
mod windows;
mod with;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::datatypes::FieldRef;
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, DFSchemaRef};
use datafusion::logical_expr::LogicalPlan;
use quire_binder::tree::{self, Id};
use quire_passes::pipeline::Features;
pub(crate) use tables::PLACE_BITS;

use crate::lower::{Lowering, Result, Value};
use crate::transaction::locks::row_handles::RowLocker;

/// A stored relation, ready to be scanned.
#[derive(Clone)]
pub(crate) struct OpenRelation {
    /// The table providers to scan: several for a table with partitions or children.
    pub(crate) providers: Vec<Arc<dyn TableProvider>>,
    pub(crate) locker: Option<RowLocker>,
}

pub(crate) struct LoweredQuery {
    pub(crate) plan: LogicalPlan,
    /// The plan's schema with the metadata of the SQL types.
    pub(crate) schema: DFSchemaRef,
    pub(crate) features: Features,
}

/// A plan, with lowered values over its fields. No value is volatile or has a subquery, so each may be used any number of times.
#[derive(Clone)]
struct Rows {
    plan: LogicalPlan,
    values: Vec<Value>,
}

/// How a query treats the row handles (table id, row id and key) by which a clause such as FOR UPDATE locks the rows of its FROM.
#[derive(Clone, Copy, PartialEq)]
enum Handles {
    /// The query locks its rows itself, and drops the columns that identify them for locking.
    Used,
    /// The enclosing query locks the rows, unless this query has a limit or a locking clause.
    Inherited,
    /// The query locks its rows, and also returns the columns that identify them, for a cursor.
    Returned,
}

/// The state kept while a bound query is lowered to a DataFusion logical plan.
#[derive(Default)]
pub(super) struct Context {
    /// The lowered value of each column id, with the subquery depth at which it is defined.
    values: HashMap<Id, (usize, Value)>,
    /// The Arrow field of each plan column that a lowered value reads. An outer reference must carry its field.
    fields: HashMap<Column, FieldRef>,
    /// The number of subqueries and lateral items that enclose the expression being lowered.
    depth: usize,
    last_number: u32,
    /// Whether the statement is a SELECT without WITH, FROM or WHERE.
    is_bare_select: bool,
    /// The columns and WITH queries that the statement reads.
    read: HashSet<Id>,
    relations: HashMap<Id, OpenRelation>,
    with_queries: HashMap<Id, Rows>,
    /// The WITH queries that have been referenced. `copied_size` is the total size of the plan copies for further references.
    referenced: HashSet<Id>,
    copied_size: usize,
    /// The uncorrelated scalar subqueries seen so far, with their lowered values, so that equal ones share a plan.
    constant_subqueries: Vec<(tree::Expr, Value)>,
    /// For each key of grouping sets: the column that is 1 in the sets without the key.
    grouping_bits: HashMap<Id, Id>,
    /// For each ANY or ALL subquery in a predicate, by its first column: the one truth value that the predicate distinguishes from the
    /// other two.
    tested: HashMap<Id, bool>,
    /// The values that a projection below the next plan node must precompute for that node; `None` where no such projection can be added.
    hoisted: Option<Vec<hoisting::HoistedValue>>,
    /// The columns that identify the rows to lock for a clause such as FOR UPDATE, which projections must pass on.
    handles: Vec<lock_rows::LockTarget>,
    features: Features,
}

impl Lowering<'_> {
    /// Lowers a whole query statement to a DataFusion plan. `read` comes from its [`survey::Survey`]. The last columns of a cursor's plan
    /// identify its rows for locking.
    pub(crate) fn statement(
        mut self,
        query: &tree::Query,
        read: HashSet<Id>,
        relations: HashMap<Id, OpenRelation>,
        is_cursor: bool,
    ) -> Result<LoweredQuery> {
        (self.context.read, self.context.relations) = (read, relations);
        self.context.is_bare_select =
            query.with.is_empty() && matches!(&query.body, tree::Body::Select(select) if select.from.is_empty() && select.filter.is_none());
        let rows = self.query(query, if is_cursor { Handles::Returned } else { Handles::Used })?;
        let mut list = nodes::List::new(rows.plan);
        for (value, column) in rows.values.into_iter().zip(&query.columns) {
            self.append(&mut list, value, &column.name);
        }
        let projection = self.projection(list)?;
        Ok(LoweredQuery { schema: projection.schema.clone(), plan: nodes::unless_identity(projection), features: self.context.features })
    }
}
