//! Rewrites `SELECT … INTO t FROM …` as `CREATE TABLE t AS SELECT … FROM …`.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::words::{is, is_word, keyword, word};

/// Rewrites a SELECT INTO statement as CREATE TABLE AS. Other statements are left unchanged.
pub(crate) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    if !matches!(keyword(tokens.first()), Keyword::SELECT | Keyword::WITH) {
        return;
    }
    let mut depth = 0;
    let into = tokens.windows(2).position(|pair| {
        depth += i32::from(pair[1].token == Token::LParen) - i32::from(pair[1].token == Token::RParen);
        let is_other = pair[0].token == Token::Period || matches!(keyword(pair.first()), Keyword::INSERT | Keyword::MERGE | Keyword::AS);
        depth == 0 && keyword(pair.last()) == Keyword::INTO && !is_other
    });
    let Some(into) = into.map(|before| before + 1) else { return };
    let is_kind =
        |token: &&TokenWithSpan| ["TEMP", "TEMPORARY", "UNLOGGED", "LOCAL", "GLOBAL"].iter().any(|kind| is_word(Some(token), kind));
    let kinds = into + 1..into + 1 + tokens[into + 1..].iter().take_while(is_kind).count();
    let name = kinds.end + usize::from(keyword(tokens.get(kinds.end)) == Keyword::TABLE);
    let mut end = name + 1;
    while is(tokens.get(end), &Token::Period) {
        end += 2;
    }
    let (Some(name), span) = (tokens.get(name..end), tokens[into].span) else { return };
    let head = [&[word(span, "CREATE")], &tokens[kinds], &[word(span, "TABLE")], name, &[word(span, "AS")]].concat();
    tokens.drain(into..end);
    tokens.splice(..0, head);
}
