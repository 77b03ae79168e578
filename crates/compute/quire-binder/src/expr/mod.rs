//! Scalar expressions.

mod arrays;
mod clauses;
mod column_names;
mod comparisons;
mod conditionals;
mod json_paths;
mod keyword_calls;
mod literals;
mod parts;
mod positions;
mod rows;
mod sql_json;
mod subqueries;

use std::fmt::Display;

pub(crate) use positions::start;
use quire_error::sqlstate;
use quire_syntax::identifiers::without_parentheses;
use sqlparser::ast::{self, BinaryOperator, UnaryOperator};

use crate::leniency::Chains;
use crate::tree::{Expr, ExprKind, Quantifier, Test};
use crate::{Binder, Clause, Result, SqlError, Type};

/// The maximum number of expression nodes that a statement may copy, about 100 MB. BETWEEN, IN and `(row).*` copy an operand, so nesting
/// them grows the tree exponentially.
const COPIED_NODES_MAX: usize = 1 << 20;
/// The number of nodes in each copy of an operand that do not count towards the limit on copies, so that a long list may repeat a small
/// operand.
const FREE_NODES: usize = 32;

/// The counters and flags that the binder keeps while it binds the expressions of one statement.
#[derive(Default)]
pub(crate) struct State {
    /// Whether the statement calls a set-returning function. Most do not, and need no search for such calls.
    has_set_call: bool,
    copied_nodes: usize,
    /// The current nesting depth of argument defaults that are being bound.
    pub(crate) default_depth: usize,
    /// Whether the binder is trying one of older releases' implicit conversions on a definition from the catalog. The attempt must pass
    /// without further rules that PostgreSQL lacks.
    pub(crate) is_trying_legacy_conversion: bool,
    /// The number of times that a clause has been bound again under a rule of [`crate::leniency`], which accepts SQL that PostgreSQL
    /// rejects.
    pub(crate) rebindings: usize,
    pub(crate) chains: Chains,
}

pub(crate) fn words(name: &ast::ObjectName) -> Vec<ast::Ident> {
    name.0.iter().filter_map(|part| part.as_ident().cloned()).collect()
}

/// Whether an expression is the keyword DEFAULT.
pub(crate) fn is_default(written: &ast::Expr) -> bool {
    matches!(without_parentheses(written), ast::Expr::Identifier(word) if is_keyword(word, "default"))
}

fn is_keyword(word: &ast::Ident, keyword: &str) -> bool {
    word.quote_style.is_none() && word.value.eq_ignore_ascii_case(keyword)
}

/// Returns the identifier of a name that has only one part.
fn only_word(name: &ast::ObjectName) -> Option<&ast::Ident> {
    if let [word] = &name.0[..] { word.as_ident() } else { None }
}

pub(crate) fn syntax_error(near: &dyn Display) -> SqlError {
    SqlError::syntax(format!("syntax error at or near \"{near}\""))
}

fn negated_if(is_negated: bool, condition: Expr) -> Expr {
    if is_negated { Expr { at: condition.at, ty: Type::BOOL, kind: ExprKind::Not(Box::new(condition)) } } else { condition }
}

impl Binder<'_> {
    pub fn expr_in(&mut self, written: &ast::Expr, clause: Clause) -> Result<Expr> {
        self.in_clause(clause, |binder| binder.expr(written))
    }

    /// Binds the condition of a construct such as WHERE, and coerces it to `boolean`.
    pub fn condition(&mut self, written: &ast::Expr, clause: Clause, construct: &str) -> Result<Expr> {
        self.in_clause(clause, |binder| binder.truth(written, construct))
    }

    /// Binds an expression in the current clause. A quoted literal, a NULL and a parameter without a type yet get the type `unknown`.
    #[recursive::recursive]
    pub fn expr(&mut self, written: &ast::Expr) -> Result<Expr> {
        quire_kit::cancel::check()?;
        self.or_with_earlier_grouping(&|binder| binder.chain_or_node(written))
    }

    /// Binds an expression by the kind of its outermost node.
    pub(crate) fn node(&mut self, written: &ast::Expr) -> Result<Expr> {
        use ast::Expr as E;
        match written {
            E::Nested(inner) => self.expr(inner),
            E::Identifier(word) => self.word(word),
            E::CompoundIdentifier(name) => self.column_reference(name),
            E::QualifiedWildcard(relation, _) => self.whole_row(&words(relation)),
            E::CompoundFieldAccess { root, access_chain } => self.parts(root, access_chain),
            E::Value(value) => self.literal(value),
            E::TypedString(typed) => self.typed_literal(typed),
            E::Interval(interval) => self.interval_literal(interval),
            E::Cast { kind, expr, data_type, .. } => self.written_cast(kind, expr, data_type),
            E::Collate { expr, collation } => self.expr(expr).and_then(|value| self.collated(value, collation)),
            E::UnaryOp { op: UnaryOperator::Not, expr } => Ok(negated_if(true, self.truth(expr, "NOT")?)),
            E::UnaryOp { op, expr } => self.prefix_operation(written, op, expr),
            E::BinaryOp { op: op @ BinaryOperator::And, .. } => self.connected(written, op, "AND").map(Expr::and),
            E::BinaryOp { op: op @ BinaryOperator::Or, .. } => self.connected(written, op, "OR").map(Expr::or),
            E::BinaryOp { left, op: BinaryOperator::Overlaps, right } => self.overlaps(left, right),
            E::BinaryOp { left, op, right } => self.infix_operation(&self.symbol(op)?, left, right),
            E::IsNull(value) => self.null_test(value, Test::Null),
            E::IsNotNull(value) => self.null_test(value, Test::NotNull),
            E::IsTrue(value) => self.truth_test(value, Test::True, "IS TRUE"),
            E::IsNotTrue(value) => self.truth_test(value, Test::NotTrue, "IS NOT TRUE"),
            E::IsFalse(value) => self.truth_test(value, Test::False, "IS FALSE"),
            E::IsNotFalse(value) => self.truth_test(value, Test::NotFalse, "IS NOT FALSE"),
            E::IsUnknown(value) => self.truth_test(value, Test::Unknown, "IS UNKNOWN"),
            E::IsNotUnknown(value) => self.truth_test(value, Test::NotUnknown, "IS NOT UNKNOWN"),
            E::IsDistinctFrom(left, right) => self.distinct_from(left, right, false),
            E::IsNotDistinctFrom(left, right) => self.distinct_from(left, right, true),
            E::Between { expr, negated, low, high } => self.between(expr, *negated, low, high),
            E::In { expr, target: ast::InTarget::List(list), negated, global: false } => self.in_list(expr, list, *negated),
            E::In { expr, target: ast::InTarget::Subquery(subquery), negated, global: false } => {
                Ok(negated_if(*negated, self.compared_subquery("=", Some(Quantifier::Any), expr, subquery)?))
            }
            E::AnyOp { left, compare_op, right, .. } => self.any_or_all(&self.symbol(compare_op)?, Quantifier::Any, left, right),
            E::AllOp { left, compare_op, right } => self.any_or_all(&self.symbol(compare_op)?, Quantifier::All, left, right),
            E::Like { negated, any, expr, pattern, escape_char } => {
                self.like(if *negated { "!~~" } else { "~~" }, *any, expr, pattern, escape_char.as_deref())
            }
            E::ILike { negated, any, expr, pattern, escape_char } => {
                self.like(if *negated { "!~~*" } else { "~~*" }, *any, expr, pattern, escape_char.as_deref())
            }
            E::SimilarTo { negated, expr, pattern, escape_char } => {
                self.escaped_match(if *negated { "!~" } else { "~" }, "similar_to_escape", expr, pattern, escape_char.as_deref())
            }
            E::Case { operand, conditions, else_result, .. } => {
                Ok(self.case(operand.as_deref(), conditions, else_result.as_deref())?.at(start(written)))
            }
            E::Array(array) => Ok(self.array(&array.elem, None)?.at(start(written))),
            E::Tuple(items) => self.expr_list(items).and_then(|values| self.row_constructor(values, start(written))),
            E::Exists { subquery, negated } => Ok(negated_if(*negated, self.exists(subquery)?)),
            E::Subquery(query) => self.scalar_subquery(query),
            E::Function(call) if self.is_legacy_row(call) => self.legacy_row(call),
            E::Function(call) => match &call.args {
                ast::FunctionArguments::List(_) => self.marked_call(call)?.map_or_else(|| self.written_call(call), Ok),
                ast::FunctionArguments::Subquery(query) => self.array_subquery(query),
                ast::FunctionArguments::None if let Some(word) = only_word(&call.name) => self.word(word),
                // The parser takes the column `t.user` for a call.
                ast::FunctionArguments::None => self.column_reference(&words(&call.name)),
            },
            other => self.keyword_syntax(other),
        }
    }

    /// Counts `copies` further copies of an expression against the statement's limit, and fails with 54001 beyond it. Call this before
    /// copying.
    pub(crate) fn allow_copies(&mut self, value: &Expr, copies: usize) -> Result<()> {
        let mut nodes: usize = 0;
        value.walk(&mut |_| {
            nodes += 1;
            copies > 0
        });
        self.exprs.copied_nodes += nodes.saturating_sub(FREE_NODES) * copies;
        if self.exprs.copied_nodes > COPIED_NODES_MAX {
            let error = value
                .at
                .error(sqlstate::STATEMENT_TOO_COMPLEX, "statement is too complex: BETWEEN, IN or .* repeats too large an expression");
            return Err(error.with_hint("Select the expression in a subquery."));
        }
        Ok(())
    }

    fn truth(&mut self, written: &ast::Expr, construct: &str) -> Result<Expr> {
        self.or_with_earlier_grouping(&|binder| binder.expr(written).and_then(|value| binder.boolean(value, construct)))
    }

    /// Binds the operands of a chain of AND or of OR without recursion, since a chain can have thousands.
    fn connected(&mut self, chain: &ast::Expr, connective: &BinaryOperator, construct: &str) -> Result<Vec<Expr>> {
        let (mut first, mut others) = (chain, vec![]);
        while let ast::Expr::BinaryOp { left, op, right } = without_parentheses(first)
            && op == connective
        {
            others.push(&**right);
            first = left;
        }
        [first].into_iter().chain(others.into_iter().rev()).map(|condition| self.truth(condition, construct)).collect()
    }

    fn null_test(&mut self, written: &ast::Expr, test: Test) -> Result<Expr> {
        let value = self.expr(written)?;
        // The test says nothing about the type of a parameter.
        let value = if value.as_constant().is_some() { self.resolve_unknown(value)? } else { value };
        Ok(tested(value, test))
    }

    fn truth_test(&mut self, written: &ast::Expr, test: Test, construct: &str) -> Result<Expr> {
        Ok(tested(self.truth(written, construct)?, test))
    }
}

fn tested(value: Expr, test: Test) -> Expr {
    Expr { at: value.at, ty: Type::BOOL, kind: ExprKind::Is(Box::new(value), test) }
}
