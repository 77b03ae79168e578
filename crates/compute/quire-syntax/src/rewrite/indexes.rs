//! Rewrites CREATE INDEX, and the tablespaces and unique columns of CREATE TABLE.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::marks::{COLLATED, COLLATED_IN, INDEX_ON_ONLY};
use crate::rewrite::views;
use crate::words::{at, closing_parenthesis, created_table, is, is_word, keyword, split_at_commas};

/// Rewrites a CREATE statement for an index, table or view into the form that sqlparser accepts. Other statements are returned unchanged.
pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if keyword(tokens.first()) == Keyword::CREATE {
        without_tablespace(&mut tokens);
        unique_columns(&mut tokens);
        create_index(&mut tokens);
        views::rewrite(&mut tokens);
    }
    tokens
}

/// Removes `TABLESPACE pg_default`, which names the only tablespace.
fn without_tablespace(tokens: &mut Vec<TokenWithSpan>) {
    let is_default =
        |token: Option<&TokenWithSpan>| matches!(token.map(|t| &t.token), Some(Token::Word(word)) if word.value == "pg_default");
    let mut edits = Edits::default();
    for i in 3..tokens.len() {
        let from = if is_word(tokens.get(i), "USING") && is_word(tokens.get(i + 1), "INDEX") { i + 2 } else { i };
        if is_word(tokens.get(from), "TABLESPACE") && is_default(tokens.get(from + 1)) && !edits.covers(i) {
            edits.remove(i..from + 2);
        }
    }
    edits.apply(tokens);
}

/// Rewrites the column constraint in `b int UNIQUE NULLS NOT DISTINCT` as the table constraint `UNIQUE NULLS NOT DISTINCT (b)`.
fn unique_columns(tokens: &mut Vec<TokenWithSpan>) {
    let is_unique = |at: usize, tokens: &[TokenWithSpan]| is_word(tokens.get(at), "UNIQUE") && is_word(tokens.get(at + 1), "NULLS");
    // Most statements have no such constraint.
    if created_table(tokens).is_none() || !(0..tokens.len()).any(|at| is_unique(at, tokens)) {
        return;
    }
    let open = tokens.iter().position(|t| t.token == Token::LParen);
    let Some((open, close)) = open.and_then(|open| Some((open, closing_parenthesis(tokens, open)?))) else { return };
    let (mut elements, mut added) = (vec![], vec![]);
    for element in split_at_commas(&tokens[open + 1..close]) {
        let mut element = element.to_vec();
        let unique = (1..element.len()).find(|i| is_unique(*i, &element));
        let begin = unique.map(|i| if is_word(element.get(i.wrapping_sub(2)), "CONSTRAINT") { i - 2 } else { i });
        if let (Some(unique), Some(begin)) = (unique, begin.filter(|begin| *begin > 0)) {
            let end = if is_word(element.get(unique + 2), "NOT") { unique + 4 } else { unique + 3 };
            let end = end.min(element.len());
            let mut constraint: Vec<_> = element.drain(begin..end).collect();
            let column = element[0].clone();
            constraint.extend([at(column.span, Token::LParen), column.clone(), at(column.span, Token::RParen)]);
            added.push(constraint);
        }
        elements.push(element);
    }
    elements.extend(added);
    tokens.splice(open + 1..close, elements.join(&TokenWithSpan::wrap(Token::Comma)));
}

fn create_index(tokens: &mut Vec<TokenWithSpan>) {
    let index = if is_word(tokens.get(1), "UNIQUE") { 2 } else { 1 };
    if !is_word(tokens.get(index), "INDEX") {
        return;
    }
    let Some(on) = tokens.iter().position(|t| keyword(Some(t)) == Keyword::ON) else { return };
    let mut on = on;
    if is_word(tokens.get(on + 1), "ONLY") {
        tokens.remove(on + 1);
        let span = tokens[on].span;
        if on > index + 1 {
            tokens.splice(on - 1..on - 1, [at(span, Token::make_word(INDEX_ON_ONLY, Some('"'))), at(span, Token::Period)]);
            on += 2;
        }
    }
    if let Some(open) = (on..tokens.len()).find(|i| tokens[*i].token == Token::LParen) {
        // `WITH (fastupdate = on)`: sqlparser does not accept ON as the start of an expression.
        for i in open + 2..tokens.len() {
            if keyword(tokens.get(i)) == Keyword::ON && is(tokens.get(i - 1), &Token::Eq) {
                tokens[i].token = Token::SingleQuotedString("on".into());
            }
        }
        collations(tokens, open);
    }
}

/// Rewrites `COLLATE c ops` after each index key as a qualified operator class name that carries the collation, which sqlparser accepts.
/// `open` is the index of the key list's parenthesis.
fn collations(tokens: &mut Vec<TokenWithSpan>, open: usize) {
    let mut edits = Edits::default();
    let mut depth = 0;
    for i in open..tokens.len() {
        match tokens[i].token {
            Token::LParen => depth += 1,
            Token::RParen if depth == 1 => break,
            Token::RParen => depth -= 1,
            _ if depth == 1 && keyword(tokens.get(i)) == Keyword::COLLATE => {
                let span = tokens[i].span;
                let (mark, behind) = if is(tokens.get(i + 2), &Token::Period) { (COLLATED_IN, i + 4) } else { (COLLATED, i + 2) };
                let ends = matches!(keyword(tokens.get(behind)), Keyword::ASC | Keyword::DESC | Keyword::NULLS);
                if !ends && matches!(tokens.get(behind).map(|t| &t.token), Some(Token::Word(_))) {
                    edits.insert(behind, [at(span, Token::Period)]);
                }
                edits.replace(i..i + 1, [at(span, Token::make_word(mark, Some('"'))), at(span, Token::Period)]);
            }
            _ => {}
        }
    }
    edits.apply(tokens);
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn what_the_parser_lacks_is_respelled() {
        check("CREATE UNIQUE INDEX ON ONLY t (a)", "CREATE UNIQUE INDEX ON t(a)");
        check("CREATE INDEX i ON ONLY t (a)", "CREATE INDEX \"quire:only\".i ON t(a)");
        check(
            "CREATE INDEX ON t (a COLLATE pg_catalog.\"C\" text_ops DESC, b COLLATE \"C\", lower(c))",
            "CREATE INDEX ON t(a \"quire:collated in\".pg_catalog.\"C\".text_ops DESC, b \"quire:collated\".\"C\", lower(c))",
        );
        check(
            "CREATE TABLE t PARTITION OF s.u (a WITH OPTIONS NOT NULL, b DEFAULT 1, CHECK (a > 0)) DEFAULT",
            "CREATE TABLE t PARTITION OF s.u (a NOT NULL, b DEFAULT 1, CHECK (a > 0)) DEFAULT",
        );
        check("CREATE INDEX i ON t (a) TABLESPACE \"pg_default\" WHERE b", "CREATE INDEX i ON t(a) WHERE b");
        check(
            "CREATE TABLE t (a int CONSTRAINT c UNIQUE NULLS NOT DISTINCT NOT NULL, b int, UNIQUE NULLS DISTINCT (b))",
            "CREATE TABLE t (a INT NOT NULL, b INT, UNIQUE NULLS DISTINCT (b), CONSTRAINT c UNIQUE NULLS NOT DISTINCT (a))",
        );
        check(
            "CREATE TABLE t PARTITION OF u (a UNIQUE NULLS NOT DISTINCT) DEFAULT",
            "CREATE TABLE t PARTITION OF u (a, UNIQUE NULLS NOT DISTINCT (a)) DEFAULT",
        );
        check("CREATE TABLE t (a int UNIQUE USING INDEX TABLESPACE pg_default)", "CREATE TABLE t (a INT UNIQUE)");
    }
}
