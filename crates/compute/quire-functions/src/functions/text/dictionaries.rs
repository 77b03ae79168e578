//! Functions of text search's dictionaries and of its parser.

use std::borrow::Cow;

use arrow::array::{ArrayRef, AsArray};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::text_search::{PARSER, TokenType};
use quire_values::text_search::{Dictionary, LookupResult, Token, tokens};

use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Int8, Text};
use crate::functions::base::overloads::{Function, ResultType, form};

pub(super) fn udfs() -> [ScalarUDF; 7] {
    let column =
        |name, run| Function::udf(name, vec![form(&[Int8], ResultType::List(Text), run), form(&[Text], ResultType::List(Text), run)]);
    let of_text = |name, run| {
        Function::udf(name, vec![form(&[Int8, Text], ResultType::List(Text), run), form(&[Text, Text], ResultType::List(Text), run)])
    };
    [
        Function::udf("ts_lexize", vec![form(&[Int8, Text], ResultType::List(Text), |call| call.text_lists(lexemes(call)))]),
        Function::udf("quire_unaccent_by", vec![form(&[Int8, Text], ResultType::Is(Text), unaccented)]),
        column("quire_token_numbers", |call| token_types(call, |(token, ..)| (token as u8).to_string())),
        column("quire_token_aliases", |call| token_types(call, |(_, alias, _)| alias.into())),
        column("quire_token_descriptions", |call| token_types(call, |(.., description)| description.into())),
        of_text("quire_parsed_numbers", |call| parsed(call, |token| (token.kind as u8).to_string())),
        of_text("quire_parsed_tokens", |call| parsed(call, |token| token.text.to_string())),
    ]
}

/// Computes `ts_lexize`: looks up each row's second argument in the dictionary of its first.
fn lexemes(call: &Call) -> impl Iterator<Item = Result<Option<Vec<Option<String>>>, SqlError>> {
    let (catalog, mut last) = (call.time_context.catalog().map(Cow::Borrowed).unwrap_or_default(), None::<(i64, Dictionary)>);
    call.strict(move |row| {
        let oid = call.int8(0).value(row);
        let dictionary = match last {
            Some((known, dictionary)) if known == oid => dictionary,
            _ => last.insert((oid, Dictionary::of(oid as u32, &catalog)?)).1,
        };
        Ok(match dictionary.look_up(call.text(1).value(row)) {
            LookupResult::Unknown => None,
            LookupResult::StopWord => Some(vec![]),
            LookupResult::Lexeme(text) | LookupResult::Filtered(text) => Some(vec![Some(text)]),
        })
    })
}

/// Computes `unaccent(dictionary, text)`. A text stays unchanged if the dictionary has no lexeme for it.
fn unaccented(call: &Call) -> Result<ArrayRef> {
    let texts = call.strict(|row| Ok(Some(call.text(1).value(row))));
    call.texts(
        lexemes(call)
            .zip(texts)
            .map(|(found, text)| Ok(found?.and_then(|mut found| found.pop()?).map(Cow::Owned).or(text?.map(Cow::Borrowed)))),
    )
}

/// Computes one column of `ts_token_type`, as a list with an element for each token type.
fn token_types(call: &Call, column: fn((TokenType, &str, &str)) -> String) -> Result<ArrayRef> {
    call.text_lists(call.strict(|row| {
        check_parser(call, row)?;
        Ok(Some(TokenType::ALL.map(|token| Some(column(token))).to_vec()))
    }))
}

/// Computes one column of `ts_parse`, as a list with an element for each token of the second argument.
fn parsed(call: &Call, column: fn(Token<'_>) -> String) -> Result<ArrayRef> {
    call.text_lists(call.strict(|row| {
        check_parser(call, row)?;
        Ok(Some(with_blanks(call.text(1).value(row))?.into_iter().map(|token| Some(column(token))).collect()))
    }))
}

/// Returns the tokens of a text together with the blanks between them, which the parser skips.
fn with_blanks(text: &str) -> Result<Vec<Token<'_>>, SqlError> {
    let (mut words, mut all, mut at) = (vec![], vec![], 0);
    tokens(text, &mut |token| words.push(token));
    for word in words {
        let start = word.text.as_ptr().addr() - text.as_ptr().addr();
        // The first part of a URL or of a hyphenated word begins before the end of the whole, so nothing lies between them.
        push_blanks(text.get(at..start).unwrap_or_default(), &mut all)?;
        all.push(word);
        at = start + word.text.len();
    }
    push_blanks(&text[at..], &mut all)?;
    Ok(all)
}

/// Splits what the parser skipped into blanks. It also skips tags, entities and protocols without telling which, so these are refused.
fn push_blanks<'a>(mut skipped: &'a str, all: &mut Vec<Token<'a>>) -> Result<(), SqlError> {
    let has_markup = ["<!", "<?", "<_", "<:"].into_iter().any(|opening| skipped.contains(opening));
    if has_markup || skipped.contains(|c: char| c.is_alphabetic() || c.is_ascii_digit()) {
        return Err(SqlError::unsupported("listing the tokens of a text with a tag, an entity or a protocol"));
    }
    while !skipped.is_empty() {
        let next = skipped.char_indices().skip(1).find(|&(_, c)| matches!(c, '<' | '&' | '/' | '+' | '-'));
        let (text, rest) = skipped.split_at(next.map_or(skipped.len(), |(at, _)| at));
        all.push(Token { text, kind: TokenType::Blank });
        skipped = rest;
    }
    Ok(())
}

/// Fails unless the first argument is the name or the oid of the default parser, which is the only one.
fn check_parser(call: &Call, row: usize) -> Result<(), SqlError> {
    let parser = call.arrays[0].as_string_view_opt().map_or_else(|| call.int8(0).value(row).to_string(), |names| names.value(row).into());
    if parser.trim_start_matches("pg_catalog.").trim_matches('"') != "default" && parser.parse() != Ok(PARSER) {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("text search parser \"{parser}\" does not exist")));
    }
    Ok(())
}
