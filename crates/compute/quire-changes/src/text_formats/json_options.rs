//! The options of `wal2json`.

use quire_error::{SqlError, sqlstate};
use quire_types::Actions;

use super::option_values::{Given, TablePattern};

/// The formats that `wal2json` has are 1 and this one.
const VERSION_MAX: i32 = 2;

/// The options of `wal2json`. [`JsonOptions::parse`] has the name of each.
#[derive(Debug, Default)]
pub(super) struct JsonOptions {
    pub(super) version: i32,
    pub(super) actions: Actions,
    pub(super) marks_transactions: bool,
    pub(super) has_empty_transactions: bool,
    pub(super) has_xids: bool,
    pub(super) has_times: bool,
    pub(super) has_origins: bool,
    pub(super) has_positions: bool,
    pub(super) has_schemas: bool,
    pub(super) has_primary_keys: bool,
    pub(super) has_types: bool,
    pub(super) has_type_oids: bool,
    pub(super) has_modifiers: bool,
    pub(super) has_base_types: bool,
    pub(super) has_column_numbers: bool,
    pub(super) has_nullability: bool,
    pub(super) has_defaults: bool,
    pub(super) quotes_numbers: bool,
    pub(super) is_pretty: bool,
    pub(super) is_in_chunks: bool,
    pub(super) names_roots: bool,
    added_tables: Vec<TablePattern>,
    filtered_tables: Vec<TablePattern>,
    /// The prefixes of the logical messages that are sent; empty for all.
    added_prefixes: Vec<String>,
    filtered_prefixes: Vec<String>,
}

impl JsonOptions {
    pub(super) fn parse(given: &[(String, Option<String>)]) -> Result<JsonOptions, SqlError> {
        let mut options = JsonOptions {
            version: 1,
            actions: Actions::ALL,
            marks_transactions: true,
            has_empty_transactions: true,
            has_schemas: true,
            has_types: true,
            has_modifiers: true,
            added_tables: vec![TablePattern::ALL],
            ..JsonOptions::default()
        };
        for (name, value) in given {
            options.set(Given { name, value: value.as_deref() })?;
        }
        Ok(options)
    }

    fn set(&mut self, option: Given<'_>) -> Result<(), SqlError> {
        match option.name {
            "format-version" => self.version = read_version(option)?,
            "actions" => self.actions = read_actions(option)?,
            "include-transaction" => self.marks_transactions = option.flag()?,
            "include-empty-transaction" => self.has_empty_transactions = option.flag()?,
            "include-xids" => self.has_xids = option.flag()?,
            "include-timestamp" => self.has_times = option.flag()?,
            "include-origin" => self.has_origins = option.flag()?,
            "include-lsn" => self.has_positions = option.flag()?,
            "include-schemas" => self.has_schemas = option.flag()?,
            "include-pk" => self.has_primary_keys = option.flag()?,
            "include-types" => self.has_types = option.flag()?,
            "include-type-oids" => self.has_type_oids = option.flag()?,
            "include-typmod" => self.has_modifiers = option.flag()?,
            "include-domain-data-type" => self.has_base_types = option.flag()?,
            "include-column-positions" => self.has_column_numbers = option.flag()?,
            "include-not-null" => self.has_nullability = option.flag()?,
            "include-default" => self.has_defaults = option.flag()?,
            "numeric-data-types-as-string" => self.quotes_numbers = option.flag()?,
            "pretty-print" => self.is_pretty = option.flag()?,
            "write-in-chunks" => self.is_in_chunks = option.flag()?,
            "partition-root" => self.names_roots = option.flag()?,
            "add-tables" => self.added_tables = option.tables()?,
            "filter-tables" => self.filtered_tables.extend(option.tables()?),
            "add-msg-prefixes" => self.added_prefixes.extend(option.items()?.into_iter().map(String::from)),
            "filter-msg-prefixes" => self.filtered_prefixes.extend(option.items()?.into_iter().map(String::from)),
            // No change has an origin, so no list of origins leaves one out.
            "filter-origins" => drop(option.items()?),
            "include-unchanged-toast" => {
                return Err(SqlError::new(sqlstate::INVALID_NAME, format!("parameter \"{}\" was deprecated", option.name)));
            }
            _ => return Err(option.unknown()),
        }
        Ok(())
    }

    pub(super) fn sends_table(&self, schema: &str, table: &str) -> bool {
        let is_in = |patterns: &[TablePattern]| patterns.iter().any(|pattern| pattern.matches(schema, table));
        is_in(&self.added_tables) && !is_in(&self.filtered_tables)
    }

    pub(super) fn sends_message(&self, prefix: &str) -> bool {
        let is_in = |prefixes: &[String]| prefixes.iter().any(|listed| listed == prefix);
        (self.added_prefixes.is_empty() || is_in(&self.added_prefixes)) && !is_in(&self.filtered_prefixes)
    }
}

fn read_version(option: Given<'_>) -> Result<i32, SqlError> {
    let Some(value) = option.value else { return Ok(VERSION_MAX) };
    let version: i32 = value.trim().parse().map_err(|_| option.unparsed(sqlstate::INVALID_PARAMETER_VALUE, value))?;
    if (1..=VERSION_MAX).contains(&version) {
        return Ok(version);
    }
    let bound = if version < 1 { "1 or higher".to_string() } else { format!("{VERSION_MAX} or lower") };
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("client sent format_version={version} but we only support format {bound}")))
}

fn read_actions(option: Given<'_>) -> Result<Actions, SqlError> {
    let mut actions = if option.value.is_none() { Actions::ALL } else { Actions::NONE };
    for item in option.items()? {
        actions |= match item {
            "insert" => Actions::INSERT,
            "update" => Actions::UPDATE,
            "delete" => Actions::DELETE,
            "truncate" => Actions::TRUNCATE,
            _ => return Err(option.unparsed(sqlstate::INVALID_PARAMETER_VALUE, item)),
        };
    }
    Ok(actions)
}
