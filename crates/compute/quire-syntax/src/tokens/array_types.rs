//! Rewrites the SQL standard's spelling of array types, so that later code reads one form: `date ARRAY` is `date[]`, and
//! `date ARRAY[4]` is `date[4]`.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::words::{at, is, keyword};

/// Rewrites each ARRAY that follows a name which is the end of a type, with or without a modifier.
pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|token| keyword(Some(token)) == Keyword::ARRAY) {
        return tokens;
    }
    let mut edits = Edits::default();
    let mut open = vec![];
    let mut before_parentheses = None;
    let mut has_results = false;
    for (i, token) in tokens.iter().enumerate() {
        match (&token.token, keyword(Some(token))) {
            (Token::LParen, _) => open.push(i),
            (Token::RParen, _) => before_parentheses = open.pop().and_then(|open| open.checked_sub(1)),
            (Token::SemiColon, _) => has_results = false,
            (_, Keyword::SELECT | Keyword::RETURNING) => has_results = true,
            (_, Keyword::ARRAY) if i > 0 => {
                let name = if tokens[i - 1].token == Token::RParen { before_parentheses } else { Some(i - 1) };
                if !name.is_some_and(|name| is_suffix(&tokens[..=name], &tokens[i + 1..], has_results)) {
                    continue;
                }
                match is(tokens.get(i + 1), &Token::LBracket) {
                    true => edits.remove(i..i + 1),
                    false => edits.replace(i..i + 1, [at(token.span, Token::LBracket), at(token.span, Token::RBracket)]),
                }
            }
            _ => {}
        }
    }
    edits.apply(&mut tokens);
    tokens
}

/// Whether ARRAY is the suffix of a type. `before` ends with what would be the type's last word, and `after` follows ARRAY. `has_results`
/// says whether a list of results has begun, in which ARRAY may be an alias.
fn is_suffix(before: &[TokenWithSpan], after: &[TokenWithSpan], has_results: bool) -> bool {
    use Keyword as K;
    let Some((TokenWithSpan { token: Token::Word(name), .. }, mut before)) = before.split_last() else { return false };
    while let [rest @ .., TokenWithSpan { token: Token::Word(_), .. }, TokenWithSpan { token: Token::Period, .. }] = before {
        before = rest;
    }
    let is_cast = is(before.last(), &Token::DoubleColon) || keyword(before.last()) == K::AS && is(after.first(), &Token::RParen);
    let is_reserved = name.quote_style.is_none() && quire_error::is_reserved(&name.value.to_ascii_lowercase());
    if !is_cast && (is_reserved || precedes_value_or_name(name.keyword)) {
        return false;
    }
    let next = |ahead: usize| after.get(ahead).map(|token| &token.token);
    match (next(0), next(1), next(2)) {
        (Some(Token::LBracket), Some(Token::Number(..)), Some(Token::RBracket)) | (Some(Token::LBracket), Some(Token::RBracket), _) => true,
        (Some(Token::LBracket | Token::LParen), ..) => false,
        // WITH CONDITIONAL ARRAY WRAPPER
        _ if keyword(after.first()) == K::WRAPPER => false,
        _ if is_cast => true,
        // Another database's `ARRAY<int>`.
        (Some(Token::Lt), ..) => false,
        _ => match before.last().map(|token| &token.token) {
            // IS [NOT] JSON ARRAY, and aliases.
            Some(Token::Word(word)) => !matches!(word.keyword, K::IS | K::NOT | K::SELECT | K::DISTINCT | K::ALL | K::AND | K::OR),
            _ => !has_results,
        },
    }
}

/// Whether a keyword, beyond those that [`quire_error::is_reserved`] knows, stands before a value or the name of an object.
fn precedes_value_or_name(word: Keyword) -> bool {
    use Keyword as K;
    matches!(word, K::ANY | K::SOME | K::DEFAULT | K::DISTINCT | K::ASYMMETRIC | K::BETWEEN | K::BY | K::OPERATOR | K::RETURN)
        || matches!(word, K::LIKE | K::ILIKE | K::SIMILAR | K::ESCAPE | K::VALUE | K::PASSING | K::REF | K::EMPTY)
        || matches!(word, K::ADD | K::ALTER | K::DROP | K::RENAME | K::SET | K::UPDATE | K::JOIN | K::EXISTS)
        || matches!(word, K::VIEW | K::INDEX | K::SCHEMA | K::SEQUENCE | K::TRUNCATE | K::COPY)
}
