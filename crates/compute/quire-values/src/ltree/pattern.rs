//! `lquery`: a pattern that a whole path matches, as `Top.*{0,2}.!sport*|news`.

use std::fmt;

use quire_error::{SqlError, sqlstate};
use quire_kit::cancel;

use super::labels::{LABELS_MAX, Reader, Word, check_count, labels};

/// A parsed `lquery`: a sequence of items, each of which matches the next labels of a path.
pub struct Pattern<'a>(Vec<Item<'a>>);

struct Item<'a> {
    /// The alternative words of an `lquery` item that a path's label may match. Empty for `*`, which matches any label.
    words: Vec<Word<'a>>,
    is_negated: bool,
    /// The minimum and maximum number of path labels that an `lquery` item matches. `None` means exactly one.
    counts: Option<(usize, usize)>,
}

impl<'a> Pattern<'a> {
    pub fn parse(text: &'a str) -> Result<Pattern<'a>, SqlError> {
        check_count(text, "lquery items")?;
        let mut reader = Reader::new("lquery", text);
        let mut items = vec![Item::read(&mut reader)?];
        while reader.take('.') {
            items.push(Item::read(&mut reader)?);
        }
        reader.end().map(|()| Pattern(items))
    }

    /// Whether an `ltree` path matches the pattern. It takes one step per item and label, however many ways there are to match.
    pub fn matches(&self, path: &str) -> Result<bool, SqlError> {
        let labels: Vec<&str> = labels(path).collect();
        // The numbers of labels that the items so far can have matched, ascending.
        let (mut starts, mut ends) = (vec![0], Vec::<usize>::new());
        for item in &self.0 {
            let ((least, most), mut matched_to) = (item.counts.unwrap_or((1, 1)), 0);
            for start in starts.drain(..) {
                matched_to = start.max(matched_to);
                while matched_to < labels.len().min(start + most) && item.matches(labels[matched_to])? {
                    matched_to += 1;
                }
                ends.extend((start + least).max(ends.last().map_or(0, |last| last + 1))..=matched_to);
            }
            std::mem::swap(&mut starts, &mut ends);
            cancel::check().map_err(|_| SqlError::cancelled())?;
        }
        Ok(starts.last() == Some(&labels.len()))
    }
}

impl<'a> Item<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Item<'a>, SqlError> {
        if reader.take('*') {
            return Ok(Item { words: vec![], is_negated: false, counts: read_counts(reader)?.or(Some((0, LABELS_MAX))) });
        }
        let (is_negated, mut words) = (reader.take('!'), vec![]);
        if is_negated && reader.rest.chars().next().is_none_or(|next| ".|{%@*".contains(next)) {
            return Err(reader.error_here().with_detail("Empty labels are not allowed."));
        }
        while words.is_empty() || reader.take('|') {
            if words.len() == LABELS_MAX {
                return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "lquery level has too many variants"));
            }
            let label = reader.label()?;
            words.push(reader.word(label));
        }
        Ok(Item { words, is_negated, counts: read_counts(reader)? })
    }

    fn matches(&self, label: &str) -> Result<bool, SqlError> {
        cancel::check().map_err(|_| SqlError::cancelled())?;
        Ok(self.words.is_empty() || self.words.iter().any(|word| word.matches(label)) != self.is_negated)
    }
}

/// Parses an optional `lquery` quantifier: `{n}`, `{n,}`, `{,m}`, `{n,m}` or `{,}`.
fn read_counts(reader: &mut Reader<'_>) -> Result<Option<(usize, usize)>, SqlError> {
    if !reader.take('{') {
        return Ok(None);
    }
    let counts = match (read_count(reader, "Low")?, reader.take(',')) {
        (None, false) => return Err(reader.unexpected()),
        (Some(count), false) => (count, count),
        (least, true) => {
            let before = *reader;
            let (least, most) = (least.unwrap_or(0), read_count(reader, "High")?.unwrap_or(LABELS_MAX));
            if least > most {
                let detail = format!("Low limit ({least}) is greater than high limit ({most}), at character {}.", before.position());
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "lquery syntax error").with_detail(detail));
            }
            (least, most)
        }
    };
    if reader.take('}') { Ok(Some(counts)) } else { Err(reader.unexpected()) }
}

fn read_count(reader: &mut Reader<'_>, which: &str) -> Result<Option<usize>, SqlError> {
    let before = *reader;
    let digits = reader.take_while(|character| character.is_ascii_digit());
    match digits.parse::<usize>() {
        _ if digits.is_empty() => Ok(None),
        Ok(count @ ..=LABELS_MAX) => Ok(Some(count)),
        _ => {
            let detail =
                format!("{which} limit ({digits}) exceeds the maximum allowed ({LABELS_MAX}), at character {}.", before.position());
            Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "lquery syntax error").with_detail(detail))
        }
    }
}

impl fmt::Display for Pattern<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(place, item)| write!(f, "{}{item}", if place > 0 { "." } else { "" }))
    }
}

impl fmt::Display for Item<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.words.split_first() {
            None => f.write_str("*")?,
            Some((first, others)) => {
                write!(f, "{}{first}", if self.is_negated { "!" } else { "" })?;
                others.iter().try_for_each(|word| write!(f, "|{word}"))?;
            }
        }
        match self.counts {
            None => Ok(()),
            Some((least, most)) if least == most => write!(f, "{{{least}}}"),
            Some((0, LABELS_MAX)) => f.write_str(if self.words.is_empty() { "" } else { "{,}" }),
            Some((0, most)) => write!(f, "{{,{most}}}"),
            Some((least, LABELS_MAX)) => write!(f, "{{{least},}}"),
            Some((least, most)) => write!(f, "{{{least},{most}}}"),
        }
    }
}
