//! Collation sort keys, computed by ICU4X. The keys compare bytewise as the collation compares the texts.

use std::cell::RefCell;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewBuilder};
use icu_collator::CollatorBorrowed;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_locale_core::Locale;
use quire_error::{SqlError, sqlstate};
use quire_types::Collation;

use crate::map_elements;

mod fingerprint;
pub use fingerprint::fingerprint;

/// The number of collators that each thread caches. An application uses only a few.
const LOADED_MAX: usize = 16;
/// ICU's limit for the length of a locale name.
const LOCALE_BYTES_MAX: usize = 157;
/// The number of sort keys computed between two cancellation checks. For names they take less than a millisecond.
const CHECKED_ROWS: usize = 256;

/// Computes the sort keys of one collation.
#[derive(Clone)]
pub struct Collator {
    rules: Arc<CollatorBorrowed<'static>>,
    is_deterministic: bool,
}

impl Collator {
    /// Returns the collator of a linguistic (ICU) collation.
    pub fn of(collation: &Collation) -> Result<Collator, SqlError> {
        Collator::new(&collation.locale, collation.is_deterministic)
    }

    /// Returns the collator for a language tag. A deterministic collator breaks ties by comparing the bytes of the texts.
    pub fn new(tag: &str, is_deterministic: bool) -> Result<Collator, SqlError> {
        thread_local!(static LOADED: RefCell<Vec<(String, Collator)>> = const { RefCell::new(vec![]) });
        LOADED.with_borrow_mut(|loaded| {
            if let Some((_, known)) = loaded.iter().find(|(known, _)| known == tag) {
                return Ok(Collator { is_deterministic, ..known.clone() });
            }
            let locale = parsed(tag)?;
            let rules = CollatorBorrowed::try_new((&locale).into(), options(&locale)?).map_err(|error| invalid(tag, &error))?;
            let collator = Collator { rules: Arc::new(rules), is_deterministic };
            loaded.truncate(LOADED_MAX - 1);
            loaded.insert(0, (tag.to_string(), collator.clone()));
            Ok(collator)
        })
    }

    /// Appends the sort key of a text.
    pub fn write_key(&self, text: &str, key: &mut Vec<u8>) {
        let Ok(()) = self.rules.write_sort_key_to(text, key);
        if self.is_deterministic {
            // ICU's keys contain no zero byte, so a key still sorts before the keys that it is a prefix of.
            key.push(0);
            key.extend_from_slice(text.as_bytes());
        }
    }

    /// Returns the sort key of a text.
    pub fn key(&self, text: &str) -> Vec<u8> {
        let mut key = Vec::with_capacity(2 * text.len() + 16);
        self.write_key(text, &mut key);
        key
    }

    /// Computes the sort keys of a text column. For a column of arrays, it returns arrays of keys.
    pub fn keys(&self, column: &ArrayRef) -> Result<ArrayRef, SqlError> {
        if let Some(lists) = column.as_list_opt::<i32>() {
            return map_elements(lists, &|elements| self.keys(elements));
        }
        let texts = column.as_string_view_opt().ok_or_else(|| SqlError::internal("only texts have a collation"))?;
        let (mut keys, mut key) = (BinaryViewBuilder::with_capacity(texts.len()), vec![]);
        for (row, text) in texts.iter().enumerate() {
            if row % CHECKED_ROWS == CHECKED_ROWS - 1 {
                quire_kit::cancel::check()?;
            }
            key.clear();
            text.into_iter().for_each(|text| self.write_key(text, &mut key));
            keys.append_option(text.map(|_| &key));
        }
        Ok(Arc::new(keys.finish()))
    }
}

/// Validates an ICU locale and returns its BCP 47 language tag. Also accepts the legacy form
/// `de_DE@collation=phonebook;colStrength=primary`.
pub fn language_tag(written: &str) -> Result<String, SqlError> {
    let (name, keywords) = written.split_once('@').unwrap_or((written, ""));
    let mut tag = match name.split('.').next().unwrap_or_default() {
        "" | "root" => "und".to_string(),
        name => name.replace('_', "-"),
    };
    for (place, keyword) in keywords.to_ascii_lowercase().split_terminator(';').enumerate() {
        let (key, value) = keyword.split_once('=').ok_or_else(|| invalid(written, &"a keyword has no value"))?;
        tag += &format!("{}-{}-{}", if place == 0 { "-u" } else { "" }, short_form(key.trim()), short_form(value.trim()));
    }
    Collator::new(&tag, true)?;
    Ok(parsed(&tag)?.to_string())
}

/// Translates a keyword or value of a legacy ICU locale to its BCP 47 form.
fn short_form(word: &str) -> &str {
    const FORMS: &str = "collation=co colstrength=ks colalternate=ka colbackwards=kb colcaselevel=kc colcasefirst=kf colnormalization=kk \
        colnumeric=kn colreorder=kr maxvariable=kv primary=level1 secondary=level2 tertiary=level3 quaternary=level4 identical=identic \
        yes=true on=true no=false off=false non-ignorable=noignore phonebook=phonebk traditional=trad dictionary=dict";
    FORMS.split(' ').find_map(|form| form.strip_prefix(word)?.strip_prefix('=')).unwrap_or(word)
}

pub fn parsed(tag: &str) -> Result<Locale, SqlError> {
    if tag.len() > LOCALE_BYTES_MAX {
        return Err(invalid(tag, &"the name is too long"));
    }
    Locale::try_from_str(tag).map_err(|error| invalid(tag, &error))
}

/// Converts the attributes of a language tag to ICU4X options. ICU4X reads `co`, `kf` and `kn` from the tag itself, and always normalizes.
fn options(locale: &Locale) -> Result<CollatorOptions, SqlError> {
    let mut options = CollatorOptions::default();
    for (key, value) in locale.extensions.unicode.keywords.iter() {
        match (key.as_str(), value.to_string().as_str()) {
            ("ks", "level1") => options.strength = Some(Strength::Primary),
            ("ks", "level2") => options.strength = Some(Strength::Secondary),
            ("ks", "level3") => options.strength = Some(Strength::Tertiary),
            ("ks", "level4") => options.strength = Some(Strength::Quaternary),
            ("ks", "identic") => options.strength = Some(Strength::Identical),
            ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
            ("ka", "noignore") => options.alternate_handling = Some(AlternateHandling::NonIgnorable),
            ("kc", "" | "true") => options.case_level = Some(CaseLevel::On),
            ("kc", "false") => options.case_level = Some(CaseLevel::Off),
            ("kv", "space") => options.max_variable = Some(MaxVariable::Space),
            ("kv", "punct") => options.max_variable = Some(MaxVariable::Punctuation),
            ("kv", "symbol") => options.max_variable = Some(MaxVariable::Symbol),
            ("kv", "currency") => options.max_variable = Some(MaxVariable::Currency),
            ("kf", "upper" | "lower" | "false") | ("kn" | "kk", "" | "true" | "false") => {}
            ("kb" | "kr" | "kh" | "vt", _) => return Err(SqlError::unsupported(format!("the collation attribute \"{key}\""))),
            ("ks" | "ka" | "kc" | "kv" | "kf" | "kn" | "kk", value) => {
                return Err(invalid(&locale.to_string(), &format!("\"{value}\" is no value of \"{key}\"")));
            }
            _ => {}
        }
    }
    Ok(options)
}

fn invalid(locale: &str, reason: &dyn std::fmt::Display) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("could not open collator for locale \"{locale}\": {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_forms_become_language_tags() {
        let tag = |written| language_tag(written).unwrap_or_else(|error| error.code.to_string());
        assert_eq!(tag("de_DE@collation=phonebook;colStrength=primary"), "de-DE-u-co-phonebk-ks-level1");
        assert_eq!(["", "en_US.utf8", "@x", "en-u-ks-level9", "en-u-kr-grek"].map(tag), ["und", "en-US", "22023", "22023", "0A000"]);
    }

    #[test]
    fn each_builtin_collation_has_rules() {
        for (name, collation) in Collation::builtins().iter().filter(|(_, collation)| collation.is_icu) {
            assert!(Collator::of(collation).is_ok(), "{name}");
        }
    }

    proptest::proptest! {
        #[test]
        fn keys_compare_as_the_texts_do(one in "[aAäbß1 \u{301}-]{0,5}", other in "[aAäbß1 \u{301}-]{0,5}") {
            for tag in ["de", "sv", "und-u-ks-level1", "en-u-kn-kf-upper", "und-u-ka-shifted"] {
                let collator = Collator::new(tag, true).expect("the tag is valid");
                assert_eq!(collator.key(&one).cmp(&collator.key(&other)), collator.rules.compare(&one, &other).then(one.cmp(&other)), "{tag}");
            }
        }
    }
}
