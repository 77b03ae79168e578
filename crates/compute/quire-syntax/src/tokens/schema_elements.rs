//! Splits `CREATE SCHEMA s CREATE TABLE t (…) GRANT SELECT ON t TO r` into its nested statements, which have no separator.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::words::keyword;

/// Splits CREATE SCHEMA into its head and its nested statements. Any other statement is returned as one part.
pub(crate) fn parts(statement: &[TokenWithSpan]) -> Vec<&[TokenWithSpan]> {
    if keyword(statement.first()) != Keyword::CREATE || keyword(statement.get(1)) != Keyword::SCHEMA {
        return vec![statement];
    }
    let (mut parts, mut begin, mut depth, mut lists_rights) = (vec![], 0, 0, false);
    for (at, token) in statement.iter().enumerate().skip(2) {
        match &token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth -= 1,
            _ => {}
        }
        let (word, before) = (keyword(Some(token)), keyword(statement.get(at - 1)));
        lists_rights &= word != Keyword::ON;
        let begins = word == Keyword::CREATE || word == Keyword::GRANT && before != Keyword::WITH;
        if begins && depth == 0 && !lists_rights {
            parts.push(&statement[begin..at]);
            (begin, lists_rights) = (at, word == Keyword::GRANT);
        }
    }
    parts.push(&statement[begin..]);
    parts
}

#[cfg(test)]
mod tests {
    use sqlparser::tokenizer::{Token, Tokenizer};

    use super::parts;
    use crate::dialect::DIALECT;

    #[test]
    fn a_schema_is_told_from_what_it_holds() {
        let counted = |sql: &str| {
            let mut tokens = Tokenizer::new(&DIALECT, sql).tokenize_with_location().expect("these are all tokens");
            tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
            parts(&tokens).iter().map(|part| part.len()).collect::<Vec<_>>()
        };
        assert_eq!(counted("CREATE SCHEMA s"), [3]);
        assert_eq!(counted("CREATE TABLE t (a int)"), [7]);
        let filled = "CREATE SCHEMA s CREATE TABLE t (a int) GRANT SELECT, CREATE ON t TO r WITH GRANT OPTION CREATE VIEW v AS TABLE t";
        assert_eq!(counted(filled), [3, 7, 11, 6]);
    }
}
