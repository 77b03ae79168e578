//! Expressions: columns, constants, operators, casts and subqueries.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, Result, ScalarValue, TableReference, not_impl_err, plan_datafusion_err, plan_err};
use datafusion::logical_expr::expr::{Between, Case, GroupingSet, Like, Sort};
use datafusion::logical_expr::{self as logical, Expr, Operator, binary_expr, cast, lit};
use sqlparser::ast::{self, BinaryOperator, UnaryOperator, Value};

use crate::Scope;

impl Scope<'_> {
    pub(crate) fn expr(&self, expr: &ast::Expr) -> Result<Expr> {
        use ast::Expr as Sql;
        let boxed = |expr: &Sql| self.expr(expr).map(Box::new);
        let subquery = |query: &ast::Query| self.query(query).map(Arc::new);
        Ok(match expr {
            Sql::Identifier(name) => self.column(None, &name.value)?,
            Sql::CompoundIdentifier(names) if names.len() == 2 => self.column(Some(&names[0].value), &names[1].value)?,
            Sql::Value(value) => constant(&value.value)?,
            Sql::TypedString(typed) => cast(constant(&typed.value.value)?, data_type(&typed.data_type)?),
            Sql::Cast { expr, data_type: to, .. } => cast(self.expr(expr)?, data_type(to)?),
            Sql::Nested(inner) => self.expr(inner)?,
            Sql::UnaryOp { op: UnaryOperator::Not, expr } => !self.expr(expr)?,
            Sql::UnaryOp { op: UnaryOperator::Minus, expr } => match self.expr(expr)? {
                Expr::Literal(value, _) => lit(value.arithmetic_negate()?),
                other => -other,
            },
            Sql::BinaryOp { left, op, right } => binary_expr(self.expr(left)?, operator(op)?, self.expr(right)?),
            Sql::IsNotDistinctFrom(left, right) => binary_expr(self.expr(left)?, Operator::IsNotDistinctFrom, self.expr(right)?),
            Sql::IsNull(inner) => self.expr(inner)?.is_null(),
            Sql::IsNotNull(inner) => self.expr(inner)?.is_not_null(),
            Sql::Between { expr, negated, low, high } => Expr::Between(Between::new(boxed(expr)?, *negated, boxed(low)?, boxed(high)?)),
            Sql::Like { negated, any: false, expr, pattern, escape_char: None } => {
                Expr::Like(Like::new(*negated, boxed(expr)?, boxed(pattern)?, None, false))
            }
            Sql::In { expr, target: ast::InTarget::List(list), negated, global: false } => {
                self.expr(expr)?.in_list(self.list(list)?, *negated)
            }
            Sql::Case { operand, conditions, else_result, .. } => {
                let branches = conditions.iter().map(|when| Ok((boxed(&when.condition)?, boxed(&when.result)?))).collect::<Result<_>>()?;
                Expr::Case(Case::new(operand.as_deref().map(boxed).transpose()?, branches, else_result.as_deref().map(boxed).transpose()?))
            }
            Sql::Subquery(query) => logical::scalar_subquery(subquery(query)?),
            Sql::Exists { subquery: query, negated: false } => logical::exists(subquery(query)?),
            Sql::Exists { subquery: query, negated: true } => logical::not_exists(subquery(query)?),
            Sql::In { expr, target: ast::InTarget::Subquery(query), negated: false, global: false } => {
                logical::in_subquery(self.expr(expr)?, subquery(query)?)
            }
            Sql::In { expr, target: ast::InTarget::Subquery(query), negated: true, global: false } => {
                logical::not_in_subquery(self.expr(expr)?, subquery(query)?)
            }
            Sql::Rollup(keys) if keys.iter().all(|key| key.len() == 1) => {
                Expr::GroupingSet(GroupingSet::Rollup(self.list(&keys.concat())?))
            }
            Sql::GroupingSets(sets) => {
                Expr::GroupingSet(GroupingSet::GroupingSets(sets.iter().map(|set| self.list(set)).collect::<Result<_>>()?))
            }
            Sql::Function(call) => self.call(call)?,
            _ => return not_impl_err!("{expr}"),
        })
    }

    pub(crate) fn list(&self, exprs: &[ast::Expr]) -> Result<Vec<Expr>> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }

    pub(crate) fn optional(&self, expr: Option<&ast::Expr>) -> Result<Option<Expr>> {
        expr.map(|expr| self.expr(expr)).transpose()
    }

    /// Plans a key of GROUP BY or ORDER BY, where a number is a position in `outputs`.
    pub(crate) fn key(&self, key: &ast::Expr, outputs: &[Expr]) -> Result<Expr> {
        match self.expr(key)? {
            Expr::Literal(ScalarValue::Int64(Some(position)), _) => {
                outputs.get(position as usize - 1).cloned().ok_or_else(|| plan_datafusion_err!("no output {position}"))
            }
            other => Ok(other),
        }
    }

    pub(crate) fn sort_keys(&self, keys: &[ast::OrderByExpr], outputs: &[Expr]) -> Result<Vec<Sort>> {
        let sort = |key: &ast::OrderByExpr| {
            let is_ascending = key.options.sort != Some(ast::OrderBySort::Desc);
            Ok(Sort::new(self.key(&key.expr, outputs)?, is_ascending, key.options.nulls_first.unwrap_or(!is_ascending)))
        };
        keys.iter().map(sort).collect()
    }

    /// Resolves a column in the innermost FROM clause that has it. A column of an enclosing query is an outer reference.
    fn column(&self, table: Option<&str>, name: &str) -> Result<Expr> {
        let table = table.map(TableReference::bare);
        for (depth, schema) in self.schemas.iter().rev().enumerate() {
            if schema.has_column(&Column::new(table.clone(), name)) {
                let (qualifier, field) = schema.qualified_field_with_name(table.as_ref(), name)?;
                let column = Column::new(qualifier.cloned(), name);
                return Ok(if depth == 0 { Expr::Column(column) } else { Expr::OuterReferenceColumn(field.clone(), column) });
            }
        }
        plan_err!("no column {name}")
    }
}

fn constant(value: &Value) -> Result<Expr> {
    match value {
        Value::Null => Ok(lit(ScalarValue::Null)),
        Value::Boolean(value) => Ok(lit(*value)),
        Value::SingleQuotedString(text) => Ok(lit(text.as_str())),
        Value::Number(digits, _) => {
            let data_type = if digits.contains('.') { DataType::Float64 } else { DataType::Int64 };
            ScalarValue::try_from_string(digits.clone(), &data_type).map(lit)
        }
        _ => not_impl_err!("{value}"),
    }
}

fn data_type(data_type: &ast::DataType) -> Result<DataType> {
    use ast::ExactNumberInfo::PrecisionAndScale;
    match data_type {
        ast::DataType::Date => Ok(DataType::Date32),
        ast::DataType::Decimal(PrecisionAndScale(precision, scale)) | ast::DataType::Numeric(PrecisionAndScale(precision, scale)) => {
            Ok(DataType::Decimal128(*precision as u8, *scale as i8))
        }
        _ => not_impl_err!("{data_type}"),
    }
}

fn operator(operator: &BinaryOperator) -> Result<Operator> {
    Ok(match operator {
        BinaryOperator::Plus => Operator::Plus,
        BinaryOperator::Minus => Operator::Minus,
        BinaryOperator::Multiply => Operator::Multiply,
        BinaryOperator::Divide => Operator::Divide,
        BinaryOperator::Modulo => Operator::Modulo,
        BinaryOperator::StringConcat => Operator::StringConcat,
        BinaryOperator::Eq => Operator::Eq,
        BinaryOperator::NotEq => Operator::NotEq,
        BinaryOperator::Lt => Operator::Lt,
        BinaryOperator::LtEq => Operator::LtEq,
        BinaryOperator::Gt => Operator::Gt,
        BinaryOperator::GtEq => Operator::GtEq,
        BinaryOperator::And => Operator::And,
        BinaryOperator::Or => Operator::Or,
        _ => return not_impl_err!("{operator}"),
    })
}
