//! A grouping by a table's primary key and several of its texts, as in `GROUP BY c.id, c.name, c.address`, leaves the texts out.
//!
//! The key determines them, so the groups are the same. They are then joined with a second scan of the table, which supplies the texts. So
//! a text is read once for each group, instead of being carried through joins, hashed and compared for each row.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Dependency, JoinConstraint, JoinType, NullEquality, Result, TableReference};
use datafusion::logical_expr::{Aggregate, Expr, Join, LogicalPlan, Projection, SubqueryAlias, TableScan};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use crate::eager_aggregation::rows_min;
use crate::rule::{contains, enabled, everywhere};
use crate::shape::{Input, column_of};
use crate::{Estimator, with_true_dependencies};

/// The name of the second scan of the table.
const LOOKUP: &str = "quire:lookup";
/// The fewest text keys whose removal repays another join.
const TEXTS_MIN: usize = 2;
/// The most rows of the table for each row that is grouped. The second scan tests the key of each.
const TABLE_ROWS_PER_ROW_MAX: f64 = 4.0;

/// The rule that fetches the group keys which a primary key determines after the grouping. `SET quire.eager_aggregation` switches it.
#[derive(Debug)]
pub(crate) struct DependentKeys(pub(crate) Estimator);

impl OptimizerRule for DependentKeys {
    fn name(&self) -> &str {
        "dependent_keys"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !contains(&plan, |node| Lookup::of(node).is_some()) || !enabled(config, |options| options.eager_aggregation) {
            return Ok(Transformed::no(plan));
        }
        // A rewritten aggregate hands its schema to a projection, where no later rule would look for an untrue dependency.
        everywhere(with_true_dependencies(plan)?, &|node| {
            let Some(lookup) = Lookup::of(node) else { return Ok(None) };
            if lookup.has_ambiguous_name() {
                return Ok(None);
            }
            let table = LogicalPlan::TableScan(lookup.scan.clone());
            let rows = self.0.estimate(&lookup.aggregate.input).rows;
            if rows < rows_min(config) || self.0.estimate(&table).rows > rows * TABLE_ROWS_PER_ROW_MAX {
                return Ok(None);
            }
            lookup.joined(table).map(Some)
        })
    }
}

/// A column of a scan, whose values reach the output of some plan unchanged.
struct Source<'a> {
    /// The inputs of the joins on the way up from the scan. They tell the scans of a plan apart, which may be equal or share a node.
    path: Vec<Input>,
    scan: &'a TableScan,
    column: usize,
}

impl<'a> Source<'a> {
    /// Traces a plan's output column to its scan, through nodes that never replace it with NULL.
    fn of(plan: &'a LogicalPlan, column: usize) -> Option<Source<'a>> {
        match plan {
            LogicalPlan::TableScan(scan) => Some(Source { path: vec![], scan, column }),
            LogicalPlan::Filter(filter) => Source::of(&filter.input, column),
            LogicalPlan::SubqueryAlias(alias) => Source::of(&alias.input, column),
            LogicalPlan::Projection(projection) => {
                Source::of(&projection.input, column_of(&projection.expr[column], projection.input.schema())?)
            }
            LogicalPlan::Join(join) => {
                let (mut source, input) = match (join.join_type, column.checked_sub(join.left.schema().fields().len())) {
                    (JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti, None) => {
                        (Source::of(&join.left, column)?, Input::Left)
                    }
                    (JoinType::Inner, Some(right)) => (Source::of(&join.right, right)?, Input::Right),
                    _ => return None,
                };
                source.path.push(input);
                Some(source)
            }
            _ => None,
        }
    }

    /// Whether the column is the integer primary key of a joined table that is read whole. Filters would have to be evaluated twice.
    fn is_key(&self) -> bool {
        let (schema, is_whole) = (&self.scan.projected_schema, self.scan.filters.is_empty() && self.scan.fetch.is_none());
        let field = schema.field(self.column);
        let is_unique =
            schema.functional_dependencies().iter().any(|key| key.mode == Dependency::Single && key.source_indices == [self.column]);
        is_whole && !self.path.is_empty() && is_unique && field.data_type().is_signed_integer() && !field.is_nullable()
    }
}

/// An aggregate with group keys that can be looked up in a table.
struct Lookup<'a> {
    aggregate: &'a Aggregate,
    scan: &'a TableScan,
    /// The position of the table's primary key among the group keys.
    key: usize,
    /// The position of that key among the scan's columns.
    key_column: usize,
    /// For each group key, the scan's column that it is, unless it is the primary key or comes from elsewhere.
    dependent: Vec<Option<usize>>,
}

impl<'a> Lookup<'a> {
    fn of(node: &'a LogicalPlan) -> Option<Lookup<'a>> {
        let LogicalPlan::Aggregate(aggregate) = node else { return None };
        let (keys, calls, input) = (&aggregate.group_expr, &aggregate.aggr_expr, aggregate.input.as_ref());
        // A DISTINCT may stop early under a limit, and repeated keys may be one output column.
        if keys.len() <= TEXTS_MIN || calls.is_empty() || keys.len() + calls.len() != aggregate.schema.fields().len() {
            return None;
        }
        let sources: Vec<Option<Source<'a>>> = keys.iter().map(|key| Source::of(input, column_of(key, input.schema())?)).collect();
        sources.iter().enumerate().find_map(|(key, own)| {
            let own = own.as_ref().filter(|own| own.is_key())?;
            let is_dependent = |other: &&Source<'a>| other.path == own.path && other.column != own.column;
            let dependent: Vec<Option<usize>> = sources.iter().map(|other| Some(other.as_ref().filter(is_dependent)?.column)).collect();
            let types = dependent.iter().flatten().map(|column| own.scan.projected_schema.field(*column).data_type());
            let texts = types.filter(|data_type| matches!(data_type, DataType::Utf8 | DataType::Utf8View)).count();
            (texts >= TEXTS_MIN).then_some(Lookup { aggregate, scan: own.scan, key, key_column: own.column, dependent })
        })
    }

    /// Whether an unqualified output of the aggregate is named like a column of the table. The schema of a join cannot have both.
    fn has_ambiguous_name(&self) -> bool {
        let table = &self.scan.projected_schema;
        self.aggregate.schema.iter().any(|(qualifier, field)| qualifier.is_none() && table.has_column_with_unqualified_name(field.name()))
    }

    /// Builds the grouping without the dependent keys, and its join with `table`. The result has the schema of the aggregate.
    fn joined(&self, table: LogicalPlan) -> Result<LogicalPlan> {
        let aggregate = self.aggregate;
        let kept = aggregate.group_expr.iter().zip(&self.dependent).filter(|(_, column)| column.is_none()).map(|(key, _)| key.clone());
        let groups = Aggregate::try_new(aggregate.input.clone(), kept.collect(), aggregate.aggr_expr.clone())?;
        let table = SubqueryAlias::try_new(Arc::new(table), TableReference::bare(LOOKUP))?;
        let of_groups = |index: usize| Expr::Column(Column::from(aggregate.schema.qualified_field(index)));
        let of_table = |index: usize| Expr::Column(Column::from(table.schema.qualified_field(index)));
        let mut columns = vec![];
        for (index, (qualifier, field)) in aggregate.schema.iter().enumerate() {
            columns.push(match self.dependent.get(index).copied().flatten() {
                Some(column) => of_table(column).alias_qualified(qualifier.cloned(), field.name()),
                None => of_groups(index),
            });
        }
        let on = vec![(of_groups(self.key), of_table(self.key_column))];
        let (left, right) = (Arc::new(LogicalPlan::Aggregate(groups)), Arc::new(LogicalPlan::SubqueryAlias(table)));
        let join = Join::try_new(left, right, on, None, JoinType::Inner, JoinConstraint::On, NullEquality::NullEqualsNothing, false)?;
        Projection::try_new_with_schema(columns, Arc::new(LogicalPlan::Join(join)), aggregate.schema.clone()).map(LogicalPlan::Projection)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::common::{Constraint, Constraints};
    use datafusion::datasource::MemTable;

    use super::LOOKUP;
    use crate::OptimizerOptions;
    use crate::fixture::{optimized, tpch};

    #[tokio::test]
    async fn two_texts_of_a_primary_key_are_looked_up() {
        let session = tpch(true);
        // The table gets the statistics of `customer`, whose first column has the same name.
        let fields = vec![
            Field::new("c_custkey", DataType::Int64, false),
            Field::new("c_name", DataType::Utf8, true),
            Field::new("c_nationkey", DataType::Int64, true),
            Field::new("c_mktsegment", DataType::Utf8, true),
        ];
        let table = MemTable::try_new(Arc::new(Schema::new(fields)), vec![vec![]]).expect("a schema");
        let key = Constraints::new_unverified(vec![Constraint::PrimaryKey(vec![0])]);
        session.register_table("keyed", Arc::new(table.with_constraints(key))).expect("a new name");
        for (table, keys, eager_aggregation, expected) in [
            ("keyed", "c_custkey, c_name, c_mktsegment", true, true),
            ("keyed", "c_custkey, c_name, c_mktsegment", false, false),
            ("keyed", "c_custkey, c_name, c_nationkey", true, false),
            ("customer", "c_custkey, c_name, c_mktsegment", true, false),
        ] {
            let options = OptimizerOptions { eager_aggregation, ..OptimizerOptions::default() };
            session.state_ref().write().config_mut().options_mut().extensions.insert(options);
            // Eager aggregation does not split `avg`, so the grouping stays above the join.
            let query = format!("select {keys}, avg(o_totalprice) from {table}, orders where c_custkey = o_custkey group by {keys}");
            let plan = optimized(&session, &query).await.to_string();
            assert_eq!(plan.contains(LOOKUP), expected, "{query}\n{plan}");
        }
    }
}
