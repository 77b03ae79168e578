//! Binds `l ASOF JOIN r MATCH_CONDITION (l.t >= r.t) ON l.k = r.k`, which gives each left row its closest partner.

use std::collections::HashSet;
use std::slice::from_ref;

use quire_error::sqlstate;
use sqlparser::ast::{self, JoinConstraint};

use super::joins::Sides;
use crate::scope::VisibleItems;
use crate::tree::{Expr, ExprKind, Id, Join, column_ids};
use crate::{Binder, Clause, Result};

/// The columns of the two sides of a join.
struct SideColumns {
    left: HashSet<Id>,
    right: HashSet<Id>,
}

impl Binder<'_> {
    /// Sets the condition of an ASOF join, in the form that [`crate::tree::AsOfConditions`] reads.
    pub(super) fn constrain_as_of_join(
        &mut self,
        join: &mut Join,
        closeness: &ast::Expr,
        constraint: &JoinConstraint,
        sides: Sides,
    ) -> Result<()> {
        let first = sides[0].start;
        if *constraint != JoinConstraint::None {
            self.constrain_join(join, constraint, sides)?;
        }
        self.scope.level_mut().visible_items = VisibleItems::From(first);
        let closeness = self.condition(closeness, Clause::JoinOn, "MATCH_CONDITION")?;
        self.scope.level_mut().visible_items = VisibleItems::All;

        let columns = SideColumns { left: column_ids(from_ref(&join.left)), right: column_ids(from_ref(&join.right)) };
        let mut conditions = vec![];
        for equality in conjuncts(join.condition.take()) {
            let at = equality.at;
            let Some(equality) = self.comparison_of_sides(equality, &["="], &columns)? else {
                let error =
                    at.error(sqlstate::FEATURE_NOT_SUPPORTED, "the ON clause of an ASOF JOIN takes only equalities of its two sides");
                return Err(error.with_hint("Filter a side in a subquery, or the joined rows in WHERE."));
            };
            conditions.push(equality);
        }
        let at = closeness.at;
        let refusal = || at.error(sqlstate::SYNTAX_ERROR, "MATCH_CONDITION must compare the two sides of its join with >=, >, <= or <");
        conditions.push(self.comparison_of_sides(closeness, &[">=", ">", "<=", "<"], &columns)?.ok_or_else(refusal)?);
        join.condition = Some(Expr::and(conditions));
        Ok(())
    }

    /// Rebuilds a comparison so that its first operand reads the left side, its second the right side, and both have one type. Returns
    /// `None` if the condition is no such comparison by one of the operators `names`.
    fn comparison_of_sides(&mut self, mut condition: Expr, names: &[&str], columns: &SideColumns) -> Result<Option<Expr>> {
        let ExprKind::Operator(operator, operands) = &mut condition.kind else { return Ok(None) };
        let mut name = operator.name;
        if !names.contains(&name) {
            return Ok(None);
        }
        if columns.reads_only_left(&operands[1]) {
            operands.swap(0, 1);
            name = mirrored(name);
        }
        if !columns.reads_only_left(&operands[0]) || !columns.reads_only_right(&operands[1]) {
            return Ok(None);
        }
        let (operands, ty) = self.unify(std::mem::take(operands), "ASOF JOIN")?;
        // The join sorts the rows of both sides by all operands.
        self.require_comparison("<", ty).map_err(|error| condition.at.locate(error))?;
        self.operator(name, operands, condition.at).map(Some)
    }
}

impl SideColumns {
    fn reads_only_left(&self, value: &Expr) -> bool {
        reads(value, &self.left) && !reads(value, &self.right)
    }

    fn reads_only_right(&self, value: &Expr) -> bool {
        reads(value, &self.right) && !reads(value, &self.left)
    }
}

fn reads(value: &Expr, columns: &HashSet<Id>) -> bool {
    value.any(&mut |expr| expr.as_column().is_some_and(|id| columns.contains(&id)))
}

/// Splits a condition at each AND, and leaves out TRUE.
fn conjuncts(condition: Option<Expr>) -> Vec<Expr> {
    let mut found = vec![];
    let mut rest = Vec::from_iter(condition);
    while let Some(mut condition) = rest.pop() {
        if let ExprKind::And(parts) = &mut condition.kind {
            rest.extend(parts.drain(..).rev());
        } else if condition != Expr::boolean(true) {
            found.push(condition);
        }
    }
    found
}

/// Returns the comparison that means the same with its operands swapped.
fn mirrored(name: &'static str) -> &'static str {
    match name {
        ">=" => "<=",
        ">" => "<",
        "<=" => ">=",
        "<" => ">",
        other => other,
    }
}
