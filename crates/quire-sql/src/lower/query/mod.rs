//! Lowers bound queries. Each clause takes the plan of the clauses before it, and defines the values of the ids that it provides.

mod columns;
pub(crate) mod correlation;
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
pub(crate) use subqueries::COMPARED_ROWS;
pub(crate) use tables::PLACE_BITS;

use crate::lower::{Lowering, Result, Value};
use crate::transaction::locks::row_handles::RowLocker;

/// A stored relation, ready to be scanned.
#[derive(Clone)]
pub(crate) struct OpenRelation {
    /// Several for a table with partitions or children.
    pub(crate) providers: Vec<Arc<dyn TableProvider>>,
    pub(crate) locker: Option<RowLocker>,
}

/// What a plan contains. Passes that would find nothing are skipped.
#[derive(Clone, Copy, Default)]
pub(crate) struct Features {
    /// Subqueries in expressions, or LATERAL.
    pub(crate) subqueries: bool,
    pub(crate) sorts: bool,
    pub(crate) aggregates: bool,
}

pub(crate) struct Lowered {
    pub(crate) plan: LogicalPlan,
    /// The plan's schema with the metadata of the SQL types.
    pub(crate) schema: DFSchemaRef,
    pub(crate) features: Features,
}

/// A plan, and values over its fields. No value is volatile or has a subquery, so each may be used any number of times.
#[derive(Clone)]
struct Rows {
    plan: LogicalPlan,
    values: Vec<Value>,
}

/// What becomes of the handles of the rows that a query's FROM locks.
#[derive(Clone, Copy, PartialEq)]
enum Handles {
    /// The query locks the rows.
    Used,
    /// The query around this one locks the rows, unless this one has a limit or a locking clause.
    Inherited,
    /// The query locks the rows, and a cursor needs the handles too.
    Returned,
}

/// The state of a query's lowering.
#[derive(Default)]
pub(super) struct Context {
    /// Each column's value, with the depth at which it is defined.
    values: HashMap<Id, (usize, Value)>,
    /// The fields that those values read. An outer reference carries its field.
    fields: HashMap<Column, FieldRef>,
    /// The number of subqueries and lateral items around the current place.
    depth: usize,
    last_number: u32,
    /// The statement has no WITH, FROM or WHERE.
    is_bare_select: bool,
    /// The columns and WITH queries that the statement reads.
    read: HashSet<Id>,
    relations: HashMap<Id, OpenRelation>,
    with_queries: HashMap<Id, Rows>,
    /// The WITH queries that have been read, and the size of the copies of their plans that further references got.
    referenced: HashSet<Id>,
    copied_size: usize,
    /// Uncorrelated scalar subqueries, with their values.
    constant_subqueries: Vec<(tree::Expr, Value)>,
    /// For a key of grouping sets: the column that is 1 in the sets without the key.
    grouping_bits: HashMap<Id, Id>,
    /// For a compared subquery, by its first column: the one truth value that its condition tells from the other two.
    tested: HashMap<Id, bool>,
    /// Values for the next node's input to compute; `None` where the place allows none.
    hoisted: Option<Vec<hoisting::Hoisted>>,
    /// The row handles that projections pass on.
    handles: Vec<lock_rows::LockTarget>,
    features: Features,
}

impl Lowering<'_> {
    /// Lowers a whole statement. `read` is that of its [`survey::Survey`]. A cursor's plan has its row handles as last columns.
    pub(crate) fn statement(
        mut self,
        query: &tree::Query,
        read: HashSet<Id>,
        relations: HashMap<Id, OpenRelation>,
        is_cursor: bool,
    ) -> Result<Lowered> {
        (self.context.read, self.context.relations) = (read, relations);
        self.context.is_bare_select =
            query.with.is_empty() && matches!(&query.body, tree::Body::Select(select) if select.from.is_empty() && select.filter.is_none());
        let rows = self.query(query, if is_cursor { Handles::Returned } else { Handles::Used })?;
        let mut list = nodes::List::new(rows.plan);
        for (value, column) in rows.values.into_iter().zip(&query.columns) {
            self.append(&mut list, value, &column.name);
        }
        let projection = self.projection(list)?;
        Ok(Lowered { schema: projection.schema.clone(), plan: nodes::unless_identity(projection), features: self.context.features })
    }
}
