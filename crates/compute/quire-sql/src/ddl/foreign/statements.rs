//! Dispatches the statements about servers and foreign tables.

use quire_syntax::statements::foreign::ForeignStatement;

use crate::SqlError;
use crate::ddl::dropping::drop_foreign::{drop_foreign_tables, drop_servers};
use crate::ddl::dropping::object_dependents::drop_users_of_rows;
use crate::ddl::foreign::new_tables::{create_foreign_table, import_schema};
use crate::ddl::foreign::servers::{alter_server, create_server};
use crate::dml::response::Response;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) async fn change_foreign(
    cx: &mut StatementContext,
    statement: &ForeignStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let tag = statement.tag();
    transaction.check_writable(tag)?;
    let before = transaction.catalog().clone();
    match statement {
        ForeignStatement::CreateServer(create) => Box::pin(create_server(cx, create, transaction)).await?,
        ForeignStatement::AlterServer { name, action } => Box::pin(alter_server(cx, name, action, transaction)).await?,
        ForeignStatement::CreateTable(create) => Box::pin(create_foreign_table(cx, create, transaction)).await?,
        ForeignStatement::Import(import) => Box::pin(import_schema(cx, import, transaction)).await?,
        ForeignStatement::DropServers { names, if_exists, cascade } => drop_servers(cx, names, *if_exists, *cascade, transaction)?,
        ForeignStatement::DropTables { names, if_exists, cascade } => drop_foreign_tables(cx, names, *if_exists, *cascade, transaction)?,
    }
    if let ForeignStatement::DropServers { cascade, .. } | ForeignStatement::DropTables { cascade, .. } = statement {
        Box::pin(drop_users_of_rows(cx, &before, *cascade, transaction)).await?;
    }
    Ok(Response::Complete(tag.into()))
}
