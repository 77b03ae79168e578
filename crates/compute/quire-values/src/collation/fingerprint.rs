//! Fingerprints the collation rules of this build of ICU4X. Any update of the library or its data may change sort keys.

use std::sync::LazyLock;

use icu_casemap::CaseMapper;
use quire_error::SqlError;
use quire_types::Collation;

use super::{Collator, parsed};
use crate::hash_bytes;

/// Language tags to fingerprint besides the plain languages: regions with their own rules, variants and attributes.
const FURTHER_TAGS: &str = "fr-CA de-u-co-phonebk de-AT-u-co-phonebk es-u-co-trad fi-u-co-trad sv-u-co-trad zh-u-co-stroke zh-u-co-zhuyin \
    zh-u-co-unihan und-u-co-emoji und-u-co-eor und-u-kn und-u-kf-upper und-u-ka-shifted-ks-level4 und-u-ka-shifted-kv-currency \
    und-u-ks-level1-kc und-u-ks-level2 und-u-ks-identic";
/// Sample texts for the fingerprint: digraphs that some languages sort as one letter, numbers, and letters with combining marks.
const SEQUENCES: &str =
    "aa Aa ch Ch cs dz dzs d\u{17e} gy ij lj ll ly ng nj ny rr sh sz th ty zs 9 10 007 a\u{308} e\u{301}\u{323} co\u{302}te\u{301}";
/// The distance between sampled code points outside the European alphabets, which gives a few samples of each script.
const STRIDE: usize = 67;

/// Returns a hash of this build's sort keys for sample texts. A stored key is used only if it was written by a build with the same
/// fingerprint.
pub fn fingerprint() -> u64 {
    static OF_THIS_BUILD: LazyLock<u64> = LazyLock::new(|| {
        let is_region = |subtag: &str| !subtag.chars().any(char::is_lowercase);
        let languages = Collation::builtins().iter().filter(|(_, own)| own.is_icu && !own.locale.split('-').any(is_region));
        let tags = languages.map(|(_, own)| &*own.locale).chain(FURTHER_TAGS.split(' '));
        hash_of_samples(tags).expect("ICU4X has rules for each of these tags")
    });
    *OF_THIS_BUILD
}

fn hash_of_samples<'a>(tags: impl Iterator<Item = &'a str>) -> Result<u64, SqlError> {
    let codes = (0x20..0x180).chain(0x386..0x3CF).chain(0x400..0x500).chain((0x180..0x3100).step_by(STRIDE));
    let far = (0x3100..0x2_0000).step_by(STRIDE * 16);
    let samples: String = codes.chain(far).filter_map(char::from_u32).chain(SEQUENCES.chars()).collect();
    let mut hash = 0;
    for tag in tags {
        hash = hash_bytes(&Collator::new(tag, false)?.key(&samples), hash);
    }
    // The keys of `citext`, and indexes over `lower` and `upper`, also depend on the cases of letters.
    for tag in ["und", "el", "lt", "tr"] {
        let (mapper, language) = (CaseMapper::new(), parsed(tag)?.id);
        hash = hash_bytes(mapper.lowercase_to_string(&samples, &language).as_bytes(), hash);
        hash = hash_bytes(mapper.uppercase_to_string(&samples, &language).as_bytes(), hash);
    }
    Ok(hash)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{fingerprint, hash_of_samples};

    #[test]
    fn the_samples_tell_different_rules_apart() {
        let tags = ["und", "sv", "da", "cs", "hu", "es", "es-u-co-trad", "de-u-co-phonebk", "uk", "ja", "zh", "zh-u-co-stroke", "und-u-kn"];
        let hashes = tags.map(|tag| hash_of_samples([tag].into_iter()).expect("the tag is valid"));
        assert_eq!(BTreeSet::from(hashes).len(), tags.len());
        assert!(!hashes.contains(&fingerprint()));
    }
}
