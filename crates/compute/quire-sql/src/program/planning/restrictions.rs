//! Turns conditions into restrictions on a table's keys, in the forms that an index can search for.

use std::borrow::Cow;

use quire_binder::Type;
use quire_binder::tree::{Choice, Constant, Expr, ExprKind, Id, Quantifier, Test};

use super::Planner;
use crate::program::conditions::{are_alike, bare, comparison, comparison_name, converted, has_column, is_text};

/// The length of a date whose year has four digits. Later dates may lie beyond all timestamps.
const NEAR_DATE_BYTES: usize = 10;

pub(super) struct Restriction<'c> {
    /// The expression over a table's columns that a query condition restricts, such as `a` in `a < 5`. It may match an index key.
    pub(super) key: &'c Expr,
    pub(super) test: KeyTest<'c>,
    /// The position of the query condition from which a restriction on an index key was derived.
    pub(super) condition: usize,
    /// Whether a restriction on an index key is equivalent to the condition that it was derived from, so that the condition need not be
    /// rechecked.
    pub(super) is_exact: bool,
}

/// A test of an index key against values that do not depend on the table's columns.
pub(super) enum KeyTest<'c> {
    Equal(Cow<'c, Expr>),
    Null,
    /// The index key must be an element of the array.
    Among(&'c Expr),
    /// A lower or upper bound for an index search: one pair of key and value, or several for a row comparison.
    Bound {
        pairs: Vec<(&'c Expr, Cow<'c, Expr>)>,
        is_upper: bool,
        is_inclusive: bool,
    },
    /// A test of an index key by an operator other than a comparison, such as LIKE or containment.
    Other {
        operator: &'static str,
        is_key_left: bool,
        value: &'c Expr,
    },
}

type IsOwn<'f> = &'f dyn Fn(Id) -> bool;

impl Planner<'_> {
    pub(super) fn restrictions<'c>(&self, conditions: &'c [Expr], is_own: IsOwn<'_>) -> Vec<Restriction<'c>> {
        let of = |(place, condition): (usize, &'c Expr)| {
            let (key, test) = self.key_test(condition, is_own).filter(|_| !self.varies(condition))?;
            let is_exact =
                !matches!(condition.kind, ExprKind::RowComparison(_) | ExprKind::Or(_)) && !matches!(test, KeyTest::Other { .. });
            Some(Restriction { key, test, condition: place, is_exact })
        };
        conditions.iter().enumerate().filter_map(of).collect()
    }

    fn key_test<'c>(&self, condition: &'c Expr, is_own: IsOwn<'_>) -> Option<(&'c Expr, KeyTest<'c>)> {
        let truth = |key: &'c Expr, truth| (bare(key, self.catalog), KeyTest::Equal(Cow::Owned(Expr::boolean(truth))));
        match &condition.kind {
            ExprKind::Column(_) => Some(truth(condition, true)),
            ExprKind::Is(key, Test::True) => Some(truth(key, true)),
            ExprKind::Is(key, Test::False) | ExprKind::Not(key) => Some(truth(key, false)),
            ExprKind::Is(key, Test::Null) if !key.ty.base(self.catalog).is_row(self.catalog) => {
                Some((bare(key, self.catalog), KeyTest::Null))
            }
            ExprKind::Operator(..) if let Some((name, operands)) = comparison(condition) => self.compared(name, operands, is_own),
            ExprKind::Operator(operator, operands) if let [left, right] = &operands[..] => {
                let (key, value, is_key_left) = self.sides([left, right], is_own)?;
                Some((bare(key, self.catalog), KeyTest::Other { operator: operator.name, is_key_left, value }))
            }
            ExprKind::Quantified(operator, Quantifier::Any, pair) if comparison_name(operator) == Some("=") => {
                let (key, value, is_key_left) = self.sides([&pair[0], &pair[1]], is_own)?;
                let test = if is_key_left { KeyTest::Among(value) } else { KeyTest::Other { operator: "= ANY", is_key_left, value } };
                let is_searchable = are_alike(pair[0].ty, pair[1].ty.element(self.catalog)?) && !pair[0].ty.is_row(self.catalog);
                is_searchable.then(|| (bare(key, self.catalog), test))
            }
            ExprKind::RowComparison(pairs) => {
                let mut bounds =
                    pairs.iter().map_while(|(operator, [left, right])| self.compared(comparison_name(operator)?, [left, right], is_own));
                let (key, KeyTest::Bound { mut pairs, is_upper, .. }) = bounds.next()? else { return None };
                while let Some((_, KeyTest::Bound { pairs: next, is_upper: side, .. })) = bounds.next()
                    && side == is_upper
                {
                    pairs.extend(next);
                }
                Some((key, KeyTest::Bound { pairs, is_upper, is_inclusive: true }))
            }
            ExprKind::Or(arms) => self.keyset_bound(arms, is_own),
            _ => None,
        }
    }

    /// Returns the operand that reads the table, the operand that does not, and whether the former is on the left.
    fn sides<'c>(&self, [left, right]: [&'c Expr; 2], is_own: IsOwn<'_>) -> Option<(&'c Expr, &'c Expr, bool)> {
        match (self.reads_any(left, is_own), self.reads_any(right, is_own)) {
            (true, false) => Some((left, right, true)),
            (false, true) => Some((right, left, false)),
            _ => None,
        }
    }

    fn compared<'c>(&self, operator: &str, operands: [&'c Expr; 2], is_own: IsOwn<'_>) -> Option<(&'c Expr, KeyTest<'c>)> {
        let (key, value, is_key_left) = self.sides(operands, is_own).filter(|_| operator != "<>")?;
        let (value, key) = (self.as_key_value(value, key.ty)?, bare(key, self.catalog));
        let (is_upper, is_inclusive) = (operator.starts_with('<') == is_key_left, operator.ends_with('='));
        Some((
            key,
            if operator == "=" { KeyTest::Equal(value) } else { KeyTest::Bound { pairs: vec![(key, value)], is_upper, is_inclusive } },
        ))
    }

    /// Converts a value to the type of the key that it is compared with. Returns `None` if the comparison does not follow the key type's
    /// rules.
    fn as_key_value<'c>(&self, value: &'c Expr, key: Type) -> Option<Cow<'c, Expr>> {
        let is_convertible = match (value.ty.plain(), key.plain()) {
            _ if are_alike(value.ty, key) => return (!key.is_row(self.catalog)).then_some(Cow::Borrowed(value)),
            (Type::NAME, _) => is_text(key),
            (Type::TIMESTAMP, Type::TIMESTAMPTZ) => true,
            (Type::TIMESTAMPTZ, Type::TIMESTAMP) => &*self.context.in_force().planning.time_zone == "UTC",
            (Type::DATE, Type::TIMESTAMP | Type::TIMESTAMPTZ) => {
                !has_column(value) && !matches!(value.as_constant(), Some(Constant::Text(date)) if date.len() > NEAR_DATE_BYTES)
            }
            _ => false,
        };
        is_convertible.then(|| Cow::Owned(converted(value.clone(), key.plain())))
    }

    /// Derives the bound `a >= x` from `a > x OR a = x AND …`, the form in which clients without row comparisons write keyset pagination.
    fn keyset_bound<'c>(&self, arms: &'c [Expr], is_own: IsOwn<'_>) -> Option<(&'c Expr, KeyTest<'c>)> {
        let test = |condition: &'c Expr| comparison(condition).and_then(|(name, operands)| self.compared(name, operands, is_own));
        let (place, (key, bound)) = arms.iter().enumerate().find_map(|(place, arm)| Some((place, test(arm)?)))?;
        let KeyTest::Bound { pairs, is_upper, .. } = bound else { return None };
        let mut values = vec![pairs[0].1.clone().into_owned()];
        for (_, arm) in arms.iter().enumerate().filter(|(other, _)| *other != place) {
            let ExprKind::And(parts) = &arm.kind else { return None };
            values.push(parts.iter().find_map(|part| match test(part)? {
                (other, KeyTest::Equal(value)) if other == key && value.ty == values[0].ty => Some(value.into_owned()),
                _ => None,
            })?);
        }
        // A driver sends the same value as several parameters.
        let (ty, choice) = (values[0].ty, if is_upper { Choice::Greatest } else { Choice::Least });
        let value = Expr::new(ExprKind::Choice(choice, values), ty);
        Some((key, KeyTest::Bound { pairs: vec![(key, Cow::Owned(value))], is_upper, is_inclusive: true }))
    }
}

/// Whether an expression of the statement matches an index key. Lossless casts must have been stripped from both.
pub(super) fn is_key(expr: &Expr, key: &Expr) -> bool {
    match (expr.as_column(), key.as_column()) {
        (None, None) => expr.matches_key(key),
        (one, other) => one == other,
    }
}
