//! Parses the constructs of SQL/JSON into [`marks`], for the dialect's hooks.
//!
//! A call without any clause, such as `json_value(a, b)`, stays an ordinary call, because a user's function may have that name.

use quire_types::json::sql_json::{JsonBehavior, JsonEvent, JsonFunction, JsonOption};
use sqlparser::ast::{DataType, Expr, Function, FunctionArgumentClause, FunctionArguments, Ident, TimezoneInfo, UnaryOperator, WindowType};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::errors::UNKNOWN_JSON_ENCODING;
use crate::marks::{self, ParsedJsonPart as Part};
use crate::work_limit::copy;

type Result<T> = std::result::Result<T, ParserError>;

/// The words of which each call with clauses has one outside its inner parentheses, unless it has a colon there.
const CLAUSE_WORDS: [&str; 11] =
    ["RETURNING", "PASSING", "VALUE", "FORMAT", "WITH", "WITHOUT", "ON", "QUOTES", "SELECT", "VALUES", "COLUMNS"];

/// Parses an SQL/JSON function with clauses, if one begins here.
pub(crate) fn function(parser: &mut Parser) -> Option<Result<Expr>> {
    let Token::Word(word) = &parser.peek_token_ref().token else { return None };
    let function = match word.quote_style {
        None if word.value.get(..4)?.eq_ignore_ascii_case("json") => {
            JsonFunction::named(&word.value).filter(|f| *f != JsonFunction::Table)?
        }
        Some(_) if word.value == marks::JSON_TABLE => JsonFunction::Table,
        _ => return None,
    };
    let mut before = (0..parser.index()).rev().map(|at| &parser.token_at(at).token).filter(|token| !matches!(token, Token::Whitespace(_)));
    if parser.peek_nth_token_ref(1).token != Token::LParen || before.next() == Some(&Token::Period) || !may_have_clauses(parser) {
        return None;
    }
    let keyword = Ident::with_span(parser.next_token().span, function.name());
    parser.advance_token();
    Some(call(parser, function, keyword).map(Expr::Function))
}

/// Parses `IS [NOT] JSON …` after an expression.
pub(crate) fn predicate(parser: &mut Parser, expr: &Expr) -> Option<Result<Expr>> {
    if !is_next(parser, "IS") {
        return None;
    }
    let span = parser.peek_token_ref().span;
    let is_negated = take(parser, "IS NOT JSON");
    if !is_negated && !take(parser, "IS JSON") {
        return None;
    }
    let mut own = Part::default();
    if !take(parser, "VALUE") {
        choose(parser, &mut own, &[("SCALAR", JsonOption::Scalar), ("ARRAY", JsonOption::Array), ("OBJECT", JsonOption::Object)]);
    }
    unique_keys(parser, &mut own);
    let parts = vec![own.into_mark(), Part { value: Some(*copy(expr)), ..Part::default() }.into_mark()];
    let test = Expr::Function(marks::keyword_call(Ident::with_span(span, JsonFunction::Is.name()), parts));
    Some(Ok(if is_negated { Expr::Nested(Box::new(Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(test) })) } else { test }))
}

/// Whether the call that begins here has a token that may belong to a clause of SQL/JSON, and no named argument, DISTINCT or ALL.
fn may_have_clauses(parser: &Parser) -> bool {
    if ["DISTINCT", "ALL"].into_iter().any(|word| is_word(&parser.peek_nth_token_ref(2).token, word)) {
        return false;
    }
    let (mut depth, mut has_clause) = (0, false);
    for token in (parser.index()..).map(|at| &parser.token_at(at).token) {
        match token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket if depth > 1 => depth -= 1,
            Token::RParen | Token::RBracket | Token::EOF => break,
            _ if depth != 1 => {}
            Token::RArrow | Token::Assignment => return false,
            Token::Colon => has_clause = true,
            _ => has_clause |= CLAUSE_WORDS.iter().any(|word| is_word(token, word)),
        }
    }
    has_clause
}

fn is_word(token: &Token, text: &str) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(text))
}

/// Whether the next tokens are these words, which blanks separate.
fn is_next(parser: &Parser, words: &str) -> bool {
    words.split(' ').enumerate().all(|(ahead, word)| is_word(&parser.peek_nth_token_ref(ahead).token, word))
}

/// Consumes these words if all of them come next.
fn take(parser: &mut Parser, words: &str) -> bool {
    let is_there = is_next(parser, words);
    if is_there {
        words.split(' ').for_each(|_| parser.advance_token());
    }
    is_there
}

fn expect(parser: &mut Parser, words: &str) -> Result<()> {
    if take(parser, words) { Ok(()) } else { parser.expected_ref(words, parser.peek_token_ref()) }
}

/// Consumes the first of the phrases that comes next, and sets its option.
fn choose(parser: &mut Parser, part: &mut Part, phrases: &[(&str, JsonOption)]) -> bool {
    let found = phrases.iter().find(|(words, _)| take(parser, words));
    found.into_iter().for_each(|(_, option)| part.options.set(*option));
    found.is_some()
}

fn part_of(kind: JsonOption) -> Part {
    let mut part = Part::default();
    part.options.set(kind);
    part
}

/// Parses a call after its opening parenthesis.
fn call(parser: &mut Parser, function: JsonFunction, keyword: Ident) -> Result<Function> {
    use JsonFunction as F;
    let (mut own, mut parts, mut order) = (Part::default(), vec![], vec![]);
    let mut has_clause = false;
    if function == F::Table {
        table(parser, &mut parts)?;
    } else if function == F::Array && ["SELECT", "VALUES", "WITH"].into_iter().any(|word| is_next(parser, word)) {
        own.options.set(JsonOption::Query);
        let mut query = Part { value: Some(Expr::Subquery(parser.parse_query()?)), ..Part::default() };
        format(parser, &mut query)?;
        parts.push(query);
    } else if !is_next(parser, "RETURNING") {
        has_clause = values(parser, function, &mut parts)?;
        if function == F::ArrayAgg && take(parser, "ORDER BY") {
            order = parser.parse_comma_separated(Parser::parse_order_by_expr)?;
        }
    }
    let end_of_values = parser.index();
    if function != F::Table {
        clauses(parser, function, &mut own, &mut parts)?;
    }
    has_clause |= parser.index() != end_of_values || [&own].into_iter().chain(&parts).any(|part| part.options.0 != 0);
    parser.expect_token(&Token::RParen)?;
    let mut call = match has_clause {
        true => marks::keyword_call(keyword, [own].into_iter().chain(parts).map(Part::into_mark).collect()),
        false => marks::plain_call(vec![keyword], parts.into_iter().filter_map(|part| part.value).collect()),
    };
    if let (FunctionArguments::List(list), false) = (&mut call.args, order.is_empty()) {
        list.clauses.push(FunctionArgumentClause::OrderBy(order));
    }
    filter_and_window(parser, &mut call)?;
    Ok(call)
}

/// Parses a list of values, or of keys with their values. Returns whether it has keys.
fn values(parser: &mut Parser, function: JsonFunction, parts: &mut Vec<Part>) -> Result<bool> {
    let mut has_keys = false;
    loop {
        let first = value(parser)?;
        let takes_keys = matches!(function, JsonFunction::Object | JsonFunction::ObjectAgg) && (has_keys || parts.is_empty());
        if takes_keys && first.options.0 == 0 && (parser.consume_token(&Token::Colon) || take(parser, "VALUE")) {
            parts.extend([first, value(parser)?]);
            has_keys = true;
        } else if has_keys {
            return parser.expected_ref("a colon", parser.peek_token_ref());
        } else {
            parts.push(first);
        }
        if !parser.consume_token(&Token::Comma) {
            break;
        }
    }
    let is_plain = parser.peek_token_ref().token == Token::RParen && parts.iter().all(|part| part.options.0 == 0);
    if matches!(function, JsonFunction::Object | JsonFunction::ObjectAgg) && !has_keys && !is_plain {
        return parser.expected_ref("a colon", parser.peek_token_ref());
    }
    Ok(has_keys)
}

fn value(parser: &mut Parser) -> Result<Part> {
    let mut part = Part { value: Some(parser.parse_expr()?), ..Part::default() };
    format(parser, &mut part)?;
    Ok(part)
}

fn format(parser: &mut Parser, part: &mut Part) -> Result<()> {
    let encodings = [("UTF8", JsonOption::Utf8), ("UTF16", JsonOption::WideEncoding), ("UTF32", JsonOption::WideEncoding)];
    if choose(parser, part, &[("FORMAT JSON", JsonOption::Format)]) && take(parser, "ENCODING") && !choose(parser, part, &encodings) {
        return Err(ParserError::ParserError(format!("{UNKNOWN_JSON_ENCODING}{}", name(parser)?.unwrap_or_default())));
    }
    Ok(())
}

/// Parses the clauses after the values of a call.
fn clauses(parser: &mut Parser, function: JsonFunction, own: &mut Part, parts: &mut Vec<Part>) -> Result<()> {
    use JsonFunction as F;
    let has_path = matches!(function, F::Exists | F::Value | F::Query);
    if has_path {
        passing(parser, parts)?;
    }
    if matches!(function, F::Object | F::ObjectAgg | F::Array | F::ArrayAgg) && !own.options.has(JsonOption::Query) {
        choose(parser, own, &[("NULL ON NULL", JsonOption::NullOnNull), ("ABSENT ON NULL", JsonOption::AbsentOnNull)]);
    }
    if matches!(function, F::Json | F::Object | F::ObjectAgg) {
        unique_keys(parser, own);
    }
    if !matches!(function, F::Json | F::Scalar | F::Exists) && take(parser, "RETURNING") {
        typed(parser, own)?;
    }
    if function == F::Query {
        wrapper_and_quotes(parser, own)?;
    }
    if has_path { behaviors(parser, own, function != F::Exists) } else { Ok(()) }
}

fn unique_keys(parser: &mut Parser, part: &mut Part) {
    if choose(parser, part, &[("WITH UNIQUE", JsonOption::UniqueKeys)]) || take(parser, "WITHOUT UNIQUE") {
        take(parser, "KEYS");
    }
}

/// Parses a type and its FORMAT. sqlparser would take any WITH or WITHOUT after `time` or `timestamp` for a part of the type.
fn typed(parser: &mut Parser, part: &mut Part) -> Result<()> {
    let has_zone = is_word(&parser.peek_nth_token_ref(2).token, "TIME");
    let has_wrapper = !has_zone && ["WITH", "WITHOUT"].into_iter().any(|word| is_word(&parser.peek_nth_token_ref(1).token, word));
    part.ty = Some(if has_wrapper && take(parser, "TIMESTAMP") {
        DataType::Timestamp(None, TimezoneInfo::None)
    } else if has_wrapper && take(parser, "TIME") {
        DataType::Time(None, TimezoneInfo::None)
    } else {
        parser.parse_data_type()?
    });
    format(parser, part)
}

fn name(parser: &mut Parser) -> Result<Option<String>> {
    let ident = parser.parse_identifier()?;
    Ok(Some(if ident.quote_style.is_some() { ident.value } else { ident.value.to_lowercase() }))
}

fn passing(parser: &mut Parser, parts: &mut Vec<Part>) -> Result<()> {
    let mut has_more = take(parser, "PASSING");
    while has_more {
        let mut variable = value(parser)?;
        expect(parser, "AS")?;
        variable.name = name(parser)?;
        variable.options.set(JsonOption::Passing);
        parts.push(variable);
        has_more = parser.consume_token(&Token::Comma);
    }
    Ok(())
}

fn wrapper_and_quotes(parser: &mut Parser, part: &mut Part) -> Result<()> {
    let wrappers = [
        ("WITH CONDITIONAL", JsonOption::ConditionalWrapper),
        ("WITH UNCONDITIONAL", JsonOption::UnconditionalWrapper),
        ("WITH", JsonOption::UnconditionalWrapper),
        ("WITHOUT", JsonOption::Query),
    ];
    if choose(parser, part, &wrappers) {
        take(parser, "ARRAY");
        expect(parser, "WRAPPER")?;
    }
    if choose(parser, part, &[("KEEP QUOTES", JsonOption::KeepQuotes), ("OMIT QUOTES", JsonOption::OmitQuotes)]) {
        take(parser, "ON SCALAR STRING");
    }
    Ok(())
}

/// Parses ON EMPTY, if the construct allows it, and ON ERROR.
fn behaviors(parser: &mut Parser, part: &mut Part, mut allows_empty: bool) -> Result<()> {
    loop {
        let mut phrases = JsonBehavior::ALL.into_iter().chain([(JsonBehavior::EmptyArray, "EMPTY")]);
        let Some((behavior, _)) = phrases.find(|(_, words)| take(parser, words)) else { return Ok(()) };
        let default = if behavior == JsonBehavior::Default { Some(parser.parse_expr()?) } else { None };
        let event = if allows_empty && take(parser, "ON EMPTY") { JsonEvent::Empty } else { JsonEvent::Error };
        part.options.set_behavior(event, behavior);
        part.defaults[event as usize] = default;
        if event == JsonEvent::Error {
            return expect(parser, "ON ERROR");
        }
        allows_empty = false;
    }
}

fn filter_and_window(parser: &mut Parser, call: &mut Function) -> Result<()> {
    if parser.peek_nth_token_ref(1).token == Token::LParen && take(parser, "FILTER") {
        parser.advance_token();
        expect(parser, "WHERE")?;
        call.filter = Some(Box::new(parser.parse_expr()?));
        parser.expect_token(&Token::RParen)?;
    }
    if take(parser, "OVER") {
        call.over = Some(match parser.consume_token(&Token::LParen) {
            true => WindowType::WindowSpec(parser.parse_window_spec()?),
            false => WindowType::NamedWindow(parser.parse_identifier()?),
        });
    }
    Ok(())
}

/// Parses the arguments of JSON_TABLE into the document, the variables, and the paths and columns in their written order.
fn table(parser: &mut Parser, parts: &mut Vec<Part>) -> Result<()> {
    parts.push(value(parser)?);
    parser.expect_token(&Token::Comma)?;
    let root = row_path(parser)?;
    passing(parser, parts)?;
    let (place, mut open_lists) = (parts.len(), 0);
    let mut path = Some(root);
    loop {
        if let Some(path) = path.take() {
            expect(parser, "COLUMNS")?;
            parser.expect_token(&Token::LParen)?;
            parts.push(path);
            open_lists += 1;
        }
        let is_path = matches!(parser.peek_nth_token_ref(1).token, Token::SingleQuotedString(_));
        if take(parser, "NESTED PATH") || is_path && take(parser, "NESTED") {
            path = Some(row_path(parser)?);
            continue;
        }
        parts.push(column(parser)?);
        while !parser.consume_token(&Token::Comma) {
            parser.expect_token(&Token::RParen)?;
            parts.push(part_of(JsonOption::End));
            open_lists -= 1;
            if open_lists == 0 {
                return behaviors(parser, &mut parts[place], false);
            }
        }
    }
}

fn row_path(parser: &mut Parser) -> Result<Part> {
    let value = Some(parser.parse_expr()?);
    Ok(Part { value, name: if take(parser, "AS") { name(parser)? } else { None }, ..part_of(JsonOption::Rows) })
}

fn column(parser: &mut Parser) -> Result<Part> {
    let mut column = Part { name: name(parser)?, ..Part::default() };
    if choose(parser, &mut column, &[("FOR ORDINALITY", JsonOption::Ordinality)]) {
        return Ok(column);
    }
    typed(parser, &mut column)?;
    let is_test = column.options.0 == 0 && choose(parser, &mut column, &[("EXISTS", JsonOption::Exists)]);
    if take(parser, "PATH") {
        column.value = Some(parser.parse_expr()?);
    }
    if !is_test {
        wrapper_and_quotes(parser, &mut column)?;
    }
    behaviors(parser, &mut column, !is_test)?;
    Ok(column)
}
