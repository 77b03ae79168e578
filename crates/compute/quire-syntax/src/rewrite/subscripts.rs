//! Rewrites assignments to subscripts, which sqlparser lacks: `SET a[2] = 5`, `SET j['key'][0] = 5` and `SET a[1:2] = '{…}'`. Each becomes
//! a marked call, such as `SET a = quire_part(2, 5)`. The binder decides its meaning from the column's type.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::edits::Edits;
use crate::marks::{INSERTED_PART, PART, SLICE};
use crate::tokens::string_constants::token_text;
use crate::words::{at, is, keyword, word};

/// The most words and dots before a column list: a table's name with three parts, and its alias.
const TABLE_TOKENS_MAX: usize = 7;

pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|token| token.token == Token::LBracket) {
        return tokens;
    }
    let mut edits = Edits::default();
    for i in 0..tokens.len() {
        if matches!([i, i + 1].map(|at| keyword(tokens.get(at))), [Keyword::INSERT, Keyword::INTO] | [Keyword::THEN, Keyword::INSERT]) {
            inserted(&tokens, i + 2, &mut edits);
        }
        if !begins_assignments(&tokens, i) || edits.covers(i) {
            continue;
        }
        let mut target = i + 1;
        loop {
            if is(tokens.get(target), &Token::LParen) {
                inserted(&tokens, target, &mut edits);
            }
            let end = value_end(&tokens, target);
            rewrite_assignment(&tokens[..end], target, &mut edits);
            if !is(tokens.get(end), &Token::Comma) {
                break;
            }
            target = end + 1;
        }
    }
    edits.apply(&mut tokens);
    tokens
}

/// Whether the token at `set` is the keyword SET before an assignment, and not a name.
fn begins_assignments(tokens: &[TokenWithSpan], set: usize) -> bool {
    let token = |at: usize| tokens.get(at).map(|token| &token.token);
    keyword(tokens.get(set)) == Keyword::SET
        && match (token(set + 1), token(set + 2)) {
            (Some(Token::LParen), _) => matches!(token(set.wrapping_sub(1)), Some(Token::Word(_))),
            (Some(Token::Word(_)), next) => matches!(next, Some(Token::Eq | Token::LBracket | Token::Period)),
            _ => false,
        }
}

/// Rewrites each subscripted target in a column list, such as `a[1]`, as a two-part name whose second part encodes the subscripts, which
/// sqlparser accepts.
fn inserted(tokens: &[TokenWithSpan], table: usize, edits: &mut Edits) {
    let begins = |token: &TokenWithSpan| !matches!(token.token, Token::Word(_) | Token::Period);
    let Some(open) = tokens.iter().skip(table).take(TABLE_TOKENS_MAX + 1).position(begins).map(|at| table + at) else { return };
    // Parentheses after these keywords are not a column list.
    let is_source =
        |token: &TokenWithSpan| matches!(keyword(Some(token)), Keyword::VALUES | Keyword::SELECT | Keyword::DEFAULT | Keyword::WITH);
    if tokens[table..open].iter().any(is_source) {
        return;
    }
    // In a column list, one of these tokens follows the first word. In a query it does not.
    let is_listed = matches!(tokens.get(open + 2).map(|t| &t.token), Some(Token::Comma | Token::RParen | Token::LBracket | Token::Period));
    if !is(tokens.get(open), &Token::LParen) || !is_listed {
        return;
    }
    let Some(end) = find_outside_brackets(&tokens[open + 1..], &Token::RParen).map(|at| open + 1 + at) else { return };
    let mut next = open + 1;
    while next < end {
        let (Some(subscripts), close) = subscripts(tokens, next) else { return };
        if subscripts.is_empty() {
            next += 1;
            continue;
        }
        let span = tokens[next].span;
        let (function, arguments) = called(span, subscripts);
        let written = |argument: &Vec<TokenWithSpan>| argument.iter().map(|token| token_text(&token.token)).collect::<Vec<_>>().join(" ");
        let text = format!("{INSERTED_PART}{function}({}", arguments.iter().map(written).collect::<Vec<_>>().join(", "));
        edits.replace(next..close, [at(span, Token::Period), at(span, Token::make_word(&text, Some('"')))]);
        next = close;
    }
}

/// Returns the contents of the consecutive brackets from `open` on, or `None` if a bracket is not closed, and the index after them.
fn subscripts(tokens: &[TokenWithSpan], open: usize) -> (Option<Vec<Vec<TokenWithSpan>>>, usize) {
    let (mut subscripts, mut next) = (vec![], open);
    while is(tokens.get(next), &Token::LBracket) {
        let Some(close) = matching_bracket(tokens, next) else { return (None, next) };
        subscripts.push(tokens[next + 1..close].to_vec());
        next = close + 1;
    }
    (Some(subscripts), next)
}

/// Returns the name of the placeholder function that stands for an assignment to these array subscripts, and its arguments before the
/// assigned value.
fn called(span: Span, subscripts: Vec<Vec<TokenWithSpan>>) -> (&'static str, Vec<Vec<TokenWithSpan>>) {
    let is_slice = |subscript: &Vec<TokenWithSpan>| find_outside_brackets(subscript, &Token::Colon).is_some();
    match subscripts.iter().any(is_slice) {
        true => (SLICE, bounds(span, subscripts)),
        false => (PART, subscripts),
    }
}

/// Rewrites the assignment from `target` to the end of the tokens as a call of a placeholder function, if it assigns to subscripts of a column. sqlparser
/// lacks such assignments.
fn rewrite_assignment(tokens: &[TokenWithSpan], target: usize, edits: &mut Edits) {
    let mut open = target + 1;
    while is(tokens.get(open), &Token::Period) {
        open += 2;
    }
    let is_name = matches!(tokens.get(target).map(|t| &t.token), Some(Token::Word(_)));
    if !is_name || !is(tokens.get(open), &Token::LBracket) {
        return;
    }
    let span = tokens[open].span;
    let (Some(subscripts), next) = subscripts(tokens, open) else { return };
    if !is(tokens.get(next), &Token::Eq) {
        return;
    }
    let (function, arguments) = called(span, subscripts);
    let mut call = vec![tokens[next].clone(), word(span, function), at(span, Token::LParen)];
    for argument in arguments {
        call.extend(argument);
        call.push(at(span, Token::Comma));
    }
    edits.replace(open..next + 1, call);
    edits.insert(tokens.len(), [at(span, Token::RParen)]);
}

/// Returns the arguments that describe a slice: a string that says which bounds are given, followed by those bounds. Next to a slice, a
/// plain subscript `n` means `1:n`.
fn bounds(span: Span, subscripts: Vec<Vec<TokenWithSpan>>) -> Vec<Vec<TokenWithSpan>> {
    let (mut given, mut bounds) = (String::new(), vec![]);
    for subscript in subscripts {
        let (lower, upper) = match find_outside_brackets(&subscript, &Token::Colon) {
            Some(colon) => (subscript[..colon].to_vec(), subscript[colon + 1..].to_vec()),
            None => (vec![at(span, Token::Number("1".into(), false))], subscript),
        };
        for (bound, letter) in [(lower, 'l'), (upper, 'u')] {
            given.push(if bound.is_empty() { '-' } else { letter });
            bounds.extend(Some(bound).filter(|bound| !bound.is_empty()));
        }
    }
    bounds.insert(0, vec![at(span, Token::SingleQuotedString(given))]);
    bounds
}

fn matching_bracket(tokens: &[TokenWithSpan], open: usize) -> Option<usize> {
    find_outside_brackets(&tokens[open + 1..], &Token::RBracket).map(|at| open + 1 + at)
}

/// Returns the index of the first `wanted` token outside all parentheses and brackets.
fn find_outside_brackets(tokens: &[TokenWithSpan], wanted: &Token) -> Option<usize> {
    let mut depth = 0usize;
    for (i, token) in tokens.iter().enumerate() {
        match &token.token {
            token if depth == 0 && token == wanted => return Some(i),
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
    None
}

/// Returns the index at which an assignment ends: a comma, the next clause, or the end of the statement.
fn value_end(tokens: &[TokenWithSpan], from: usize) -> usize {
    let mut depth = 0usize;
    for (i, token) in tokens.iter().enumerate().skip(from) {
        let ends = match (&token.token, keyword(Some(token))) {
            (Token::LParen | Token::LBracket, _) | (_, Keyword::CASE) => {
                depth += 1;
                false
            }
            (Token::RParen | Token::RBracket, _) if depth == 0 => true,
            (Token::RParen | Token::RBracket, _) | (_, Keyword::END) => {
                depth = depth.saturating_sub(1);
                false
            }
            (Token::Comma, _) | (_, Keyword::WHERE | Keyword::RETURNING | Keyword::WHEN) => depth == 0,
            (_, Keyword::SET) => depth == 0 && begins_assignments(tokens, i),
            // a IS DISTINCT FROM b
            (_, Keyword::FROM) => depth == 0 && keyword(tokens.get(i.wrapping_sub(1))) != Keyword::DISTINCT,
            _ => false,
        };
        if ends {
            return i;
        }
    }
    tokens.len()
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn parts_of_columns_are_set_by_calls() {
        check("UPDATE t SET a[2] = 5, b = 1 WHERE c[1] = 2", "UPDATE t SET a = quire_part(2, 5), b = 1 WHERE c[1] = 2");
        check(
            "UPDATE t SET b = f(1, 2), a[i + 1] = CASE WHEN x THEN 1 ELSE 2 END FROM u",
            "UPDATE t SET b = f(1, 2), a = quire_part(i + 1, CASE WHEN x THEN 1 ELSE 2 END) FROM u",
        );
        check(
            "UPDATE t SET a[1:2] = '{1,2}', a[:x[1]] = b RETURNING a[1]",
            "UPDATE t SET a = quire_slice('lu', 1, 2, '{1,2}'), a = quire_slice('-u', x[1], b) RETURNING a[1]",
        );
        check("UPDATE t SET j['a'][b || 'c'][0] = '1'", "UPDATE t SET j = quire_part('a', b || 'c', 0, '1')");
        check("UPDATE t SET a[1][2] = 5, a[2][:][3:] = b", "UPDATE t SET a = quire_part(1, 2, 5), a = quire_slice('lu--l-', 1, 2, 3, b)");
        check("SELECT 1, a[1] = 2", "SELECT 1, a[1] = 2");
        check(
            "INSERT INTO s.t AS u (a[1:2], b, j['k']) VALUES (1, 2, 3)",
            "INSERT INTO s.t AS u (a.\"quire:part:quire_slice('lu', 1, 2\", b, j.\"quire:part:quire_part('k'\") VALUES (1, 2, 3)",
        );
    }
}
