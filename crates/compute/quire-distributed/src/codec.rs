//! Serialization of a task's plan.
//!
//! The library's own encoding identifies a function by its name alone, and drops field metadata, which holds our SQL types. So the library
//! is given one opaque operator, [`TaskExec`], and this codec encodes the plan within it.

use std::fmt;

use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{Result, ScalarValue, internal_datafusion_err, internal_err};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{AggregateUDF, ColumnarValue};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{CastExpr, Literal, lit};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion_distributed::{BroadcastExec, DistributedCodec, NetworkBoundaryExt};
use datafusion_proto::physical_plan::to_proto::serialize_physical_expr_with_converter;
use datafusion_proto::physical_plan::{
    PhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalPlanNodeExt, PhysicalProtoConverterExtension,
};
use datafusion_proto::protobuf::partitioning::PartitionMethod;
use datafusion_proto::protobuf::physical_expr_node::ExprType;
use datafusion_proto::protobuf::physical_plan_node::PhysicalPlanType;
use datafusion_proto::protobuf::{self, PhysicalExprNode, PhysicalExtensionExprNode, PhysicalPlanNode};
use prost::Message;
use quire_functions::functions::TypedCall;
use quire_operators::join::KeyLookup;
use quire_optimizer::Marker;

use crate::calls::is_partition_count;
use crate::semi_joins::{AgreedExec, NumberedExec, PartialJoinExec};
use crate::task::TaskExec;
use crate::{Arc, Expr, Node, Plan};

/// The tag byte of a distributed query's serialized task. Each operator that DataFusion does not know starts with such a tag.
const TASK: u8 = 0;
const OF_LIBRARY: u8 = 1;
const MARKER: u8 = 2;
const SCAN: u8 = 3;
const NUMBERED: u8 = 4;
const AGREED: u8 = 5;

/// The encoding of an expression whose field has metadata. Its inputs are a call's arguments, or the literal or cast without that metadata.
#[derive(Clone, PartialEq, prost::Message)]
struct TypedExpr {
    #[prost(message, optional, tag = "1")]
    field: Option<protobuf::Field>,
    /// The function's name, or empty if the expression is not a call.
    #[prost(string, tag = "2")]
    function: String,
    #[prost(uint32, tag = "3")]
    ordinal: u32,
    /// The argument fields of the call, if it is of a [`TypedCall`] function.
    #[prost(message, optional, tag = "4")]
    pinned: Option<protobuf::Schema>,
}

pub(crate) struct Codec(pub(crate) Arc<Node>);

impl fmt::Debug for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Codec")
    }
}

impl PhysicalExtensionCodec for Codec {
    fn try_encode(&self, plan: Plan, out: &mut Vec<u8>, _: &dyn PhysicalProtoConverterExtension) -> Result<()> {
        if let Some(task) = plan.downcast_ref::<TaskExec>() {
            out.push(TASK);
            out.extend(self.execution_plan_to_proto(task.plan(), self)?.encode_to_vec());
        } else if plan.is_network_boundary() || plan.is::<BroadcastExec>() {
            out.push(OF_LIBRARY);
            DistributedCodec.try_encode(plan, out, self)?;
        } else if let Some(marker) = Marker::of(plan.as_ref()) {
            out.push(MARKER);
            out.extend(serde_json::to_vec(&marker).expect("a marker is plain data"));
        } else if plan.is::<NumberedExec>() {
            out.push(NUMBERED);
        } else if let Some(agreed) = plan.downcast_ref::<AgreedExec>() {
            out.push(AGREED);
            out.extend(serde_json::to_vec(&agreed.agreement).expect("an agreement is plain data"));
        } else {
            out.push(SCAN);
            out.extend(self.0.host.encode_scan(plan.as_ref(), &|filter| Ok(self.physical_expr_to_proto(filter, self)?.encode_to_vec()))?);
        }
        Ok(())
    }

    fn try_decode(&self, bytes: &[u8], inputs: &[Plan], task: &TaskContext, _: &dyn PhysicalProtoConverterExtension) -> Result<Plan> {
        let context = PhysicalPlanDecodeContext::new(task, self);
        match (bytes, inputs) {
            ([TASK, plan @ ..], []) => self.proto_to_execution_plan(&decoded(plan)?, &context),
            ([OF_LIBRARY, rest @ ..], _) => DistributedCodec.try_decode(rest, inputs, task, self),
            ([MARKER, marker @ ..], [input]) => serde_json::from_slice::<Marker>(marker).map_err(malformed)?.over(input.clone()),
            ([NUMBERED], [input]) => Ok(Arc::new(NumberedExec::new(input.clone()))),
            ([AGREED, agreement @ ..], [input]) => {
                Ok(Arc::new(AgreedExec::new(input.clone(), serde_json::from_slice(agreement).map_err(malformed)?)?))
            }
            ([SCAN, scan @ ..], []) => {
                self.0.host.decode_scan(scan, &|filter, schema| self.proto_to_physical_expr(&decoded(filter)?, schema, &context))
            }
            _ => Err(malformed("an unknown operator")),
        }
    }

    fn try_encode_udaf(&self, function: &AggregateUDF, out: &mut Vec<u8>) -> Result<()> {
        let ordinal = self.0.functions.aggregate_ordinal(function).ok_or_else(|| unknown(function.name()))?;
        out.push(ordinal as u8);
        Ok(())
    }

    fn try_decode_udaf(&self, name: &str, bytes: &[u8]) -> Result<Arc<AggregateUDF>> {
        bytes.first().and_then(|ordinal| self.0.functions.aggregate(name, usize::from(*ordinal))).ok_or_else(|| unknown(name))
    }
}

impl PhysicalProtoConverterExtension for Codec {
    fn execution_plan_to_proto(&self, plan: &Plan, codec: &dyn PhysicalExtensionCodec) -> Result<PhysicalPlanNode> {
        let plan = plan.downcast_ref::<PartialJoinExec>().map_or(plan, |partial| &partial.0);
        PhysicalPlanNode::try_from_physical_plan_with_converter(plan.clone(), codec, self)
    }

    fn proto_to_execution_plan(&self, plan: &PhysicalPlanNode, context: &PhysicalPlanDecodeContext<'_>) -> Result<Plan> {
        if !plan.physical_plan_type.as_ref().is_some_and(is_listed) {
            return Err(malformed("an operator that does not travel"));
        }
        self.default_proto_to_execution_plan(plan, context)
    }

    fn physical_expr_to_proto(&self, expr: &Expr, codec: &dyn PhysicalExtensionCodec) -> Result<PhysicalExprNode> {
        let own_field = || expr.return_field(&Schema::empty());
        if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
            let ordinal = self.0.functions.scalar_ordinal(call.fun()).ok_or_else(|| unknown(call.name()))?;
            let arguments = call.args().iter().map(|argument| self.physical_expr_to_proto(argument, codec)).collect::<Result<_>>()?;
            let pinned = TypedCall::of(call.fun())
                .map(|typed| (&Schema::new(typed.arguments().to_vec())).try_into())
                .transpose()
                .map_err(malformed)?;
            let call = TypedExpr { field: None, function: call.fun().name().to_string(), ordinal: ordinal as u32, pinned };
            return typed(own_field()?.as_ref(), call, arguments);
        }
        if expr.is::<ScalarSubqueryExpr>() {
            let value = Literal::new_with_metadata(value_of(expr)?, Some(FieldMetadata::from(own_field()?.metadata())));
            return self.physical_expr_to_proto(&(Arc::new(value) as Expr), codec);
        }
        // A join's table stays on its node. The lookup is part of a runtime filter, and the join checks each row again.
        if expr.is::<KeyLookup>() {
            return self.physical_expr_to_proto(&lit(true), codec);
        }
        let plain = serialize_physical_expr_with_converter(expr, codec, self)?;
        match expr.downcast_ref::<CastExpr>() {
            Some(cast) if cast.has_explicit_metadata() || cast.has_explicit_nullability() => {
                typed(cast.target_field(), TypedExpr::default(), vec![plain])
            }
            _ if expr.is::<Literal>() && !own_field()?.metadata().is_empty() => {
                typed(own_field()?.as_ref(), TypedExpr::default(), vec![plain])
            }
            _ => Ok(plain),
        }
    }

    fn proto_to_physical_expr(&self, expr: &PhysicalExprNode, schema: &Schema, context: &PhysicalPlanDecodeContext<'_>) -> Result<Expr> {
        if matches!(&expr.expr_type, Some(ExprType::Column(column)) if column.index as usize >= schema.fields().len()) {
            return Err(malformed("a column that its input does not have"));
        }
        let Some(ExprType::Extension(extension)) = &expr.expr_type else {
            return self.default_proto_to_physical_expr(expr, schema, context);
        };
        let TypedExpr { field, function, ordinal, pinned } = decoded(&extension.expr)?;
        let field = Arc::new(Field::try_from(&field.ok_or_else(|| malformed("no field"))?).map_err(malformed)?);
        let inputs =
            extension.inputs.iter().map(|input| self.proto_to_physical_expr(input, schema, context)).collect::<Result<Vec<_>>>()?;
        if !function.is_empty() {
            let mut called = self.0.functions.scalar(&function, ordinal as usize).ok_or_else(|| unknown(&function))?;
            if let Some(pinned) = pinned {
                called = Arc::new(TypedCall::udf(called, Schema::try_from(&pinned).map_err(malformed)?.fields().to_vec(), field.clone()));
            }
            let options = context.task_ctx().session_config().options().clone();
            return Ok(Arc::new(ScalarFunctionExpr::new(&function, called, inputs, field, options)));
        }
        let plain = inputs.first().ok_or_else(|| malformed("no input"))?;
        match (plain.downcast_ref::<Literal>(), plain.downcast_ref::<CastExpr>()) {
            (Some(literal), _) => {
                Ok(Arc::new(Literal::new_with_metadata(literal.value().clone(), Some(FieldMetadata::from(field.metadata())))))
            }
            (_, Some(cast)) => Ok(Arc::new(CastExpr::new_with_target_field(cast.expr().clone(), field, None))),
            _ => Err(malformed("an unknown expression")),
        }
    }
}

/// Whether a received operator is on the [allow-list](crate::portable) of operators that may run remotely.
fn is_listed(operator: &PhysicalPlanType) -> bool {
    use PhysicalPlanType as Operator;
    match operator {
        Operator::Repartition(exchange) => match exchange.partitioning.as_ref().and_then(|parts| parts.partition_method.as_ref()) {
            Some(PartitionMethod::RoundRobin(count)) => is_partition_count(*count),
            Some(PartitionMethod::Hash(hash)) => is_partition_count(hash.partition_count),
            _ => false,
        },
        // Each grouping set has a flag for each key. DataFusion panics on flags without keys.
        Operator::Aggregate(aggregate) => aggregate.groups.len().is_multiple_of(aggregate.group_expr.len()),
        Operator::Projection(_) | Operator::Filter(_) | Operator::Sort(_) | Operator::LocalLimit(_) => true,
        Operator::HashJoin(_) | Operator::NestedLoopJoin(_) | Operator::CrossJoin(_) => true,
        Operator::Merge(_) | Operator::Union(_) | Operator::Interleave(_) | Operator::Extension(_) => true,
        _ => false,
    }
}

fn typed(field: &Field, expr: TypedExpr, inputs: Vec<PhysicalExprNode>) -> Result<PhysicalExprNode> {
    let typed = TypedExpr { field: Some(field.try_into().map_err(malformed)?), ..expr };
    let extension = PhysicalExtensionExprNode { expr: typed.encode_to_vec(), inputs };
    Ok(PhysicalExprNode { expr_id: None, expr_type: Some(ExprType::Extension(extension)) })
}

/// Returns the value of a scalar subquery. A plan is encoded when it starts, which is after its scalar subqueries have finished.
fn value_of(subquery: &Expr) -> Result<ScalarValue> {
    match subquery.evaluate(&RecordBatch::new_empty(Arc::new(Schema::empty())))? {
        ColumnarValue::Scalar(value) => Ok(value),
        ColumnarValue::Array(_) => internal_err!("a scalar subquery gives a column"),
    }
}

fn decoded<M: Message + Default>(bytes: &[u8]) -> Result<M> {
    M::decode(bytes).map_err(malformed)
}

fn malformed(reason: impl fmt::Display) -> datafusion::common::DataFusionError {
    internal_datafusion_err!("a task's plan is malformed: {reason}")
}

fn unknown(function: &str) -> datafusion::common::DataFusionError {
    internal_datafusion_err!("not every node has the function {function}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_aggregation_has_a_flag_for_each_key_of_each_grouping_set() {
        for (keys, flags, is_valid) in [(0, 0, true), (2, 2, true), (2, 6, true), (0, 1, false), (2, 3, false)] {
            let group_expr = vec![PhysicalExprNode::default(); keys];
            let aggregate = protobuf::AggregateExecNode { group_expr, groups: vec![false; flags], ..Default::default() };
            assert_eq!(is_listed(&PhysicalPlanType::Aggregate(Box::new(aggregate))), is_valid, "{keys} keys, {flags} flags");
        }
    }
}
