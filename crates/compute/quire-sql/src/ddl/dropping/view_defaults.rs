//! The defaults of views' columns that use an object which is being dropped.

use quire_types::{Catalog, CatalogChange, ViewDef};

use crate::SqlError;
use crate::transaction::state::Transaction;

/// Describes each default of a view whose stored text satisfies `uses`.
pub(crate) fn described(catalog: &Catalog, uses: &dyn Fn(&ViewDef, &str) -> bool) -> Vec<String> {
    let mut all = vec![];
    for view in catalog.views.values() {
        let columns = view.defaults.iter().filter(|(_, sql)| uses(view, sql)).map(|(place, _)| &view.columns[*place].0);
        all.extend(columns.map(|column| format!("default value for column {column} of view {}", view.name)));
    }
    all
}

/// Drops each default of a view whose stored text satisfies `uses`.
pub(crate) fn remove(uses: &dyn Fn(&str) -> bool, transaction: &mut Transaction) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    for was in catalog.views.values().filter(|view| view.defaults.values().any(|sql| uses(sql))) {
        let mut view = was.as_ref().clone();
        view.defaults.retain(|_, sql| !uses(sql.as_str()));
        transaction.change("DROP", CatalogChange::CreateView { view, replace: true })?;
    }
    Ok(())
}
