//! Leaves the rows without any word of the query out of a SELECT that is ordered by a BM25 score.
//!
//! A scan of the index finds only the rows that have a word. With the condition in WHERE, every other plan has the same result.

use quire_syntax::identifiers::without_parentheses;
use sqlparser::ast::{self, SelectItem};

use crate::scope::ValueKind;
use crate::tree::{Expr, SCORE_OPERATOR};
use crate::{Binder, Clause, Result};

impl Binder<'_> {
    /// Returns a SELECT's filter, with `key < 0` added if `key` is a score that WHERE can compute. `key` is the first sort key, ascending,
    /// of a SELECT without GROUP BY or HAVING.
    pub(super) fn with_text_match(
        &mut self,
        filter: Option<Expr>,
        key: &Expr,
        written: &ast::Select,
        order: &[ast::OrderByExpr],
    ) -> Result<Option<Expr>> {
        if key.as_text_score().is_none() || !self.scope.level().aggregates.is_empty() {
            return Ok(filter);
        }
        let reads_window = self.find_value(key, ValueKind::WindowCall, self.scope.depth()).is_some();
        if reads_window || key.is_volatile() || self.set_call_in(key).is_some() {
            return Ok(filter);
        }
        let copy = if key.has_subquery() { self.score_bound_again(key, written, order)? } else { Some(key.clone()) };
        let Some(score) = copy else { return Ok(filter) };
        let mut conditions = filter.map(|filter| filter.conjuncts().to_vec()).unwrap_or_default();
        conditions.push(Expr::text_match(score));
        Ok(Some(Expr::and(conditions)))
    }

    /// Binds a score again from where it was written, in ORDER BY or in the select list. Each copy of a subquery needs its own column ids.
    fn score_bound_again(&mut self, score: &Expr, written: &ast::Select, order: &[ast::OrderByExpr]) -> Result<Option<Expr>> {
        let selected = written.projection.iter().filter_map(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => None,
        });
        for candidate in order.iter().take(1).map(|key| &key.expr).chain(selected) {
            if may_be_score(candidate) {
                let copy = self.expr_in(candidate, Clause::OrderBy)?;
                if copy.is_same(score) {
                    return Ok(Some(copy));
                }
            }
        }
        Ok(None)
    }
}

/// Whether a parsed expression is the operator `<@>`, perhaps below casts, which leave no node if they are to its own type.
fn may_be_score(written: &ast::Expr) -> bool {
    let mut bare = without_parentheses(written);
    while let ast::Expr::Cast { expr, .. } = bare {
        bare = without_parentheses(expr);
    }
    matches!(bare, ast::Expr::BinaryOp { op, .. } if op.to_string().contains(SCORE_OPERATOR))
}
