//! Dependencies of views on the relations that they read.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_types::{Catalog, FunctionBody, FunctionDef, SchemaId, TableId, ViewDef, sequences_of};

use crate::names::materialized_views::{owner, query_of, relation_of};

/// Returns the views that read a relation directly.
pub(crate) fn direct_views(catalog: &Catalog, of: TableId) -> Vec<Arc<ViewDef>> {
    catalog.views.values().filter(|v| v.reads.iter().any(|r| r.id == of)).cloned().collect()
}

/// The relations that a stored text names by their oids: `nextval(1)`, `1::regclass`.
pub(crate) fn relations_named(sql: &str) -> Vec<TableId> {
    let casts = ["::regclass", "::REGCLASS", " AS REGCLASS", "::pg_catalog.regclass"].into_iter().flat_map(|cast| sql.match_indices(cast));
    let constants = casts.filter_map(|(at, _)| sql[..at].rsplit(|c: char| !c.is_ascii_digit()).next()?.parse().ok().map(TableId));
    constants.chain(sequences_of(sql)).collect()
}

/// Returns the relations that a function's BEGIN ATOMIC or RETURN body names.
pub(crate) fn read_by_body(function: &FunctionDef) -> impl Iterator<Item = TableId> {
    let reads = if let FunctionBody::Parsed { reads, .. } = &function.body { reads.as_slice() } else { &[] };
    reads.iter().map(|read| read.id)
}

/// Views that read any of the relations, directly or by way of other views, in the order they are found; none of the relations themselves.
pub(crate) fn dependent_views(catalog: &Catalog, of: &BTreeSet<TableId>) -> Vec<(Arc<ViewDef>, TableId)> {
    let mut reached = of.clone();
    let mut found = vec![];
    let needs = |view: &ViewDef| view.reads.iter().map(|read| read.id).chain(relations_named(&view.sql)).collect::<Vec<_>>();
    let views: Vec<_> = catalog.views.values().map(|view| (view, needs(view))).collect();
    loop {
        let next = views
            .iter()
            .filter(|(view, _)| !reached.contains(&view.id))
            .find_map(|(view, needs)| Some(((*view).clone(), *needs.iter().find(|id| reached.contains(id))?)));
        let Some((view, on)) = next else { return found };
        reached.extend([view.id, relation_of(&view)]);
        found.push((view, on));
    }
}

/// Describes the objects of a DROP for a message: one by its kind and name, several as `desired object(s)`.
pub(crate) fn described_all(catalog: &Catalog, path: &[String], ids: impl IntoIterator<Item = TableId>) -> String {
    let mut ids = ids.into_iter();
    match (ids.next(), ids.next()) {
        (Some(id), None) => described(catalog, path, id),
        _ => "desired object(s)".to_string(),
    }
}

/// Describes a relation for a message, as in `table item` or `view shop.names`. The schema is shown if it is not in the search path.
pub(crate) fn described(catalog: &Catalog, path: &[String], id: TableId) -> String {
    let named = |kind: &str, schema: SchemaId, name: &str| {
        let schema = catalog.schemas.get(&schema).map(|s| s.name.clone()).unwrap_or_default();
        if path.contains(&schema) { format!("{kind} {name}") } else { format!("{kind} {schema}.{name}") }
    };
    let id = catalog.views.get(&id).and_then(|view| owner(view)).unwrap_or(id);
    match (catalog.tables.get(&id), catalog.views.get(&id)) {
        (Some(table), _) if query_of(catalog, id).is_some() => named("materialized view", table.schema, &table.name),
        (Some(table), _) if table.is_foreign() => named("foreign table", table.schema, &table.name),
        (Some(table), _) => named("table", table.schema, &table.name),
        (_, Some(view)) => named("view", view.schema, &view.name),
        _ => match catalog.sequences.get(&id) {
            Some(sequence) => named("sequence", sequence.schema, &sequence.name),
            None => "a relation".to_string(),
        },
    }
}
