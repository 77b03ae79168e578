//! Rewrites targets such as `ON CONFLICT (lower(email)) WHERE active`. sqlparser accepts only column names in the list, so each
//! expression becomes a quoted name that contains its text. So does the condition, so that the binder reads all parts alike.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::marks::{CONFLICT_KEY, CONFLICT_WHERE};
use crate::tokens::string_constants::token_text;
use crate::words::{at, closing_parenthesis, is, keyword, split_at_commas};

/// Rewrites the expressions and the WHERE in the target of ON CONFLICT as placeholder column names that carry their text, which sqlparser
/// accepts. `conflict` is the index of the word CONFLICT.
pub(crate) fn rewrite(tokens: &[TokenWithSpan], conflict: usize, edits: &mut Edits) {
    let open = conflict + 1;
    let Some(close) = is(tokens.get(open), &Token::LParen).then(|| closing_parenthesis(tokens, open)).flatten() else { return };
    let condition = (keyword(tokens.get(close + 1)) == Keyword::WHERE).then(|| {
        let end = (close + 2..tokens.len()).find(|i| keyword(tokens.get(*i)) == Keyword::DO).unwrap_or(tokens.len());
        (end, text(&tokens[close + 2..end]))
    });
    let elements: Vec<&[TokenWithSpan]> = split_at_commas(&tokens[open + 1..close]);
    let is_name = |element: &[TokenWithSpan]| matches!(element, [TokenWithSpan { token: Token::Word(_), .. }]);
    if condition.is_none() && elements.iter().all(|element| is_name(element)) {
        return;
    }
    let span = tokens[open].span;
    let mut names: Vec<Token> = elements
        .iter()
        .map(|element| match element {
            [name] if is_name(element) => name.token.clone(),
            _ => Token::make_word(&format!("{CONFLICT_KEY}{}", text(element)), Some('"')),
        })
        .collect();
    let end = match condition {
        Some((end, condition)) => {
            names.push(Token::make_word(&format!("{CONFLICT_WHERE}{condition}"), Some('"')));
            end
        }
        None => close + 1,
    };
    let mut target = vec![at(span, Token::LParen)];
    for (i, name) in names.into_iter().enumerate() {
        if i > 0 {
            target.push(at(span, Token::Comma));
        }
        target.push(at(span, name));
    }
    target.push(at(span, Token::RParen));
    edits.replace(open..end, target);
}

fn text(tokens: &[TokenWithSpan]) -> String {
    tokens.iter().map(|token| token_text(&token.token)).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn what_is_no_name_becomes_one() {
        check("INSERT INTO t VALUES (1) ON CONFLICT (a, b) DO NOTHING", "INSERT INTO t VALUES (1) ON CONFLICT(a, b) DO NOTHING");
        check(
            "INSERT INTO t VALUES (1) ON CONFLICT (a, coalesce(b, 'it''s')) WHERE c DO NOTHING",
            r#"INSERT INTO t VALUES (1) ON CONFLICT(a, "quire:key coalesce ( b , 'it''s' )", "quire:where c") DO NOTHING"#,
        );
    }
}
