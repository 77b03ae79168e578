//! Finds the capture groups of a pattern that is a plain sequence: literals, greedy runs of a class, and optional parts.
//!
//! The regex crate finds such groups with a general automaton, which takes several steps for each byte. Here a run is one loop over a
//! table, and choices are tried in the crate's order, so the groups are the same. A search that takes long is left to the crate.

use std::ops::Range;

use regex_syntax::hir::{Class, Hir, HirKind, Look};

/// The most parts of a sequence. Each may add a level of calls.
const PARTS_MAX: usize = 64;
/// The most bytes and choices that one search tries. A search that gives up has lost a few microseconds.
const STEPS_MAX: usize = 2048;

pub(super) struct Sequence {
    parts: Vec<Part>,
    /// The number of capture groups, including the whole match.
    groups: usize,
}

enum Part {
    Literal(Vec<u8>),
    /// The longest run of bytes of a class, from `min` to `max`. The table tells for each byte whether it belongs to the class.
    Run {
        table: Box<[bool; 256]>,
        min: usize,
        max: usize,
    },
    /// Makes this many following parts optional.
    Optional(usize),
    Open(usize),
    Close(usize),
    TextStart,
    TextEnd,
}

/// The search has used up its steps, so the regex crate must search.
pub(super) struct TooManySteps;

impl Sequence {
    /// Compiles a pattern in the regex crate's syntax that has `groups` groups. Returns `None` if it is no plain sequence.
    pub(super) fn new(pattern: &str, groups: usize) -> Option<Sequence> {
        let mut parts = vec![];
        append(&regex_syntax::parse(pattern).ok()?, &mut parts)?;
        Some(Sequence { parts, groups })
    }

    /// Whether a match can only start at the start of the text.
    pub(super) fn is_anchored(&self) -> bool {
        matches!(self.parts.first(), Some(Part::TextStart))
    }

    /// Matches at the offset `start`, and sets `groups` to the capture groups. Returns the range of the match.
    pub(super) fn captures(
        &self,
        text: &str,
        start: usize,
        groups: &mut Vec<Option<Range<usize>>>,
    ) -> Result<Option<Range<usize>>, TooManySteps> {
        groups.clear();
        groups.resize(self.groups, None);
        let mut search = Search { text, groups: groups.as_mut_slice(), steps: STEPS_MAX };
        let found = search.end(&self.parts, start).map(|end| start..end);
        if search.steps == 0 {
            return Err(TooManySteps);
        }
        groups[0].clone_from(&found);
        Ok(found)
    }
}

/// Appends the parts of a pattern. Returns `None` if it has another construct, or too many parts.
fn append(hir: &Hir, parts: &mut Vec<Part>) -> Option<()> {
    match hir.kind() {
        HirKind::Empty => {}
        HirKind::Literal(literal) => parts.push(Part::Literal(literal.0.to_vec())),
        HirKind::Class(class) => parts.push(run(class, 1, Some(1))?),
        HirKind::Look(Look::Start) => parts.push(Part::TextStart),
        HirKind::Look(Look::End) => parts.push(Part::TextEnd),
        HirKind::Concat(all) => {
            for part in all {
                append(part, parts)?;
            }
        }
        HirKind::Capture(group) => {
            parts.push(Part::Open(group.index as usize));
            append(&group.sub, parts)?;
            parts.push(Part::Close(group.index as usize));
        }
        HirKind::Repetition(repeated) if repeated.greedy => match repeated.sub.kind() {
            HirKind::Class(class) => parts.push(run(class, repeated.min, repeated.max)?),
            _ if (repeated.min, repeated.max) == (0, Some(1)) => {
                let first = parts.len();
                append(&repeated.sub, parts)?;
                parts.insert(first, Part::Optional(parts.len() - first));
            }
            _ => return None,
        },
        _ => return None,
    }
    (parts.len() <= PARTS_MAX).then_some(())
}

/// Translates a repeated class to a run of bytes. The class must have none of the characters beyond ASCII, or else all of them, and then
/// the run must not count its characters.
fn run(class: &Class, min: u32, max: Option<u32>) -> Option<Part> {
    let Class::Unicode(class) = class else { return None };
    let mut table = Box::new([false; 256]);
    for range in class.ranges() {
        let is_all_beyond = range.start() <= '\u{80}' && range.end() == char::MAX && min <= 1 && max.is_none();
        let last = if is_all_beyond { 255 } else { range.end().is_ascii().then_some(range.end() as usize)? };
        table[range.start() as usize..=last].fill(true);
    }
    Some(Part::Run { table, min: min as usize, max: max.map_or(usize::MAX, |max| max as usize) })
}

struct Search<'a> {
    text: &'a str,
    groups: &'a mut [Option<Range<usize>>],
    /// The steps that are left. Without any, the search's result means nothing.
    steps: usize,
}

impl Search<'_> {
    /// Matches `parts` from the offset `at` on, and returns the end of the match.
    fn end(&mut self, mut parts: &[Part], mut at: usize) -> Option<usize> {
        self.steps = self.steps.checked_sub(1)?;
        while let Some((part, rest)) = parts.split_first() {
            let bytes = &self.text.as_bytes()[at..];
            parts = rest;
            match part {
                Part::Literal(literal) => {
                    // Literals are short, so a loop is faster than a call of `memcmp`.
                    if bytes.len() < literal.len() || literal.iter().zip(bytes).any(|(wanted, byte)| wanted != byte) {
                        return None;
                    }
                    at += literal.len();
                }
                Part::Run { table, min, max } => {
                    let bytes = &bytes[..bytes.len().min(*max).min(self.steps)];
                    let mut length = bytes.iter().position(|byte| !table[usize::from(*byte)]).unwrap_or(bytes.len());
                    self.steps -= length;
                    while length >= *min {
                        if self.text.is_char_boundary(at + length)
                            && let Some(end) = self.end(rest, at + length)
                        {
                            return Some(end);
                        }
                        length = length.checked_sub(1)?;
                    }
                    return None;
                }
                Part::Optional(count) => {
                    if let Some(end) = self.end(rest, at) {
                        return Some(end);
                    }
                    for skipped in &rest[..*count] {
                        if let Part::Open(group) = skipped {
                            self.groups[*group] = None;
                        }
                    }
                    parts = &rest[*count..];
                }
                Part::Open(group) => self.groups[*group] = Some(at..at),
                Part::Close(group) => self.groups[*group].as_mut().expect("a group opens before it closes").end = at,
                Part::TextStart if at > 0 => return None,
                Part::TextEnd if !bytes.is_empty() => return None,
                Part::TextStart | Part::TextEnd => {}
            }
        }
        Some(at)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use regex::Regex;

    use super::Sequence;

    fn pattern() -> impl Strategy<Value = String> {
        let parts = vec!["a", "b/", "ä", "[ab]", "[^/]+", "[^a]*", "(?s:.)*", "[a/]{1,2}", "[ab]*", "^", "$", ""];
        prop::sample::select(parts).prop_map(String::from).prop_recursive(3, 10, 3, |part| {
            (prop::collection::vec(part, 1..4), prop::sample::select(vec!["(_)", "(_)?", "(?:_)?", "_"]))
                .prop_map(|(parts, around)| around.replace('_', &parts.concat()))
        })
    }

    proptest! {
        #[test]
        fn groups_are_those_of_the_regex_crate(pattern in pattern(), texts in prop::collection::vec("[ab/ä漢]{0,7}", 20)) {
            let regex = Regex::new(&pattern).expect("a pattern");
            let Some(sequence) = Sequence::new(&pattern, regex.captures_len()) else { return Ok(()) };
            for text in &texts {
                let expected = regex.captures(text).map(|found| Vec::from_iter(found.iter().map(|group| group.map(|group| group.range()))));
                let (start, mut groups) = (regex.find(text).map_or(0, |found| found.start()), vec![]);
                if let Ok(found) = sequence.captures(text, start, &mut groups) {
                    prop_assert_eq!(found.map(|_| groups), expected, "{} in {}", pattern, text);
                }
            }
        }
    }

    #[test]
    fn a_search_finds_groups_or_gives_up_early() {
        let (sequence, mut groups) = (Sequence::new(r"\A(x)?([^/]+)([^/]*)/", 4).expect("a sequence"), vec![]);
        assert!(sequence.is_anchored() && sequence.captures("xä/b", 0, &mut groups).is_ok());
        assert_eq!(groups, [Some(0..4), Some(0..1), Some(1..3), Some(3..3)]);
        assert!(sequence.captures(&"a".repeat(500), 0, &mut groups).is_err());
        assert!(["(a|bc)", "([ab]+?)", "(ab)+", "([^a])", r"(\w+)", "([^a]{2,})"].iter().all(|other| Sequence::new(other, 2).is_none()));
    }
}
