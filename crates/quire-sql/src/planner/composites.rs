//! Composite types in a plan: parts of their values, IS NULL of a row, and comparisons.

use arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::{DFSchema, Result, TableReference};
use datafusion::logical_expr::binary::type_union_resolution;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawFieldAccessExpr};
use datafusion::logical_expr::{BinaryExpr, Expr, GetFieldAccess, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quire_functions::functions::{self, InTypes, attribute, is_null_row, is_whole_row, missing_relation, row_key, shown_type, sql_error};
use quire_types::{SqlType, is_range};

use crate::SqlError;
use crate::planner::operands::{Kind, Side, no_operator, operand_field, operator_of, typed};
use crate::syntax::function_forms::{ALL_ATTRIBUTES, ATTRIBUTE};

/// Plans `(c).zip`, which `function_forms` has written as a subscript. The types are those of the session.
#[derive(Debug)]
pub(crate) struct Attributes(pub(crate) InTypes);

impl ExprPlanner for Attributes {
    fn plan_field_access(&self, raw: RawFieldAccessExpr, schema: &DFSchema) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let GetFieldAccess::NamedStructField { name } = &raw.field_access else { return Ok(PlannerResult::Original(raw)) };
        let Some(name) = name.try_as_str().flatten().and_then(|name| name.strip_prefix(ATTRIBUTE)) else {
            return Ok(PlannerResult::Original(raw));
        };
        if name == ALL_ATTRIBUTES {
            let error = SqlError::unsupported("`.*` of a row whose type is only known to the planner");
            return Err(sql_error(error.with_hint("Cast the row to its type: (x::address).*")));
        }
        let field = operand_field(&raw.expr, schema)?;
        if SqlType::of_rows(&field).is_some_and(|ty| ty.element().is_none()) {
            return Ok(PlannerResult::Planned(attribute(raw.expr, name, None)));
        }
        let Some(ty @ SqlType::Composite(id)) = SqlType::of_field(&field) else {
            let given = SqlType::of_field(&field).map_or_else(|| shown_type(field.data_type()), SqlType::unbounded_name);
            let message = format!("column notation .{name} applied to type {given}, which is not a composite type");
            return Err(sql_error(SqlError::new("42809", message)));
        };
        let catalog = self.0.catalog();
        let attributes = catalog.attributes(id).unwrap_or_default();
        let found = attributes.iter().find(|attribute| attribute.name == name && !attribute.is_dropped);
        let missing = || SqlError::new("42703", format!("column \"{name}\" not found in data type {}", ty.name()));
        let found = found.ok_or_else(|| sql_error(missing()))?;
        Ok(PlannerResult::Planned(attribute(raw.expr, name, Some(found.ty))))
    }

    fn plan_compound_identifier(&self, field: &Field, _: Option<&TableReference>, _: &[String]) -> Result<PlannerResult<Vec<Expr>>> {
        match SqlType::of_field(field) {
            Some(SqlType::Composite(_)) => Ok(PlannerResult::Planned(missing_relation(field.name()))),
            _ => Ok(PlannerResult::Original(vec![])),
        }
    }
}

/// The composite type that an expression's values are of.
fn composite(expr: &Expr, schema: &DFSchema) -> Option<SqlType> {
    SqlType::of_field(operand_field(expr, schema).ok()?.as_ref()).filter(|ty| matches!(ty, SqlType::Composite(_)))
}

/// IS NULL of a composite's value is true when all of it is NULL, and IS NOT NULL when none of it is.
pub(super) fn null_test(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    match expr {
        Expr::IsNull(row) if composite(row, schema).is_some() => Some(is_null_row(row.as_ref().clone())),
        Expr::IsNotNull(row) if composite(row, schema).is_some() => Some(is_whole_row(row.as_ref().clone())),
        _ => None,
    }
}

/// A comparison where a side is a composite's value: of what such values compare by. `None` when neither is.
pub(super) fn compared(kind: Kind, op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Expr>> {
    let composite = |side: &Side| side.sql.filter(|ty| matches!(ty, SqlType::Composite(_)));
    let Some(ty) = composite(left).or_else(|| composite(right)).filter(|_| kind == Kind::Comparison) else { return Ok(None) };
    let key = |side: &Side| {
        let is_row = matches!(side.ty, DataType::Struct(_)) && !is_range(&side.ty);
        let value = match &side.expr {
            expr if side.sql == Some(ty) => expr.clone(),
            expr if is_row => {
                Expr::ScalarFunction(ScalarFunction::new_udf(functions::cast_udf().into(), vec![expr.clone(), lit(ty.name())]))
            }
            // Beside a row PostgreSQL takes a constant for one of no declared type, which has no form in text.
            _ if side.unknown().is_some() => {
                let error = SqlError::new("0A000", "input of anonymous composite types is not implemented");
                return Err(sql_error(error.with_hint(format!("Cast it to its type: '(...)'::{}.", ty.name()))));
            }
            expr if side.ty.is_null() || matches!(expr, Expr::Placeholder(_)) => typed(side, ty),
            _ => return Err(no_operator(op, left, right)),
        };
        Ok(Box::new(row_key(value)))
    };
    Ok(Some(Expr::BinaryExpr(BinaryExpr::new(key(left)?, operator_of(op), key(right)?))))
}

/// `ARRAY[ROW(a, b), ROW(a, b + 1)]`: rows whose parts differ in their types, or in what is noted of them, as rows of one type.
pub(super) fn of_one_type(items: Vec<Expr>, types: &[DataType]) -> Vec<Expr> {
    let rows = types.iter().map(|ty| if let DataType::Struct(parts) = ty { Some(parts) } else { None });
    let Some(rows) = rows.collect::<Option<Vec<_>>>().filter(|rows| rows.iter().any(|row| *row != rows[0])) else { return items };
    let common = |(at, first): (usize, &FieldRef)| {
        let parts = rows.iter().map(|row| row.get(at)).collect::<Option<Vec<_>>>()?;
        let ty = type_union_resolution(&parts.iter().map(|part| part.data_type().clone()).collect::<Vec<_>>())?;
        let noted = SqlType::of_field(first).filter(|noted| noted.arrow() == ty);
        Some(noted.map_or_else(|| Field::new(first.name(), ty, true), |noted| noted.field(first.name(), true)))
    };
    let Some(parts) = rows[0].iter().enumerate().map(common).collect::<Option<Fields>>() else { return items };
    items.into_iter().map(|item| cast(item, DataType::Struct(parts.clone()))).collect()
}
