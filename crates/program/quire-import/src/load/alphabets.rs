//! Counts the words that look wrong when a text is read in some encoding, such as `Pawe³` for `Paweł`.

use std::collections::HashSet;

use encoding_rs::{Encoding, ISO_8859_2, WINDOWS_1250, WINDOWS_1252, WINDOWS_1254, WINDOWS_1257};

/// The non-ASCII letters of Polish; Czech and Slovak; Hungarian; Romanian; Croatian and Slovene.
const CENTRAL_EUROPEAN: &[&str] = &["ąćęłńóśźż", "áäčďéěíĺľňóôŕřšťúůýž", "áéíóöőúüű", "ăâîşţ", "čćđšž"];
/// Symbols that may precede a word. `CLOSING` has those that may follow a word, and `OF_UNITS` those that occur only beside a unit or a
/// number.
const OPENING: &str = "‘“„«»¡¿•·§©®€";
const CLOSING: &str = "“”«»•·©®™€";
const OF_UNITS: &str = "°±×÷½¼¾²³ºª¢£¥µ";

/// Returns the Latin encodings, which map the same bytes to different letters, each with the non-ASCII letters of its languages.
pub(super) fn latin() -> [(&'static Encoding, &'static [&'static str]); 5] {
    [
        // The Western languages count as one, because lists of names mix them.
        (WINDOWS_1252, &["àáâãäåæçèéêëìíîïñòóôõöøùúûüßœÿ"]),
        (WINDOWS_1250, CENTRAL_EUROPEAN),
        (ISO_8859_2, CENTRAL_EUROPEAN),
        (WINDOWS_1254, &["âçğıİîöşûü"]),
        (WINDOWS_1257, &["ąčęėįšųūž", "āčēģīķļņšūž", "äõöüšž"]),
    ]
}

/// Returns the distinct words of a text that contain a non-ASCII character.
pub(super) fn words(text: &str) -> HashSet<&str> {
    let is_boundary = |c: char| c.is_ascii() && !c.is_ascii_alphabetic() || "\u{a0}’´–—…".contains(c);
    text.split(is_boundary).filter(|word| !word.is_ascii()).collect()
}

/// Counts the decoded words that are implausible in the language that fits `encoding` best, as a sign that the encoding is the wrong one.
pub(super) fn odd_words(words: &HashSet<&str>, encoding: &'static Encoding) -> usize {
    let count = |is_plausible: &dyn Fn(&str) -> bool| {
        words.iter().map(|word| without_symbols(word)).filter(|word| !word.is_ascii() && !is_plausible(word)).count()
    };
    let Some((_, alphabets)) = latin().into_iter().find(|(latin, _)| *latin == encoding) else {
        let has_ascii = |word: &str| word.chars().any(|c| c.is_ascii());
        return match encoding.is_single_byte() {
            true => count(&|word| !has_ascii(word) && word.chars().count() > 1 && has_plain_case(word)),
            // A Latin letter with an accent and the letter after it read as one ideograph.
            false => count(&|word| !has_ascii(word) || word.chars().filter(|c| !c.is_ascii()).count() > 1),
        };
    };
    let is_word = |word: &str, alphabet: &str| is_latin_word(word, alphabet) && (encoding != WINDOWS_1252 || has_western_spelling(word));
    alphabets.iter().map(|alphabet| count(&|word| is_word(word, alphabet))).min().unwrap_or(0)
}

fn without_symbols(word: &str) -> &str {
    let word = word.trim_start_matches(|c: char| OPENING.contains(c)).trim_end_matches(|c: char| CLOSING.contains(c));
    let is_unit = word.len() <= 8 && word.chars().all(|c| c.is_ascii() || OF_UNITS.contains(c));
    if is_unit && word.chars().filter(char::is_ascii).count() <= 2 { "" } else { word }
}

/// Whether a word's capitalization is normal: no non-ASCII capital follows a lowercase letter, or stands between a capital and a lowercase
/// letter.
fn has_plain_case(word: &str) -> bool {
    let letters: Vec<char> = word.chars().collect();
    let is_beside_small = |at: usize| letters[at - 1].is_lowercase() || letters.get(at + 1).is_some_and(|next| next.is_lowercase());
    !(1..letters.len()).any(|at| !letters[at].is_ascii() && letters[at].is_uppercase() && is_beside_small(at))
}

fn is_latin_word(word: &str, alphabet: &str) -> bool {
    let is_letter = |c: char| c.is_ascii() || alphabet.contains(c) || c.to_lowercase().all(|small| alphabet.contains(small));
    let has_plain_letter = word.chars().any(|c| c.is_ascii()) || ["à", "å", "è", "é", "ø", "ő"].contains(&word.to_lowercase().as_str());
    has_plain_letter && word.chars().all(is_letter) && has_plain_case(word)
}

/// Whether a word's accented letters, whose bytes mean other letters in other encodings, occur only where a Western language has them.
fn has_western_spelling(word: &str) -> bool {
    let letters: Vec<char> = format!(" {} ", word.to_lowercase()).chars().collect();
    let is_vowel = |c: char| "aeiouyáéíóúã".contains(c);
    letters.windows(3).all(|around| match (around[0], around[1], around[2]) {
        (_, 'à' | 'ì' | 'ò' | 'ù', next) => next == ' ',
        (_, 'ã', next) => "eios ".contains(next),
        (_, 'ç', next) => "aouáàâãôõúû ".contains(next),
        (_, 'è', next) => !is_vowel(next),
        (before, 'ë', _) => is_vowel(before),
        (_, 'ñ', next) => is_vowel(next),
        (_, 'õ', next) => next == 'e',
        (_, 'œ', next) => "iu".contains(next),
        (_, 'û', next) => "clmnrt ".contains(next),
        _ => true,
    })
}
