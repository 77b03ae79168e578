//! The locale that CREATE DATABASE gave a database. It decides the database's default collation.
//!
//! The locale is stored among the database's settings under names with a dot. Every release takes such names for a client's own parameters,
//! so the stored format is the same with and without a locale.

use quire_error::{SqlError, sqlstate};
use quire_types::{BuiltinLocale, COLLATION_SETTING, Collation, DatabaseDef, ICU_LOCALE_SETTING};

/// The default locale, for a database that was created without one.
const DEFAULT: &str = "C.UTF-8";

/// A locale category that CREATE DATABASE can set.
#[derive(Clone, Copy)]
pub enum Category {
    /// LC_COLLATE: the order of strings.
    Collate,
    /// LC_CTYPE: the classification of characters.
    Ctype,
}

impl Category {
    pub const ALL: [Category; 2] = [Category::Collate, Category::Ctype];

    /// Returns the category's name as an option of CREATE DATABASE and as a run-time parameter.
    pub fn name(self) -> &'static str {
        match self {
            Category::Collate => "lc_collate",
            Category::Ctype => "lc_ctype",
        }
    }

    fn stored_name(self) -> &'static str {
        match self {
            Category::Collate => "quire_database.lc_collate",
            Category::Ctype => "quire_database.lc_ctype",
        }
    }

    /// Returns the locale that a database reports for this category.
    pub fn of(self, database: &DatabaseDef) -> &str {
        database.setting(self.stored_name()).unwrap_or(DEFAULT)
    }

    /// Sets a new database's locale for this category. An unknown locale leaves the default.
    pub fn set(self, database: &mut DatabaseDef, locale: &str) {
        let is_c = locale.eq_ignore_ascii_case("C") || locale.eq_ignore_ascii_case("POSIX");
        if is_c || language_tag(locale).is_some_and(|tag| !tag.is_empty()) {
            database.settings.push((self.stored_name().to_string(), if is_c { "C" } else { locale }.to_string()));
        }
    }
}

/// Returns the language tag for a libc locale such as `de_DE.UTF-8`: empty for byte order, and `None` for an unknown locale.
pub fn language_tag(locale: &str) -> Option<String> {
    let known = Collation::builtin(&locale.split(['.', '@']).next()?.replace('-', "_"))?;
    (!known.is_icu).then(|| known.locale.to_string())
}

/// The locale that the catalogs show for a built-in collation.
pub fn of_builtin(collation: &Collation) -> String {
    match collation.builtin_name().filter(|_| !collation.is_icu) {
        None => collation.locale.to_string(),
        Some("ucs_basic") => "C".into(),
        Some(name) if collation.is_linguistic() && !name.contains('.') => format!("{name}.utf8"),
        Some(name) => name.into(),
    }
}

/// Looks up a locale of the provider `builtin`. Fails with 42809 if there is none of this name.
pub fn of_builtin_provider(name: &str) -> Result<BuiltinLocale, SqlError> {
    BuiltinLocale::named(name)
        .ok_or_else(|| SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("invalid locale name \"{name}\" for builtin provider")))
}

/// Gives a new database the default collation of an ICU locale, or else that of its LC_COLLATE.
pub fn set_collation(database: &mut DatabaseDef, icu_locale: Option<String>) -> Result<(), SqlError> {
    let of_icu = icu_locale.as_deref().map(quire_values::collation::language_tag).transpose()?;
    let tag = of_icu.or_else(|| language_tag(Category::Collate.of(database))).filter(|tag| !tag.is_empty());
    database.settings.extend(tag.map(|tag| (COLLATION_SETTING.into(), tag)));
    database.settings.extend(icu_locale.map(|locale| (ICU_LOCALE_SETTING.into(), locale)));
    Ok(())
}

/// Whether a name is one of the settings in which a database's locale, or the owner of its schema `public`, is stored.
pub fn is_stored_name(name: &str) -> bool {
    Category::ALL
        .map(Category::stored_name)
        .into_iter()
        .chain([COLLATION_SETTING, ICU_LOCALE_SETTING, BuiltinLocale::SETTING, crate::public_owner::SETTING])
        .any(|stored| stored.eq_ignore_ascii_case(name))
}

/// Returns the settings that ALTER DATABASE … SET has stored, without those that [`is_stored_name`] lists.
pub fn other_settings(database: &DatabaseDef) -> impl Iterator<Item = &(String, String)> {
    database.settings.iter().filter(|(name, _)| !is_stored_name(name))
}
