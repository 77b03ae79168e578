//! `ts_headline`: selects the fragments of a document that best match a query, and highlights the query's words.

use std::ops::RangeInclusive;

use quire_error::{SqlError, sqlstate};

use super::config::Config;
use super::lexemes::{Lexeme, PLACE_MAX, Place, Vector};
use super::matching::matches;
use super::parser::{Token, tag, tokens};
use super::query::{Query, Word};

/// The number of tokens that `ts_headline` examines for one span that matches the query, for each word that the headline may show.
const COVER_PER_WORD: usize = 10;
const COVER_MIN: usize = 100;

/// The options of `ts_headline`.
#[derive(Clone, Debug, PartialEq)]
pub struct Options {
    begin: String,
    end: String,
    between: String,
    words_max: usize,
    words_min: usize,
    /// The option ShortWord: a headline neither begins nor ends with a word of at most this many bytes.
    short: usize,
    fragments_max: usize,
    /// The option HighlightAll: the whole document is shown.
    all: bool,
}

impl Default for Options {
    fn default() -> Options {
        let (begin, end, between) = ("<b>".into(), "</b>".into(), " ... ".into());
        Options { begin, end, between, words_max: 35, words_min: 15, short: 3, fragments_max: 0, all: false }
    }
}

impl Options {
    /// Parses the options of `ts_headline`, such as `StartSel = <b>, MaxWords='10'`.
    pub fn read(text: &str) -> Result<Options, SqlError> {
        let wrong = |what: &str| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, what.to_string());
        let mut options = Options::default();
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            let syntax = || SqlError::new(sqlstate::SYNTAX_ERROR, format!("invalid parameter list format: \"{text}\""));
            let (name, behind) = rest.split_once('=').ok_or_else(syntax)?;
            let (value, behind) = value(behind.trim_start()).ok_or_else(syntax)?;
            let name = name.trim().trim_matches('"');
            let number = || -> Result<i32, SqlError> {
                let wrong =
                    || SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type integer: \"{value}\""));
                value.trim().parse().map_err(|_| wrong())
            };
            let positive = |what: &str| usize::try_from(number()?).map_err(|_| wrong(what));
            match name.to_ascii_lowercase().as_str() {
                "startsel" => options.begin = value,
                "stopsel" => options.end = value,
                "fragmentdelimiter" => options.between = value,
                "maxwords" => options.words_max = usize::try_from(number()?).unwrap_or_default(),
                "minwords" => options.words_min = positive("MinWords should be positive")?,
                "shortword" => options.short = positive("ShortWord should be >= 0")?,
                "maxfragments" => options.fragments_max = positive("MaxFragments should be >= 0")?,
                "highlightall" => options.all = ["1", "on", "true", "t", "y", "yes"].contains(&value.to_ascii_lowercase().as_str()),
                _ => return Err(wrong(&format!("unrecognized headline parameter: \"{name}\""))),
            }
            rest = behind.trim_start();
            rest = match rest.strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if rest.is_empty() => rest,
                None => return Err(syntax()),
            };
        }
        if !options.all {
            if options.words_min >= options.words_max {
                return Err(wrong("MinWords should be less than MaxWords"));
            }
            if options.words_min == 0 {
                return Err(wrong("MinWords should be positive"));
            }
        }
        Ok(options)
    }
}

/// Parses an option's value, quoted or not, and returns it with the remaining text.
fn value(text: &str) -> Option<(String, &str)> {
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '\'' | '"')) else {
        let end = text.find(|c: char| c == ',' || c.is_whitespace()).unwrap_or(text.len());
        return (end > 0).then(|| (text[..end].to_string(), &text[end..]));
    };
    let (mut value, mut rest) = (String::new(), &text[1..]);
    loop {
        let (before, behind) = rest.split_once(quote)?;
        value += before;
        match behind.strip_prefix(quote) {
            Some(next) => {
                value.push(quote);
                rest = next;
            }
            None => return Some((value, behind)),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Word,
    Number,
    /// White space or punctuation between words.
    Between,
    Tag,
    Whole,
}

/// A token of the document that `ts_headline` excerpts, or the text between two tokens.
struct Part<'a> {
    text: &'a str,
    kind: Kind,
    /// The token's lexeme, if it matches a word of the text search query.
    wanted: Option<String>,
    at: u16,
    is_shown: bool,
}

impl Part<'_> {
    fn is_word(&self) -> bool {
        matches!(self.kind, Kind::Word | Kind::Number)
    }

    fn is_wanted(&self) -> bool {
        self.wanted.is_some()
    }

    /// Whether a headline should not begin or end with this token: it is short or not a word, and not in the query.
    fn is_bad_end(&self, short: usize) -> bool {
        (self.kind != Kind::Word || self.text.len() <= short) && !self.is_wanted()
    }
}

/// A candidate fragment of a headline: a range of tokens, with its counts of words and query words.
#[derive(Clone, Copy)]
struct Fragment {
    first: usize,
    last: usize,
    words: usize,
    wanted: usize,
}

pub fn headline(config: &Config, text: &str, query: &Query, options: &Options) -> String {
    let mut parts = parts(config, text, query);
    let text = Text { options, cover_max: (options.words_max * COVER_PER_WORD).max(COVER_MIN) * options.fragments_max.max(1), query };
    match (options.all, options.fragments_max) {
        (true, _) => parts.iter_mut().for_each(|part| part.is_shown = true),
        (false, 0) => {
            let best = text.best(&parts).unwrap_or_else(|| text.beginning(&parts));
            show(&mut parts, best);
        }
        (false, _) => {
            if !text.show_fragments(&mut parts) {
                let beginning = text.beginning(&parts);
                show(&mut parts, beginning);
            }
        }
    }
    written(&parts, options)
}

fn show(parts: &mut [Part<'_>], range: RangeInclusive<usize>) {
    parts.iter_mut().take(range.end() + 1).skip(*range.start()).for_each(|part| part.is_shown = true);
}

fn written(parts: &[Part<'_>], options: &Options) -> String {
    let (mut out, mut fragments, mut is_within) = (String::new(), 0, false);
    for part in parts {
        if !part.is_shown {
            is_within = false;
            continue;
        }
        if !is_within {
            fragments += 1;
            is_within = true;
            if fragments > 1 {
                out += &options.between;
            }
        }
        match part.kind {
            Kind::Tag if !options.all => out.push(' '),
            Kind::Whole => {}
            _ if part.is_wanted() => out.extend([options.begin.as_str(), part.text, &options.end]),
            _ => out += part.text,
        }
    }
    out
}

/// Splits a whole document into tokens and separators, and marks those that match the query.
fn parts<'a>(config: &Config, text: &'a str, query: &Query) -> Vec<Part<'a>> {
    let mut words: Vec<&Word> = vec![];
    query.0.iter().for_each(|node| node.words(&mut words));
    let mut found: Vec<Token<'a>> = vec![];
    tokens(text, &mut |token| found.push(token));
    let begin_of = |token: &Token<'_>| token.text.as_ptr() as usize - text.as_ptr() as usize;
    let (mut parts, mut behind, mut place) = (vec![], 0, 0_usize);
    for (i, token) in found.iter().enumerate() {
        quire_kit::cancel::checkpoint();
        let begin = begin_of(token);
        between(&text[behind.min(begin)..begin], &mut parts);
        // The token is a compound whose components follow as tokens.
        let is_whole = found.get(i + 1).is_some_and(|next| begin_of(next) < begin + token.text.len());
        behind = if is_whole { begin } else { begin + token.text.len() };
        place += 1;
        let lexeme = config.lexeme(*token);
        let is_it = |word: &&&Word| match &lexeme {
            Some(lexeme) if word.is_prefix => lexeme.starts_with(&word.text),
            Some(lexeme) => *lexeme == word.text,
            None => false,
        };
        let is_wanted = words.iter().any(|word| is_it(&word));
        let is_number = token.text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte));
        parts.push(Part {
            text: token.text,
            kind: if is_whole {
                Kind::Whole
            } else if is_number {
                Kind::Number
            } else {
                Kind::Word
            },
            wanted: lexeme.filter(|_| is_wanted),
            at: place.min(usize::from(PLACE_MAX)) as u16,
            is_shown: false,
        });
    }
    between(&text[behind..], &mut parts);
    parts
}

/// Appends the text between two words as separators. Each HTML tag becomes its own part.
fn between<'a>(mut text: &'a str, parts: &mut Vec<Part<'a>>) {
    let part = |text, kind| Part { text, kind, wanted: None, at: 0, is_shown: false };
    let mut from = 0;
    while let Some(open) = text[from..].find('<').map(|at| from + at) {
        quire_kit::cancel::checkpoint();
        let Some(length) = tag(&text[open..]) else {
            from = open + 1;
            continue;
        };
        if open > 0 {
            parts.push(part(&text[..open], Kind::Between));
        }
        parts.push(part(&text[open..open + length], Kind::Tag));
        text = &text[open + length..];
        from = 0;
    }
    if !text.is_empty() {
        parts.push(part(text, Kind::Between));
    }
}

struct Text<'a> {
    options: &'a Options,
    query: &'a Query,
    cover_max: usize,
}

impl Text<'_> {
    /// Finds the next cover, a range of tokens that satisfies the query, starting at or after `from`.
    fn cover(&self, parts: &[Part<'_>], from: usize) -> Option<(usize, usize)> {
        let wanted = |from: usize| (from..parts.len()).find(|at| parts[*at].is_wanted());
        let mut first = wanted(from);
        while let Some(begin) = first {
            let mut lexemes = vec![];
            let mut last = Some(begin);
            while let Some(end) = last.filter(|end| end - begin < self.cover_max) {
                let place = Place { at: parts[end].at, weight: 0 };
                lexemes.extend(parts[end].wanted.iter().map(|word| Lexeme { word: word.clone(), places: vec![place] }));
                if Vector::of(lexemes.clone()).is_ok_and(|vector| matches(&vector, self.query)) {
                    return Some((begin, end));
                }
                last = wanted(end + 1);
            }
            first = wanted(begin + 1);
        }
        None
    }

    /// Returns the range of the document's first words, the headline when nothing matches.
    fn beginning(&self, parts: &[Part<'_>]) -> RangeInclusive<usize> {
        let mut words = parts.iter().enumerate().filter(|(_, part)| part.is_word()).map(|(at, _)| at);
        0..=words.nth(self.options.words_min - 1).unwrap_or(parts.len().saturating_sub(1))
    }

    /// Returns the token range of the best headline among all spans of the document that match the text search query.
    fn best(&self, parts: &[Part<'_>]) -> Option<RangeInclusive<usize>> {
        let mut best: Option<((bool, usize, bool), RangeInclusive<usize>)> = None;
        let mut from = 0;
        while let Some((first, last)) = self.cover(parts, from) {
            let (begin, end, wanted) = self.around(parts, first, last);
            let is_whole = begin <= first && end >= last;
            let worth = (is_whole, wanted, !parts[end].is_bad_end(self.options.short));
            if best.as_ref().is_none_or(|(other, _)| worth > *other) {
                best = Some((worth, begin..=end));
            }
            from = first + 1;
        }
        best.map(|(_, range)| range)
    }

    /// Extends or shortens a span that matches the text search query to the headline's requested number of words. Returns its first and
    /// last token, and the number of query words in it.
    fn around(&self, parts: &[Part<'_>], first: usize, last: usize) -> (usize, usize, usize) {
        let Options { words_max, words_min, short, .. } = *self.options;
        let (mut words, mut wanted) = (0, 0);
        let (mut begin, mut end) = (first, first);
        for (at, part) in parts.iter().enumerate().take(last + 1).skip(first) {
            if words >= words_max {
                break;
            }
            words += usize::from(part.is_word());
            wanted += usize::from(part.is_wanted());
            end = at;
        }
        if words >= words_max {
            while words > words_min && parts[end].is_bad_end(short) {
                words -= usize::from(parts[end].is_word());
                end -= 1;
            }
            return (begin, end, wanted);
        }
        for (at, part) in parts.iter().enumerate().skip(end) {
            if words >= words_max {
                break;
            }
            if at > last {
                words += usize::from(part.is_word());
                wanted += usize::from(part.is_wanted());
            }
            end = at;
            if !part.is_bad_end(short) && words >= words_min {
                break;
            }
        }
        if words < words_min {
            begin = 0;
            for at in (0..first).rev() {
                words += usize::from(parts[at].is_word());
                wanted += usize::from(parts[at].is_wanted());
                if words >= words_max || !parts[at].is_bad_end(short) && words >= words_min {
                    begin = at;
                    break;
                }
            }
        }
        (begin, end, wanted)
    }

    /// Selects the best fragments that match the text search query for the output of `ts_headline`. Returns false if there is none.
    fn show_fragments(&self, parts: &mut [Part<'_>]) -> bool {
        let mut fragments = vec![];
        let mut from = 0;
        while let Some((first, last)) = self.cover(parts, from) {
            let mut begin = first;
            while begin <= last {
                let piece = self.piece(parts, begin, last);
                fragments.push(piece);
                begin = piece.last + 1;
            }
            from = first + 1;
        }
        let mut is_any = false;
        for _ in 0..self.options.fragments_max {
            quire_kit::cancel::checkpoint();
            // On a tie, the first fragment wins.
            let best = fragments.iter().copied().filter(|fragment| fragment.wanted > 0).reduce(|best, other| {
                let is_better = (other.wanted, std::cmp::Reverse(other.words)) > (best.wanted, std::cmp::Reverse(best.words));
                if is_better { other } else { best }
            });
            let Some(best) = best else { break };
            let (first, last) = self.stretched(parts, best);
            show(parts, first..=last);
            fragments.retain(|other| other.last < first || other.first > last);
            is_any = true;
        }
        is_any
    }

    /// Cuts a headline fragment from a span that matches the text search query: from the first query word at or after `begin` to the last
    /// one within the word limit.
    fn piece(&self, parts: &[Part<'_>], begin: usize, last: usize) -> Fragment {
        let first = (begin..=last).find(|at| parts[*at].is_wanted()).unwrap_or(last);
        let mut piece = Fragment { first, last: first, words: 0, wanted: 0 };
        let mut at = first;
        while at <= last && piece.words < self.options.words_max {
            piece.words += usize::from(parts[at].is_word());
            piece.wanted += usize::from(parts[at].is_wanted());
            at += 1;
        }
        piece.last = last;
        if last > at {
            piece.last = at;
            while piece.last > first && !parts[piece.last].is_wanted() {
                piece.words -= usize::from(parts[piece.last].is_word()).min(piece.words);
                piece.last -= 1;
            }
        }
        piece
    }

    /// Extends a `ts_headline` fragment on both sides up to the word limit. Returns its first and last token.
    fn stretched(&self, parts: &[Part<'_>], fragment: Fragment) -> (usize, usize) {
        let Options { words_max, short, .. } = *self.options;
        let Fragment { first, last, mut words, .. } = fragment;
        if words >= words_max {
            return (first, last);
        }
        let room = (words_max - words) / 2;
        let (mut begin, mut before) = (first, 0);
        while begin > 0 && before < room && !parts[begin - 1].is_shown {
            begin -= 1;
            before += usize::from(parts[begin].is_word());
        }
        while begin < first && parts[begin].is_bad_end(short) {
            before -= usize::from(parts[begin].is_word());
            begin += 1;
        }
        words += before;
        let mut end = last;
        while end + 1 < parts.len() && words < words_max && !parts[end + 1].is_shown {
            end += 1;
            words += usize::from(parts[end].is_word());
        }
        while end > last && parts[end].is_bad_end(short) {
            end -= 1;
        }
        (begin, end)
    }
}
