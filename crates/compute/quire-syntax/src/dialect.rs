//! The sqlparser dialect for PostgreSQL, with hooks that correct its parsing of expressions.

pub(crate) mod aliases;

use std::any::TypeId;
use std::cell::Cell;

use quire_types::VectorKind;
use sqlparser::ast::{
    BinaryOperator, CastKind, CheckConstraint, ColumnOption, Expr, GeneratedAs, GeneratedExpressionMode, Ident, InTarget, UnaryOperator,
    Value,
};
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::{Keyword, RESERVED_FOR_TABLE_ALIAS};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::precedence::{OperatorRule, is_match};
use crate::tokens::string_constants::can_be_plain;
use crate::words::is_word;
use crate::work_limit::copy;
use crate::{marks, sql_json, work_limit};

const POSTGRES: PostgreSqlDialect = PostgreSqlDialect {};

/// sqlparser's PostgreSQL dialect with corrections. The name of a named argument must be a plain identifier: if it may be an expression
/// (`json_object('a': 1)`, since PostgreSQL 16), sqlparser parses each argument twice, and an argument inside 20 nested calls a million
/// times.
///
/// Syntax that Quire rewrites, parses itself or lacks stays off, such as ONLY, EXCLUDE constraints, ORDER BY … USING and data after COPY.
#[derive(Debug)]
pub struct PgDialect {
    pub(crate) rule: OperatorRule,
    /// Whether joins are left-associative. If not, a join may be nested in another without parentheses: `a JOIN b JOIN c ON … ON …`.
    /// sqlparser accepts either form, but not both in one dialect.
    pub(crate) joins_from_left: bool,
}

/// The dialect for tokenizers, and for parsers of names and options. Anything that can be nested is parsed within [`work_limit`].
pub const DIALECT: PgDialect = PgDialect { rule: OperatorRule::Postgres, joins_from_left: true };

/// The precedence of ESCAPE, between that of LIKE and that of `||`.
const ESCAPE_PRECEDENCE: u8 = 65;
/// The precedence of OVERLAPS, which joins two rows before any operator applies.
const OVERLAPS_PRECEDENCE: u8 = 150;

thread_local! {
    /// Whether the hook for operands has just passed an operand on to sqlparser, which begins by calling the hook again.
    static IS_PASSED_ON: Cell<bool> = const { Cell::new(false) };
}

/// Implements the given boolean methods of `Dialect` by delegating to sqlparser's PostgreSQL dialect.
macro_rules! as_in_postgres {
    ($($question:ident)*) => {
        $(fn $question(&self) -> bool {
            POSTGRES.$question()
        })*
    };
}

impl Dialect for PgDialect {
    fn dialect(&self) -> TypeId {
        TypeId::of::<PostgreSqlDialect>()
    }

    fn identifier_quote_style(&self, identifier: &str) -> Option<char> {
        POSTGRES.identifier_quote_style(identifier)
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        POSTGRES.is_delimited_identifier_start(ch)
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        POSTGRES.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        POSTGRES.is_identifier_part(ch)
    }

    /// Whether a keyword may be a column alias without AS. FOR, ON and WINDOW may not, as in `SELECT 1 FOR UPDATE`.
    fn is_column_alias(&self, keyword: &Keyword, parser: &mut Parser) -> bool {
        match keyword {
            Keyword::FOR | Keyword::ON | Keyword::WINDOW => false,
            Keyword::QUALIFY => aliases::is_alias(ahead(parser)),
            _ => POSTGRES.is_column_alias(keyword, parser) || is_free_word(*keyword, parser),
        }
    }

    fn is_table_alias(&self, keyword: &Keyword, parser: &mut Parser) -> bool {
        work_limit::observe(parser);
        match keyword {
            Keyword::QUALIFY => aliases::is_alias(ahead(parser)),
            _ => !RESERVED_FOR_TABLE_ALIAS.contains(keyword) || is_free_word(*keyword, parser),
        }
    }

    /// Any word may name a table here, since a stored definition may have a reserved word without quotes.
    fn is_table_factor(&self, _: &Keyword, _: &mut Parser) -> bool {
        true
    }

    fn parse_prefix(&self, parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
        if IS_PASSED_ON.take() {
            return None;
        }
        work_limit::observe(parser);
        let simple = field_name(parser).or_else(|| typed_constant(parser)).or_else(|| constant_or_column(parser));
        Some(simple.unwrap_or_else(|| work_limit::unless_failed(parser, |parser| compound_operand(parser, self.rule))))
    }

    /// Whether a keyword can never be an identifier. If parsing fails after any other keyword, sqlparser retries with the keyword
    /// as a name, which doubles the work for each enclosing keyword.
    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        matches!(keyword, Keyword::NOT | Keyword::CASE | Keyword::CAST) || POSTGRES.is_reserved_for_identifier(keyword)
    }

    fn is_custom_operator_part(&self, ch: char) -> bool {
        POSTGRES.is_custom_operator_part(ch)
    }

    fn get_next_precedence(&self, parser: &Parser) -> Option<Result<u8, ParserError>> {
        // sqlparser calls this after each operand, so parsing a long text can be cancelled here.
        if let Err(cancelled) = quire_kit::cancel::check() {
            return Some(Err(ParserError::ParserError(cancelled.to_string())));
        }
        work_limit::observe(parser);
        corrected_precedence(parser, self.rule).map(Ok).or_else(|| POSTGRES.get_next_precedence(parser))
    }

    fn parse_infix(&self, parser: &mut Parser, expr: &Expr, precedence: u8) -> Option<Result<Expr, ParserError>> {
        collated(parser, expr)
            .or_else(|| distinct_from(parser, expr))
            .or_else(|| sql_json::predicate(parser, expr))
            .or_else(|| at_local(parser, expr))
            .or_else(|| between(parser, expr))
            .or_else(|| overlaps(parser, expr, precedence))
            .or_else(|| escaped_pattern(parser, expr))
            .or_else(|| among_subqueries(parser, expr))
            .or_else(|| quantified_match(parser, expr, precedence))
            .or_else(|| quantified_operator(parser, expr))
    }

    fn parse_column_option(&self, parser: &mut Parser) -> Result<Option<Result<Option<ColumnOption>, ParserError>>, ParserError> {
        no_dropped_column_option(parser)?;
        let uninherited = |parser: &mut Parser| uninherited_not_null(parser).or_else(|| uninherited_check(parser));
        Ok(generation_expression(parser).or_else(|| uninherited(parser).map(Ok)).map(|option| option.map(Some)))
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        match precedence {
            // sqlparser ends an array's subscript at this level. A subscript is any expression.
            Precedence::Colon => POSTGRES.prec_unknown(),
            other => POSTGRES.prec_value(other),
        }
    }

    /// sqlparser calls this at the start of each query and expression, so each counts as a step.
    fn prec_unknown(&self) -> u8 {
        work_limit::step();
        POSTGRES.prec_unknown()
    }

    as_in_postgres! {
        supports_filter_during_aggregation
        supports_group_by_expr
        allow_extract_custom
        allow_extract_single_quotes
        supports_create_index_with_clause
        supports_explain_with_utility_options
        supports_listen_notify
        supports_factorial_operator
        supports_bitwise_shift_operators
        supports_comment_on
        supports_load_extension
        supports_named_fn_args_with_colon_operator
        supports_empty_projections
        supports_nested_comments
        supports_string_escape_constant
        supports_numeric_literal_underscores
        supports_array_typedef_with_brackets
        supports_geometric_types
        supports_set_names
        supports_alter_column_type_using
        supports_notnull_operator
        supports_interval_options
        supports_insert_table_alias
        supports_create_table_like_parenthesized
        supports_select_wildcard_with_alias
        supports_comma_separated_trim
        supports_xml_expressions
        supports_comment_optimizer_hint
        supports_named_fn_args_with_assignment_operator
        supports_cte_materialization
        supports_tilde_like_match_operator
        supports_non_decimal_integer_literals
        supports_add_column_if_not_exists
    }

    /// Allows VALUE as a spelling of VALUES, as in `INSERT INTO t (a) VALUE (1)`.
    fn supports_singular_value_keyword(&self) -> bool {
        true
    }

    fn supports_select_wildcard_exclude(&self) -> bool {
        true
    }

    fn supports_left_associative_joins_without_parens(&self) -> bool {
        self.joins_from_left
    }
}

/// Returns the precedence of the next token where sqlparser's differs from PostgreSQL's.
fn corrected_precedence(parser: &Parser, rule: OperatorRule) -> Option<u8> {
    use Keyword as K;
    let token = &parser.peek_token_ref().token;
    let next = || &parser.peek_nth_token_ref(1).token;
    let common_level = POSTGRES.prec_value(Precedence::PgOther);
    match keyword(token) {
        K::AT if is_at_local(parser) => Some(POSTGRES.prec_value(Precedence::AtTz)),
        // sqlparser takes `<=>` for MySQL's comparison.
        _ if *token == Token::Spaceship => Some(common_level),
        _ if rule == OperatorRule::Earlier => None,
        _ if is_match(token) => Some(common_level),
        K::OPERATOR if *next() == Token::LParen => Some(common_level),
        K::OVERLAPS if begins_operand(next()) => Some(OVERLAPS_PRECEDENCE),
        K::ESCAPE if begins_operand(next()) => Some(ESCAPE_PRECEDENCE),
        // Without a second operand, these words are the alias of a result.
        K::OPERATOR | K::XOR | K::DIV | K::MATCH | K::MEMBER | K::REGEXP | K::RLIKE if !begins_operand(next()) => Some(0),
        _ => None,
    }
}

/// Whether an operand may begin with a token. Otherwise the token ends an item of a select list.
fn begins_operand(token: &Token) -> bool {
    match token {
        Token::Word(word) if word.quote_style.is_none() => {
            matches!(word.keyword, Keyword::CASE | Keyword::NOT) || !quire_error::is_reserved(&word.value.to_ascii_lowercase())
        }
        other => !matches!(other, Token::Comma | Token::RParen | Token::SemiColon | Token::EOF),
    }
}

/// Parses an operand that is not a constant or a column's name.
fn compound_operand(parser: &mut Parser, rule: OperatorRule) -> Result<Expr, ParserError> {
    sql_json::function(parser)
        .or_else(|| xml_exists(parser))
        .or_else(|| xml_parse(parser))
        .or_else(|| plain_name(parser))
        .or_else(|| plain_call(parser))
        .or_else(|| named_call(parser))
        .or_else(|| array_constructor(parser))
        .or_else(|| negated_exists(parser, rule))
        .or_else(|| prefix_operation(parser, rule))
        .or_else(|| quantified_query(parser))
        .or_else(|| query_as_value(parser))
        .unwrap_or_else(|| {
            IS_PASSED_ON.set(true);
            parser.parse_prefix()
        })
}

/// Fails for a word after a dot, unless it names a function. sqlparser then takes the word as a plain name. It would otherwise parse all that
/// follows as an expression, and after an error parse it again.
fn field_name(parser: &Parser) -> Option<Result<Expr, ParserError>> {
    let is_field = parser.index() > 0
        && parser.get_current_token().token == Token::Period
        && matches!(parser.peek_token_ref().token, Token::Word(_))
        && parser.peek_nth_token_ref(1).token != Token::LParen;
    is_field.then(|| Err(ParserError::ParserError(String::new())))
}

/// Parses `ARRAY[…]`. After an error, sqlparser would parse the elements again as the subscript of a column.
fn array_constructor(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    parser.parse_keyword_with_tokens(Keyword::ARRAY, &[Token::LBracket]).then(|| parser.parse_array_expr(true))
}

/// Parses a call of a function whose name is no keyword. sqlparser would first try to read it as a type, and format the error.
fn named_call(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let is_name = matches!(&parser.peek_token_ref().token, Token::Word(word) if word.keyword == Keyword::NoKeyword);
    (is_name && parser.peek_nth_token_ref(1).token == Token::LParen).then(|| {
        let name = parser.parse_identifier()?;
        parser.parse_function(vec![name].into())
    })
}

/// Parses a call with commas, such as `overlay(a, b, 1)`, of a function that also has a syntax with keywords. sqlparser would try that syntax
/// first, and then parse the arguments again.
fn plain_call(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let commas_min = match keyword(&parser.peek_token_ref().token) {
        Keyword::OVERLAY | Keyword::POSITION | Keyword::CEIL | Keyword::FLOOR => 1,
        Keyword::CONVERT => 2,
        _ => return None,
    };
    let mut depth = 0;
    let mut commas = 0;
    for token in ahead(parser).skip(1) {
        match token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth -= 1,
            Token::Comma if depth == 1 => commas += 1,
            _ => {}
        }
        if depth <= 0 {
            break;
        }
    }
    (commas >= commas_min && parser.peek_nth_token_ref(1).token == Token::LParen).then(|| {
        let name = parser.parse_identifier()?;
        parser.parse_function(vec![name].into())
    })
}

/// Parses the ESCAPE after a pattern into its mark, so that it binds at its own precedence and the binder reads one form.
fn escaped_pattern(parser: &mut Parser, pattern: &Expr) -> Option<Result<Expr, ParserError>> {
    parser.peek_keyword(Keyword::ESCAPE).then(|| {
        let name = Ident::with_quote_and_span('"', parser.next_token().span, marks::ESCAPED);
        let escape = parser.parse_subexpr(ESCAPE_PRECEDENCE)?;
        Ok(Expr::Function(marks::plain_call(vec![name], vec![*copy(pattern), escape])))
    })
}

/// Parses `x ~ ANY (…)` like a comparison. sqlparser ends the expression in the parentheses at an operator of the match's own level.
fn quantified_match(parser: &mut Parser, expr: &Expr, precedence: u8) -> Option<Result<Expr, ParserError>> {
    let comparison = POSTGRES.prec_value(Precedence::Eq);
    let is_quantified = matches!(keyword(&parser.peek_nth_token_ref(1).token), Keyword::ANY | Keyword::SOME | Keyword::ALL);
    (is_quantified && precedence > comparison && is_match(&parser.peek_token_ref().token))
        .then(|| parser.parse_infix(*copy(expr), comparison))
}

/// Whether a keyword that begins a clause only in other databases is used as a name here. The parser has already consumed the keyword.
fn is_free_word(word: Keyword, parser: &Parser) -> bool {
    use Keyword as K;
    let is_free = matches!(word, K::TOP | K::VIEW | K::SORT | K::CLUSTER | K::DISTRIBUTE | K::GLOBAL | K::OUTPUT | K::SETTINGS | K::FORMAT)
        || matches!(word, K::START | K::CONNECT | K::SAMPLE | K::OPEN | K::PARTITION | K::EXPLAIN | K::PIVOT | K::EXCLUDE)
        || matches!(word, K::SEMI | K::ANTI | K::MINUS | K::PREWHERE | K::UNPIVOT);
    is_free && !parser.peek_keyword(K::BY)
}

/// Rejects the column options of other databases that sqlparser would parse and leave out of the tree, such as `id int AUTO_INCREMENT`.
fn no_dropped_column_option(parser: &Parser) -> Result<(), ParserError> {
    use Keyword as K;
    let next = |ahead: usize| keyword(&parser.peek_nth_token_ref(ahead).token);
    let is_dropped = match next(0) {
        K::AUTO_INCREMENT | K::AUTOINCREMENT | K::ASC | K::DESC | K::ON | K::AS | K::SRID | K::IDENTITY => true,
        K::GENERATED => match (next(1), next(2), next(3)) {
            (K::BY, _, _) | (K::ALWAYS, K::AS, K::IDENTITY) => false,
            (K::ALWAYS, K::AS, _) => parser.peek_nth_token_ref(3).token != Token::LParen,
            _ => true,
        },
        _ => false,
    };
    if is_dropped { parser.expected_ref("a column option", parser.peek_token_ref()) } else { Ok(()) }
}

/// Parses `GENERATED ALWAYS AS (…)` with STORED, with VIRTUAL, or with neither, which means VIRTUAL. sqlparser requires STORED.
fn generation_expression(parser: &mut Parser) -> Option<Result<ColumnOption, ParserError>> {
    use Keyword as K;
    if parser.peek_nth_token_ref(3).token != Token::LParen || !parser.parse_keywords(&[K::GENERATED, K::ALWAYS, K::AS]) {
        return None;
    }
    parser.advance_token();
    let expr = parser.parse_expr().and_then(|expr| parser.expect_token(&Token::RParen).map(|_| expr));
    Some(expr.map(|expr| {
        let (generated_as, mode) = match parser.parse_one_of_keywords(&[K::STORED, K::VIRTUAL]) {
            Some(K::STORED) => (GeneratedAs::ExpStored, GeneratedExpressionMode::Stored),
            _ => (GeneratedAs::Always, GeneratedExpressionMode::Virtual),
        };
        ColumnOption::Generated {
            generated_as,
            sequence_options: None,
            generation_expr: Some(expr),
            generation_expr_mode: Some(mode),
            generated_keyword: true,
        }
    }))
}

/// Parses the column option NOT NULL NO INHERIT into its mark.
fn uninherited_not_null(parser: &mut Parser) -> Option<ColumnOption> {
    parser.parse_keywords(&[Keyword::NOT, Keyword::NULL, Keyword::NO, Keyword::INHERIT]).then(|| {
        let expr = Box::new(Expr::Identifier(Ident::with_quote('"', marks::OWN_NOT_NULL)));
        ColumnOption::Check(CheckConstraint { name: None, expr, no_inherit: false, enforced: None })
    })
}

/// Parses the column option CHECK … NO INHERIT into its mark. Any other CHECK is left to sqlparser, which also reports its errors.
fn uninherited_check(parser: &mut Parser) -> Option<ColumnOption> {
    if keyword(&parser.peek_token_ref().token) != Keyword::CHECK {
        return None;
    }
    let parsed = parser.try_parse(|parser| {
        parser.advance_token();
        parser.expect_token(&Token::LParen)?;
        let condition = parser.parse_expr()?;
        parser.expect_token(&Token::RParen)?;
        parser.expect_keywords(&[Keyword::NO, Keyword::INHERIT]).map(|()| condition)
    });
    let expr = Box::new(Expr::Tuple(vec![Expr::Identifier(Ident::with_quote('"', marks::OWN_CHECK)), parsed.ok()?]));
    let enforced = match parser.parse_keywords(&[Keyword::NOT, Keyword::ENFORCED]) {
        true => Some(false),
        false => parser.parse_keyword(Keyword::ENFORCED).then_some(true),
    };
    Some(ColumnOption::Check(CheckConstraint { name: None, expr, no_inherit: false, enforced }))
}

/// Parses a constant prefixed by its type, such as `mood 'ok'`, `pg_catalog.int4 '1'` or `vector(1) '[1]'`. sqlparser accepts only
/// standard type names there.
fn typed_constant(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let Token::Word(word) = &parser.peek_token_ref().token else { return None };
    let is_qualified = parser.peek_nth_token_ref(1).token == Token::Period;
    let after_name = if is_qualified { 3 } else { 1 };
    let token = |ahead: usize| &parser.peek_nth_token_ref(ahead).token;
    let has_dimensions = *token(after_name) == Token::LParen
        && matches!(token(after_name + 1), Token::Number(..))
        && *token(after_name + 2) == Token::RParen
        && matches!(token(after_name - 1), Token::Word(name) if VectorKind::named(&name.value.to_ascii_lowercase()).is_some());
    let has_constant = matches!(token(if has_dimensions { after_name + 3 } else { after_name }), Token::SingleQuotedString(_));
    (has_constant && (is_qualified || word.keyword == Keyword::NoKeyword)).then(|| {
        let (data_type, expr) = (parser.parse_data_type()?, Box::new(Expr::Value(parser.parse_value()?)));
        Ok(Expr::Cast { kind: CastKind::DoubleColon, expr, data_type, format: None })
    })
}

/// Parses an operator before ANY or ALL, such as `x @> ANY (…)`. sqlparser accepts only comparisons and pattern matches there.
fn quantified_operator(parser: &mut Parser, expr: &Expr) -> Option<Result<Expr, ParserError>> {
    let (operator, quantifier) = (&parser.peek_token_ref().token, keyword(&parser.peek_nth_token_ref(1).token));
    let symbol = matches!(quantifier, Keyword::ANY | Keyword::SOME | Keyword::ALL).then(|| operator.to_string())?;
    if !symbol.contains(['@', '&', '|', '?', '%']) && !symbol.starts_with("<<") && !symbol.starts_with(">>") {
        return None;
    }
    (0..2).for_each(|_| parser.advance_token());
    let (left, compare_op) = (copy(expr), BinaryOperator::Custom(symbol));
    Some(parser.parse_prefix().map(Box::new).map(|right| match quantifier {
        Keyword::ALL => Expr::AllOp { left, compare_op, right },
        _ => Expr::AnyOp { left, compare_op, right, is_some: false },
    }))
}

/// Parses the most common operands, constants and column names, directly. sqlparser would first try each as a type before a constant, and
/// format an error for that attempt.
fn constant_or_column(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let ends_name = |token: &Token| match token {
        Token::Word(word) => word.keyword != Keyword::ARRAY && word.quote_style.is_none(),
        Token::Comma | Token::RParen | Token::DoubleColon | Token::SemiColon | Token::EOF | Token::Period => true,
        Token::Eq | Token::Neq | Token::Lt | Token::LtEq | Token::Gt | Token::GtEq | Token::Plus | Token::Minus | Token::Mul => true,
        _ => false,
    };
    match &parser.peek_token_ref().token {
        Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) => Some(parser.parse_value().map(Expr::Value)),
        Token::DollarQuotedString(text) if can_be_plain(&text.value) => {
            let value = Value::SingleQuotedString(text.value.clone());
            Some(Ok(Expr::Value(value.with_span(parser.next_token().span))))
        }
        Token::Word(word) if matches!(word.keyword, Keyword::NoKeyword | Keyword::ID | Keyword::NAME) => {
            ends_name(&parser.peek_nth_token_ref(1).token).then(|| parser.parse_identifier().map(Expr::Identifier))
        }
        _ => None,
    }
}

/// Parses INTERVAL, TRIM, EXISTS or STRUCT as a column name when the next token does not continue the keyword's syntax, as in `interval -
/// 1`.
fn plain_name(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let Token::Word(word) = &parser.peek_token_ref().token else { return None };
    if !matches!(word.keyword, Keyword::INTERVAL | Keyword::TRIM | Keyword::EXISTS | Keyword::STRUCT) {
        return None;
    }
    let says_more = matches!(
        parser.peek_nth_token_ref(1).token,
        Token::LParen
            | Token::SingleQuotedString(_)
            | Token::EscapedStringLiteral(_)
            | Token::DollarQuotedString(_)
            | Token::Number(..)
            | Token::Placeholder(_)
    );
    (!says_more).then(|| parser.parse_identifier().map(Expr::Identifier))
}

/// Parses `XMLEXISTS(path PASSING [BY REF] document [BY REF])` into a call of the built-in function. BY VALUE means the same as BY REF.
fn xml_exists(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    use Keyword as K;
    let Token::Word(word) = &parser.peek_token_ref().token else { return None };
    if word.quote_style.is_some() || !word.value.eq_ignore_ascii_case("xmlexists") || parser.peek_nth_token_ref(1).token != Token::LParen {
        return None;
    }
    // A call without PASSING may be of a user's function.
    let mut depth = 1;
    let stop = ahead(parser).skip(2).find(|token| {
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        depth == 0 || (depth == 1 && keyword(token) == K::PASSING)
    });
    let has_passing = stop.is_some_and(|token| keyword(token) == K::PASSING);
    has_passing.then(|| {
        let span = parser.next_token().span;
        parser.advance_token();
        let path = parser.parse_expr()?;
        parser.expect_keyword_is(K::PASSING)?;
        let _ = parser.parse_keywords(&[K::BY, K::REF]) || parser.parse_keywords(&[K::BY, K::VALUE]);
        let document = parser.parse_expr()?;
        let _ = parser.parse_keywords(&[K::BY, K::REF]) || parser.parse_keywords(&[K::BY, K::VALUE]);
        parser.expect_token(&Token::RParen)?;
        let name = vec![Ident::with_span(span, "pg_catalog"), Ident::with_span(span, "xmlexists")];
        Ok(Expr::Function(marks::plain_call(name, vec![path, document])))
    })
}

/// Parses `xmlparse(…)` as a plain call, which may be of a user's function. sqlparser accepts only SQL's syntax after that name, unless it
/// is quoted.
fn xml_parse(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let is_call = is_word(Some(parser.peek_token_ref()), "xmlparse") && parser.peek_nth_token_ref(1).token == Token::LParen;
    is_call.then(|| {
        let name = Ident::with_quote_and_span('"', parser.next_token().span, "xmlparse");
        parser.parse_function(vec![name].into())
    })
}

/// Parses NOT before EXISTS as a prefix operator. sqlparser takes the two words for one, which binds too tightly in `NOT EXISTS (…) IS NULL`
/// and fails if `exists` is the name of a column or variable.
fn negated_exists(parser: &mut Parser, rule: OperatorRule) -> Option<Result<Expr, ParserError>> {
    let token = |n| &parser.peek_nth_token_ref(n).token;
    if keyword(token(0)) != Keyword::NOT || keyword(token(1)) != Keyword::EXISTS {
        return None;
    }
    if rule == OperatorRule::Earlier && *token(2) == Token::LParen {
        return None;
    }
    parser.advance_token();
    Some(parser.parse_subexpr(POSTGRES.prec_value(Precedence::UnaryNot)).map(|operand| match operand {
        Expr::Exists { subquery, negated: false } => Expr::Exists { subquery, negated: true },
        operand => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(operand) },
    }))
}

/// Parses a prefix operator with PostgreSQL's precedence: `-2 ^ 2` is `(-2) ^ 2`, and in `~1 + 1` the operator applies to the whole sum. An
/// operand that itself begins with a prefix operator is parenthesized, because definitions are stored as text, where `- -1` would print as
/// a comment.
fn prefix_operation(parser: &mut Parser, rule: OperatorRule) -> Option<Result<Expr, ParserError>> {
    let (op, precedence) = prefix_operator(&parser.peek_token_ref().token, rule)?;
    parser.advance_token();
    let has_another = prefix_operator(&parser.peek_token_ref().token, rule).is_some();
    let operand = parser.parse_subexpr(POSTGRES.prec_value(precedence)).map(Box::new);
    Some(operand.map(|operand| Expr::UnaryOp { op, expr: if has_another { Box::new(Expr::Nested(operand)) } else { operand } }))
}

/// Returns the prefix operator that a token stands for, and the precedence at which its operand ends.
fn prefix_operator(token: &Token, rule: OperatorRule) -> Option<(UnaryOperator, Precedence)> {
    Some(match token {
        Token::Minus => (UnaryOperator::Minus, Precedence::AtTz),
        Token::Plus => (UnaryOperator::Plus, Precedence::AtTz),
        Token::Tilde => (UnaryOperator::BitwiseNot, Precedence::PgOther),
        Token::AtSign => (UnaryOperator::PGAbs, Precedence::PgOther),
        Token::PGSquareRoot => (UnaryOperator::PGSquareRoot, Precedence::PgOther),
        Token::PGCubeRoot => (UnaryOperator::PGCubeRoot, Precedence::PgOther),
        _ if rule == OperatorRule::Earlier => return None,
        Token::DoubleExclamationMark => (UnaryOperator::PGPrefixFactorial, Precedence::PgOther),
        Token::Sharp => (UnaryOperator::Hash, Precedence::PgOther),
        Token::AtDashAt => (UnaryOperator::AtDashAt, Precedence::PgOther),
        Token::AtAt => (UnaryOperator::DoubleAt, Precedence::PgOther),
        Token::QuestionMarkDash => (UnaryOperator::QuestionDash, Precedence::PgOther),
        Token::QuestionPipe => (UnaryOperator::QuestionPipe, Precedence::PgOther),
        _ => return None,
    })
}

fn keyword(token: &Token) -> Keyword {
    if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword }
}

/// Returns the tokens that the parser has not consumed yet, without white space.
fn ahead<'p>(parser: &'p Parser) -> impl Iterator<Item = &'p Token> {
    let all = (parser.index()..).map(|at| &parser.token_at(at).token);
    all.filter(|token| !matches!(token, Token::Whitespace(_))).take_while(|token| **token != Token::EOF)
}

/// Skips to the end of a parenthesis that is already open, and returns the token after it.
fn behind_parentheses<'p>(mut tokens: impl Iterator<Item = &'p Token>) -> Option<&'p Token> {
    let mut depth = 1;
    tokens.find(|token| {
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        depth == 0
    })?;
    tokens.next()
}

/// Whether a token continues a query with a set operator, ORDER BY, a limit or a locking clause.
fn continues_query(token: &Token) -> bool {
    use Keyword as K;
    matches!(keyword(token), K::UNION | K::INTERSECT | K::EXCEPT | K::ORDER | K::LIMIT | K::OFFSET | K::FETCH | K::FOR)
}

/// Parses subqueries such as `((SELECT 1) UNION SELECT 2)` and `(VALUES (1) ORDER BY 1)`. sqlparser recognizes a subquery only by SELECT or
/// WITH right after its parenthesis.
fn query_as_value(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    use Keyword as K;
    let depth = ahead(parser).take_while(|token| **token == Token::LParen).count();
    let is_query = match (depth, keyword(ahead(parser).nth(depth)?)) {
        (1, K::VALUES) => *ahead(parser).nth(2)? == Token::LParen,
        (2.., K::SELECT | K::WITH | K::VALUES) => continues_query(behind_parentheses(ahead(parser).skip(2))?),
        _ => false,
    };
    is_query.then(|| {
        parser.advance_token();
        let query = parser.parse_query()?;
        parser.expect_token(&Token::RParen).map(|_| Expr::Subquery(query))
    })
}

/// Parses the query in `x = ANY ((SELECT 1) UNION SELECT 2)` or `x = ANY (VALUES (1))`. sqlparser has consumed the outer opening
/// parenthesis and consumes the closing one.
fn quantified_query(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    use Keyword as K;
    let is_values = parser.peek_keyword(Keyword::VALUES) && parser.peek_nth_token_ref(1).token == Token::LParen;
    if !is_values && parser.peek_token_ref().token != Token::LParen {
        return None;
    }
    let mut read = (0..parser.index()).rev().map(|at| &parser.token_at(at).token).filter(|token| !matches!(token, Token::Whitespace(_)));
    let is_quantified = *read.next()? == Token::LParen && matches!(keyword(read.next()?), K::ANY | K::ALL | K::SOME);
    // `UNION ALL ((…) …)` and `SELECT ALL ((…) …)` have no operator before them.
    let is_compared = is_quantified && !matches!(keyword(read.next()?), K::UNION | K::INTERSECT | K::EXCEPT | K::SELECT);
    let is_query = is_compared && (is_values || continues_query(behind_parentheses(ahead(parser).skip(1))?));
    is_query.then(|| parser.parse_query().map(Expr::Subquery))
}

/// Parses an IN list that begins with a subquery, such as `x IN ((SELECT 1), 2)`. sqlparser would read the whole list as that subquery.
fn among_subqueries(parser: &mut Parser, expr: &Expr) -> Option<Result<Expr, ParserError>> {
    use Keyword as K;
    let mut tokens = ahead(parser).peekable();
    let negated = tokens.next_if(|token| keyword(token) == K::NOT).is_some();
    if keyword(tokens.next()?) != K::IN || *tokens.next()? != Token::LParen || *tokens.next()? != Token::LParen {
        return None;
    }
    let next = behind_parentheses(tokens)?;
    if *next == Token::RParen || continues_query(next) {
        return None;
    }
    (0..2 + usize::from(negated)).for_each(|_| parser.advance_token());
    let list = parser.parse_comma_separated(Parser::parse_expr).and_then(|list| parser.expect_token(&Token::RParen).map(|_| list));
    Some(list.map(|list| Expr::In { expr: copy(expr), target: InTarget::List(list), negated, global: false }))
}

/// Parses COLLATE after an expression. sqlparser does not accept it after a cast, as in `x::text COLLATE "C"`.
fn collated(parser: &mut Parser, expr: &Expr) -> Option<Result<Expr, ParserError>> {
    parser.parse_keyword(Keyword::COLLATE).then(|| {
        let collation = parser.parse_object_name(false)?;
        Ok(Expr::Collate { expr: copy(expr), collation })
    })
}

fn is_at_local(parser: &Parser) -> bool {
    keyword(&parser.peek_token_ref().token) == Keyword::AT && keyword(&parser.peek_nth_token_ref(1).token) == Keyword::LOCAL
}

/// Parses AT LOCAL after an expression.
fn at_local(parser: &mut Parser, expr: &Expr) -> Option<Result<Expr, ParserError>> {
    is_at_local(parser).then(|| {
        let name = Ident::with_span(parser.next_token().span, "timezone");
        parser.advance_token();
        Ok(Expr::Function(marks::keyword_call(name, vec![*copy(expr)])))
    })
}

/// Parses IS [NOT] DISTINCT FROM so that its right operand has all that binds tighter than NOT, as stored definitions expect.
fn distinct_from(parser: &mut Parser, expr: &Expr) -> Option<Result<Expr, ParserError>> {
    use Keyword as K;
    let compared = if parser.parse_keywords(&[K::IS, K::DISTINCT, K::FROM]) {
        Expr::IsDistinctFrom
    } else if parser.parse_keywords(&[K::IS, K::NOT, K::DISTINCT, K::FROM]) {
        Expr::IsNotDistinctFrom
    } else {
        return None;
    };
    Some(parser.parse_subexpr(POSTGRES.prec_value(Precedence::UnaryNot)).map(|right| compared(copy(expr), Box::new(right))))
}

/// Whether sqlparser can parse the lower bound that these tokens after BETWEEN begin with.
fn is_plain_bound<'p>(tokens: impl Iterator<Item = &'p Token>) -> bool {
    let mut depth = 0;
    for token in tokens {
        match (token, keyword(token)) {
            (Token::LParen | Token::LBracket, _) | (_, Keyword::CASE) => depth += 1,
            (Token::RParen | Token::RBracket, _) | (_, Keyword::END) if depth > 0 => depth -= 1,
            _ if depth > 0 => {}
            (Token::Eq | Token::Neq | Token::Lt | Token::LtEq | Token::Gt | Token::GtEq, _) | (_, Keyword::IS | Keyword::SYMMETRIC) => {
                return false;
            }
            (Token::RParen | Token::Comma | Token::SemiColon, _) | (_, Keyword::AND | Keyword::BETWEEN) => break,
            _ => {}
        }
    }
    true
}

/// Parses the second row of OVERLAPS. sqlparser would apply a COLLATE after the row to the row.
fn overlaps(parser: &mut Parser, row: &Expr, precedence: u8) -> Option<Result<Expr, ParserError>> {
    (precedence == OVERLAPS_PRECEDENCE && parser.parse_keyword(Keyword::OVERLAPS))
        .then(|| Ok(Expr::BinaryOp { left: copy(row), op: BinaryOperator::Overlaps, right: Box::new(parser.parse_prefix()?) }))
}

/// Parses a BETWEEN whose lower bound is a comparison, which sqlparser refuses. `x BETWEEN SYMMETRIC a AND b` becomes two tests, one for
/// each order of the bounds.
fn between(parser: &mut Parser, expr: &Expr) -> Option<Result<Expr, ParserError>> {
    let negated = parser.peek_keyword(Keyword::NOT);
    let words = 1 + usize::from(negated);
    if keyword(&parser.peek_nth_token_ref(words - 1).token) != Keyword::BETWEEN || is_plain_bound(ahead(parser).skip(words)) {
        return None;
    }
    (0..words).for_each(|_| parser.advance_token());
    let is_symmetric = parser.parse_keyword(Keyword::SYMMETRIC);
    let mut bounds = || {
        let low = parser.parse_subexpr(POSTGRES.prec_value(Precedence::UnaryNot))?;
        parser.expect_keyword(Keyword::AND)?;
        Ok((low, parser.parse_subexpr(POSTGRES.prec_value(Precedence::Between))?))
    };
    Some(bounds().map(|(low, high): (Expr, Expr)| {
        if !is_symmetric {
            return Expr::Between { expr: copy(expr), negated, low: Box::new(low), high: Box::new(high) };
        }
        let test = |low: &Expr, high: &Expr| Box::new(Expr::Between { expr: copy(expr), negated, low: copy(low), high: copy(high) });
        let op = if negated { BinaryOperator::And } else { BinaryOperator::Or };
        Expr::Nested(Box::new(Expr::BinaryOp { left: test(&low, &high), op, right: test(&high, &low) }))
    }))
}
