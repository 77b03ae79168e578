//! The view `quire_iceberg`: the Iceberg publication state of the tables that the role may read. The REST catalog lists the same tables.

use std::collections::HashMap;

use quire_client::StorageClient;
use quire_types::{Rights, RightsTarget};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::rows::{Row, figure, oid, text};
use crate::pg_catalog::server::moment;
use crate::postgres::oids::schema_name;
use crate::transaction::scope::ScopeCell;

pub(crate) async fn rows(client: &StorageClient, cell: &ScopeCell) -> Result<Vec<Row>, SqlError> {
    let (role, catalog) = (cell.identity()?.current, cell.get().view.catalog.clone());
    if !catalog.databases.get(&catalog.database).is_some_and(|database| database.is_published()) {
        return Ok(vec![]);
    }
    let published = client.publications(catalog.database).await.map_err(client_error)?;
    let published: HashMap<_, _> = published.into_iter().map(|publication| (publication.table, publication)).collect();
    let has = |on, right| !catalog.rights_of(role, on, right).is_empty();
    let mut rows = vec![];
    for table in catalog
        .tables
        .values()
        .filter(|table| has(RightsTarget::Relation(table.id), Rights::SELECT) && has(RightsTarget::Schema(table.schema), Rights::USAGE))
    {
        let mut row = Row::from([
            ("relid", oid(table.id.0)),
            ("schemaname", text(schema_name(&catalog, table.schema))),
            ("tablename", text(&table.name)),
        ]);
        let publication = published.get(&table.id);
        row.extend(match publication {
            Some(snapshot) if !snapshot.location.is_empty() => Row::from([
                ("state", text(if snapshot.is_late { "late" } else { "published" })),
                ("metadata_location", text(&snapshot.location)),
                ("lsn", figure(snapshot.lsn.0)),
                ("published_at", moment(Some(snapshot.at.0 as i64))),
                ("copied_bytes", figure(snapshot.copied_bytes)),
            ]),
            Some(nothing) if !nothing.is_late => Row::from([("state", text("left out"))]),
            _ => Row::from([("state", text("pending"))]),
        });
        if let Some(publication) = publication.filter(|publication| !publication.omissions.is_empty()) {
            row.insert("left_out", text(publication.omissions.join("; ")));
        }
        rows.push(row);
    }
    Ok(rows)
}
