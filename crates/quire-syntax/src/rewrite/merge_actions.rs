//! Rewrites MERGE's `DO NOTHING` and `INSERT DEFAULT VALUES`, which sqlparser lacks, as actions on a marked column.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::marks::{DEFAULT_VALUES, DO_NOTHING};
use crate::words::{at, is_word, keyword};

pub(crate) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    let marked = |span: Span, marker: &str| {
        let insert = [Token::make_keyword("INSERT"), Token::LParen, Token::make_word(marker, Some('"')), Token::RParen];
        let values = [Token::make_keyword("VALUES"), Token::LParen, Token::make_keyword("NULL"), Token::RParen];
        insert.into_iter().chain(values).map(|token| at(span, token)).collect::<Vec<_>>()
    };
    let mut negated = false;
    let mut i = 1;
    while i < tokens.len() {
        let span = tokens[i].span;
        if keyword(tokens.get(i)) == Keyword::WHEN && matches!(keyword(tokens.get(i + 1)), Keyword::NOT | Keyword::MATCHED) {
            negated = keyword(tokens.get(i + 1)) == Keyword::NOT;
        } else if keyword(tokens.get(i)) == Keyword::THEN && is_word(tokens.get(i + 1), "DO") && is_word(tokens.get(i + 2), "NOTHING") {
            let action = match negated {
                true => marked(span, DO_NOTHING),
                false => {
                    let set = [Token::make_keyword("UPDATE"), Token::make_keyword("SET"), Token::make_word(DO_NOTHING, Some('"'))];
                    let set = set.into_iter().chain([Token::Eq, Token::make_keyword("NULL")]);
                    set.map(|token| at(span, token)).collect()
                }
            };
            tokens.splice(i + 1..i + 3, action);
        } else if keyword(tokens.get(i)) == Keyword::THEN
            && keyword(tokens.get(i + 1)) == Keyword::INSERT
            && keyword(tokens.get(i + 2)) == Keyword::DEFAULT
            && keyword(tokens.get(i + 3)) == Keyword::VALUES
        {
            tokens.splice(i + 1..i + 4, marked(span, DEFAULT_VALUES));
        }
        i += 1;
    }
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn the_parser_reads_them_as_columns() {
        check(
            "MERGE INTO t USING s ON a = b WHEN MATCHED THEN DO NOTHING WHEN NOT MATCHED THEN INSERT DEFAULT VALUES",
            "MERGE INTO t USING s ON a = b WHEN MATCHED THEN UPDATE SET \"quire:nothing\" = NULL \
             WHEN NOT MATCHED THEN INSERT (\"quire:default values\") VALUES (NULL)",
        );
    }
}
