//! Configurations: which words of a text are looked for, and in which form.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use foldhash::HashSet;
use quire_error::{SqlError, sqlstate};
use quire_types::Catalog;
use quire_types::text_search::{TokenType, builtin_configurations};

use super::dictionary::{Dictionary, Verdict};
use super::lexemes::{Lexeme, PLACE_MAX, Place, VECTOR_BYTES_MAX, Vector, WORD_BYTES_MAX};
use super::parser::{Token, tokens, tokens_while};
use super::query::{Node, Part, Query, Word};
use crate::ValueError;

/// The dictionaries for each type of token, by the type's number.
pub struct Config([Vec<Dictionary>; TokenType::ALL.len() + 1]);

impl Config {
    /// The configuration with an oid. The built-in ones need no catalog.
    pub fn of(oid: i64, catalog: Option<&Catalog>) -> Result<Arc<Config>, SqlError> {
        static BUILTIN: LazyLock<Vec<(u32, Arc<Config>)>> = LazyLock::new(|| {
            let load = |oid| Config::load(oid, &Catalog::default()).expect("built-in dictionaries have valid options");
            builtin_configurations().map(|(oid, _)| (oid, load(oid))).collect()
        });
        match (BUILTIN.iter().find(|(known, _)| i64::from(*known) == oid), catalog) {
            (Some((_, config)), _) => Ok(config.clone()),
            (None, Some(catalog)) => Config::load(oid as u32, catalog),
            (None, None) => Err(SqlError::internal("a user's text search configuration needs a catalog")),
        }
    }

    /// The oid of the built-in configuration that a text names, with or without its schema.
    pub fn builtin_oid(name: &str) -> Option<i64> {
        let bare = name.trim().trim_start_matches("pg_catalog.");
        builtin_configurations().find(|(_, known)| known.eq_ignore_ascii_case(bare)).map(|(oid, _)| oid.into())
    }

    fn load(oid: u32, catalog: &Catalog) -> Result<Arc<Config>, SqlError> {
        let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("text search configuration with OID {oid} does not exist"));
        let (mut config, mut loaded) = (Config(Default::default()), BTreeMap::new());
        for (token, oids) in catalog.configuration(oid).ok_or_else(missing)? {
            for oid in oids {
                let dictionary = loaded.get(&oid).copied().map_or_else(|| Dictionary::of(oid, catalog), Ok)?;
                loaded.insert(oid, dictionary);
                config.0[token as usize].push(dictionary);
            }
        }
        Ok(Arc::new(config))
    }

    /// Asks a token's dictionaries in turn, until one knows the token.
    fn look_up(&self, token: Token) -> Verdict {
        let mut text = Cow::Borrowed(token.text);
        for dictionary in &self.0[token.kind as usize] {
            match dictionary.look_up(&text) {
                Verdict::Unknown => {}
                Verdict::Filtered(filtered) => text = filtered.into(),
                known => return known,
            }
        }
        Verdict::Unknown
    }

    /// What a part of a text is looked for by; nothing for what nobody looks for.
    pub(super) fn lexeme(&self, token: Token) -> Option<String> {
        if let Verdict::Lexeme(lexeme) = self.look_up(token) { Some(lexeme) } else { None }
    }

    /// A token's lexeme. `last` moves on to the token's place: a stop word has a place, too.
    fn word(&self, token: Token, last: &mut usize) -> Option<String> {
        if token.text.len() > WORD_BYTES_MAX {
            return None;
        }
        let verdict = self.look_up(token);
        *last += usize::from(!matches!(verdict, Verdict::Unknown));
        if let Verdict::Lexeme(word) = verdict { Some(word) } else { None }
    }

    /// Gives each word of a text with its place, counted on from `last`.
    fn words(&self, text: &str, last: &mut usize, found: &mut dyn FnMut(String, usize)) {
        tokens(text, &mut |token| {
            if let Some(word) = self.word(token, last) {
                found(word, *last);
            }
        });
    }

    /// The words of several texts, one behind the other, none of which continues the one before it.
    pub fn vector<'a>(&self, texts: impl IntoIterator<Item = &'a str>) -> Result<Vector, ValueError> {
        let (mut lexemes, mut last) = (vec![], 0);
        // All words behind the last place share that place. So each of their tokens is looked up once, and each lexeme is kept once.
        let (mut late_tokens, mut late_words, mut late_bytes) = (HashSet::default(), HashSet::default(), 0);
        for text in texts {
            let before = lexemes.len();
            tokens_while(text, &mut |token| {
                let is_late = last >= usize::from(PLACE_MAX);
                if is_late && !late_tokens.insert((token.text, token.kind as usize)) {
                    return true;
                }
                let Some(word) = self.word(token, &mut last) else { return true };
                if is_late {
                    if !late_words.insert(word.clone()) {
                        return true;
                    }
                    late_bytes += word.len();
                }
                lexemes.push(Lexeme { word, places: vec![Place { at: last.min(usize::from(PLACE_MAX)) as u16, weight: 0 }] });
                // The rest of the text cannot keep the vector from being refused.
                late_bytes <= VECTOR_BYTES_MAX
            });
            // A text without words leaves no gap.
            last += usize::from(lexemes.len() > before);
        }
        Vector::of(lexemes)
    }

    /// What a word of a query becomes: the words that a text of it would have, one behind the other.
    fn phrase(&self, like: &Word) -> Part {
        let (mut phrase, mut last, mut before) = (Part::default(), 0, 0);
        self.words(&like.text, &mut last, &mut |text, at| {
            let word = Part::of(Some(Node::Word(Word { text, ..like.clone() })));
            let so_far = std::mem::take(&mut phrase);
            phrase = if so_far.node.is_none() { word } else { so_far.followed_by((at - before).min(usize::from(PLACE_MAX)) as u16, word) };
            before = at;
        });
        phrase
    }

    /// `to_tsquery`: words with operators between them.
    pub fn query(&self, text: &str) -> Result<Query, ValueError> {
        Query::read_with(text, &mut |word| self.phrase(&word))
    }

    /// `phraseto_tsquery`: words one behind the other.
    pub fn phrase_query(&self, text: &str) -> Query {
        Query(self.phrase(&Word::plain(text)).node)
    }

    /// `plainto_tsquery`: all words, wherever they stand.
    pub fn plain_query(&self, text: &str) -> Query {
        let mut all: Option<Node> = None;
        self.words(text, &mut 0, &mut |text, _| {
            let word = Node::Word(Word::plain(&text));
            all = Some(match all.take() {
                Some(all) => all.and(word),
                None => word,
            });
        });
        Query(all)
    }

    /// `websearch_to_tsquery`: what people write into search fields. Any text is one.
    pub fn web_query(&self, text: &str) -> Query {
        let mut any: Option<Node> = None;
        let mut all: Option<Node> = None;
        let mut rest = text;
        let mut is_first = true;
        loop {
            quire_kit::cancel::checkpoint();
            if !is_first && let Some(behind) = after_or(rest) {
                any = either(any, all.take(), Node::or);
                rest = behind;
            }
            let Some((operand, behind)) = self.web_operand(rest) else { break };
            all = either(all, operand, Node::and);
            rest = behind;
            is_first = false;
        }
        Query(either(any, all, Node::or))
    }

    /// A word or words in quotes, and what comes behind them. A hyphen negates what it stands before.
    fn web_operand<'t>(&self, text: &'t str) -> Option<(Option<Node>, &'t str)> {
        let begin = text.find(|c: char| !is_between(c) && c != '-')?;
        let negations = text[..begin].matches('-').count();
        let rest = &text[begin..];
        let first = rest.chars().next().map_or(0, char::len_utf8);
        let (words, behind) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            // A colon begins a word and ends the one before it.
            None => rest.split_at(rest[first..].find(|c| is_between(c) || matches!(c, '"' | ':')).map_or(rest.len(), |end| first + end)),
        };
        let node = self.phrase(&Word::plain(words)).node;
        Some((node.map(|node| (0..negations).fold(node, |node, _| Node::Not(Box::new(node)))), behind))
    }
}

fn either(one: Option<Node>, other: Option<Node>, join: fn(Node, Node) -> Node) -> Option<Node> {
    match (one, other) {
        (Some(one), Some(other)) => Some(join(one, other)),
        (one, other) => one.or(other),
    }
}

/// What stands between words of a search field.
fn is_between(c: char) -> bool {
    c.is_whitespace() || matches!(c, '!' | '&' | '|' | '(' | ')' | '<')
}

/// What stands behind an `or` that comes next, if something does.
fn after_or(text: &str) -> Option<&str> {
    let text = text.trim_start_matches(is_between);
    let rest = text.get(..2).filter(|or| or.eq_ignore_ascii_case("or")).map(|_| &text[2..])?;
    let next = rest.chars().next().filter(|next| !next.is_alphanumeric() && !matches!(next, '-' | '_'))?;
    rest[next.len_utf8()..].contains(|c: char| !c.is_whitespace()).then_some(rest)
}
