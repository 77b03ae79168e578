//! `ON CONFLICT (lower(email)) WHERE active`: the parser takes only names of columns, so each of these is one to it, with its text.

use datafusion::sql::sqlparser::ast::{Expr, Ident};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::SqlError;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::identifiers::fold;
use crate::syntax::string_constants::spelled;
use crate::syntax::words::{at, closing, is, keyword, listed};

const KEY: &str = "quire:key ";
const WHERE: &str = "quire:where ";

/// Respells the target of an ON CONFLICT whose word CONFLICT is at a place.
pub(crate) fn rewrite(tokens: &mut Vec<TokenWithSpan>, conflict: usize) {
    let open = conflict + 1;
    let Some(close) = is(tokens.get(open), &Token::LParen).then(|| closing(tokens, open)).flatten() else { return };
    let condition = (keyword(tokens.get(close + 1)) == Keyword::WHERE).then(|| {
        let end = (close + 2..tokens.len()).find(|i| keyword(tokens.get(*i)) == Keyword::DO).unwrap_or(tokens.len());
        (end, text(&tokens[close + 2..end]))
    });
    let elements: Vec<&[TokenWithSpan]> = listed(&tokens[open + 1..close]);
    let is_name = |element: &[TokenWithSpan]| matches!(element, [TokenWithSpan { token: Token::Word(_), .. }]);
    if condition.is_none() && elements.iter().all(|element| is_name(element)) {
        return;
    }
    let span = tokens[open].span;
    let mut names: Vec<Token> = elements
        .iter()
        .map(|element| match element {
            [name] if is_name(element) => name.token.clone(),
            _ => Token::make_word(&format!("{KEY}{}", text(element)), Some('"')),
        })
        .collect();
    let end = match condition {
        Some((end, condition)) => {
            names.push(Token::make_word(&format!("{WHERE}{condition}"), Some('"')));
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
    tokens.splice(open..end, target);
}

fn text(tokens: &[TokenWithSpan]) -> String {
    tokens.iter().map(|token| spelled(&token.token)).collect::<Vec<_>>().join(" ")
}

/// What an ON CONFLICT says of the index that it means.
pub(crate) struct Inferred {
    /// Columns and expressions.
    pub(crate) keys: Vec<Expr>,
    pub(crate) condition: Option<Expr>,
}

/// A target as the parser has it; `None` when it is just columns.
pub(crate) fn inferred(target: &[Ident]) -> Result<Option<Inferred>, SqlError> {
    let is_respelled = |ident: &Ident| ident.value.starts_with(KEY) || ident.value.starts_with(WHERE);
    if !target.iter().any(is_respelled) {
        return Ok(None);
    }
    let mut inferred = Inferred { keys: vec![], condition: None };
    for ident in target {
        if let Some(sql) = ident.value.strip_prefix(KEY) {
            inferred.keys.push(parse_sql_expression(sql).map_err(SqlError::without_place)?);
        } else if let Some(sql) = ident.value.strip_prefix(WHERE) {
            inferred.condition = Some(parse_sql_expression(sql).map_err(SqlError::without_place)?);
        } else {
            inferred.keys.push(Expr::Identifier(Ident::with_quote('"', fold(ident))));
        }
    }
    Ok(Some(inferred))
}

#[cfg(test)]
mod tests {
    use crate::syntax::tokens::check;

    #[test]
    fn what_is_no_name_becomes_one() {
        check("INSERT INTO t VALUES (1) ON CONFLICT (a, b) DO NOTHING", "INSERT INTO t VALUES (1) ON CONFLICT(a, b) DO NOTHING");
        check(
            "INSERT INTO t VALUES (1) ON CONFLICT (a, coalesce(b, 'it''s')) WHERE c DO NOTHING",
            r#"INSERT INTO t VALUES (1) ON CONFLICT(a, "quire:key coalesce ( b , 'it''s' )", "quire:where c") DO NOTHING"#,
        );
    }
}
