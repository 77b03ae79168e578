//! `t TABLESAMPLE BERNOULLI (10) REPEATABLE (1)`: a subquery with a condition that so many of a hundred rows meet.
//!
//! Which rows meet it chance decides, or with REPEATABLE their values.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Ident, TableFactor, TableSample, TableSampleKind, TableSampleMethod, Value, VisitorMut,
};
use quire_functions::functions::IN_SAMPLE;
use quire_types::SqlType;
use quire_walk::VisitMut;

use crate::SqlError;
use crate::syntax::ast::{call, number};
use crate::syntax::casts::cast_to;
use crate::syntax::identifiers::split;
use crate::syntax::queries;

/// Writes samples as subqueries.
pub(crate) fn write_out(tree: &mut impl VisitMut) -> Result<(), SqlError> {
    match tree.visit(&mut Samples) {
        ControlFlow::Break(error) => Err(*error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

struct Samples;

impl VisitorMut for Samples {
    type Break = Box<SqlError>;

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Box<SqlError>> {
        match sampled(factor) {
            Ok(Some(subquery)) => *factor = subquery,
            Ok(None) => {}
            Err(error) => return ControlFlow::Break(Box::new(error)),
        }
        ControlFlow::Continue(())
    }
}

fn sampled(factor: &mut TableFactor) -> Result<Option<TableFactor>, SqlError> {
    let TableFactor::Table { name, alias, sample, .. } = factor else { return Ok(None) };
    let Some(sample) = sample.take() else { return Ok(None) };
    let (TableSampleKind::BeforeTableAlias(sample) | TableSampleKind::AfterTableAlias(sample)) = sample;
    let called = match alias {
        Some(alias) => alias.name.clone(),
        None => Ident::with_quote('"', split(name)?.1),
    };
    let condition = condition(*sample, &called)?;
    let from = datafusion::sql::sqlparser::ast::TableWithJoins { relation: factor.clone(), joins: vec![] };
    let query = queries::select(vec![queries::all_columns()], vec![from], Some(condition));
    Ok(Some(queries::derived(query, called, vec![]).relation))
}

fn condition(sample: TableSample, relation: &Ident) -> Result<Expr, SqlError> {
    let TableSample { name: Some(TableSampleMethod::Bernoulli | TableSampleMethod::System), quantity: Some(quantity), seed, .. } = sample
    else {
        return Err(SqlError::syntax("TABLESAMPLE is followed by BERNOULLI or SYSTEM, and a percentage in parentheses"));
    };
    const PLACES: i64 = 1 << 32;
    let text = |expr: Expr| cast_to(expr, SqlType::Text);
    let binary = |left: Expr, op: BinaryOperator, right: Expr| Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) };
    let place = match seed {
        Some(seed) if seed.value.value == Value::Null => {
            return Err(SqlError::new("2202G", "TABLESAMPLE REPEATABLE parameter cannot be null"));
        }
        Some(seed) => {
            let row = binary(text(Expr::Value(seed.value)), BinaryOperator::StringConcat, text(Expr::Identifier(relation.clone())));
            binary(call("hashtextextended", vec![row, number(0)]), BinaryOperator::BitwiseAnd, number(PLACES - 1))
        }
        None => cast_to(binary(call("random", vec![]), BinaryOperator::Multiply, number(PLACES)), SqlType::Int8),
    };
    Ok(call(IN_SAMPLE, vec![cast_to(quantity.value, SqlType::Float8), place]))
}
