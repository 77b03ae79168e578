//! Limits how deeply a statement may be nested.
//!
//! Trees are walked, cloned and dropped recursively, and a stack overflow ends the whole process. Depth needs no parentheses: `1 + 1 + 1`
//! is a sum within a sum, and the branches of a UNION and the tables of a FROM list nest in the same way. The depth is therefore estimated
//! from the tokens, before a tree exists.

use quire_error::{SqlError, sqlstate};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::too_deep;

/// The stack size of a thread that plans statements.
pub const STACK_BYTES: usize = 64 << 20;
/// The estimated stack bytes that one statement may use. The rest of the stack is left for frames that the estimate does not count.
const NEEDED_MAX: usize = 48 << 20;

/// The stack bytes that one level of parentheses in a statement needs. The stack estimates are rounded up from the memory that statements
/// with some hundred levels touched. Among operators, a cast needs the most.
const LEVEL: usize = 48 << 10;
const OPERATOR: usize = 18 << 10;
const CONDITION: usize = 8 << 10;
const RELATION: usize = 17 << 10;

/// The maximum nesting depth of parentheses, brackets and CASE expressions.
const WITHIN_MAX: usize = 250;
/// The maximum nesting depth of subqueries in expressions, and of WITH within WITH. Each level doubles the planning time.
const SUBQUERIES_MAX: usize = 16;
/// The most operators in one chain, such as `a + b + c`; a longer chain fails with 54001. DataFusion formats each operator's operands
/// whenever it asks for a type, so its time grows with the cube of the length.
const OPERATORS_MAX: usize = 1000;

/// The maximum number of columns in a select list, as in PostgreSQL.
const TARGETS_MAX: usize = 1664;

/// Returns the error 54011 for a select list with too many columns.
fn too_many_targets() -> SqlError {
    SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("target lists can have at most {TARGETS_MAX} entries"))
}

/// The recursion limit given to sqlparser, high enough for every statement that passes the depth check.
pub(crate) const PARSER_LEVELS: usize = 4 * WITHIN_MAX;

/// Fails with 54001 if a statement is nested too deeply. Where the tokens are ambiguous, the deeper reading is counted.
pub(crate) fn check(tokens: &[TokenWithSpan]) -> Result<(), SqlError> {
    let mut around = vec![];
    let mut here = NestingLevel::default();
    let mut last = &Token::SemiColon;
    for TokenWithSpan { token, .. } in tokens.iter().filter(|t| !matches!(t.token, Token::Whitespace(_))) {
        if opens(token) {
            let within =
                NestingLevel { is_expression: here.is_expression_after(last), subqueries: here.subqueries, ..NestingLevel::default() };
            here.add(token);
            around.push(std::mem::replace(&mut here, within));
        } else if closes(token) {
            let within = here.needed();
            here = around.pop().unwrap_or_default();
            here.operand = here.operand.max(within + LEVEL);
        } else {
            let is_subquery = match keyword(token) {
                Some(Keyword::SELECT) => here.is_expression,
                Some(Keyword::WITH) => true,
                _ => false,
            };
            here.items = match (token, keyword(token)) {
                (_, Some(Keyword::SELECT)) => Some(1),
                (Token::Comma, _) => here.items.map(|items| items + 1),
                (Token::SemiColon, _)
                | (_, Some(Keyword::FROM | Keyword::BY | Keyword::UNION | Keyword::ON | Keyword::RETURNING | Keyword::VALUES)) => None,
                _ => here.items,
            };
            here.subqueries += usize::from(is_subquery && *last == Token::LParen);
            here.add(token);
        }
        last = token;
        if here.items.is_some_and(|items| items > TARGETS_MAX) {
            return Err(too_many_targets());
        }
        let kind = match here {
            _ if around.len() > WITHIN_MAX => format!("{WITHIN_MAX} parentheses within each other"),
            NestingLevel { subqueries, .. } if subqueries > SUBQUERIES_MAX => format!("{SUBQUERIES_MAX} sub-queries within each other"),
            NestingLevel { operators, .. } if operators > OPERATORS_MAX => format!("{OPERATORS_MAX} operators in a row"),
            _ if here.needed() > NEEDED_MAX => "some thousand conditions, tables or parts of a set operation in a row".into(),
            _ => continue,
        };
        return Err(too_deep().with_hint(format!("A statement may have {kind}.")));
    }
    Ok(())
}

/// Fails with 54001 if parentheses, brackets or CASE expressions are nested too deeply. The rewrites search for the end of each, which takes
/// time in proportion to their depth.
///
/// Also cuts the statement off after a closing parenthesis that has no opening one. The statement has a syntax error there at the latest.
pub(crate) fn check_before_rewrites(tokens: &mut Vec<TokenWithSpan>) -> Result<(), SqlError> {
    let mut parentheses = 0_usize;
    let mut brackets = 0_usize;
    let mut cases = 0_usize;
    for at in 0..tokens.len() {
        match (&tokens[at].token, keyword(&tokens[at].token)) {
            (Token::LParen, _) => parentheses += 1,
            (Token::RParen, _) if parentheses == 0 => {
                tokens.truncate(at + 1);
                break;
            }
            (Token::RParen, _) => parentheses -= 1,
            (Token::LBracket, _) => brackets += 1,
            (Token::RBracket, _) => brackets = brackets.saturating_sub(1),
            (_, Some(Keyword::CASE)) => cases += 1,
            (_, Some(Keyword::END)) => cases = cases.saturating_sub(1),
            _ => continue,
        }
        if parentheses.max(brackets).max(cases) > WITHIN_MAX {
            return Err(too_deep().with_hint(format!("A statement may have {WITHIN_MAX} parentheses within each other.")));
        }
    }
    Ok(())
}

fn keyword(token: &Token) -> Option<Keyword> {
    match token {
        Token::Word(word) => Some(word.keyword),
        _ => None,
    }
}

fn opens(token: &Token) -> bool {
    matches!(token, Token::LParen | Token::LBracket | Token::LBrace) || keyword(token) == Some(Keyword::CASE)
}

fn closes(token: &Token) -> bool {
    matches!(token, Token::RParen | Token::RBracket | Token::RBrace) || keyword(token) == Some(Keyword::END)
}

/// The counters with which the nesting check estimates the stack bytes that the tokens inside one pair of parentheses need for planning.
#[derive(Default)]
struct NestingLevel {
    /// Whether a query inside these parentheses would be a subquery in an expression.
    is_expression: bool,
    /// The number of enclosing subqueries.
    subqueries: usize,
    /// The number of items so far in the current select list, so that a long list is rejected before it is parsed.
    items: Option<usize>,
    /// Whether the tokens are inside a list of tables or of WITH queries.
    lists_relations: bool,
    operators: usize,
    /// The estimated stack bytes for planning the current chain of operators, including the deepest parentheses among its operands.
    operand: usize,
    /// The estimated stack bytes for planning the current chain of AND and OR conditions.
    conditions: usize,
    /// The estimated stack bytes for planning the deepest of the expressions that have ended so far.
    expressions: usize,
    /// The estimated stack bytes for planning the tables and queries seen so far, excluding their expressions.
    relations: usize,
}

impl NestingLevel {
    fn needed(&self) -> usize {
        self.relations + self.expressions.max(self.conditions).max(self.operand)
    }

    fn operator(&mut self) {
        self.operators += 1;
        self.operand += OPERATOR;
    }

    fn condition(&mut self) {
        self.conditions = self.conditions.max(self.operand) + CONDITION;
        (self.operators, self.operand) = (0, 0);
    }

    /// Ends the current expression in the estimate of a statement's nesting depth: the next expression is its sibling, so their depths do
    /// not add up.
    fn end_expression(&mut self) {
        self.expressions = self.expressions.max(self.conditions).max(self.operand);
        (self.operators, self.operand, self.conditions) = (0, 0, 0);
    }

    /// Whether a parenthesis that opens after this token is part of an expression, as opposed to a table.
    fn is_expression_after(&self, token: &Token) -> bool {
        use Keyword as K;
        match token {
            Token::Comma => !self.lists_relations,
            Token::LParen => self.is_expression,
            Token::Word(word) => !matches!(
                word.keyword,
                K::FROM
                    | K::JOIN
                    | K::LATERAL
                    | K::USING
                    | K::AS
                    | K::MATERIALIZED
                    | K::UNION
                    | K::EXCEPT
                    | K::INTERSECT
                    | K::ALL
                    | K::DISTINCT
            ),
            token => *token != Token::SemiColon,
        }
    }

    fn add(&mut self, token: &Token) {
        use Keyword as K;
        match token {
            Token::SemiColon => {
                *self = NestingLevel { is_expression: self.is_expression, subqueries: self.subqueries, ..NestingLevel::default() }
            }
            Token::Comma => {
                self.end_expression();
                self.relations += if self.lists_relations { RELATION } else { 0 };
            }
            Token::Word(word) => match word.keyword {
                K::AND | K::OR => self.condition(),
                K::WHEN | K::THEN | K::ELSE | K::ON => self.end_expression(),
                K::SELECT | K::WHERE | K::GROUP | K::ORDER | K::HAVING | K::RETURNING | K::SET => {
                    self.end_expression();
                    self.lists_relations = false;
                }
                K::UNION | K::EXCEPT | K::INTERSECT | K::JOIN => {
                    self.end_expression();
                    self.relations += RELATION;
                }
                K::FROM | K::USING | K::WITH => self.lists_relations = true,
                K::IS | K::IN | K::LIKE | K::ILIKE | K::SIMILAR | K::BETWEEN | K::COLLATE | K::AT | K::NOTNULL | K::OPERATOR => {
                    self.operator()
                }
                _ => {}
            },
            token if is_operand(token) => {}
            _ => self.operator(),
        }
    }
}

/// Whether a token adds no nesting level: a literal, a parameter, a dot, white space or an opening parenthesis.
fn is_operand(token: &Token) -> bool {
    use Token as T;
    let text = matches!(
        token,
        T::SingleQuotedString(_)
            | T::DoubleQuotedString(_)
            | T::DollarQuotedString(_)
            | T::EscapedStringLiteral(_)
            | T::UnicodeStringLiteral(_)
    );
    let number =
        matches!(token, T::Number(..) | T::HexStringLiteral(_) | T::SingleQuotedByteStringLiteral(_) | T::NationalStringLiteral(_));
    text || number || matches!(token, T::LParen | T::LBrace | T::Period | T::Placeholder(_) | T::Whitespace(_) | T::EOF)
}

#[cfg(test)]
mod tests {
    use super::{CONDITION, NEEDED_MAX, OPERATOR, OPERATORS_MAX, RELATION, SUBQUERIES_MAX, WITHIN_MAX};
    use crate::parse::parse;

    fn code(sql: &str) -> Option<String> {
        parse(sql).err().map(|error| error.code.to_string())
    }

    fn within(before: &str, inner: &str, after: &str, levels: usize) -> String {
        format!("SELECT {}{inner}{}", before.repeat(levels), after.repeat(levels))
    }

    fn in_a_row(first: &str, more: &str, times: usize) -> String {
        format!("{first}{}", more.repeat(times))
    }

    #[test]
    fn a_statement_may_be_nested_so_deep_and_no_deeper() {
        let nested = |levels| {
            [
                within("(", "1", ")", levels),
                within("abs(", "a", ")", levels),
                within("ARRAY[", "1", "]", levels),
                within("CASE WHEN a THEN 0 ELSE ", "a", " END", levels),
                within("* FROM (SELECT ", "a", ") t", levels),
            ]
        };
        let operators = |count| {
            [
                in_a_row("SELECT 1", "+1", count),
                in_a_row("SELECT a", "::int", count),
                in_a_row("SELECT a", "[1]", count),
                in_a_row("SELECT a", " IS NULL", count),
            ]
        };
        let rows = |conditions, relations| {
            [
                in_a_row("SELECT a WHERE b", " AND c", conditions),
                in_a_row("SELECT a WHERE b = 1", " OR b = 2 AND c = 3", conditions / 2),
                in_a_row("SELECT a, b FROM t", " UNION ALL SELECT a, b FROM t", relations),
                in_a_row("SELECT a, b FROM t", ", u", relations),
                in_a_row("SELECT a, b FROM t", " JOIN u ON t.a = u.a", relations),
            ]
        };
        let (conditions, relations) = (NEEDED_MAX / CONDITION, NEEDED_MAX / RELATION);
        let allowed = nested(WITHIN_MAX).into_iter().chain(operators(OPERATORS_MAX)).chain(rows(conditions - 10, relations - 10));
        for sql in allowed {
            assert_eq!(code(&sql), None, "{}", &sql[..60]);
        }
        let refused = nested(WITHIN_MAX + 1).into_iter().chain(operators(OPERATORS_MAX + 1)).chain(rows(conditions + 10, relations + 10));
        for sql in refused {
            assert_eq!(code(&sql).as_deref(), Some("54001"), "{}", &sql[..60]);
        }
        let subqueries = |levels: usize| within("(SELECT ", "1", ")", levels);
        assert_eq!(code(&subqueries(SUBQUERIES_MAX)), None);
        assert_eq!(code(&subqueries(SUBQUERIES_MAX + 1)).as_deref(), Some("54001"));
        let withs = |levels: usize| format!("{}(SELECT 1){}", "(WITH c AS ".repeat(levels), " SELECT * FROM c)".repeat(levels));
        assert_eq!(code(&format!("SELECT * FROM {} t", withs(SUBQUERIES_MAX))), None);
        assert_eq!(code(&format!("SELECT * FROM {} t", withs(SUBQUERIES_MAX + 1))).as_deref(), Some("54001"));
        let half = "1+".repeat(300_000);
        assert_eq!(code(&format!("SELECT {half}")).as_deref(), Some("54001"), "before there is a tree, and before it is known to be none");
    }

    /// Checks that in `((1+1)+1)+1` the depths of nested chains add up, although no single chain is long.
    #[test]
    fn rows_within_rows_add_up() {
        let sums = |levels: usize| within("(", "1", &format!(")+{}1", "1+".repeat(98)), levels);
        let fit = NEEDED_MAX / (99 * OPERATOR);
        assert_eq!(code(&sums(fit - 5)), None);
        assert_eq!(code(&sums(fit + 1)).as_deref(), Some("54001"));
    }

    #[test]
    fn what_stands_side_by_side_is_not_nested() {
        let rows = "(-1, 'a' || 'b', now() - interval '1 day'),".repeat(20_000);
        assert_eq!(code(&format!("INSERT INTO t VALUES {rows} (1, 'a', NULL)")), None);
        assert_eq!(code(&format!("SELECT a IN ({}1)", "-1,".repeat(20_000))), None);
        assert_eq!(code(&format!("SELECT CASE{} END", " WHEN a = 1 AND b <> 2 THEN -1".repeat(3000))), None);
        assert_eq!(code(&"SELECT 1 + 1;".repeat(5000)), None);
        assert_eq!(code(&format!("SELECT 1{}", ", a - b AS c".repeat(1600))), None);
    }
}
