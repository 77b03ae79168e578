//! The allow-list of operators, expressions and functions that mean the same on another node.
//!
//! Another node has this program's functions and the session's [settings](crate::settings). It has neither the session nor its catalog.

use std::collections::{HashMap, HashSet};

use arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::SessionStateDefaults;
use datafusion::functions_aggregate::min_max::{max_udaf, min_udaf};
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, Volatility};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal,
    NegativeExpr, NotExpr, TryCastExpr,
};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{Partitioning, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::{InterleaveExec, UnionExec};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use datafusion_distributed::BroadcastExec;
use quire_functions::functions::{
    Functions, TypedCall, array_agg_once, array_agg_unordered, distinct_count, extreme_by_key, float_extreme, ranked_values,
};
use quire_optimizer::{Marker, ordered_bytes};
use quire_types::SqlType;

use crate::semi_joins::{AgreedExec, NumberedExec, PartialJoinExec};
use crate::{Arc, Expr, Plan};

/// The deepest expression that may be sent to another node. Protobuf decodes a hundred levels of messages, and each operator and expression
/// level takes two.
const EXPRESSION_DEPTH_MAX: usize = 24;

/// The functions that every node has. A function is sent as its name and its ordinal among the functions of that name.
pub(crate) struct Registry {
    scalar: HashMap<String, Vec<Arc<ScalarUDF>>>,
    aggregate: HashMap<String, Vec<Arc<AggregateUDF>>>,
}

impl Registry {
    pub(crate) fn new(functions: &Functions) -> Registry {
        let mut registry = Registry { scalar: HashMap::new(), aggregate: HashMap::new() };
        let ours = functions.scalar().iter().cloned().map(Arc::new);
        for function in ours.chain([ordered_bytes()]).chain(SessionStateDefaults::default_scalar_functions()) {
            if function.signature().volatility != Volatility::Volatile {
                registry.scalar.entry(function.name().to_string()).or_default().push(function);
            }
        }
        let extremes = [false, true].map(extreme_by_key);
        let ours = functions.aggregate().iter().cloned().map(Arc::new).chain(extremes);
        let ours =
            ours.chain([float_extreme(min_udaf()), float_extreme(max_udaf()), array_agg_once(), array_agg_unordered(), distinct_count()]);
        let ours = ours.chain([ranked_values()]);
        for function in ours.chain(SessionStateDefaults::default_aggregate_functions()) {
            registry.aggregate.entry(function.name().to_string()).or_default().push(function);
        }
        registry
    }

    /// Returns a hash of the registered SQL functions. It differs between two builds that would resolve a function sent by another node
    /// differently.
    pub(crate) fn fingerprint(&self) -> u64 {
        let scalar = self.scalar.iter().map(|(name, all)| (name, all.len()));
        let all = scalar.chain(self.aggregate.iter().map(|(name, all)| (name, all.len())));
        all.map(|(name, count)| xxhash_rust::xxh3::xxh3_64_with_seed(name.as_bytes(), count as u64)).fold(0, u64::wrapping_add)
    }

    pub(crate) fn scalar_ordinal(&self, function: &ScalarUDF) -> Option<usize> {
        let function = TypedCall::of(function).map_or(function, |typed| typed.inner());
        self.scalar.get(function.name())?.iter().position(|known| known.as_ref() == function)
    }

    pub(crate) fn aggregate_ordinal(&self, function: &AggregateUDF) -> Option<usize> {
        self.aggregate.get(function.name())?.iter().position(|known| known.as_ref() == function)
    }

    pub(crate) fn scalar(&self, name: &str, ordinal: usize) -> Option<Arc<ScalarUDF>> {
        self.scalar.get(name)?.get(ordinal).cloned()
    }

    pub(crate) fn aggregate(&self, name: &str, ordinal: usize) -> Option<Arc<AggregateUDF>> {
        self.aggregate.get(name)?.get(ordinal).cloned()
    }

    /// Describes what keeps an operator from running on another node, if anything. `scanned` is the table's schema if the operator is a
    /// scan.
    pub(crate) fn obstacle(&self, plan: &Plan, scanned: Option<&Schema>) -> Result<Option<String>> {
        if scanned.is_none() && !is_listed(plan.as_ref()) {
            return Ok(Some(format!("the operator {}", plan.name().trim_end_matches("Exec"))));
        }
        if is_special_exchange(plan) || plan.children().into_iter().any(is_special_exchange) {
            return Ok(Some("an exchange of sorted rows or by computed keys".into()));
        }
        // DataFusion decodes such sets as none.
        if plan.downcast_ref().map(AggregateExec::group_expr).is_some_and(|keys| keys.has_grouping_set() && keys.expr().is_empty()) {
            return Ok(Some("GROUP BY ()".into()));
        }
        let aggregates = plan.downcast_ref::<AggregateExec>().map_or(&[][..], AggregateExec::aggr_expr);
        if let Some(unknown) = aggregates.iter().find(|call| self.aggregate_ordinal(call.fun()).is_none()) {
            return Ok(Some(format!("this use of the aggregate {}", unknown.fun().name())));
        }
        if plan.downcast_ref::<ProjectionExec>().is_some_and(has_own_types) {
            return Ok(Some("a column whose type only the planner knows".into()));
        }
        let inputs: Vec<_> = plan.children().into_iter().map(|input| input.schema()).collect();
        let fields = inputs.iter().map(Arc::as_ref).chain(scanned).flat_map(|schema| schema.fields());
        let of_catalog = fields.filter(|field| needs_catalog(field)).map(|field| field.name().as_str()).collect();
        let mut found = None;
        plan.apply_expressions(&mut |expr| {
            found = match is_deeper_than(expr, EXPRESSION_DEPTH_MAX) {
                true => Some("so deep an expression".into()),
                false => self.obstacle_in(expr, &of_catalog, false),
            };
            Ok(if found.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        Ok(found)
    }

    /// Describes what keeps an expression from running on another node, if anything. `of_catalog` names the columns that no function may
    /// take as an argument.
    fn obstacle_in(&self, expr: &Expr, of_catalog: &HashSet<&str>, is_argument: bool) -> Option<String> {
        let call = expr.downcast_ref::<ScalarFunctionExpr>();
        if let Some(call) = call.filter(|call| self.scalar_ordinal(call.fun()).is_none()) {
            return Some(format!("the function {}", call.name()));
        }
        if call.is_none() && !is_listed_expression(expr) {
            return Some(format!("the expression {expr}"));
        }
        let has_own_field = call.is_some() || is_argument && (expr.is::<Literal>() || expr.is::<ScalarSubqueryExpr>());
        let is_of_catalog = match expr.downcast_ref::<Column>() {
            Some(column) => is_argument && of_catalog.contains(column.name()),
            None => has_own_field && expr.return_field(&Schema::empty()).ok().is_none_or(|field| needs_catalog(&field)),
        };
        let pinned = call.and_then(|call| TypedCall::of(call.fun())).map_or(&[][..], TypedCall::arguments);
        if is_of_catalog || pinned.iter().any(|field| needs_catalog(field)) {
            return Some("a function of rows or of a user's type".into());
        }
        expr.children().into_iter().find_map(|part| self.obstacle_in(part, of_catalog, is_argument || call.is_some()))
    }
}

fn is_listed(plan: &dyn ExecutionPlan) -> bool {
    // With a limit, each node that gets a broadcast would keep other rows of it.
    let is_whole_coalesce = plan.is::<CoalescePartitionsExec>() && plan.fetch().is_none() && !plan.children()[0].is::<RepartitionExec>();
    is_whole_coalesce
        || plan.is::<ProjectionExec>()
        || plan.is::<FilterExec>()
        || plan.is::<AggregateExec>()
        || plan.is::<HashJoinExec>()
        || plan.is::<NestedLoopJoinExec>()
        || plan.is::<CrossJoinExec>()
        || plan.is::<SortExec>()
        || plan.is::<LocalLimitExec>()
        || plan.is::<UnionExec>()
        || plan.is::<InterleaveExec>()
        || plan.is::<RepartitionExec>()
        || plan.is::<BroadcastExec>()
        || plan.is::<NumberedExec>()
        || plan.is::<PartialJoinExec>()
        || plan.is::<AgreedExec>()
        || Marker::of(plan).is_some()
}

/// Whether a projection has a column whose type metadata does not follow from its expression. Another node rebuilds the column from the
/// expression alone.
fn has_own_types(projection: &ProjectionExec) -> bool {
    let (input, output) = (projection.input().schema(), projection.schema());
    let mut columns = projection.expr().iter().zip(output.fields());
    columns.any(|(column, field)| {
        column.expr.return_field(&input).ok().is_none_or(|made| SqlType::of_field(&made) != SqlType::of_field(field))
    })
}

fn is_deeper_than(expr: &Expr, depth: usize) -> bool {
    depth.checked_sub(1).is_none_or(|below| expr.children().into_iter().any(|part| is_deeper_than(part, below)))
}

/// Whether the operator is a hash exchange of sorted rows or on computed keys. A shuffle between nodes keeps no order, and
/// `datafusion-distributed` encodes its keys without Quire's functions.
fn is_special_exchange(plan: &Plan) -> bool {
    match plan.downcast_ref::<RepartitionExec>().map(RepartitionExec::partitioning) {
        Some(Partitioning::Hash(keys, _)) => plan.output_ordering().is_some() || !keys.iter().all(|key| key.is::<Column>()),
        _ => false,
    }
}

fn is_listed_expression(expr: &Expr) -> bool {
    expr.is::<Column>()
        || expr.is::<Literal>()
        || expr.is::<BinaryExpr>()
        || expr.is::<CastExpr>()
        || expr.is::<TryCastExpr>()
        || expr.is::<CaseExpr>()
        || expr.is::<InListExpr>()
        || expr.is::<LikeExpr>()
        || expr.is::<NotExpr>()
        || expr.is::<NegativeExpr>()
        || expr.is::<IsNullExpr>()
        || expr.is::<IsNotNullExpr>()
        || expr.is::<ScalarSubqueryExpr>()
        || expr.is::<DynamicFilterPhysicalExpr>()
}

/// Whether functions may need the catalog to process values of the field.
fn needs_catalog(field: &Field) -> bool {
    let is_of_catalog =
        |ty: SqlType| ty.of_user().is_some() || matches!(ty.element().unwrap_or(ty), SqlType::Composite(_) | SqlType::Reg(_));
    match field.data_type() {
        DataType::Struct(_) => true,
        DataType::List(item) if needs_catalog(item) => true,
        _ => SqlType::of_field(field).is_some_and(is_of_catalog),
    }
}
