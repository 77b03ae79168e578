//! Publications as the catalogs show them: `pg_publication`, `pg_publication_rel`, `pg_publication_namespace`, `pg_publication_tables`.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{Actions, Catalog, ColumnDef, Generated, PublicationDef, PublishedTable, TableDef};

use crate::base::builtin::TEMP_SCHEMA;
use crate::lower::shown_expressions::{self, Node};
use crate::pg_catalog::objects::constraints::attribute_number;
use crate::pg_catalog::rows::{Row, numbers, oid, text, texts, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::schema_name;

/// The oid of `pg_publication`.
pub(super) const PG_PUBLICATION: i64 = 6104;

/// Returns the rows of `pg_publication`.
pub(crate) fn publications(catalog: &Catalog) -> Vec<Row> {
    let row = |publication: &Arc<PublicationDef>| {
        Row::from([
            ("oid", oid(publication.oid)),
            ("pubname", text(&publication.name)),
            ("pubowner", oid(publication.owner.0)),
            ("puballtables", truth(publication.all_tables)),
            ("pubinsert", truth(publication.actions.contains(Actions::INSERT))),
            ("pubupdate", truth(publication.actions.contains(Actions::UPDATE))),
            ("pubdelete", truth(publication.actions.contains(Actions::DELETE))),
            ("pubtruncate", truth(publication.actions.contains(Actions::TRUNCATE))),
            ("pubviaroot", truth(publication.via_root)),
            ("pubgencols", text(if publication.has_generated_columns { "s" } else { "n" })),
        ])
    };
    catalog.publications_in(catalog.database).map(row).collect()
}

/// Returns the rows of `pg_publication_rel`.
pub(crate) fn listed_tables(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for publication in catalog.publications_in(catalog.database) {
        for (place, listed) in publication.tables.iter().enumerate() {
            let Some(table) = catalog.tables.get(&listed.table) else { continue };
            let mut row = Row::from([("oid", oid(listed.oid)), ("prpubid", oid(publication.oid)), ("prrelid", oid(table.id.0))]);
            if listed.filter.is_some() {
                row.insert("prqual", Node::RowFilter.of(publication.oid, place));
            }
            if let Some(columns) = &listed.columns {
                row.insert("prattrs", numbers(columns.iter().map(|id| attribute_number(table, *id))));
            }
            rows.push(row);
        }
    }
    rows
}

/// Returns the rows of `pg_publication_namespace`.
pub(crate) fn listed_schemas(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for publication in catalog.publications_in(catalog.database) {
        for listed in publication.schemas.iter().filter(|listed| catalog.schemas.contains_key(&listed.schema)) {
            rows.push(Row::from([("oid", oid(listed.oid)), ("pnpubid", oid(publication.oid)), ("pnnspid", oid(listed.schema.0))]));
        }
    }
    rows
}

/// Returns the rows of `pg_publication_tables`: the tables under whose names each publication sends changes.
pub(crate) fn sent_tables(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let mut rows = vec![];
    for publication in catalog.publications_in(catalog.database) {
        let stored = catalog.tables.values().filter(|table| table.schema != TEMP_SCHEMA && !table.is_foreign());
        for table in stored.filter(|table| publication.via_root || !table.is_partitioned()) {
            if let Some(coverage) = publication.coverage(catalog, table).filter(|coverage| coverage.sent_as.id == table.id) {
                rows.push(sent_table(seen, publication, table, coverage.listed));
            }
        }
    }
    rows
}

fn sent_table(seen: &VisibleCatalog<'_>, publication: &PublicationDef, table: &TableDef, listed: Option<&PublishedTable>) -> Row {
    let is_shown = |column: &&ColumnDef| match listed.and_then(|listed| listed.columns.as_ref()) {
        Some(columns) => columns.contains(&column.id),
        // PostgreSQL 15 shows generated columns, although it does not send them.
        None if seen.version != PostgresVersion::V18 => true,
        None => !matches!(column.generated, Some(Generated::Stored(_))) || publication.has_generated_columns && !column.is_virtual,
    };
    let filter = listed.and_then(|listed| listed.filter.as_ref());
    Row::from([
        ("pubname", text(&publication.name)),
        ("schemaname", text(schema_name(seen.catalog, table.schema))),
        ("tablename", text(&table.name)),
        ("attnames", texts(table.columns.iter().filter(is_shown).map(|column| column.name.clone()))),
        ("rowfilter", ScalarValue::Utf8(filter.map(|filter| shown_expressions::row_filter(seen.cell, table, filter, false)))),
    ])
}
