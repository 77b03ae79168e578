//! Certifies changes of publications.

use quire_types::{Catalog, PublicationChange, PublishedTable};

/// Returns the message of the conflict that prevents a change of a publication, if any.
pub(crate) fn certify_publication_change(catalog: &Catalog, change: &PublicationChange) -> Option<String> {
    let name = &change.now.as_ref().or(change.was.as_ref())?.name;
    if catalog.publications.get(&change.key()?) != change.was.as_ref() {
        return Some(format!("publication \"{name}\" was changed by another transaction"));
    }
    let now = change.now.as_ref()?;
    // An entry that stays is not checked: a commit that drops several tables removes their entries one by one.
    let is_whole = |listed: &PublishedTable| {
        change.was.as_ref().is_some_and(|was| was.listed(listed.table).is_some()) || catalog.tables.contains_key(&listed.table)
    };
    if !catalog.databases.contains_key(&now.database) || !catalog.access.roles.contains_key(&now.owner) || !now.tables.iter().all(is_whole)
    {
        return Some(format!("the database, the owner or a table of publication \"{name}\" is gone"));
    }
    catalog
        .publication_named(now.database, name)
        .filter(|other| other.oid != now.oid)
        .map(|_| format!("publication \"{name}\" already exists"))
}
