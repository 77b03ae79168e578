//! SQL functions about a session's connection and its node: addresses, encryption, the node's start time and a standby's last commit.

use std::net::SocketAddr;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::prelude::SessionContext;
use quire_node::cluster::SessionSnapshot;
use quire_types::SqlType;
use quire_values::TimeContext;

use crate::SqlError;
use crate::pg_catalog::functions::udf::{Body, register_all, repeat, wrong_argument};
use crate::pg_catalog::rows::{Row, int, text, truth};
use crate::pg_catalog::server::{may_watch, moment};
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let functions: Vec<(&'static str, DataType, Body)> = vec![
        ("inet_client_addr", SqlType::Inet.arrow(), |cell, _, n| address(cell.own_session().and_then(|session| session.client), n)),
        ("inet_server_addr", SqlType::Inet.arrow(), |cell, _, n| address(cell.own_session().and_then(|session| session.local), n)),
        ("inet_client_port", DataType::Int32, |cell, _, n| Ok(port(cell.own_session().and_then(|session| session.client), n))),
        ("inet_server_port", DataType::Int32, |cell, _, n| Ok(port(cell.own_session().and_then(|session| session.local), n))),
        ("pg_client_encoding", DataType::Utf8, |cell, _, n| Ok(repeat(Some(&cell.settings().lock().shown("client_encoding")?), n))),
        ("pg_postmaster_start_time", moment(None).data_type(), started),
        // Flags are read once.
        ("pg_conf_load_time", moment(None).data_type(), started),
        ("pg_last_xact_replay_timestamp", moment(None).data_type(), last_replayed),
    ];
    register_all(context, cell, functions);
}

fn address(of: Option<SocketAddr>, rows: usize) -> Result<ArrayRef, SqlError> {
    let Some(of) = of else { return Ok(arrow::array::new_null_array(&SqlType::Inet.arrow(), rows)) };
    let one = quire_values::parse_text(SqlType::Inet, &of.ip().to_canonical().to_string(), &TimeContext::new("UTC", 0))?;
    arrow::compute::take(&one, &Int32Array::from(vec![0; rows]), None).map_err(wrong_argument)
}

fn port(of: Option<SocketAddr>, rows: usize) -> ArrayRef {
    Arc::new(Int32Array::from(vec![of.map(|of| i32::from(of.port())); rows]))
}

fn started(cell: &ScopeCell, _: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    moment(Some(cell.open_sessions().since)).to_array_of_size(rows).map_err(|error| SqlError::internal(error.to_string()))
}

fn last_replayed(cell: &ScopeCell, _: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let at = cell.with(|scope| scope.view.standby_at).map(|at| at.0 as i64).filter(|at| *at > 0);
    moment(at).to_array_of_size(rows).map_err(|error| SqlError::internal(error.to_string()))
}

/// Returns the rows of `pg_stat_ssl` for the sessions of all nodes.
pub(crate) fn encryption(cell: &ScopeCell, sessions: Vec<SessionSnapshot>) -> Vec<Row> {
    let catalog = cell.catalog();
    let row = |session: SessionSnapshot| {
        let mut row = Row::from([("pid", int(session.pid))]);
        if !may_watch(cell, &catalog, session.role(&catalog.access)) {
            return row;
        }
        row.insert("ssl", truth(session.encryption.is_some()));
        if let Some(encryption) = &session.encryption {
            row.extend(Row::from([
                ("version", text(&encryption.version)),
                ("cipher", text(&encryption.cipher)),
                ("bits", int(encryption.bits)),
                ("client_dn", ScalarValue::Utf8(encryption.client.as_ref().map(|name| format!("/CN={name}")))),
            ]));
        }
        row
    };
    sessions.into_iter().map(row).collect()
}
