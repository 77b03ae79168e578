//! Removes the session's database from qualified names, as dbt writes them: `shop.public.orders` becomes `public.orders`.

use quire_types::{Catalog, DatabaseId};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use crate::dialect::DIALECT;

/// The name of the session's database, used to strip it from three-part names.
pub struct OwnDatabase {
    name: String,
    /// The database's schemas, if one of them has the database's name, and otherwise empty. With such a schema, `shop.orders.id` may name a
    /// column.
    schemas: Vec<String>,
}

impl OwnDatabase {
    pub fn of(catalog: &Catalog, database: DatabaseId) -> OwnDatabase {
        let name = catalog.database_name(database);
        let schemas = match catalog.schema_in(database, &name) {
            Some(_) => catalog.schemas.values_of(database).map(|schema| schema.name.clone()).collect(),
            None => vec![],
        };
        OwnDatabase { name, schemas }
    }

    /// Returns the database whose sessions see this catalog.
    pub fn current(catalog: &Catalog) -> OwnDatabase {
        OwnDatabase::of(catalog, catalog.database)
    }

    /// Removes the database's name from a type or a function's signature that is given as a string. A text that cannot be tokenized is
    /// returned unchanged, for its parser to refuse.
    pub fn leave_out_of(&self, text: &str) -> String {
        let Ok(tokens) = Tokenizer::new(&DIALECT, text).tokenize_with_location() else { return text.into() };
        let (count, kept) = (tokens.len(), self.leave_out(tokens));
        let written = |token: TokenWithSpan| match token.token {
            Token::Word(word) => Ident { value: word.value, quote_style: word.quote_style, span: token.span }.to_string(),
            other => other.to_string(),
        };
        if kept.len() == count { text.into() } else { kept.into_iter().map(written).collect() }
    }

    /// Removes the database's name, and the dot after it, wherever it qualifies a schema.
    pub(crate) fn leave_out(&self, tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
        let is_point = |at: usize| tokens.get(at).is_some_and(|token| token.token == Token::Period);
        let is_in_front = |at: usize| {
            let is_schema = |name: String| self.schemas.is_empty() || self.schemas.contains(&name);
            is_point(at + 1)
                && is_point(at + 3)
                && (at == 0 || !is_point(at - 1))
                && word(&tokens[at]).is_some_and(|name| name == self.name)
                && tokens.get(at + 2).and_then(word).is_some_and(is_schema)
        };
        let places: Vec<usize> = (0..tokens.len()).filter(|at| is_in_front(*at)).collect();
        if places.is_empty() {
            return tokens;
        }
        let is_left_out = |at: usize| places.binary_search(&at).is_ok() || at > 0 && places.binary_search(&(at - 1)).is_ok();
        tokens.into_iter().enumerate().filter(|(at, _)| !is_left_out(*at)).map(|(_, token)| token).collect()
    }
}

fn word(token: &TokenWithSpan) -> Option<String> {
    match &token.token {
        Token::Word(word) if word.quote_style.is_none() => Some(word.value.to_lowercase()),
        Token::Word(word) => Some(word.value.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use sqlparser::tokenizer::{Token, Tokenizer};

    use super::OwnDatabase;
    use crate::dialect::DIALECT;

    #[test]
    fn the_name_of_the_database_goes_in_front_of_schemas_only() {
        let plain = OwnDatabase { name: "shop".into(), schemas: vec![] };
        let ambiguous = OwnDatabase { name: "shop".into(), schemas: vec!["shop".into(), "public".into()] };
        for (own, sql, expected) in [
            (&plain, "SELECT * FROM Shop.public.t, \"shop\".\"s\".\"t\"", "SELECT*FROMpublic.t,\"s\".\"t\""),
            (&plain, "SELECT shop.a, other.shop.b.c FROM shop.t", "SELECTshop.a,other.shop.b.cFROMshop.t"),
            (&plain, "COMMENT ON COLUMN shop.public.t.c IS ''", "COMMENTONCOLUMNpublic.t.cIS''"),
            (&ambiguous, "SELECT shop.orders.id FROM shop.shop.orders", "SELECTshop.orders.idFROMshop.orders"),
        ] {
            let tokens = Tokenizer::new(&DIALECT, sql).tokenize_with_location().expect("it is cut");
            let tokens = tokens.into_iter().filter(|token| !matches!(token.token, Token::Whitespace(_))).collect();
            let left: String = own.leave_out(tokens).iter().map(|token| token.token.to_string()).collect();
            assert_eq!(left, expected);
        }
    }
}
