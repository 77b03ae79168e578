//! The terms of a text in a trigram index, and the terms that a text must have to be similar to another one or to match a pattern.
//!
//! Similarity counts the trigrams of words in lower case. A regular expression that ignores case also takes `S` for `ſ` and `Σ` for `ς`, so
//! patterns ask for the trigrams of the case-folded text. A text has both kinds, which are nearly always the same.

use quire_values::regexp::structure;
use quire_values::terms::RequiredTerms;
use regex_syntax::hir::{Hir, HirKind};

use super::trigrams::{each_place, reaches, trigram, trigram_bytes, trigrams};

/// Calls `take` with each trigram index term of a text. A term may be reported more than once.
pub(crate) fn each_term(text: &str, take: &mut dyn FnMut(&[u8])) {
    let folded = (!text.is_ascii()).then(|| text.chars().map(folded).collect::<String>());
    for text in [Some(text), folded.as_deref()].into_iter().flatten() {
        each_place(text, |place| take(&trigram_bytes(place.trigram)));
    }
}

/// Returns the trigram terms that an indexed text must have to satisfy `operator` with `operand`. `threshold` applies to similarity
/// operators.
pub(crate) fn wanted(operator: &str, operand: &str, threshold: Option<f64>) -> RequiredTerms {
    match operator {
        // At a threshold of 0 the operator is true of texts that share no trigram.
        "%" | "<%" | "%>" | "<<%" | "%>>" => {
            threshold.filter(|least| *least > 0.0).map_or(RequiredTerms::ANYTHING, |least| similar(operand, least))
        }
        "=" => containing(&format!(" {operand} ")),
        "~~" | "~~*" => like(operand),
        "~" | "~*" => structure(operand).map_or(RequiredTerms::ANYTHING, |pattern| matching(&pattern)),
        _ => RequiredTerms::ANYTHING,
    }
}

fn folded(letter: char) -> char {
    let mut upper = letter.to_uppercase();
    let upper = upper.next().filter(|_| upper.len() == 0).unwrap_or(letter);
    upper.to_lowercase().next().unwrap_or(upper)
}

/// Returns the trigram terms that a text needs to reach `threshold` against `text`. No similarity exceeds the fraction of the operand's
/// trigrams that the indexed text has.
fn similar(text: &str, threshold: f64) -> RequiredTerms {
    let terms: Vec<Vec<u8>> = trigrams(text).into_iter().map(|trigram| trigram_bytes(trigram).into()).collect();
    let least = (1..=terms.len()).find(|shared| reaches(*shared as f32 / terms.len() as f32, threshold));
    least.map_or(RequiredTerms::NOTHING, |least| RequiredTerms::AtLeast(least, terms))
}

/// Returns the trigram terms of any text that contains `piece`. A word at either end of the piece may continue, so it is not padded there.
fn containing(piece: &str) -> RequiredTerms {
    let piece: String = piece.chars().map(folded).collect();
    let words: Vec<&str> = piece.split(|c: char| !c.is_alphanumeric()).collect();
    let mut found = vec![];
    for (at, word) in words.iter().enumerate().filter(|(_, word)| !word.is_empty()) {
        let (before, after) = (if at > 0 { "  " } else { "" }, if at + 1 < words.len() { " " } else { "" });
        let padded: Vec<char> = before.chars().chain(word.chars()).chain(after.chars()).collect();
        found.extend(padded.windows(3).map(|three| trigram([three[0], three[1], three[2]])));
    }
    found.sort_unstable();
    found.dedup();
    RequiredTerms::All(found.into_iter().map(|trigram| RequiredTerms::Term(trigram_bytes(trigram).into())).collect())
}

/// Returns the trigram terms of any text that matches a LIKE pattern. The ends of the text end a word as a blank does.
fn like(pattern: &str) -> RequiredTerms {
    let (mut wanted, mut piece, mut rest) = (vec![], String::from(" "), pattern.chars());
    while let Some(next) = rest.next() {
        match next {
            '%' | '_' => wanted.push(containing(&std::mem::take(&mut piece))),
            '\\' => piece.extend(rest.next()),
            _ => piece.push(next),
        }
    }
    wanted.push(containing(&(piece + " ")));
    RequiredTerms::All(wanted)
}

/// Returns the trigram terms of any text that matches a parsed regular expression. The parser has bounded the recursion depth.
fn matching(pattern: &Hir) -> RequiredTerms {
    match pattern.kind() {
        HirKind::Literal(literal) => str::from_utf8(&literal.0).map_or(RequiredTerms::ANYTHING, containing),
        HirKind::Capture(group) => matching(&group.sub),
        HirKind::Repetition(repeated) if repeated.min > 0 => matching(&repeated.sub),
        HirKind::Concat(parts) => RequiredTerms::All(parts.iter().map(matching).collect()),
        HirKind::Alternation(parts) => RequiredTerms::Any(parts.iter().map(matching).collect()),
        HirKind::Empty | HirKind::Class(_) | HirKind::Look(_) | HirKind::Repetition(_) => RequiredTerms::ANYTHING,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(wanted: &RequiredTerms, terms: &[Vec<u8>]) -> bool {
        match wanted {
            RequiredTerms::Term(term) | RequiredTerms::Prefix(term) => terms.contains(term),
            RequiredTerms::AtLeast(count, among) => among.iter().filter(|term| terms.contains(term)).count() >= *count,
            RequiredTerms::All(parts) => parts.iter().all(|part| holds(part, terms)),
            RequiredTerms::Any(parts) => parts.iter().any(|part| holds(part, terms)),
        }
    }

    #[test]
    fn a_text_that_matches_has_the_terms_and_another_lacks_some() {
        for (operator, operand, matching, other) in [
            ("~~*", "%LLO W%", "Hello world", "Hellow orld"),
            ("~~", "h%", "hello", "oh"),
            ("~~", r"%00\%_of", "100% of", "1001 of"),
            ("~~*", "%ΟΔΟΣ%", "οδοσα", "οδοι"),
            ("~~*", "%οδοσ", "ΟΔΟΣ", "οδοσα"),
            ("~~*", "%wasser%", "Waſſer", "Water"),
            ("~", "(foo|bar)+x?baz(qux)*", "barbaz", "foobar"),
            ("=", "ab", "ab", "abc"),
            ("%", "word", "words", "wax"),
            ("<%", "word", "two words", "two woods"),
        ] {
            let is_found = [matching, other].map(|text| {
                let mut terms = vec![];
                each_term(text, &mut |term| terms.push(term.to_vec()));
                holds(&wanted(operator, operand, Some(if operator == "%" { 0.3 } else { 0.6 })), &terms)
            });
            assert_eq!(is_found, [true, false], "{operator} {operand}");
        }
        assert!(["foo|.", "(foo)?", "(?!foo)", "(foo"].iter().all(|pattern| !wanted("~", pattern, None).narrows()));
    }
}
