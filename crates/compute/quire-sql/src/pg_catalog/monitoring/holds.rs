//! The view `quire_holds`: the holders for which storage retains earlier states of the database, and the bytes that this costs.

use datafusion::common::ScalarValue;
use quire_client::{Hold, StorageClient};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::rows::{Row, int, text};
use crate::pg_catalog::server::moment;
use crate::transaction::scope::ScopeCell;

/// Returns the rows of `quire_holds`, fetched from the leader of the log. The view is empty for roles without `pg_read_all_stats`.
pub(crate) async fn rows(client: &StorageClient, cell: &ScopeCell) -> Result<Vec<Row>, SqlError> {
    let role = cell.identity()?.current;
    let catalog = cell.catalog();
    let access = &catalog.access;
    let may_read_all_stats = access.role_named("pg_read_all_stats").is_some_and(|all| access.has_rights_of(role, all.id));
    if !may_read_all_stats {
        return Ok(vec![]);
    }
    let holds = client.holds().await.map_err(client_error)?;
    let readers = match cell.open_sessions().peers.clone() {
        Some(peers) => Box::pin(peers.names_of_readers()).await.map_err(client_error)?,
        None => vec![],
    };
    Ok(holds.iter().map(|hold| row(hold, &readers)).collect())
}

/// Builds a hold's row. `readers` has each node's name as a reader and its own name; the nodes of one process are one reader.
fn row(hold: &Hold, readers: &[(String, String)]) -> Row {
    let nodes: Vec<&str> =
        readers.iter().filter(|(reader, _)| hold.kind == "reader" && *reader == hold.holder).map(|(_, name)| name.as_str()).collect();
    Row::from([
        ("kind", text(&hold.kind)),
        ("holder", text(&hold.holder)),
        ("lsn", int(hold.lsn.0 as i64)),
        ("since", moment(Some(hold.since.0 as i64).filter(|since| *since > 0))),
        ("bytes", int(hold.bytes as i64)),
        ("node", ScalarValue::Utf8((!nodes.is_empty()).then(|| nodes.join(", ")))),
    ])
}
