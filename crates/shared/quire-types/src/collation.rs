//! Collations: the rules by which texts are compared.

use std::sync::{Arc, LazyLock};

use crate::{Catalog, ColumnDef, DatabaseDef, IndexKey, KeyPart, TableDef, TextObjectDef};

/// The name of the database setting that stores the language tag of the default collation.
pub const COLLATION_SETTING: &str = "quire_database.collation";
/// The name of the database setting that stores ICU_LOCALE as the user wrote it.
pub const ICU_LOCALE_SETTING: &str = "quire_database.icu_locale";

/// The built-in collations that order by bytes, with PostgreSQL's oids. `default` orders by bytes unless the database has a locale.
const BY_BYTES: [(&str, u32); 5] =
    [("default", Collation::DEFAULT_OID), ("C", 950), ("POSIX", 951), ("ucs_basic", 12_340), ("C.utf8", 12_341)];
/// The collations of the provider `builtin`, with PostgreSQL's oids. They order by bytes. The log knows them from feature level 10 on.
const OF_BUILTIN_PROVIDER: [(&str, u32, BuiltinLocale); 2] =
    [("pg_c_utf8", 811, BuiltinLocale::Utf8), ("pg_unicode_fast", 6411, BuiltinLocale::UnicodeFast)];
/// The oid of the first locale's `-x-icu` collation.
const FIRST_ICU_OID: u32 = 12_342;
/// The first oid of the collations with libc-style names. Each locale has two such oids.
const FIRST_LIBC_OID: u32 = 14_760;

/// A locale of the provider `builtin`. All of them order by bytes, and differ only in how they convert case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BuiltinLocale {
    /// The locale `C`, which behaves like libc's.
    C,
    /// The locale `C.UTF-8`, in which each letter maps to one letter.
    Utf8,
    /// The locale `PG_UNICODE_FAST`, which has Unicode's full case mapping.
    UnicodeFast,
}

impl BuiltinLocale {
    /// The name of the database setting that stores BUILTIN_LOCALE.
    pub const SETTING: &'static str = "quire_database.builtin_locale";

    /// Looks up a locale of the provider `builtin` by name.
    pub fn named(name: &str) -> Option<BuiltinLocale> {
        match name {
            "C" => Some(BuiltinLocale::C),
            "C.UTF-8" | "C.UTF8" => Some(BuiltinLocale::Utf8),
            "PG_UNICODE_FAST" => Some(BuiltinLocale::UnicodeFast),
            _ => None,
        }
    }

    /// Returns the locale's canonical name.
    pub fn name(self) -> &'static str {
        match self {
            BuiltinLocale::C => "C",
            BuiltinLocale::Utf8 => "C.UTF-8",
            BuiltinLocale::UnicodeFast => "PG_UNICODE_FAST",
        }
    }

    /// Returns the locale of `pg_c_utf8` or `pg_unicode_fast`, and `None` for any other collation.
    pub fn of_predefined(collation: &Collation) -> Option<BuiltinLocale> {
        OF_BUILTIN_PROVIDER.into_iter().find(|(_, oid, _)| *oid == collation.oid).map(|(.., locale)| locale)
    }

    /// Returns the locale of a user-defined collation whose provider is `builtin`. Such a collation is stored with an empty LC_CTYPE.
    pub fn of_definition(def: &TextObjectDef) -> Option<BuiltinLocale> {
        match def {
            TextObjectDef::Collation { collate, ctype, .. } if ctype.is_empty() => BuiltinLocale::named(collate),
            _ => None,
        }
    }
}

/// A collation with everything that a comparison needs. The rules of a collation never change, so definitions hold copies.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Collation {
    /// The collation's oid in `pg_collation`.
    pub oid: u32,
    /// The collation's locale as a BCP 47 language tag; empty if texts are ordered by their bytes.
    pub locale: Arc<str>,
    /// Whether texts are equal only if their bytes are.
    pub is_deterministic: bool,
    /// Whether the collation's provider is ICU, whose rules then also decide case conversion.
    pub is_icu: bool,
}

impl Collation {
    /// The oid of the collation `default`, which stands for that of the database.
    pub const DEFAULT_OID: u32 = 100;

    /// Whether the collation orders by the rules of a language.
    pub fn is_linguistic(&self) -> bool {
        !self.locale.is_empty()
    }

    /// The collations of `pg_catalog` with their names, by oid.
    pub fn builtins() -> &'static [(String, Collation)] {
        static ALL: LazyLock<Vec<(String, Collation)>> = LazyLock::new(|| {
            let new = |oid, locale: &str, is_icu| Collation { oid, locale: locale.into(), is_deterministic: true, is_icu };
            let mut all = BY_BYTES.map(|(name, oid)| (name.to_string(), new(oid, "", false))).to_vec();
            all.extend(OF_BUILTIN_PROVIDER.map(|(name, oid, _)| (name.to_string(), new(oid, "", false))));
            for (place, tag) in (0..).zip(locales()) {
                all.push((format!("{tag}-x-icu"), new(FIRST_ICU_OID + place, &tag, true)));
                // Only in Chinese does libc leave out a script that CLDR names.
                let short = tag.replace("zh-Hans-CN", "zh-CN").replace("zh-Hant-", "zh-");
                if let Some((language, region)) = short.split_once('-').filter(|(_, region)| region.len() == 2) {
                    all.push((format!("{language}_{region}"), new(FIRST_LIBC_OID + 2 * place, &tag, false)));
                    all.push((format!("{language}_{region}.utf8"), new(FIRST_LIBC_OID + 2 * place + 1, &tag, false)));
                }
            }
            all.sort_by_key(|(_, collation)| collation.oid);
            all
        });
        &ALL
    }

    /// Looks up a built-in collation by name. Accepts both the `.UTF-8` and `.utf8` spellings, since systems differ.
    pub fn builtin(name: &str) -> Option<&'static Collation> {
        let name = if name == "unicode" { "und-x-icu".into() } else { name.replace(".UTF-8", ".utf8") };
        Collation::builtins().iter().find(|(known, _)| *known == name).map(|(_, collation)| collation)
    }

    /// Returns the collation's name in `pg_catalog`; `None` for a user-defined collation.
    pub fn builtin_name(&self) -> Option<&'static str> {
        let all = Collation::builtins();
        all.binary_search_by_key(&self.oid, |(_, known)| known.oid).ok().map(|place| all[place].0.as_str())
    }

    /// Returns the name under which the log stores an index key's collation below feature level 9.
    pub fn legacy_name(&self) -> Option<&'static str> {
        BY_BYTES[1..].iter().find(|(_, oid)| *oid == self.oid).map(|(name, _)| *name)
    }
}

/// The language tags of the built-in collations.
fn locales() -> impl Iterator<Item = String> {
    include_str!("locales.txt").lines().filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace).flat_map(|group| {
        let (language, variants) = group.split_once(':').unwrap_or((group, ""));
        std::iter::once(language.to_string()).chain(variants.split_terminator(',').map(move |variant| format!("{language}-{variant}")))
    })
}

impl DatabaseDef {
    /// Returns the value of a setting stored with the database.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns the database's locale, if its provider is `builtin`.
    pub fn builtin_locale(&self) -> Option<BuiltinLocale> {
        BuiltinLocale::named(self.setting(BuiltinLocale::SETTING)?)
    }

    /// Returns the database's default collation; `None` if the default is byte order.
    pub fn collation(&self) -> Option<Collation> {
        let locale = self.setting(COLLATION_SETTING)?.into();
        Some(Collation { oid: Collation::DEFAULT_OID, locale, is_deterministic: true, is_icu: self.setting(ICU_LOCALE_SETTING).is_some() })
    }
}

impl Catalog {
    /// Resolves an optional collation against the database's default. Returns its locale if that is one of the provider `builtin` with a
    /// case conversion of its own.
    pub fn builtin_casing(&self, collation: Option<&Collation>) -> Option<BuiltinLocale> {
        let locale = match collation.filter(|collation| collation.oid != Collation::DEFAULT_OID) {
            Some(own) => BuiltinLocale::of_predefined(own).or_else(|| BuiltinLocale::of_definition(&self.text_object(own.oid)?.def)),
            None => self.databases.get(&self.database)?.builtin_locale(),
        };
        locale.filter(|locale| *locale != BuiltinLocale::C)
    }

    /// Resolves an optional collation against the database's default. Returns `None` if the result is byte order.
    pub fn linguistic(&self, collation: Option<&Collation>) -> Option<Collation> {
        match collation.filter(|collation| collation.oid != Collation::DEFAULT_OID) {
            Some(own) => own.is_linguistic().then(|| own.clone()),
            None => self.databases.get(&self.database)?.collation(),
        }
    }
}

impl ColumnDef {
    /// The column's collation, if values with different bytes may be equal under it.
    pub fn equality_collation(&self) -> Option<&Collation> {
        self.collation.as_ref().filter(|collation| !collation.is_deterministic)
    }
}

impl IndexKey {
    /// Returns the index key's own collation, or else the collation of the key's column.
    pub fn effective_collation<'a>(&'a self, table: &'a TableDef) -> Option<&'a Collation> {
        match (&self.collation, &self.part) {
            (None, KeyPart::Column(id)) => table.column(*id)?.collation.as_ref(),
            (own, _) => own.as_ref(),
        }
    }

    /// The key's collation, if values with different bytes may be equal under it.
    pub fn equality_collation<'a>(&'a self, table: &'a TableDef) -> Option<&'a Collation> {
        self.effective_collation(table).filter(|collation| !collation.is_deterministic)
    }
}

impl TableDef {
    /// The collations of the table's index keys and of its partition key.
    pub fn key_collations(&self) -> impl Iterator<Item = &Collation> {
        let forms = self.constraints.iter().filter_map(|constraint| constraint.kind.index_form());
        let parts = self.inheritance.key.iter().flat_map(|key| &key.parts);
        forms.flat_map(|form| &form.keys).chain(parts).filter_map(|key| key.collation.as_ref())
    }

    /// The collations of the table's columns and keys.
    pub fn collations(&self) -> impl Iterator<Item = &Collation> {
        self.columns.iter().filter_map(|column| column.collation.as_ref()).chain(self.key_collations())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Built-in collations must keep their oids, because stored definitions contain them.
    #[test]
    fn builtin_collations_keep_their_oids() {
        let oid = |name| Collation::builtin(name).map(|collation| collation.oid);
        assert_eq!(
            ["C.UTF-8", "af-x-icu", "zu-ZA-x-icu", "zu_ZA.UTF-8", "xx_XX"].map(oid),
            [Some(12_341), Some(12_342), Some(13_147), Some(16_371), None]
        );
        assert!(Collation::builtins().is_sorted_by(|one, other| one.1.oid < other.1.oid));
    }
}
