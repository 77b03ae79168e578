//! Replaces a session's search path and parameter values by those of a [`Definer`].

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use quire_error::quoted;
use quire_types::RoleId;

use super::Settings;
use crate::definer::{Acting, Definer};
use crate::parameters::parameter;
use crate::postgres_version::POSTGRES_VERSION;
use crate::stored_settings::Entry;

pub(crate) const SEARCH_PATH: &str = "search_path";
/// The name of the session's temporary schema in a search path.
pub(crate) const TEMP_ALIAS: &str = "pg_temp";

/// The parameters that can change what a definition computes, besides the search path and custom parameters. All others govern a session,
/// or only its speed.
const MEANING: [&str; 20] = [
    "bytea_output",
    "datestyle",
    "default_text_search_config",
    "enable_indexscan",
    "extra_float_digits",
    "hnsw.ef_search",
    "intervalstyle",
    "lc_monetary",
    "lc_numeric",
    "lc_time",
    "password_encryption",
    "pg_trgm.similarity_threshold",
    "pg_trgm.strict_word_similarity_threshold",
    "pg_trgm.word_similarity_threshold",
    "plpgsql.check_asserts",
    "plpgsql.print_strict_params",
    "plpgsql.variable_conflict",
    "quire.strict_sql",
    "timezone",
    "xmloption",
];

/// The function or definition that has set the search path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PathAuthor {
    owner: RoleId,
    /// The name that `"$user"` stands for, if the code runs as another role than the session.
    pub(super) user: Option<String>,
}

/// All that a session's settings hold about the search path, to be put back by [`Settings::swap_path`].
#[derive(Clone)]
pub struct SavedPath {
    value: Option<String>,
    begun: Option<String>,
    /// The value that SET LOCAL has replaced, if it has set the path.
    local: Option<Option<String>>,
    author: Option<PathAuthor>,
    is_temp_last: bool,
}

/// Formats schema names as a value of `search_path`.
pub(crate) fn path_value(schemas: &[String]) -> String {
    schemas.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ")
}

impl Settings {
    /// Returns a copy of the settings for a security-restricted operation of a definer, whose role cannot be changed. RESET returns to the
    /// definer's values.
    pub fn restricted(&self, definer: &Definer) -> (Settings, Acting) {
        let mut own = Settings { owner: Some(definer.role.clone()), notices: vec![], in_force: OnceLock::new(), ..self.clone() };
        if let Some(entries) = &definer.values {
            own.replace_meaning(entries);
        }
        let (acting, _) = own.enter_path(definer);
        (own, acting)
    }

    /// Takes only the search path of a definer, for the action of a foreign key, which is a part of the caller's statement. Returns the
    /// path to put back, if it has changed.
    pub fn enter_path(&mut self, definer: &Definer) -> (Acting, Option<SavedPath>) {
        let role = definer.role.id.expect("a definer's role has been looked up");
        let own = |value: String| SavedPath {
            begun: Some(value.clone()),
            value: Some(value),
            local: None,
            author: Some(PathAuthor { owner: role, user: None }),
            is_temp_last: true,
        };
        (Acting(role), definer.search_path.as_deref().map(|path| self.swap_path(own(path_value(path)))))
    }

    /// Replaces the search path, and returns the previous one.
    pub fn swap_path(&mut self, path: SavedPath) -> SavedPath {
        let swap = |values: &mut Arc<BTreeMap<&'static str, String>>, value: Option<String>| match value {
            Some(value) => Arc::make_mut(values).insert(SEARCH_PATH, value),
            None => Arc::make_mut(values).remove(SEARCH_PATH),
        };
        let before = SavedPath {
            value: swap(&mut self.values, path.value),
            begun: swap(&mut self.begun, path.begun),
            local: self.local.remove(SEARCH_PATH),
            author: std::mem::replace(&mut self.path_author, path.author),
            is_temp_last: std::mem::replace(&mut self.is_temp_last, path.is_temp_last),
        };
        self.local.extend(path.local.map(|value| (SEARCH_PATH.to_string(), value)));
        self.in_force = OnceLock::new();
        before
    }

    /// Records that a SET clause of a function of `owner` has just set this parameter. `user` is the role that the function runs as, if that
    /// is not the session's.
    pub fn note_author(&mut self, name: &str, owner: RoleId, user: Option<String>) {
        if name.eq_ignore_ascii_case(SEARCH_PATH) {
            self.set_path_author(Some(PathAuthor { owner, user }));
        }
    }

    pub(super) fn set_path_author(&mut self, author: Option<PathAuthor>) {
        if self.values.get(SEARCH_PATH).is_none_or(|path| path.contains("$user")) && self.path_author != author {
            self.in_force = OnceLock::new();
        }
        self.path_author = author;
    }

    pub(crate) fn path_author(&self) -> Option<RoleId> {
        self.path_author.as_ref().map(|author| author.owner)
    }

    /// Returns the parameters that are set and that can change what a definition computes, except the search path.
    pub(crate) fn meaning(&self) -> Vec<Entry> {
        let known = self.values.iter().filter(|(name, _)| MEANING.contains(name));
        known.map(|(name, value)| (name.to_string(), value.clone())).chain(self.custom.clone()).collect()
    }

    pub(crate) fn version_entry(&self) -> Entry {
        (POSTGRES_VERSION.to_string(), self.postgres_version().name().to_string())
    }

    fn replace_meaning(&mut self, entries: &[Entry]) {
        for values in [&mut self.values, &mut self.begun] {
            let values = Arc::make_mut(values);
            values.retain(|name, _| !MEANING.contains(name));
            values.extend(entries.iter().filter_map(|(name, value)| Some((parameter(name)?.name, value.clone()))));
        }
        self.custom = entries.iter().filter(|(name, _)| parameter(name).is_none()).cloned().collect();
        self.local.clear();
    }
}
