//! Rewrites `LIKE source INCLUDING …` in CREATE TABLE as a column with a marked name, whose options carry the source and the included
//! parts.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::marks::LIKE;
use crate::words::{at, closing_parenthesis, is, is_word, split_at_commas, word};

/// The keywords other than ALL that may follow INCLUDING in CREATE TABLE … LIKE. STORAGE, COMPRESSION and STATISTICS have no effect in
/// Quire.
pub(crate) const PARTS: [&str; 9] =
    ["STORAGE", "COMPRESSION", "STATISTICS", "COMMENTS", "CONSTRAINTS", "DEFAULTS", "GENERATED", "IDENTITY", "INDEXES"];

/// Rewrites each LIKE element of the column list that opens at index `open`.
pub(crate) fn rewrite(tokens: &mut Vec<TokenWithSpan>, open: usize) {
    let Some(end) = closing_parenthesis(tokens, open) else { return };
    let mut edits = Edits::default();
    let mut first = open + 1;
    for element in split_at_commas(&tokens[open + 1..end]) {
        if is_word(element.first(), "LIKE")
            && let Some((after, column)) = like_as_column(tokens, first)
        {
            edits.replace(first..after, column);
        }
        first += element.len() + 1;
    }
    edits.apply(tokens);
}

/// Parses the LIKE element at index `like`. Returns the index after the element and the column definition that replaces it.
pub(crate) fn like_as_column(tokens: &[TokenWithSpan], like: usize) -> Option<(usize, Vec<TokenWithSpan>)> {
    let mut i = like + 1;
    let is_name = |i: usize| matches!(tokens.get(i).map(|t| &t.token), Some(Token::Word(_)));
    while is_name(i) && is(tokens.get(i + 1), &Token::Period) {
        i += 2;
    }
    if !is_name(i) {
        return None;
    }
    i += 1;
    let name = &tokens[like + 1..i];
    let mut included = [false; PARTS.len()];
    while is_word(tokens.get(i), "INCLUDING") || is_word(tokens.get(i), "EXCLUDING") {
        let including = is_word(tokens.get(i), "INCLUDING");
        match PARTS.iter().position(|part| is_word(tokens.get(i + 1), part)) {
            Some(part) => included[part] = including,
            None if is_word(tokens.get(i + 1), "ALL") => included = [including; PARTS.len()],
            None => return None,
        }
        i += 2;
    }
    if !is(tokens.get(i), &Token::Comma) && !is(tokens.get(i), &Token::RParen) {
        return None;
    }
    let span = tokens[like].span;
    let list: Vec<&str> = PARTS.iter().zip(included).filter(|(_, included)| *included).map(|(part, _)| *part).collect();
    let mut column = vec![at(span, Token::make_word(LIKE, Some('"'))), word(span, "INT"), word(span, "DEFAULT")];
    column.extend([at(span, Token::SingleQuotedString(list.join(" "))), word(span, "REFERENCES")]);
    column.extend_from_slice(name);
    Some((i, column))
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn like_is_a_column_to_the_parser() {
        check("CREATE TABLE t (LIKE s.u)", "CREATE TABLE t (\"quire:like\" INT DEFAULT '' REFERENCES s.u)");
        check(
            "CREATE TABLE t (a INT, LIKE u INCLUDING DEFAULTS INCLUDING INDEXES EXCLUDING DEFAULTS, CHECK (a > 0))",
            "CREATE TABLE t (a INT, \"quire:like\" INT DEFAULT 'INDEXES' REFERENCES u, CHECK (a > 0))",
        );
    }
}
