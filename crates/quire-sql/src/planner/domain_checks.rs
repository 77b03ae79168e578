//! What domains ask of their values: where a value becomes one, in a cast or as a column's, and where it becomes a part of a composite type's.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::PhysicalExpr;
use quire_functions::functions::{CAST, DOMAIN, InTypes, SET_ATTRIBUTE, exact_array, home_of, is_exact, sql_error};
use quire_functions::values::{self, Shape};
use quire_types::{AttributeDef, SqlType, TypeDef, TypeId, UserTypes};
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::planner::node_expressions::rewritten;
use crate::planner::row_expressions;

/// By what a CHECK names the value.
const VALUE: &str = "value";

/// What a domain, and those that it is over, ask for.
pub(crate) struct DomainChecks {
    /// As it was when this was made.
    ty: Arc<TypeDef>,
    schema: Arc<Schema>,
    rules: Vec<Rule>,
    /// Of a composite type's parts, by their places among those that there are.
    parts: Vec<(usize, DomainChecks)>,
    config: Arc<ConfigOptions>,
}

struct Rule {
    /// The domain that asks for it, by its lasting name.
    domain: String,
    /// A CHECK by its name; `None` is NOT NULL.
    check: Option<(String, Arc<dyn PhysicalExpr>)>,
}

impl DomainChecks {
    /// Of the domain or composite type with this id.
    pub(crate) fn of(id: TypeId, types: &UserTypes, state: &SessionState) -> Result<DomainChecks, SqlError> {
        let gone = || SqlError::new("42704", format!("type with OID {id} does not exist"));
        let ty = types.get(id).ok_or_else(gone)?.clone();
        let schema = Arc::new(Schema::new(vec![ty.sql_type().field(VALUE, true)]));
        let columns = DFSchema::try_from(schema.as_ref().clone()).map_err(datafusion_error)?;
        let mut rules = vec![];
        for ty in types.domains(id) {
            let Some(domain) = ty.domain() else { continue };
            if domain.not_null {
                rules.push(Rule { domain: ty.lasting_name(), check: None });
            }
            for (name, sql) in &domain.checks {
                let expr = row_expressions::check(state, sql, &columns)?;
                if expr.data_type(&schema).map_err(datafusion_error)? != DataType::Boolean {
                    return Err(SqlError::new("42804", "argument of CHECK must be type boolean"));
                }
                rules.push(Rule { domain: ty.lasting_name(), check: Some((name.clone(), expr)) });
            }
        }
        let row = ty.sql_type().of_user().and_then(|id| types.get(id)).map_or(&[][..], |ty| ty.attributes());
        let mut parts = vec![];
        for (place, attribute) in row.iter().filter(|attribute| !attribute.is_dropped).enumerate() {
            if let Some(id) = attribute.domain.or(attribute.ty.of_user()) {
                let checks = DomainChecks::of(id, types, state)?;
                parts.extend((!checks.is_empty()).then_some((place, checks)));
            }
        }
        Ok(DomainChecks { ty, schema, rules, parts, config: state.config_options().clone() })
    }

    /// Whether nothing is asked.
    pub(crate) fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.parts.is_empty()
    }

    /// 23502, 23514.
    pub(crate) fn check(&self, values: &ArrayRef) -> Result<(), SqlError> {
        self.check_parts(values)?;
        for Rule { domain, check } in &self.rules {
            let Some((name, expr)) = check else {
                if values.logical_null_count() > 0 {
                    return Err(SqlError::new("23502", format!("domain \"{domain}\" does not allow null values")));
                }
                continue;
            };
            let internal = |error: arrow::error::ArrowError| SqlError::internal(error.to_string());
            let wanted = self.schema.field(0).data_type();
            // A numeric of any length may have been computed in 128 bits.
            let numbers = is_exact(wanted).then(|| exact_array(values)).flatten();
            let values = numbers.map_or_else(|| arrow::compute::cast(values, wanted), Ok).map_err(internal)?;
            let rows = RecordBatch::try_new(self.schema.clone(), vec![values]).map_err(internal)?;
            let truth = expr.evaluate(&rows).and_then(|v| v.into_array(rows.num_rows())).map_err(datafusion_error)?;
            let truth = truth.as_boolean_opt().ok_or_else(|| SqlError::internal("a CHECK gives no boolean"))?;
            if truth.iter().any(|truth| truth == Some(false)) {
                let message = format!("value for domain \"{domain}\" violates check constraint \"{name}\"");
                return Err(SqlError::new("23514", message).on_constraint(name));
            }
        }
        Ok(())
    }
}

impl DomainChecks {
    fn check_parts(&self, values: &ArrayRef) -> Result<(), SqlError> {
        if self.parts.is_empty() {
            return Ok(());
        }
        if let Some(lists) = values.as_list_opt::<i32>() {
            return lists.iter().flatten().try_for_each(|list| self.check_parts(&Shape::split(&list).1));
        }
        let Some(id) = self.ty.sql_type().of_user() else { return Ok(()) };
        let rows = values::parts(values, id, &home_of(&self.config))?;
        let internal = |error: arrow::error::ArrowError| SqlError::internal(error.to_string());
        let are_there = arrow::compute::is_not_null(&rows).map_err(internal)?;
        for (place, checks) in &self.parts {
            checks.check(&arrow::compute::filter(rows.as_struct().column(*place), &are_there).map_err(internal)?)?;
        }
        Ok(())
    }
}

/// The composite type that a value is made of here, if its parts are of domains.
fn row_made(expr: &Expr, inputs: &[DFSchemaRef], types: &UserTypes) -> Option<TypeId> {
    let Expr::ScalarFunction(ScalarFunction { func, .. }) = expr else { return None };
    if ![CAST, SET_ATTRIBUTE, "json_populate_record", "jsonb_populate_record"].contains(&func.name()) {
        return None;
    }
    let empty = DFSchema::empty();
    let mut schemas = inputs.iter().map(|input| input.as_ref()).chain([&empty]);
    let (_, field) = schemas.find_map(|schema| expr.to_field(schema).ok())?;
    let ty = SqlType::of_field(&field)?;
    let id = ty.element().unwrap_or(ty).of_user()?;
    has_domains(types, id).then_some(id)
}

fn has_domains(types: &UserTypes, id: TypeId) -> bool {
    let attributes = types.get(id).map_or(&[][..], |ty| ty.attributes());
    let has = |attribute: &AttributeDef| attribute.domain.is_some() || attribute.ty.of_user().is_some_and(|id| has_domains(types, id));
    attributes.iter().any(|attribute| !attribute.is_dropped && has(attribute))
}

/// The plan with what its casts to domains ask for.
pub(crate) fn apply(plan: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    let Some(types) = state.config_options().extensions.get::<InTypes>().map(InTypes::get).filter(|types| !types.0.is_empty()) else {
        return Ok(plan);
    };
    let makes_rows = types.0.values().any(|ty| ty.attributes().iter().any(|attribute| attribute.domain.is_some()));
    let changed = plan.transform_up_throughout(|node| {
        rewritten(node, |expr, inputs| {
            let made = || row_made(&expr, inputs, &types).map(|id| (&expr, id));
            let Some((value, id)) = domain_in(&expr).or_else(|| if makes_rows { made() } else { None }) else {
                return Ok(Transformed::no(expr));
            };
            let checks = DomainChecks::of(id, &types, state).map_err(sql_error)?;
            let function = ScalarUDF::from(InDomain { checks, signature: Signature::any(1, Volatility::Immutable) });
            let checked = ScalarFunction::new_udf(Arc::new(function), vec![value.clone()]);
            Ok(Transformed::yes(Expr::ScalarFunction(checked)))
        })
    })?;
    Ok(changed.data)
}

/// The value and the domain of a cast.
fn domain_in(expr: &Expr) -> Option<(&Expr, TypeId)> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return None };
    let (DOMAIN, [value, Expr::Literal(id, _)]) = (func.name(), args.as_slice()) else { return None };
    Some((value, TypeId(id.try_as_str().flatten()?.parse().ok()?)))
}

/// A value, checked on its way.
struct InDomain {
    checks: DomainChecks,
    signature: Signature,
}

impl fmt::Debug for InDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.checks.ty.name)
    }
}

impl PartialEq for InDomain {
    fn eq(&self, other: &Self) -> bool {
        self.checks.ty == other.checks.ty
    }
}

impl Eq for InDomain {}

impl Hash for InDomain {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.checks.ty.id.hash(state);
    }
}

impl ScalarUDFImpl for InDomain {
    fn name(&self) -> &str {
        "quire_in_domain"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(DataFusionError::Internal("a cast to a domain is planned by its fields".into()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(args.arg_fields[0].as_ref().clone().with_name(self.name()).with_nullable(true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let value = args.args.into_iter().next().ok_or_else(|| DataFusionError::Internal("a cast has a value".into()))?;
        let rows = if matches!(value, ColumnarValue::Scalar(_)) { 1 } else { args.number_rows };
        self.checks.check(&value.to_array(rows)?).map_err(sql_error)?;
        Ok(value)
    }
}
