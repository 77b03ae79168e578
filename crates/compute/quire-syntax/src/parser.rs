//! Runs sqlparser over tokens, within the limits on its depth and its work.
//!
//! After `FROM (` and `IN (`, sqlparser tries a query first, and then reads the same tokens as a join or a list. A subquery within several
//! such places would be read once for each combination of them. It is therefore parsed apart, and a placeholder stands for it meanwhile.

use std::ops::ControlFlow;

use sqlparser::ast::{Expr, Query, SelectItem, Value, VisitorMut};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::depth_limit::PARSER_LEVELS;
use crate::dialect::PgDialect;
use crate::precedence::OperatorRule;
use crate::walk::VisitMut;
use crate::words::{at, is, is_word, keyword, word};
use crate::work_limit;

/// The most times that sqlparser may have to read a subquery where it stands.
const READINGS_MAX: usize = 4;
/// The start of the parameter's name in `SELECT name`, the placeholder of a subquery. Its number follows. No text has such a parameter.
const PLACEHOLDER: &str = "subquery ";

type Result<T> = std::result::Result<T, ParserError>;
/// The function that parses a part of the grammar.
type Part<'p, T> = &'p mut dyn FnMut(&mut Parser<'_>) -> Result<T>;

/// Parses a part of the grammar in which no query is expected, such as a type.
pub(crate) fn parse_part<T>(tokens: Vec<TokenWithSpan>, rule: OperatorRule, part: Part<'_, T>) -> Result<T> {
    let has_joins = tokens.iter().filter(|token| keyword(Some(token)) == Keyword::JOIN).count() > 1;
    let for_nested_joins = has_joins.then(|| tokens.clone());
    let mut run = |tokens: Vec<TokenWithSpan>, joins_from_left: bool| {
        let dialect = PgDialect { rule, joins_from_left };
        let mut parser = Parser::new(&dialect).with_recursion_limit(PARSER_LEVELS).with_tokens_with_locations(tokens);
        work_limit::limited(&mut parser, &mut *part)
    };
    match (run(tokens, true), for_nested_joins) {
        (Err(error), Some(tokens)) => run(tokens, false).map_err(|_| error),
        (parsed, _) => parsed,
    }
}

/// Parses a part of the grammar, and fails unless it takes all tokens.
pub(crate) fn to_the_end<T>(parser: &mut Parser<'_>, part: impl FnOnce(&mut Parser<'_>) -> Result<T>) -> Result<T> {
    let parsed = part(parser)?;
    parser.expect_token(&Token::EOF).map(|_| parsed)
}

/// A parenthesis that is open while the tokens are searched for deep subqueries.
struct Parenthesis {
    /// The index of the first token after the parenthesis.
    start: usize,
    /// The most times that sqlparser reads the tokens within.
    readings: usize,
    /// Whether the tokens within are known to be a query.
    is_query: bool,
    /// Whether the tokens within are a subquery that is parsed apart.
    is_apart: bool,
}

impl Parenthesis {
    /// Notes that the tokens within are a query. `before` are the tokens before the parenthesis.
    fn holds_query(&mut self, before: &[TokenWithSpan]) {
        self.is_query = true;
        // Clauses follow the query of JSON_ARRAY within its parentheses.
        if is_word(before.last(), "json_array") {
            return;
        }
        let readings = self.readings * (2 + before.iter().rev().take_while(|token| token.token == Token::LParen).count());
        self.is_apart = readings > READINGS_MAX;
        self.readings = if self.is_apart { 1 } else { readings };
    }
}

/// Parses statements or an expression, which may contain queries.
pub(crate) fn parse_tree<T: VisitMut>(tokens: Vec<TokenWithSpan>, rule: OperatorRule, part: Part<'_, T>) -> Result<T> {
    if !(1..tokens.len()).any(|at| shows_subquery(&tokens[..at], &tokens[at], tokens.get(at + 1))) {
        return parse_part(tokens, rule, part);
    }
    work_limit::as_one_text(|| {
        let mut subqueries = vec![];
        let tokens = without_deep_subqueries(tokens, rule, &mut subqueries)?;
        with_subqueries(tokens, rule, &mut subqueries, part)
    })
}

/// Whether a token shows that the parentheses around it hold a query: it is their first word, or begins a further part of a set operation.
fn shows_subquery(before: &[TokenWithSpan], token: &TokenWithSpan, next: Option<&TokenWithSpan>) -> bool {
    use Keyword as K;
    let begins_part = || matches!(keyword(before.last()), K::UNION | K::INTERSECT | K::EXCEPT | K::ALL | K::DISTINCT);
    match keyword(Some(token)) {
        K::WITH => is(before.last(), &Token::LParen),
        K::SELECT => is(before.last(), &Token::LParen) || begins_part(),
        K::VALUES => is(next, &Token::LParen) && (is(before.last(), &Token::LParen) || begins_part()),
        _ => false,
    }
}

/// Parses the deep subqueries into `subqueries`, and returns the tokens with a placeholder for each.
fn without_deep_subqueries(
    tokens: Vec<TokenWithSpan>,
    rule: OperatorRule,
    subqueries: &mut Vec<Option<Box<Query>>>,
) -> Result<Vec<TokenWithSpan>> {
    let mut query = |parser: &mut Parser<'_>| -> Result<Box<Query>> {
        let query = parser.parse_query()?;
        parser.expect_token(&Token::RParen).map(|_| query)
    };
    let mut kept: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let mut open: Vec<Parenthesis> = vec![];
    let mut rest = tokens.into_iter().peekable();
    while let Some(token) = rest.next() {
        if token.token == Token::LParen {
            let readings = open.last().map_or(1, |around| around.readings);
            open.push(Parenthesis { start: kept.len() + 1, readings, is_query: false, is_apart: false });
        } else if let Some(around) = open.last_mut()
            && !around.is_query
            && shows_subquery(&kept, &token, rest.peek())
        {
            let before = &kept[..around.start - 1];
            around.holds_query(before);
        } else if token.token == Token::RParen
            && let Some(Parenthesis { start, is_apart: true, .. }) = open.pop()
        {
            let mut within = kept.split_off(start);
            let span = within[0].span;
            within.push(token.clone());
            let parsed = with_subqueries(within, rule, subqueries, &mut query)?;
            kept.extend([word(span, "SELECT"), at(span, Token::Placeholder(format!("{PLACEHOLDER}{}", subqueries.len())))]);
            subqueries.push(Some(parsed));
        }
        kept.push(token);
    }
    // A subquery that is not closed has the syntax error.
    if let Some(unclosed) = open.iter().rfind(|parenthesis| parenthesis.is_apart) {
        parse_part(kept[unclosed.start..].to_vec(), rule, &mut query)?;
    }
    Ok(kept)
}

/// Parses tokens, and replaces their placeholders with the subqueries.
fn with_subqueries<T: VisitMut>(
    tokens: Vec<TokenWithSpan>,
    rule: OperatorRule,
    subqueries: &mut [Option<Box<Query>>],
    part: Part<'_, T>,
) -> Result<T> {
    if subqueries.is_empty() {
        return parse_part(tokens, rule, part);
    }
    let is_repeated = tokens.iter().any(|token| keyword(Some(token)) == Keyword::SYMMETRIC);
    let mut filler = PlaceholderFiller { subqueries, is_repeated };
    parse_part(tokens, rule, &mut |parser| {
        let mut tree = part(parser)?;
        let _: ControlFlow<()> = tree.visit(&mut filler);
        Ok(tree)
    })
}

struct PlaceholderFiller<'s> {
    subqueries: &'s mut [Option<Box<Query>>],
    /// Whether a placeholder may stand in the tree more than once, since BETWEEN SYMMETRIC repeats its operands.
    is_repeated: bool,
}

impl VisitorMut for PlaceholderFiller<'_> {
    type Break = ();

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let Some(number) = placeholder_number(query) {
            let subquery = &mut self.subqueries[number];
            let subquery = if self.is_repeated { subquery.as_deref().map(work_limit::copy) } else { subquery.take() };
            *query = *subquery.expect("a subquery has one placeholder");
        }
        ControlFlow::Continue(())
    }
}

fn placeholder_number(query: &Query) -> Option<usize> {
    let [SelectItem::UnnamedExpr(Expr::Value(item))] = query.body.as_select()?.projection.as_slice() else { return None };
    let Value::Placeholder(name) = &item.value else { return None };
    name.strip_prefix(PLACEHOLDER)?.parse().ok()
}

#[cfg(test)]
mod tests;
