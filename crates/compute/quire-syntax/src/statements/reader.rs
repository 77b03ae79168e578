//! A cursor over tokens, for parsing the statements that sqlparser lacks. Types and expressions are delegated to sqlparser.

use quire_error::SqlError;
use sqlparser::ast::{Expr, Ident, ObjectName};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::{AtSpan, syntax_error};
use crate::parser::{parse_part, parse_tree, to_the_end};
use crate::precedence::OperatorRule;
use crate::rewrite::rewrite_fragment;
use crate::words::is_word;
use crate::{clauses, depth_limit};

/// Returns the contents of a token that is a string constant.
pub(crate) fn text(token: &Token) -> Option<&str> {
    match token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => Some(text),
        Token::DollarQuotedString(quoted) => Some(&quoted.value),
        _ => None,
    }
}

/// A cursor over the tokens of a statement, for recursive-descent parsing.
pub(crate) struct TokenReader<'a> {
    pub(crate) tokens: &'a [TokenWithSpan],
    pub(crate) at: usize,
}

impl TokenReader<'_> {
    pub(crate) fn next(&self) -> Option<&TokenWithSpan> {
        self.tokens.get(self.at)
    }

    /// Fails with the syntax error 42601 at the next token.
    pub(crate) fn unexpected<T>(&self) -> Result<T, SqlError> {
        Err(match self.next() {
            Some(token) => SqlError::syntax(format!("syntax error at or near \"{}\"", token.token)).at_span(token.span),
            None => SqlError::syntax("syntax error at end of input"),
        })
    }

    pub(crate) fn end(&self) -> Result<(), SqlError> {
        if self.at < self.tokens.len() { self.unexpected() } else { Ok(()) }
    }

    pub(crate) fn is(&self, word: &str) -> bool {
        is_word(self.next(), word)
    }

    /// Consumes the next token if it is the unquoted `word`, and returns whether it did.
    pub(crate) fn word(&mut self, word: &str) -> bool {
        let found = self.is(word);
        self.at += usize::from(found);
        found
    }

    /// Consumes the given sequence of words if all of them come next, and returns whether it did.
    pub(crate) fn words(&mut self, words: &[&str]) -> bool {
        let found = words.iter().enumerate().all(|(i, word)| is_word(self.tokens.get(self.at + i), word));
        self.at += if found { words.len() } else { 0 };
        found
    }

    pub(crate) fn expect(&mut self, words: &[&str]) -> Result<(), SqlError> {
        if self.words(words) { Ok(()) } else { self.unexpected() }
    }

    pub(crate) fn sign(&mut self, sign: &Token) -> bool {
        let found = self.next().is_some_and(|token| token.token == *sign);
        self.at += usize::from(found);
        found
    }

    pub(crate) fn ident(&mut self) -> Result<Ident, SqlError> {
        match self.next() {
            Some(TokenWithSpan { token: Token::Word(word), span }) => {
                let ident = Ident { value: word.value.clone(), quote_style: word.quote_style, span: *span };
                self.at += 1;
                Ok(ident)
            }
            _ => self.unexpected(),
        }
    }

    pub(crate) fn string(&mut self) -> Result<String, SqlError> {
        match self.next().and_then(|token| text(&token.token)).map(str::to_string) {
            Some(text) => {
                self.at += 1;
                Ok(text)
            }
            None => self.unexpected(),
        }
    }

    pub(crate) fn name(&mut self) -> Result<ObjectName, SqlError> {
        let mut parts = vec![self.ident()?];
        while self.sign(&Token::Period) {
            parts.push(self.ident()?);
        }
        Ok(ObjectName::from(parts))
    }

    /// Consumes an optional CASCADE or RESTRICT, and returns whether it was CASCADE.
    pub(crate) fn is_cascade(&mut self) -> bool {
        let is_cascade = self.word("CASCADE");
        if !is_cascade {
            self.word("RESTRICT");
        }
        is_cascade
    }

    /// Parses all remaining tokens with a method of sqlparser.
    pub(crate) fn parsed<T>(&mut self, part: impl Fn(&mut Parser<'_>) -> Result<T, ParserError>) -> Result<T, SqlError> {
        self.parsed_after(vec![], part)
    }

    /// Parses all remaining tokens as an expression, and checks its clauses.
    pub(crate) fn expression(&mut self) -> Result<Expr, SqlError> {
        let tokens = self.rest_after(vec![])?;
        let expr = parse_tree(tokens, OperatorRule::Postgres, &mut |parser| to_the_end(parser, |parser| parser.parse_expr()));
        let expr = expr.map_err(|error| syntax_error(&error))?;
        clauses::check(&expr).map(|()| expr)
    }

    /// Parses `tokens`, followed by all remaining tokens, with a method of sqlparser.
    pub(crate) fn parsed_after<T>(
        &mut self,
        tokens: Vec<TokenWithSpan>,
        part: impl Fn(&mut Parser<'_>) -> Result<T, ParserError>,
    ) -> Result<T, SqlError> {
        let tokens = self.rest_after(tokens)?;
        parse_part(tokens, OperatorRule::Postgres, &mut |parser| to_the_end(parser, &part)).map_err(|error| syntax_error(&error))
    }

    /// Consumes all remaining tokens, and returns them after `tokens` in the form that sqlparser accepts.
    fn rest_after(&mut self, mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
        tokens.extend_from_slice(&self.tokens[self.at..]);
        self.at = self.tokens.len();
        depth_limit::check(&tokens).map(|()| rewrite_fragment(tokens))
    }

    pub(crate) fn in_parentheses<T>(&mut self, item: impl Fn(&mut Self) -> Result<T, SqlError>) -> Result<Vec<T>, SqlError> {
        if !self.sign(&Token::LParen) {
            return self.unexpected();
        }
        let items = self.list(item)?;
        if self.sign(&Token::RParen) { Ok(items) } else { self.unexpected() }
    }

    pub(crate) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T, SqlError>) -> Result<Vec<T>, SqlError> {
        let mut items = vec![item(self)?];
        while self.sign(&Token::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }
}
