//! Case conversion and accent removal.

use quire_kit::cancel::with_checkpoints;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

#[inline]
pub fn lower_letter(letter: char) -> char {
    letter.to_lowercase().next().unwrap_or(letter)
}

#[inline]
pub fn upper_letter(letter: char) -> char {
    let mut upper = letter.to_uppercase();
    if upper.len() == 1 { upper.next().unwrap_or(letter) } else { letter }
}

/// Converts a text to lower case, as `lower()` does. ILIKE, `citext` and trigrams compare texts in this form.
pub fn without_case(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.chars().map(lower_letter).collect() }
}

/// The `unaccent` rules for characters that Unicode does not decompose. Each entry is a character followed by its replacement.
const RESPELLED: &str = "¡! ©(C) «<< ®(R) ±+/- »>> ¿? ÆAE ÐD ×* ØO ÞTH ßss æae ðd ÷/ øo þth ĐD đd ĦH ħh ıi ĸq ĿL ŀl ŁL łl ŉ'n ŊN ŋn \
    ŒOE œoe ŦT ŧt ƀb ƁB ƂB ƃb ƇC ƈc ƉD ƊD ƋD ƌd ƐE ƑF ƒf ƓG ƕhv ƖI ƗI ƘK ƙk ƚl ƝN ƞn ƢOI ƣoi ƤP ƥp ƫt ƬT ƭt ƮT ƲV \
    ƳY ƴy ƵZ ƶz ǤG ǥg ȡd ȤZ ȥz ȴl ȵn ȶt ȷj ȸdb ȹqp ȺA ȻC ȼc ȽL ȾT ȿs ɀz ɃB ɄU ɆE ɇe ɈJ ɉj ɌR ɍr ɎY ɏy ‐- ‑- ‒- –- \
    —- ―- ‖|| ‘' ’' ‚, ‛' „,, ′' ‹< ›> ⁄/ ⁅[ ⁆] ⁎*";

/// Removes accents as the extension `unaccent` does with its default rules: from Latin and Greek letters, and from a few Cyrillic ones.
pub fn without_accents(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in with_checkpoints(text.chars()) {
        if c.is_ascii() {
            out.push(c);
            continue;
        }
        match RESPELLED.split(' ').find_map(|pair| pair.strip_prefix(c)) {
            Some(instead) => out.push_str(instead),
            None if has_rule(c) => out.extend(c.nfkd().filter(|part| !is_combining_mark(*part))),
            None => out.push(c),
        }
    }
    out
}

/// Whether `unaccent` removes the accents of this character.
fn has_rule(c: char) -> bool {
    matches!(c, '\u{a0}'..='\u{24f}' | '\u{300}'..='\u{362}' | '\u{370}'..='\u{3ff}' | 'Ё' | 'ё' | '\u{1e00}'..='\u{1fff}' | '\u{ff00}'..='\u{ff5e}')
}

#[cfg(test)]
mod tests {
    use super::without_accents;

    #[test]
    fn accents_go_and_letters_stay() {
        for (text, plain) in [
            ("Hôtel de l’Été", "Hotel de l'Ete"),
            ("Ærøskøbing, Łódź", "AEroskobing, Lodz"),
            ("Й ё 漢字", "Й е 漢字"),
            ("Straße", "Strasse"),
        ] {
            assert_eq!(without_accents(text), plain);
        }
    }
}
