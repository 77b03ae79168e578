//! What happens to publications when their owners, databases or columns change. The commit removes the entries of dropped tables and
//! schemas (`transaction/publications.rs`).

use std::sync::Arc;

use quire_types::{Catalog, CatalogChange, ColumnId, PublicationChange, PublicationDef, PublishedTable, RoleId, TableId};

use crate::SqlError;
use crate::names::dependencies;
use crate::transaction::state::Transaction;

/// Returns the catalog change that creates, alters or drops a publication.
pub(crate) fn change(was: Option<Arc<PublicationDef>>, now: Option<PublicationDef>) -> CatalogChange {
    CatalogChange::Publication(PublicationChange { was, now: now.map(Arc::new) })
}

/// Gives a role's publications in the current database to the role `to`, or drops them if there is none.
pub(crate) fn pass_on(what: &str, from: RoleId, to: Option<RoleId>, transaction: &mut Transaction) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    for was in catalog.publications_in(catalog.database).filter(|publication| publication.owner == from) {
        let now = to.map(|owner| PublicationDef { owner, ..was.as_ref().clone() });
        transaction.change(what, change(Some(was.clone()), now))?;
    }
    Ok(())
}

/// Returns the publications whose column list or row filter for a table names a column, each with its description for messages.
pub(crate) fn using_column(catalog: &Catalog, path: &[String], table: TableId, column: ColumnId) -> Vec<(Arc<PublicationDef>, String)> {
    let uses = |listed: &PublishedTable| {
        let filtered = listed.filter.iter().flat_map(|filter| &filter.columns).map(|(id, _)| id);
        listed.columns.iter().flatten().chain(filtered).any(|id| *id == column)
    };
    let described = |name: &str| format!("publication of {} in publication {name}", dependencies::described(catalog, path, table));
    let using = catalog.publications_in(catalog.database).filter(|publication| publication.listed(table).is_some_and(uses));
    using.map(|publication| (publication.clone(), described(&publication.name))).collect()
}

/// Removes a table from the list of a publication.
pub(crate) fn unlist(was: Arc<PublicationDef>, table: TableId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let mut now = was.as_ref().clone();
    now.tables.retain(|listed| listed.table != table);
    transaction.change("ALTER TABLE", change(Some(was), Some(now)))
}
