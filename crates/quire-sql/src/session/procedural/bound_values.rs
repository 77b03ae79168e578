//! Statements with the values of variables in the places of their parameters.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident, OrderByKind, Query, Select, SelectItem,
    SetExpr, Statement, Value as Literal, VisitorMut,
};
use quire_functions::functions::TYPED_ROW;
use quire_plpgsql::{Datum, Row, Value};
use quire_types::SqlType;
use quire_walk::VisitMut;

use crate::SqlError;
use crate::base::result::WireType;
use crate::names::plpgsql_variables::FIELDS;
use crate::names::row_expansion::is_spread;
use crate::session::procedural::values::to_array;
use crate::syntax::ast::call;
use crate::syntax::bound_parameters::{keep_types, literal, parameter_number, replace};
use crate::syntax::casts::{cast_to, integer};
use crate::syntax::column_names::name_columns;

/// The statement with these values for `$1` and so on. 42P02 for one that is not there.
pub(crate) fn with_values(mut statement: Statement, values: &[Value]) -> Result<Statement, SqlError> {
    let mut fields = Fields { values };
    let _: ControlFlow<()> = statement.visit(&mut fields);
    if values.is_empty() {
        return Ok(statement);
    }
    name_columns(&mut statement);
    keep_types(&mut statement);
    let literals = values.iter().map(expression).collect::<Result<Vec<_>, _>>()?;
    replace(&mut statement, |number| match literals.get(number.wrapping_sub(1)) {
        Some(literal) => literal.clone(),
        None => Expr::Value(Literal::Placeholder(format!("${number}")).into()),
    });
    Ok(statement)
}

/// A value as an expression of its type.
pub(crate) fn expression(value: &Value) -> Result<Expr, SqlError> {
    let null = || Expr::Value(Literal::Null.into());
    Ok(match (&value.datum, value.ty) {
        (Datum::Row(row), ty) => row_expression(row, ty)?,
        (Datum::Null, SqlType::Composite(id)) if !id.is_defined() => null(),
        (Datum::Null, ty) => cast_to(null(), ty),
        (Datum::Int(number), SqlType::Int4) => integer(&number.to_string()),
        (Datum::Int(number), ty) => cast_to(integer(&number.to_string()), ty),
        (Datum::Text(text), SqlType::Text) => Expr::Value(Literal::SingleQuotedString(text.to_string()).into()),
        _ => literal(&to_array(value)?, WireType::of(value.ty))?,
    })
}

fn row_expression(row: &Row, ty: SqlType) -> Result<Expr, SqlError> {
    let text = |text: &str| Expr::Value(Literal::SingleQuotedString(text.to_string()).into());
    let mut arguments = vec![text(&ty.name()), Expr::Value(Literal::Boolean(true).into())];
    for (name, value) in &row.fields {
        arguments.extend([text(name), expression(value)?]);
    }
    Ok(call(TYPED_ROW, arguments))
}

/// Writes `r.*` out: a list of what the row has.
struct Fields<'a> {
    values: &'a [Value],
}

impl Fields<'_> {
    /// The fields that an expression stands for, with their names, as parameters that have been filled in.
    fn of(&self, expr: &Expr) -> Option<Vec<(String, Expr)>> {
        let parameter = match expr {
            Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) if name.0.last()?.as_ident()?.value == FIELDS => {
                let [FunctionArg::Unnamed(FunctionArgExpr::Expr(parameter))] = list.args.as_slice() else { return None };
                parameter
            }
            // `(r).*`
            Expr::CompoundFieldAccess { root, access_chain } if is_spread(expr) && access_chain.len() == 1 => match root.as_ref() {
                Expr::Nested(parameter) if self.is_row(parameter) => parameter.as_ref(),
                _ => return None,
            },
            _ => return None,
        };
        let value = self.value(parameter)?;
        let Datum::Row(row) = &value.datum else { return Some(vec![]) };
        row.fields.iter().map(|(name, value)| Some((name.to_string(), expression(value).ok()?))).collect()
    }

    fn value(&self, expr: &Expr) -> Option<&Value> {
        self.values.get(parameter_number(expr)?.checked_sub(1)?)
    }

    fn is_row(&self, expr: &Expr) -> bool {
        self.value(expr).is_some_and(|value| matches!(value.datum, Datum::Row(_)))
    }

    /// `ORDER BY k`: the number that a variable has is no place among the results.
    fn as_value(&self, key: &mut Expr) {
        if self.value(key).is_some_and(|value| value.ty == SqlType::Int4) {
            *key = cast_to(key.clone(), SqlType::Int8);
        }
    }

    fn spread(&self, list: &mut Vec<Expr>) {
        for expr in std::mem::take(list) {
            match self.of(&expr) {
                Some(fields) => list.extend(fields.into_iter().map(|(_, value)| value)),
                None => list.push(expr),
            }
        }
    }
}

impl VisitorMut for Fields<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind) {
            keys.iter_mut().for_each(|key| self.as_value(&mut key.expr));
        }
        if let SetExpr::Values(values) = query.body.as_mut() {
            values.rows.iter_mut().for_each(|row| self.spread(&mut row.content));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            keys.iter_mut().for_each(|key| self.as_value(key));
        }
        if let Some(Distinct::On(keys)) = &mut select.distinct {
            keys.iter_mut().for_each(|key| self.as_value(key));
        }
        for item in std::mem::take(&mut select.projection) {
            let fields = if let SelectItem::UnnamedExpr(expr) = &item { self.of(expr) } else { None };
            match fields {
                Some(fields) => {
                    let named = |(name, expr)| SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', name) };
                    select.projection.extend(fields.into_iter().map(named));
                }
                None => select.projection.push(item),
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            // A row is NULL when all of it is.
            Expr::IsNull(row) | Expr::IsNotNull(row) => {
                if let Some(Value { datum: Datum::Row(fields), .. }) = self.value(row) {
                    let parts = fields.fields.iter().filter_map(|(_, value)| expression(value).ok());
                    **row = Expr::Tuple(parts.collect());
                }
            }
            Expr::Tuple(list) => self.spread(list),
            Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) => {
                let is_row = crate::syntax::ast::is_row(name);
                let mut arguments = vec![];
                for argument in std::mem::take(&mut list.args) {
                    let fields = match &argument {
                        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => self.of(expr),
                        _ => None,
                    };
                    match (fields, &argument) {
                        (Some(fields), _) if is_row => {
                            let unnamed = |(_, value)| FunctionArg::Unnamed(FunctionArgExpr::Expr(value));
                            arguments.extend(fields.into_iter().map(unnamed));
                        }
                        // To any other function it is one row.
                        (Some(_), FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(fields)))) => {
                            let FunctionArguments::List(inner) = &fields.args else { continue };
                            arguments.extend(inner.args.clone());
                        }
                        _ => arguments.push(argument),
                    }
                }
                list.args = arguments;
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
