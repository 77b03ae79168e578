//! Rewrites `WHERE CURRENT OF c` as a function call.

use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::identifiers::fold;
use crate::marks::CURRENT_OF;
use crate::words::at;

/// Replaces `CURRENT OF c` at index `begin` of an UPDATE or DELETE with a call of a placeholder function that has the cursor's name as its
/// argument.
pub(crate) fn rewrite(tokens: &[TokenWithSpan], begin: usize, edits: &mut Edits) {
    let Some(TokenWithSpan { token: Token::Word(cursor), span }) = tokens.get(begin + 2) else { return };
    let span = *span;
    let name = fold(&Ident { value: cursor.value.clone(), quote_style: cursor.quote_style, span });
    let call = [Token::make_word(CURRENT_OF, None), Token::LParen, Token::SingleQuotedString(name), Token::RParen];
    edits.replace(begin..begin + 3, call.map(|token| at(span, token)));
}

#[cfg(test)]
mod tests {
    use crate::tokens::check;

    #[test]
    fn a_call_has_the_cursors_name() {
        check("UPDATE t SET a = 1 WHERE CURRENT OF C RETURNING a", "UPDATE t SET a = 1 WHERE quire_current_of('c') RETURNING a");
        check("DELETE FROM t WHERE CURRENT OF \"C\"", "DELETE FROM t WHERE quire_current_of('C')");
    }
}
