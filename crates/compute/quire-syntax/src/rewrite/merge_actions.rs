//! Rewrites MERGE into the form that stored definitions contain. `DO NOTHING`, `INSERT DEFAULT VALUES` and OVERRIDING become marked columns
//! of an action, and a join in USING gets parentheses.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::edits::Edits;
use crate::marks::{DEFAULT_VALUES, DO_NOTHING, OVERRIDING_SYSTEM, OVERRIDING_USER};
use crate::words::{at, closing_parenthesis, is, is_word, keyword};

pub(crate) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    let marked = |span: Span, marker: &str| {
        let insert = [Token::make_keyword("INSERT"), Token::LParen, Token::make_word(marker, Some('"')), Token::RParen];
        let values = [Token::make_keyword("VALUES"), Token::LParen, Token::make_keyword("NULL"), Token::RParen];
        insert.into_iter().chain(values).map(|token| at(span, token)).collect::<Vec<_>>()
    };
    let mut lacks_target = false;
    let mut edits = Edits::default();
    for i in 0..tokens.len() {
        let span = tokens[i].span;
        if keyword(tokens.get(i)) == Keyword::MERGE && keyword(tokens.get(i + 1)) == Keyword::INTO {
            enclose_join(tokens, i, &mut edits);
        } else if begins_clause(tokens, i) {
            let is_by_source = keyword(tokens.get(i + 3)) == Keyword::BY && is_word(tokens.get(i + 4), "SOURCE");
            lacks_target = keyword(tokens.get(i + 1)) == Keyword::NOT && !is_by_source;
        } else if keyword(tokens.get(i)) == Keyword::THEN && is_word(tokens.get(i + 1), "DO") && is_word(tokens.get(i + 2), "NOTHING") {
            let action = match lacks_target {
                true => marked(span, DO_NOTHING),
                false => {
                    let set = [Token::make_keyword("UPDATE"), Token::make_keyword("SET"), Token::make_word(DO_NOTHING, Some('"'))];
                    let set = set.into_iter().chain([Token::Eq, Token::make_keyword("NULL")]);
                    set.map(|token| at(span, token)).collect()
                }
            };
            edits.replace(i + 1..i + 3, action);
        } else if keyword(tokens.get(i)) == Keyword::THEN
            && keyword(tokens.get(i + 1)) == Keyword::INSERT
            && keyword(tokens.get(i + 2)) == Keyword::DEFAULT
            && keyword(tokens.get(i + 3)) == Keyword::VALUES
        {
            edits.replace(i + 1..i + 4, marked(span, DEFAULT_VALUES));
        } else if keyword(tokens.get(i)) == Keyword::THEN && keyword(tokens.get(i + 1)) == Keyword::INSERT {
            mark_overriding(tokens, i + 2, &mut edits);
        }
    }
    edits.apply(tokens);
}

/// Whether WHEN MATCHED or WHEN NOT MATCHED begins at this index.
fn begins_clause(tokens: &[TokenWithSpan], when: usize) -> bool {
    let matched = when + 1 + usize::from(keyword(tokens.get(when + 1)) == Keyword::NOT);
    keyword(tokens.get(when)) == Keyword::WHEN && keyword(tokens.get(matched)) == Keyword::MATCHED
}

/// Puts parentheses around the source of the MERGE that begins at `merge`, if the source is a join. It ends at the last ON.
fn enclose_join(tokens: &[TokenWithSpan], merge: usize, edits: &mut Edits) {
    let (mut using, mut on, mut has_join, mut i) = (None, None, false, merge + 1);
    while i < tokens.len() && tokens[i].token != Token::RParen && !begins_clause(tokens, i) {
        match keyword(tokens.get(i)) {
            _ if tokens[i].token == Token::LParen => i = closing_parenthesis(tokens, i).unwrap_or(tokens.len()),
            Keyword::MERGE if keyword(tokens.get(i + 1)) == Keyword::INTO => return,
            _ if tokens[i - 1].token == Token::Period => {}
            Keyword::USING => using = using.or(Some(i)),
            Keyword::JOIN => has_join = true,
            Keyword::ON => on = Some(i),
            _ => {}
        }
        i += 1;
    }
    if let (Some(using), Some(on), true) = (using, on, has_join)
        && using < on
    {
        let (opening, closing) = (at(tokens[using].span, Token::LParen), at(tokens[on].span, Token::RParen));
        edits.insert(on, [closing]);
        edits.insert(using + 1, [opening]);
    }
}

/// Moves the OVERRIDING clause of an INSERT action to the end of the column list, which begins at `list` if there is one.
fn mark_overriding(tokens: &[TokenWithSpan], list: usize, edits: &mut Edits) {
    let close = if is(tokens.get(list), &Token::LParen) { closing_parenthesis(tokens, list) } else { None };
    let first = close.map_or(list, |close| close + 1);
    if !is_word(tokens.get(first), "OVERRIDING") || !is_word(tokens.get(first + 2), "VALUE") {
        return;
    }
    let marker = match tokens.get(first + 1) {
        next if is_word(next, "SYSTEM") => OVERRIDING_SYSTEM,
        next if is_word(next, "USER") => OVERRIDING_USER,
        _ => return,
    };
    let (span, before) = (tokens[first].span, if close.is_some() { Token::Comma } else { Token::LParen });
    let marked = [before, Token::make_word(marker, Some('"')), Token::RParen].map(|token| at(span, token));
    edits.replace(close.unwrap_or(first)..first + 3, marked);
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
        check(
            "MERGE INTO t USING s JOIN u ON c = d ON a = b WHEN NOT MATCHED BY SOURCE THEN DO NOTHING \
             WHEN NOT MATCHED THEN INSERT (a) OVERRIDING USER VALUE VALUES (1)",
            "MERGE INTO t USING (s JOIN u ON c = d) ON a = b WHEN NOT MATCHED BY SOURCE THEN UPDATE SET \"quire:nothing\" = NULL \
             WHEN NOT MATCHED THEN INSERT (a, \"quire:overriding_user\") VALUES (1)",
        );
    }
}
