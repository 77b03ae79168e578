//! Connects `read_parquet`, `read_csv` and `read_json` to the lake, under the rights of the role that reads.

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::execution::SessionState;
use futures::FutureExt;
use quire_binder::Type;
use quire_binder::tree::{Constant, FileFormat, Files};
use quire_error::sqlstate;
use quire_kit::threads;
use quire_lake::text_files::{TextFormat, TextOptions, column_names};
use quire_lake::{Address, permitted_address};
use quire_types::{Catalog, ColumnDef, ColumnId, ForeignSource, RequiredPrivilege, Rights, RightsTarget, ServerDef, SqlType};

use crate::SqlError;
use crate::lower::environment::SessionEnvironment;
use crate::lower::{Lowering, Result};
use crate::names::user_function::cancelled;
use crate::transaction::scope::ScopeCell;

/// Infers the columns of files for the binder, which cannot await: this blocks the thread, until the statement is cancelled at the latest.
pub(super) fn infer_columns(cell: &ScopeCell, files: &Files) -> Result<Vec<(String, Type)>> {
    let state = cell.state().ok_or_else(|| SqlError::unsupported("reading files here"))?;
    let text = address_text(&state.read_recursive(), cell, files)?;
    let inferring = async {
        let address = checked_address(cell, files, &text).await?;
        match text_options(files) {
            Some(options) => cell.lake().text_columns(&address, &options).await,
            None => {
                let source = ForeignSource::Parquet { path: address.path.clone() };
                let columns = cell.lake().inferred_columns(&address.location, &source).await?;
                let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
                Ok(column_names(&names).into_iter().zip(columns.iter().map(|column| column.ty)).collect())
            }
        }
    };
    let inferring = inferring.boxed();
    let columns: Result<Vec<(String, SqlType)>> = threads::wait(async {
        tokio::select! {
            columns = inferring => columns,
            error = cancelled() => Err(error),
        }
    });
    Ok(columns?.into_iter().map(|(name, ty)| (name, Type::of(ty))).collect())
}

/// Checks the role's rights, lists the files and returns their rows. No plan with files is cached, so each execution does so.
pub(crate) async fn open(state: &SessionState, cell: &ScopeCell, files: &Files) -> Result<Arc<dyn TableProvider>> {
    let text = address_text(state, cell, files)?;
    let address = checked_address(cell, files, &text).await?;
    let catalog = cell.catalog();
    let mut columns = vec![];
    for ((name, ty), id) in files.columns.iter().zip(1..) {
        let held = ty.sql_type(&catalog).ok_or_else(|| SqlError::internal("a column of files has no values"))?;
        columns.push(ColumnDef { digits: ty.second_digits(), ..ColumnDef::new(ColumnId(id), name.clone(), held) });
    }
    let time_context = SessionEnvironment::new(cell).time_context().clone();
    match text_options(files) {
        Some(options) => cell.lake().text_provider(&address, options, columns, time_context).await,
        None => cell.lake().parquet_provider(&address, columns).await,
    }
}

fn address_text(state: &SessionState, cell: &ScopeCell, files: &Files) -> Result<String> {
    let function = files.format.function_name();
    let value = Lowering::new(state, cell).evaluate(&files.address)?;
    let value = value.ok_or_else(|| SqlError::unsupported(format!("an address of {function} that is not constant")))?;
    let text = value.try_as_str().flatten().map(String::from);
    text.ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, format!("the address of {function} must not be null")))
}

/// Resolves an address. Fails with 42501 unless the role may use its location, both in the statement's snapshot and now.
async fn checked_address(cell: &ScopeCell, files: &Files, text: &str) -> Result<Address> {
    // The files are today's, and the grants of an earlier point are not.
    if cell.restricted_point()?.is_some() {
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "only a superuser may read files of the lake at an earlier point"));
    }
    let addresses = cell.lake().addresses(text).await?;
    let role = files.role.unwrap_or(cell.identity()?.current);
    let catalog = cell.catalog();
    let newest = cell.newest_catalog();
    let is_superuser = catalog.access.is_superuser(role) && newest.as_ref().is_none_or(|newest| newest.access.is_superuser(role));
    let has_usage = |server: &ServerDef| {
        let need = RequiredPrivilege { role, on: RightsTarget::Server(server.database, server.id), any_of: Rights::USAGE };
        let allows_now = |newest: &Catalog| newest.has_target(need.on) && newest.allows(&need);
        catalog.allows(&need) && newest.as_deref().is_none_or(allows_now)
    };
    permitted_address(addresses, &catalog, is_superuser, &has_usage).map(|(address, _)| address)
}

/// Returns the options for CSV or JSON files, and `None` for Parquet.
fn text_options(files: &Files) -> Option<TextOptions> {
    let format = match files.format {
        FileFormat::Parquet => return None,
        FileFormat::Csv => TextFormat::Csv,
        FileFormat::Json => TextFormat::Json,
    };
    let option = |name: &str| files.options.iter().find(|(own, _)| *own == name).map(|(_, value)| value);
    let truth = |name: &str| option(name).map(|value| *value == Constant::Boolean(true));
    let text = |name: &str| if let Some(Constant::Text(text)) = option(name) { Some(text.to_string()) } else { None };
    let byte = |name: &str| text(name).and_then(|text| text.bytes().next());
    Some(TextOptions {
        format,
        header: truth("header"),
        delimiter: byte("delimiter"),
        quote: byte("quote"),
        escape: byte("escape"),
        null: text("null"),
        encoding: text("encoding"),
        has_all_columns: truth("all_columns") == Some(true),
    })
}
