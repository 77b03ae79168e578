//! The locale that CREATE DATABASE gave a database. Applications check it; text is ordered by its bytes in every locale.
//!
//! The locale is stored among the database's settings under names with a dot. Every release takes such names for a client's own parameters,
//! so the stored format is the same with and without a locale.

use quire_types::DatabaseDef;

/// The locale of a database that was not made with the locale `C`.
const DEFAULT: &str = "C.UTF-8";

/// What a locale decides.
#[derive(Clone, Copy)]
pub(crate) enum Category {
    /// LC_COLLATE
    Collate,
    /// LC_CTYPE
    Ctype,
}

impl Category {
    pub(crate) const ALL: [Category; 2] = [Category::Collate, Category::Ctype];

    /// The name of the option of CREATE DATABASE, and of the run-time parameter.
    pub(crate) fn name(self) -> &'static str {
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

    /// The locale that a database reports.
    pub(crate) fn of(self, database: &DatabaseDef) -> &'static str {
        if database.settings.iter().any(|(name, _)| name == self.stored_name()) { "C" } else { DEFAULT }
    }

    /// Gives a new database a locale. Every locale but `C` and `POSIX` becomes the default one.
    pub(crate) fn set(self, database: &mut DatabaseDef, locale: &str) {
        if locale.eq_ignore_ascii_case("C") || locale.eq_ignore_ascii_case("POSIX") {
            database.settings.push((self.stored_name().to_string(), "C".to_string()));
        }
    }
}

/// Whether a name among a database's settings stands for its locale.
pub(crate) fn is_stored_name(name: &str) -> bool {
    Category::ALL.iter().any(|category| category.stored_name().eq_ignore_ascii_case(name))
}

/// What ALTER DATABASE … SET has set.
pub(crate) fn other_settings(database: &DatabaseDef) -> impl Iterator<Item = &(String, String)> {
    database.settings.iter().filter(|(name, _)| !is_stored_name(name))
}
