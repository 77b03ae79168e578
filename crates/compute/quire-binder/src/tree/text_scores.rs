//! The form to which the binder expands the operator `<@>`, and the condition that leaves out the rows without any word of a query.

use quire_types::TableId;

use super::{Call, Constant, Expr, ExprKind, Function};
use crate::{Type, builtins};

/// The operator that yields the negative BM25 score of a text.
pub const SCORE_OPERATOR: &str = "<@>";
/// The function that computes a score from a text search configuration, a text and the weights of a query's words.
const SCORE_FUNCTION: &str = "quire_bm25_score";
/// The function that computes the weights of a query's words from the statistics of an index.
pub(crate) const WEIGHTS_FUNCTION: &str = "quire_bm25_weights";

/// The parts of an expanded BM25 score.
#[derive(Clone, Copy, Debug)]
pub struct TextScore<'e> {
    /// The text that is scored. It need not be the index's key, nor come from the index's table.
    pub text: &'e Expr,
    /// The call that yields the weights of the query's words.
    pub weights: &'e Expr,
    pub table: TableId,
    /// The position of the index among the table's constraints.
    pub ordinal: u32,
}

impl Expr {
    /// Builds the score of `text` for `query`, by the statistics of a table's index that has the text search configuration `config`.
    pub(crate) fn text_score(text: Expr, query: Expr, table: TableId, ordinal: u32, config: u32) -> Expr {
        let at = text.at;
        let of_index = vec![Expr::integer(table.0.into(), Type::INT8), Expr::integer(ordinal.into(), Type::INT4), query];
        let weights = call(WEIGHTS_FUNCTION, of_index).at(at);
        call(SCORE_FUNCTION, vec![Expr::integer(config.into(), Type::REGCONFIG), text, weights]).at(at)
    }

    /// Returns the parts of the score, if this expression is an expanded `<@>`.
    pub fn as_text_score(&self) -> Option<TextScore<'_>> {
        let [_, text, weights] = arguments_of(self, SCORE_FUNCTION)? else { return None };
        let [table, ordinal, _] = arguments_of(weights, WEIGHTS_FUNCTION)? else { return None };
        Some(TextScore { text, weights, table: TableId(number(table)?), ordinal: number(ordinal)? })
    }

    /// Builds the condition `score < 0`, which holds for the texts that have a word of the query.
    pub(crate) fn text_match(score: Expr) -> Expr {
        let less = builtins::operator("<", &[Type::FLOAT8; 2]).expect("PostgreSQL compares floats");
        Expr { at: score.at, ty: Type::BOOL, kind: ExprKind::Operator(less, vec![score, Expr::text("0", Type::FLOAT8)]) }
    }

    /// Returns the score, if this expression is the condition `score < 0` that the binder adds for an ORDER BY.
    pub fn as_text_match(&self) -> Option<&Expr> {
        let ExprKind::Operator(operator, operands) = &self.kind else { return None };
        let [score, bound] = operands.as_slice() else { return None };
        let is_zero = bound.ty == Type::FLOAT8 && matches!(bound.as_constant(), Some(Constant::Text(digits)) if &**digits == "0");
        (operator.name == "<" && is_zero && score.as_text_score().is_some()).then_some(score)
    }
}

fn call(name: &str, args: Vec<Expr>) -> Expr {
    let signature = builtins::functions_named(name).first().expect("own_functions.tsv has the functions of a score");
    Expr::new(ExprKind::Call(Box::new(Call::new(Function::Builtin(signature), args))), signature.result)
}

/// Returns the arguments, if the expression calls the built-in function with this name.
pub(crate) fn arguments_of<'e>(expr: &'e Expr, name: &str) -> Option<&'e [Expr]> {
    let ExprKind::Call(call) = &expr.kind else { return None };
    matches!(&call.function, Function::Builtin(signature) if signature.name == name).then_some(call.args.as_slice())
}

fn number(expr: &Expr) -> Option<u32> {
    let Constant::Integer(value) = expr.as_constant()? else { return None };
    u32::try_from(*value).ok()
}
