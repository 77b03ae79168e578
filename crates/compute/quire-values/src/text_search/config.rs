//! Text search configurations, which turn the tokens of a text into lexemes.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use foldhash::{HashMap, HashSet};
use quire_error::{SqlError, sqlstate};
use quire_types::Catalog;
use quire_types::text_search::{TokenType, builtin_configurations};

use super::dictionary::{Dictionary, LookupResult};
use super::lexemes::{Lexeme, PLACE_MAX, Place, VECTOR_BYTES_MAX, Vector, WORD_BYTES_MAX};
use super::parser::{Token, tokens, tokens_while};
use super::query::{Node, Part, Query, Word};
use crate::ValueError;

/// The most bytes of a word that BM25 tells apart. The rest is cut off, so that each word fits into the key of an index.
const COUNTED_WORD_BYTES_MAX: usize = 1000;

/// A text search configuration: the dictionaries for each token type, indexed by the type's number.
pub struct Config([Vec<Dictionary>; TokenType::ALL.len() + 1]);

impl Config {
    /// Loads the text search configuration with an OID. The built-in ones need no catalog.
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

    /// Returns the OID of the built-in text search configuration with this name, with or without its schema.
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

    /// Looks up a token in the dictionaries of its type, in order, until one recognizes it.
    fn look_up(&self, token: Token) -> LookupResult {
        let mut text = Cow::Borrowed(token.text);
        for dictionary in &self.0[token.kind as usize] {
            match dictionary.look_up(&text) {
                LookupResult::Unknown => {}
                LookupResult::Filtered(filtered) => text = filtered.into(),
                known => return known,
            }
        }
        LookupResult::Unknown
    }

    /// Returns the lexeme of a token, or `None` for a stop word or an unknown token.
    pub(super) fn lexeme(&self, token: Token) -> Option<String> {
        if let LookupResult::Lexeme(lexeme) = self.look_up(token) { Some(lexeme) } else { None }
    }

    /// Returns the lexeme of a token, and advances the position `last`. A stop word also takes a position.
    fn word(&self, token: Token, last: &mut usize) -> Option<String> {
        if token.text.len() > WORD_BYTES_MAX {
            return None;
        }
        let verdict = self.look_up(token);
        *last += usize::from(!matches!(verdict, LookupResult::Unknown));
        if let LookupResult::Lexeme(word) = verdict { Some(word) } else { None }
    }

    /// Calls `found` with each lexeme of a text and its position, counted on from `last`.
    fn words(&self, text: &str, last: &mut usize, found: &mut dyn FnMut(String, usize)) {
        tokens(text, &mut |token| {
            if let Some(word) = self.word(token, last) {
                found(word, *last);
            }
        });
    }

    /// Calls `found` with each lexeme of a text in the form that BM25 counts: not empty, without NUL, and cut to fit into an index's key.
    pub(super) fn each_counted_word(&self, text: &str, found: &mut dyn FnMut(String)) {
        self.words(text, &mut 0, &mut |mut word, _| {
            let end = word.find('\0').unwrap_or(word.len()).min(COUNTED_WORD_BYTES_MAX);
            word.truncate(word.floor_char_boundary(end));
            if !word.is_empty() {
                found(word);
            }
        });
    }

    /// Returns the distinct lexemes of a text for BM25, sorted by bytes, each with the number of its occurrences.
    pub fn count_words(&self, text: &str) -> Vec<(String, u32)> {
        let mut counts: HashMap<String, u32> = HashMap::default();
        self.each_counted_word(text, &mut |word| {
            let count = counts.entry(word).or_insert(0);
            *count = count.saturating_add(1);
        });
        let mut words: Vec<(String, u32)> = counts.into_iter().collect();
        words.sort_unstable();
        words
    }

    /// Builds a `tsvector` from several texts. A gap in the positions separates the texts, so that no phrase spans two.
    pub fn vector<'a>(&self, texts: impl IntoIterator<Item = &'a str>) -> Result<Vector, ValueError> {
        let (mut lexemes, mut last) = (vec![], 0);
        // All words after the greatest position share that position. So each of their tokens is looked up once, and each lexeme is kept
        // once.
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
                // Once the vector is too large, the rest of the text does not matter.
                late_bytes <= VECTOR_BYTES_MAX
            });
            // A text without words leaves no gap.
            last += usize::from(lexemes.len() > before);
        }
        Vector::of(lexemes)
    }

    /// Normalizes one operand of a query into the phrase of its lexemes.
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

    /// Implements `to_tsquery`: parses words joined by operators, and normalizes each word.
    pub fn query(&self, text: &str) -> Result<Query, ValueError> {
        Query::read_with(text, &mut |word| self.phrase(&word))
    }

    /// Implements `phraseto_tsquery`: returns a query for the text's words in sequence.
    pub fn phrase_query(&self, text: &str) -> Query {
        Query(self.phrase(&Word::plain(text)).node)
    }

    /// Implements `plainto_tsquery`: returns a query for all of the text's words, in any position.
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

    /// Implements `websearch_to_tsquery`: parses the syntax of web search fields. Every text is valid.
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

    /// Parses a word or a quoted phrase of a web search, and returns it with the remaining text. A leading hyphen negates it.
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

/// Whether a character separates words in the input of `websearch_to_tsquery`.
fn is_between(c: char) -> bool {
    c.is_whitespace() || matches!(c, '!' | '&' | '|' | '(' | ')' | '<')
}

/// Returns the text after a leading `or` in a web search, if another operand follows.
fn after_or(text: &str) -> Option<&str> {
    let text = text.trim_start_matches(is_between);
    let rest = text.get(..2).filter(|or| or.eq_ignore_ascii_case("or")).map(|_| &text[2..])?;
    let next = rest.chars().next().filter(|next| !next.is_alphanumeric() && !matches!(next, '-' | '_'))?;
    rest[next.len_utf8()..].contains(|c: char| !c.is_whitespace()).then_some(rest)
}
