//! Removes dropped tables and schemas from publications. That happens once, at commit, because a change of a publication carries its whole
//! list, and a transaction may drop thousands of its tables. Until then a publication may list what no longer exists.

use std::collections::BTreeMap;
use std::sync::Arc;

use quire_types::{Catalog, CatalogChange, PublicationChange, PublicationDef};

/// Returns a transaction's catalog changes as the log must get them: afterwards the publications of the current database list only what
/// `catalog` has, which is the result of those changes.
pub(super) fn with_publications_settled(mut changes: Vec<CatalogChange>, catalog: &Catalog) -> Vec<CatalogChange> {
    let settled = |publication: &Arc<PublicationDef>| {
        let mut now = publication.as_ref().clone();
        now.forget_dropped(catalog);
        Arc::new(now)
    };
    let mut latest: BTreeMap<u32, Option<Arc<PublicationDef>>> = BTreeMap::new();
    // The log never hears of a table that the transaction has created, listed and dropped, so no step may list it.
    for change in &mut changes {
        let CatalogChange::Publication(change) = change else { continue };
        let Some((_, oid)) = change.key().filter(|(database, _)| *database == catalog.database) else { continue };
        change.now = change.now.as_ref().map(settled);
        if let Some(before) = latest.insert(oid, change.now.clone()) {
            change.was = before;
        }
    }
    if changes.iter().any(|change| matches!(change, CatalogChange::DropTable { .. } | CatalogChange::DropSchema(_))) {
        for was in catalog.publications_in(catalog.database).filter(|publication| !latest.contains_key(&publication.oid)) {
            let now = settled(was);
            if now != *was {
                changes.push(CatalogChange::Publication(PublicationChange { was: Some(was.clone()), now: Some(now) }));
            }
        }
    }
    changes
}
