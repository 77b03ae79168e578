//! How deep a statement may be nested.
//!
//! Trees are walked, copied and dropped by calling oneself for each level, and a thread whose stack ends takes the process with it. No
//! parentheses are needed for that: `1 + 1 + 1` is a sum within a sum, and so are the parts of a UNION and the tables of a list. So what
//! may become deep is counted in the text, before there is a tree.

use quire_error::{SqlError, sqlstate};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::too_deep;

/// The stack that a thread needs which plans statements.
pub const STACK_BYTES: usize = 64 << 20;
/// What a statement may need of it. The rest is for what is not counted.
const NEEDED_MAX: usize = 48 << 20;

/// What a level of each kind needs: measured by the memory that statements of some hundred had touched of a thread's stack, rounded up. Of
/// operators a cast needs most.
const LEVEL: usize = 48 << 10;
const OPERATOR: usize = 18 << 10;
const CONDITION: usize = 8 << 10;
const RELATION: usize = 17 << 10;

/// Parentheses, brackets and CASEs within each other.
const WITHIN_MAX: usize = 250;
/// Queries in expressions of each other, and WITH within WITH. To plan is twice the work for each of them.
const SUBQUERIES_MAX: usize = 16;
/// Operators in a row. DataFusion names what each is applied to whenever it asks for a type: its time grows with the cube.
const OPERATORS_MAX: usize = 1000;

/// Columns that a select list may have, as in PostgreSQL.
const TARGETS_MAX: usize = 1664;

/// 54011.
fn too_many_targets() -> SqlError {
    SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("target lists can have at most {TARGETS_MAX} entries"))
}

/// Levels that the parser, which has a bound of its own, may need for what passes here.
pub(crate) const PARSER_LEVELS: usize = 4 * WITHIN_MAX;

/// 54001 for a statement that is nested too deeply. What cannot be told from the text is counted as if it were.
pub(crate) fn check(tokens: &[TokenWithSpan]) -> Result<(), SqlError> {
    let mut around = vec![];
    let mut here = Row::default();
    let mut last = &Token::SemiColon;
    for TokenWithSpan { token, .. } in tokens.iter().filter(|t| !matches!(t.token, Token::Whitespace(_))) {
        if opens(token) {
            let within = Row { is_expression: here.is_expression_after(last), subqueries: here.subqueries, ..Row::default() };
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
            Row { subqueries, .. } if subqueries > SUBQUERIES_MAX => format!("{SUBQUERIES_MAX} sub-queries within each other"),
            Row { operators, .. } if operators > OPERATORS_MAX => format!("{OPERATORS_MAX} operators in a row"),
            _ if here.needed() > NEEDED_MAX => "some thousand conditions, tables or parts of a set operation in a row".into(),
            _ => continue,
        };
        return Err(too_deep().with_hint(format!("A statement may have {kind}.")));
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

/// What stands in a row, within one pair of parentheses, and the stack that it needs, in bytes.
#[derive(Default)]
struct Row {
    /// A query within these parentheses would be part of an expression.
    is_expression: bool,
    /// Such queries around here.
    subqueries: usize,
    /// Of the select list under way: a long one is refused before it is parsed.
    items: Option<usize>,
    /// Within a list of tables or of WITH queries.
    lists_relations: bool,
    operators: usize,
    /// For the operators so far, and the deepest parentheses among what they are applied to.
    operand: usize,
    /// For the conditions that end here.
    conditions: usize,
    /// For the deepest expression before this one.
    expressions: usize,
    /// For the tables and queries so far, without the expressions in them.
    relations: usize,
}

impl Row {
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

    /// What follows is beside what was so far.
    fn end_expression(&mut self) {
        self.expressions = self.expressions.max(self.conditions).max(self.operand);
        (self.operators, self.operand, self.conditions) = (0, 0, 0);
    }

    /// Whether what is opened after a token is part of an expression, and not a table.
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
            Token::SemiColon => *self = Row { is_expression: self.is_expression, subqueries: self.subqueries, ..Row::default() },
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

/// Parts of names, literals and what stands between words.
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

    /// `((1+1)+1)+1`: the sums add up, though none of them is long.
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
