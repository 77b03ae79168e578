//! Expressions of functions that depend on nothing but their variables, settings and the time: compiled once, and computed without a query around them.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::cast;
use arrow::datatypes::Schema;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::DFSchema;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, Ident, Select, SelectItem, SetExpr, Statement};
use quire_plpgsql::{Datum, Value};
use quire_types::{Catalog, FunctionDef, FunctionVolatility, SqlType};
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::base::result::{OutputColumn, WireType};
use crate::base::settings::Planning;
use crate::planner::immutability::{is_immutable, is_of_settings_and_time};
use crate::planner::statement_context::StatementContext;
use crate::planner::wire_type::wire_type;
use crate::planner::{query, row_expressions};
use crate::session::procedural::values::{from_array, to_array};
use crate::syntax::bound_parameters::{parameter_number, replace};
use crate::syntax::identifiers::fold;
use crate::syntax::type_names::domain_of;

/// An expression as it was compiled, or found not to be one that can be.
pub(crate) struct Compiled {
    /// Of its parameters.
    types: Vec<SqlType>,
    /// Settings that it depends on.
    planning: Arc<Planning>,
    /// Where it calls functions of users, which are a part of it then, or is not immutable: as things were defined.
    definitions: Option<Arc<Catalog>>,
    /// Where it is not immutable: when the transaction and the statement began that it is for.
    began: Option<(i64, i64)>,
    ready: Option<Ready>,
}

struct Ready {
    schema: Arc<Schema>,
    physical: Arc<dyn PhysicalExpr>,
    column: OutputColumn,
    is_immutable: bool,
}

impl Compiled {
    /// Whether it serves values of these types.
    pub(crate) fn is_for(&self, values: &[Value], statement: &StatementContext) -> bool {
        Arc::ptr_eq(&self.planning, &statement.in_force().planning)
            && self.definitions.as_ref().is_none_or(|then| Arc::ptr_eq(then, &statement.cell.catalog()))
            && self.began.is_none_or(|then| then == began(statement))
            && self.types.len() == values.len()
            && self.types.iter().zip(values).all(|(ty, value)| *ty == value.ty)
    }
}

fn began(statement: &StatementContext) -> (i64, i64) {
    (statement.cell.moments.transaction(), statement.cell.moments.statement())
}

/// The only expression of `SELECT expression`.
fn only_expression(statement: &Statement) -> Option<&Expr> {
    let Statement::Query(query) = statement else { return None };
    let SetExpr::Select(select) = query.body.as_ref() else { return None };
    let Select { projection, from, selection: None, having: None, distinct: None, group_by: GroupByExpr::Expressions(groups, _), .. } =
        select.as_ref()
    else {
        return None;
    };
    let has_more = query.with.is_some() || query.order_by.is_some() || query.limit_clause.is_some() || query.fetch.is_some();
    if has_more || !from.is_empty() || !groups.is_empty() {
        return None;
    }
    match projection.as_slice() {
        [SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }] => Some(expr),
        _ => None,
    }
}

/// The functions of users that a statement may mean by its calls.
fn called_functions<'a>(statement: &Statement, catalog: &'a Catalog) -> Vec<&'a Arc<FunctionDef>> {
    let mut called = vec![];
    let _: ControlFlow<()> = visit_expressions(statement, |expr| {
        if let Expr::Function(call) = expr
            && let Some(name) = call.name.0.last().and_then(|part| part.as_ident()).map(fold)
        {
            called.extend(catalog.functions.0.values().filter(|function| function.name == name));
        }
        ControlFlow::Continue(())
    });
    called
}

fn column(number: usize) -> String {
    format!("quire:{number}")
}

impl StatementContext {
    /// Compiles an expression for values of such types.
    pub(crate) fn compiled(&self, statement: &Statement, values: &[Value]) -> Compiled {
        let types = values.iter().map(|value| value.ty).collect();
        let catalog = self.cell.catalog();
        let called = called_functions(statement, &catalog);
        // Any other reads or changes what the transaction has, and may give something else each time.
        let is_fixed = called.iter().all(|function| function.volatility == FunctionVolatility::Immutable);
        let ready = if is_fixed { self.compile(statement, values) } else { Ok(None) };
        let ready = ready.unwrap_or_else(|error| {
            tracing::debug!(%error, "an expression of a function is run as a query");
            None
        });
        let began = ready.as_ref().is_some_and(|ready| !ready.is_immutable).then(|| began(self));
        let definitions = (is_fixed && !called.is_empty() || began.is_some()).then(|| catalog.clone());
        Compiled { types, planning: self.in_force().planning.clone(), definitions, began, ready }
    }

    fn compile(&self, statement: &Statement, values: &[Value]) -> Result<Option<Ready>, SqlError> {
        let type_of = |expr: &Expr| parameter_number(expr).and_then(|number| values.get(number - 1)).map(|value| value.ty);
        let is_plain = |expr: &Expr| {
            let found = visit_expressions(expr, |expr| match expr {
                Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } | Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
                    ControlFlow::Break(())
                }
                Expr::Function(function) if function.over.is_some() || function.filter.is_some() => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            });
            found.is_continue() && is_of_settings_and_time(expr, &type_of)
        };
        let has_row = values.iter().any(|value| matches!(value.ty, SqlType::Composite(_)));
        let Some(written) = only_expression(statement).filter(|expr| !has_row && is_plain(expr)) else { return Ok(None) };
        let is_cast = matches!(written, Expr::Cast { expr, .. } if parameter_number(expr).is_some());
        let is_immutable = is_cast || is_immutable(written, &type_of);
        let mut statement = statement.clone();
        replace(&mut statement, |number| Expr::Identifier(Ident::with_quote('"', column(number))));
        let resolved = self.resolve(statement)?;
        let Some(expr) = only_expression(&resolved) else { return Ok(None) };
        // What a domain asks for is asked in queries.
        let is_domain = |expr: &Expr| matches!(expr, Expr::Cast { data_type, .. } if domain_of(data_type).is_some());
        if visit_expressions(expr, |expr| if is_domain(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break() {
            return Ok(None);
        }
        let fields: Vec<_> = values.iter().enumerate().map(|(at, value)| value.ty.field(&column(at + 1), true)).collect();
        let schema = Arc::new(Schema::new(fields));
        let columns = DFSchema::try_from(schema.as_ref().clone()).map_err(datafusion_error)?;
        let physical = row_expressions::physical(&self.context.state_ref().read(), expr.clone(), &columns)?;
        let field = physical.return_field(&schema).map_err(datafusion_error)?;
        let column = OutputColumn { name: "?column?".into(), ty: wire_type(&field), table_oid: 0, column_number: 0, digits: None };
        let is_row = matches!(column.ty.stored(), SqlType::Composite(_));
        Ok((!is_row).then_some(Ready { schema, physical, column, is_immutable }))
    }

    /// The expression's value; `None` if it has to be run as a query.
    pub(crate) fn compute(&self, compiled: &Compiled, values: &[Value]) -> Result<Option<Value>, SqlError> {
        let Some(Ready { schema, physical, column, .. }) = &compiled.ready else { return Ok(None) };
        let array = |(value, field): (&Value, &Arc<arrow::datatypes::Field>)| -> Result<ArrayRef, SqlError> {
            let array = to_array(value)?;
            match array.data_type() == field.data_type() {
                true => Ok(array),
                false => cast(&array, field.data_type()).map_err(|error| SqlError::internal(error.to_string())),
            }
        };
        let arrays = values.iter().zip(schema.fields()).map(array).collect::<Result<Vec<_>, _>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(schema.clone(), arrays, &options);
        let row = row.map_err(|error| SqlError::internal(error.to_string()))?;
        let computed = physical.evaluate(&row).and_then(|value| value.into_array(1)).map_err(datafusion_error)?;
        let ty = column.ty.stored();
        if let (WireType::Scalar(_), true) = (column.ty, *computed.data_type() == ty.arrow()) {
            let value = from_array(&computed, 0, ty);
            if !matches!(value.datum, Datum::Other(_)) {
                return Ok(Some(value));
            }
        }
        let schema = Arc::new(Schema::new(vec![arrow::datatypes::Field::new("", computed.data_type().clone(), true)]));
        let computed = RecordBatch::try_new(schema, vec![computed]).map_err(|error| SqlError::internal(error.to_string()))?;
        let shown = query::to_wire(&computed, std::slice::from_ref(column), &self.statement_home())?;
        Ok(Some(from_array(shown.column(0), 0, ty)))
    }
}
