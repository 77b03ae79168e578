//! Unicode: normal forms, and letters without their accents.

use datafusion::logical_expr::ScalarUDF;
use quire_error::sqlstate;
use quire_kit::cancel::with_checkpoints;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::SqlError;
use crate::functions::base::column_builders::{Row, bools};
use crate::functions::base::overloads::{Function, Gives, Kind, costly, each1, each2};

use Kind::{Bool, Text};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf(
            "normalize",
            vec![
                costly(&[Text], Gives::Is(Text), |call| call.texts(each1(call.text(0), |text| normalized(text, "NFC").map(Some)))),
                costly(&[Text, Text], Gives::Is(Text), |call| {
                    call.texts(each2(call.text(0), call.text(1), |text, name| normalized(text, name).map(Some)))
                }),
            ],
        ),
        Function::udf(
            "is_normalized",
            vec![costly(&[Text, Text], Gives::Is(Bool), |call| {
                bools(each2(call.text(0), call.text(1), |text, name| normalized(text, name).map(|normal| Some(normal == text))))
            })],
        ),
        Function::udf("unaccent", vec![costly(&[Text], Gives::Is(Text), |call| call.texts(each1(call.text(0), unaccent)))]),
    ]
}

fn normalized(text: &str, form: &str) -> Result<String, SqlError> {
    Ok(match form.to_ascii_uppercase().as_str() {
        "NFC" => with_checkpoints(text.nfc()).collect(),
        "NFD" => with_checkpoints(text.nfd()).collect(),
        "NFKC" => with_checkpoints(text.nfkc()).collect(),
        "NFKD" => with_checkpoints(text.nfkd()).collect(),
        _ => return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid normalization form: {form}"))),
    })
}

/// What PostgreSQL's rules make of characters that are no letter with an accent: a character, and what stands for it.
const RESPELLED: &str = "¡! ©(C) «<< ®(R) ±+/- »>> ¿? ÆAE ÐD ×* ØO ÞTH ßss æae ðd ÷/ øo þth ĐD đd ĦH ħh ıi ĸq ĿL ŀl ŁL łl ŉ'n ŊN ŋn \
    ŒOE œoe ŦT ŧt ƀb ƁB ƂB ƃb ƇC ƈc ƉD ƊD ƋD ƌd ƐE ƑF ƒf ƓG ƕhv ƖI ƗI ƘK ƙk ƚl ƝN ƞn ƢOI ƣoi ƤP ƥp ƫt ƬT ƭt ƮT ƲV \
    ƳY ƴy ƵZ ƶz ǤG ǥg ȡd ȤZ ȥz ȴl ȵn ȶt ȷj ȸdb ȹqp ȺA ȻC ȼc ȽL ȾT ȿs ɀz ɃB ɄU ɆE ɇe ɈJ ɉj ɌR ɍr ɎY ɏy ‐- ‑- ‒- –- \
    —- ―- ‖|| ‘' ’' ‚, ‛' „,, ′' ‹< ›> ⁄/ ⁅[ ⁆] ⁎*";

/// As the extension `unaccent` does with its own rules: Latin and Greek letters, and few of the Cyrillic ones.
pub(crate) fn without_accents(text: &str) -> String {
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

fn unaccent(text: &str) -> Row<String> {
    Ok(Some(without_accents(text)))
}

/// Whether an accent is taken from the character.
fn has_rule(c: char) -> bool {
    matches!(c, '\u{a0}'..='\u{24f}' | '\u{300}'..='\u{362}' | '\u{370}'..='\u{3ff}' | 'Ё' | 'ё' | '\u{1e00}'..='\u{1fff}' | '\u{ff00}'..='\u{ff5e}')
}

#[cfg(test)]
mod tests {
    use super::unaccent;

    #[test]
    fn accents_go_and_letters_stay() {
        for (text, plain) in [
            ("Hôtel de l’Été", "Hotel de l'Ete"),
            ("Ærøskøbing, Łódź", "AEroskobing, Lodz"),
            ("Й ё 漢字", "Й е 漢字"),
            ("Straße", "Strasse"),
        ] {
            assert_eq!(unaccent(text).expect("any text").as_deref(), Some(plain));
        }
    }
}
