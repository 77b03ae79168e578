//! Corrects the selectivity of a condition on texts by a sample. Statistics know neither frequent texts nor what a pattern matches.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::expr::{InList, Like, ScalarFunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, TableSource, lit};

use super::predicate::among;
use crate::open_constant::constant;
use crate::{Sample, TableStatistics};

/// The square root of a count of sampled rows has a standard deviation of a half. An estimate stands if it is within three of them.
const TOLERANCE: f64 = 1.5;
/// The deepest nesting of AND, OR and NOT that is tested on a sample.
const DEPTH_MAX: usize = 8;

/// Returns the selectivity that is nearest to `estimate` and agrees with a sample of the table, if the predicate can be tested on one.
pub(super) fn corrected(tables: &dyn TableStatistics, table: &dyn TableSource, schema: &DFSchema, predicate: &Expr, estimate: f64) -> f64 {
    let mut found = TextCondition { schema, column: None, has_pattern: false };
    let Some((condition, column)) = found.copy(predicate, DEPTH_MAX).zip(found.column) else { return estimate };
    let Some(Sample { rows, passed }) = tables.sample(table, column, &condition) else { return estimate };
    let share_at = |distance: f64| ((passed as f64).sqrt() + distance).max(0.0).powi(2) / rows.max(1) as f64;
    let raised = estimate.max(share_at(-TOLERANCE));
    // The rows of one value may lie together, in row groups that the sample has missed.
    if found.has_pattern { raised.min(share_at(TOLERANCE)) } else { raised }
}

/// What is known of a predicate that compares one text column with constants.
struct TextCondition<'a> {
    schema: &'a DFSchema,
    column: Option<usize>,
    has_pattern: bool,
}

impl TextCondition<'_> {
    /// Returns the predicate with literals for its constants and an unqualified column, or `None` if it does anything else.
    fn copy(&mut self, predicate: &Expr, depth: usize) -> Option<Expr> {
        let depth = depth.checked_sub(1)?;
        let literal = |expr: &Expr| Some(lit(constant(expr)?.cast_to(&DataType::Utf8View).ok()?));
        Some(match predicate {
            Expr::Not(inner) => !self.copy(inner, depth)?,
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => self.copy(left, depth)?.and(self.copy(right, depth)?),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => self.copy(left, depth)?.or(self.copy(right, depth)?),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => self.text_column(left)?.eq(literal(right)?),
            Expr::InList(InList { expr, list, negated }) => {
                self.text_column(expr)?.in_list(list.iter().map(literal).collect::<Option<_>>()?, *negated)
            }
            Expr::ScalarFunction(call) => {
                let args = vec![self.text_column(among(call)?.0)?, call.args.last()?.clone()];
                Expr::ScalarFunction(ScalarFunction::new_udf(call.func.clone(), args))
            }
            Expr::Like(like) => {
                self.has_pattern = true;
                Expr::Like(Like { expr: Box::new(self.text_column(&like.expr)?), pattern: Box::new(literal(&like.pattern)?), ..*like })
            }
            _ => return None,
        })
    }

    fn text_column(&mut self, expr: &Expr) -> Option<Expr> {
        let column = expr.try_as_col()?;
        let index = self.schema.maybe_index_of_column(column)?;
        let is_only_one = *self.column.get_or_insert(index) == index;
        let is_text = *self.schema.field(index).data_type() == DataType::Utf8View;
        (is_only_one && is_text).then(|| Expr::Column(Column::new_unqualified(&column.name)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::datatypes::{Field, Schema};
    use datafusion::common::Statistics;
    use datafusion::logical_expr::{LogicalTableSource, col};

    use super::*;

    /// A table in which so many of 10,000 sampled rows pass any condition.
    #[derive(Debug)]
    struct Passing(usize);

    impl TableStatistics for Passing {
        fn of(&self, _: &dyn TableSource) -> Option<Arc<Statistics>> {
            None
        }

        fn sample(&self, _: &dyn TableSource, _: usize, _: &Expr) -> Option<Sample> {
            Some(Sample { rows: 10_000, passed: self.0 })
        }
    }

    /// Returns the number of rows in 10,000 to which an estimate of 100 is corrected.
    fn rows(predicate: Expr, passed: usize) -> f64 {
        let fields = [("a", DataType::Utf8View), ("b", DataType::Utf8View), ("n", DataType::Int32)];
        let schema = Arc::new(Schema::new(fields.map(|(name, ty)| Field::new(name, ty, true)).to_vec()));
        let names = DFSchema::try_from(schema.clone()).unwrap();
        (10_000.0 * corrected(&Passing(passed), &LogicalTableSource::new(schema), &names, &predicate, 0.01)).round()
    }

    #[test]
    fn only_a_contradicting_sample_changes_an_estimate() {
        let equal = || col("a").eq(lit("x"));
        let like = || col("a").like(lit("%x%"));
        assert_eq!([0, 120, 900].map(|passed| rows(equal(), passed)), [100.0, 100.0, 812.0]);
        assert_eq!([0, 80, 900].map(|passed| rows(like().or(equal()), passed)), [2.0, 100.0, 812.0]);
        for untested in [col("n").eq(lit(1)), col("a").eq(col("b")), like().or(col("b").eq(lit("x")))] {
            assert_eq!(rows(untested, 900), 100.0);
        }
    }
}
