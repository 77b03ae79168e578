//! The constraints of domains: on a value, on the elements of an array, on the fields of a composite value, and on the bounds of a range.

use std::cell::Cell;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{filter, is_not_null};
use arrow::datatypes::{DataType, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use datafusion::physical_expr::PhysicalExpr;
use quire_binder::{Result, SqlError, Type};
use quire_error::sqlstate;
use quire_functions::functions::{sql_error, time_context_of};
use quire_operators::errors::datafusion_error;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{RangeOver, TypeId, range_bytes};
use quire_values::{Shape, ranges};

use crate::lower::Lowering;
use crate::lower::definitions::domain_check;
use crate::lower::row_expressions::compile_for_reuse;
use crate::lower::value::Value;
use crate::transaction::scope::ScopeCell;

/// The domain constraints that the values of a type must satisfy, in the order in which they are checked.
#[derive(Debug)]
pub(crate) struct DomainChecks(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Elements(DomainChecks),
    Bounds(RangeOver, DomainChecks),
    Fields(TypeId, Vec<DomainChecks>, Arc<ConfigOptions>),
    NotNull { domain: String },
    Check { domain: String, name: String, condition: Arc<dyn PhysicalExpr>, schema: Arc<Schema>, is_volatile: bool },
}

impl DomainChecks {
    pub(crate) fn of(state: &SessionState, cell: &ScopeCell, ty: Type) -> Result<DomainChecks> {
        if ty.is_builtin() { Ok(DomainChecks(vec![])) } else { Lowering::new(state, cell).domain_checks(ty) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any domain constraint calls a volatile user-defined function.
    pub(crate) fn are_volatile(&self) -> bool {
        self.0.iter().any(|rule| match rule {
            Rule::Elements(checks) | Rule::Bounds(_, checks) => checks.are_volatile(),
            Rule::Fields(_, fields, _) => fields.iter().any(DomainChecks::are_volatile),
            Rule::NotNull { .. } => false,
            Rule::Check { is_volatile, .. } => *is_volatile,
        })
    }

    /// Checks the domain constraints on values in their stored representation.
    pub(crate) fn check(&self, values: &ArrayRef) -> Result<()> {
        self.0.iter().try_for_each(|rule| rule.check(values))
    }
}

impl Rule {
    fn check(&self, values: &ArrayRef) -> Result<()> {
        match self {
            Rule::Elements(checks) => values.as_list::<i32>().iter().flatten().try_for_each(|list| checks.check(&Shape::split(&list).1)),
            Rule::Bounds(..) if values.logical_null_count() == values.len() => Ok(()),
            Rule::Bounds(over, checks) => {
                let encoded = range_bytes(values).ok_or_else(|| SqlError::internal("a range is not in its stored form"))?;
                let spans = encoded.iter().flatten().flat_map(|bytes| ranges::read(*over, bytes));
                // An infinite bound is no value of the domain.
                let points = spans.flat_map(|span| [span.lower.point, span.upper.point]).filter(Option::is_some);
                let bounds = ranges::column_of(over.element(), points);
                if bounds.is_empty() { Ok(()) } else { checks.check(&bounds) }
            }
            Rule::Fields(id, checks, config) => {
                let given = is_not_null(values).and_then(|are_given| filter(values, &are_given)).map_err(arrow_error)?;
                let rows = quire_values::parts(&given, *id, &time_context_of(config))?;
                checks.iter().zip(rows.as_struct().columns()).try_for_each(|(checks, column)| checks.check(column))
            }
            Rule::NotNull { .. } if values.logical_null_count() == 0 => Ok(()),
            Rule::NotNull { domain } => {
                Err(SqlError::new(sqlstate::NOT_NULL_VIOLATION, format!("domain \"{domain}\" does not allow null values")))
            }
            Rule::Check { domain, name, condition, schema, .. } => {
                let rows = RecordBatch::try_new(schema.clone(), vec![values.clone()]).map_err(arrow_error)?;
                let truths = condition.evaluate(&rows).and_then(|truths| truths.into_array(values.len())).map_err(datafusion_error)?;
                if truths.as_boolean().false_count() == 0 {
                    return Ok(());
                }
                Err(SqlError::new(sqlstate::CHECK_VIOLATION, format!("value for domain \"{domain}\" violates check constraint \"{name}\""))
                    .on_constraint(name))
            }
        }
    }
}

impl Lowering<'_> {
    /// Wraps a value in a call that checks the domain constraints of its type, if there are any.
    pub(super) fn within_domains(&self, value: Value) -> Result<Value> {
        let checks = self.domain_checks(value.ty)?;
        if checks.is_empty() {
            return Ok(value);
        }
        let Value { expr, ty, field } = self.widest(value)?;
        Ok(Value::new(
            ScalarUDF::from(InDomain { ty, checks, signature: Signature::any(1, Volatility::Immutable) }).call(vec![expr]),
            ty,
            field,
        ))
    }

    fn domain_checks(&self, ty: Type) -> Result<DomainChecks> {
        let (base, mut rules) = (ty.base(&self.catalog), vec![]);
        if ty.is_builtin() {
            return Ok(DomainChecks(rules));
        }
        // An array of arrays is held as one array with a further dimension, so its elements are no values of a domain over arrays.
        if let Some(element) = base.element(&self.catalog).filter(|element| element.element(&self.catalog).is_none()) {
            rules.extend(Some(self.domain_checks(element)?).filter(|checks| !checks.is_empty()).map(Rule::Elements));
        } else if let Some([bounds, ..]) = base.range(&self.catalog)
            && let Some(over) = base.sql_type(&self.catalog).and_then(|held| held.range_over())
        {
            rules.extend(Some(self.domain_checks(bounds)?).filter(|checks| !checks.is_empty()).map(|checks| Rule::Bounds(over, checks)));
        } else if let Some(attributes) = base.attributes(&self.catalog) {
            let checks = attributes.iter().map(|(_, ty)| self.domain_checks(*ty)).collect::<Result<Vec<_>>>()?;
            if !checks.iter().all(DomainChecks::is_empty) {
                rules.push(Rule::Fields(TypeId(base.oid), checks, self.state.config_options().clone()));
            }
        }
        for def in self.catalog.types.domains(TypeId(ty.oid)) {
            let Some(domain) = def.domain() else { continue };
            rules.extend(domain.not_null.then(|| Rule::NotNull { domain: def.stable_name() }));
            for (name, sql) in &domain.checks {
                let bound = domain_check(self.cell, base, sql)?;
                let condition =
                    NestingGuard::enter().and_then(|_nested| compile_for_reuse(self.state, self.cell, &bound.exprs[0], &bound.columns))?;
                let schema = Arc::new(Schema::new(vec![domain.ty.field(&bound.columns[0].name, true)]));
                let is_volatile = bound.exprs[0].calls_user_function() && bound.exprs[0].is_volatile();
                rules.push(Rule::Check { domain: def.stable_name(), name: name.clone(), condition, schema, is_volatile });
            }
        }
        Ok(DomainChecks(rules))
    }
}

/// The maximum nesting of domain checks. A check may cast to a domain, even to its own; only a cycle nests this deep.
const NESTING_MAX: usize = 16;

thread_local! {
    static NESTING: Cell<usize> = const { Cell::new(0) };
}

/// A guard that counts the nested domain checks that this thread is compiling.
struct NestingGuard;

impl NestingGuard {
    fn enter() -> Result<NestingGuard> {
        let (depth, nested) = (NESTING.replace(NESTING.get() + 1), NestingGuard);
        if depth < NESTING_MAX { Ok(nested) } else { Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")) }
    }
}

impl Drop for NestingGuard {
    fn drop(&mut self) {
        NESTING.set(NESTING.get() - 1);
    }
}

/// A scalar function that returns its argument, or fails if the argument violates a domain constraint.
#[derive(Debug)]
struct InDomain {
    ty: Type,
    checks: DomainChecks,
    signature: Signature,
}

impl PartialEq for InDomain {
    fn eq(&self, other: &Self) -> bool {
        self.ty == other.ty
    }
}

impl Eq for InDomain {}

impl Hash for InDomain {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.ty.hash(state);
    }
}

impl ScalarUDFImpl for InDomain {
    fn name(&self) -> &str {
        "quire_domain"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> datafusion::common::Result<DataType> {
        Ok(given[0].clone())
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> datafusion::common::Result<ColumnarValue> {
        let value = args.args.remove(0);
        self.checks.check(&value.to_array(1)?).map_err(sql_error)?;
        Ok(value)
    }
}
