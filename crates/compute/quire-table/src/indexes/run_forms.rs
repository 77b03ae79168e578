//! Caches the run forms of all tables for all sessions, and records the tables in which a lookup has missed a run.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quire_error::SqlError;
use quire_segment::{Footer, RUN_ROWS_MIN};
use quire_types::{Catalog, SegmentMeta, TableDef, TableId, UserFunctions, UserTypes};

use crate::indexes::index_settings::IndexSettings;
use crate::indexes::run_form::RunForm;

/// The most tables for which compiled index definitions are cached. Beyond that the cache is cleared.
const TABLES_MAX: usize = 10_000;
/// The most sets of compiled index definitions that are cached for one table. Older snapshots and open transactions may each see another
/// table definition, and sessions may have other settings.
const OF_TABLE_MAX: usize = 32;

/// The compiled definitions of all indexes of one table.
pub type Forms = Arc<[Arc<RunForm>]>;

#[derive(Default)]
pub struct RunForms {
    made: Mutex<HashMap<TableId, Vec<CachedForms>>>,
    missed: Mutex<HashSet<TableId>>,
}

struct CachedForms {
    table: TableDef,
    functions: Arc<UserFunctions>,
    types: Arc<UserTypes>,
    forms: Forms,
}

impl CachedForms {
    fn is_of(&self, table: &TableDef) -> bool {
        self.table.version == table.version && self.table.columns == table.columns && self.table.constraints == table.constraints
    }
}

impl RunForms {
    /// Returns the compiled indexes that any session last used for a table definition. If there are none yet, returns the indexes that need
    /// no SQL compiled.
    pub fn known(&self, table: &TableDef) -> Forms {
        self.find(table, |_| true).unwrap_or_else(|| RunForm::without_sql(table).into())
    }

    /// Returns a table's compiled indexes from the cache, if `has_values` accepts the settings that they were compiled for. Otherwise calls
    /// `make` and caches its result.
    pub fn get(
        &self,
        table: &TableDef,
        catalog: &Catalog,
        has_values: &dyn Fn(&IndexSettings) -> bool,
        make: &dyn Fn() -> Result<Forms, SqlError>,
    ) -> Result<Forms, SqlError> {
        let is_current = |made: &CachedForms| {
            Arc::ptr_eq(&made.functions, &catalog.functions)
                && Arc::ptr_eq(&made.types, &catalog.types)
                && made.forms.iter().filter_map(|form| form.settings.as_deref()).all(has_values)
        };
        if let Some(forms) = self.find(table, is_current) {
            return Ok(forms);
        }
        let forms = make()?;
        let mut tables = self.made.lock();
        if tables.len() >= TABLES_MAX {
            tables.clear();
        }
        let made = tables.entry(table.id).or_default();
        made.insert(
            0,
            CachedForms { table: table.clone(), functions: catalog.functions.clone(), types: catalog.types.clone(), forms: forms.clone() },
        );
        made.truncate(OF_TABLE_MAX);
        Ok(forms)
    }

    fn find(&self, table: &TableDef, fits: impl Fn(&CachedForms) -> bool) -> Option<Forms> {
        let mut tables = self.made.lock();
        let made = tables.get_mut(&table.id)?;
        let at = made.iter().position(|made| fits(made) && made.is_of(table))?;
        made[..=at].rotate_right(1);
        Some(made[0].forms.clone())
    }

    /// Requests that the index data which a table's segments lack be built in the background.
    pub fn missed(&self, table: TableId) {
        let mut missed = self.missed.lock();
        if missed.len() < TABLES_MAX {
            missed.insert(table);
        }
    }

    /// Returns and clears the set of tables in which a lookup found a segment without its index data, and requested that the data be built.
    pub fn take_missed(&self) -> HashSet<TableId> {
        std::mem::take(&mut self.missed.lock())
    }
}

/// Returns the compiled definitions of the indexes whose entries a segment should store but lacks, without duplicates.
pub fn lacking(forms: &[Arc<RunForm>], segment: &SegmentMeta, footer: &Footer) -> Vec<Arc<RunForm>> {
    let mut seen: HashSet<_> = footer.run_ids().collect();
    forms.iter().filter(|form| segment.rows >= RUN_ROWS_MIN && !form.is_clustered(footer) && seen.insert(form.id)).cloned().collect()
}
