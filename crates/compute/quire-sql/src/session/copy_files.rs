//! Runs COPY from and to the files of the lake, as the role in force.

use std::sync::Arc;

use futures::TryStreamExt;
use quire_binder::{Privilege, Type};
use quire_copy::CopyOptions;
use quire_error::sqlstate;
use quire_lake::copy_from::{CopySource, FileBatch, FileRows, LoadedFiles, OwnStatement};
use quire_lake::copy_to::{CopyTarget, FileWriter};
use quire_lake::{Address, permitted_address};
use quire_node::progress::ProgressCounts;
use quire_syntax::parse;
use quire_syntax::statements::PgStatement;
use quire_syntax::statements::copy::{CopyStatement, CopySubject, LoadedFilesName};
use quire_types::{Rights, RightsTarget, ServerDef};
use sqlparser::ast::Ident;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::result::Rows;
use crate::dml::copy_statement::{
    client_encoding, copy_options, copy_progress, copy_target, copy_to_statement, copy_writer, rows_for_format, server_file_error,
};
use crate::dml::response::Response;
use crate::names::required_rights;
use crate::planner::parameters::{Parameters, StatementOrigin};
use crate::session::connection::Session;
use crate::session::prepared::{Job, ReusableStatement};
use crate::transaction::state::Transaction;

impl Session {
    /// Runs a COPY whose data is in the files at the address `text`.
    pub(super) async fn copy_files(
        &mut self,
        copy: &CopyStatement,
        text: &str,
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        let address = self.permit_address(text, transaction).await?;
        let count = match copy.is_from {
            true => Box::pin(self.copy_from_files(copy, address, transaction)).await?,
            false => Box::pin(self.copy_to_files(copy, address, transaction)).await?,
        };
        Ok(Response::Count("COPY", count))
    }

    /// Finds the location of an address. Fails with 42501 unless the role may use it, also by the newest definitions.
    async fn permit_address(&mut self, text: &str, transaction: &mut Transaction) -> Result<Address, SqlError> {
        let cx = &self.statement;
        if !text.contains("://") && cx.engine.lake.locations().await?.is_empty() {
            return Err(server_file_error());
        }
        let addresses = cx.engine.lake.addresses(text).await?;
        cx.fetch_rights(transaction).await?;
        let catalog = transaction.catalog().clone();
        let newest = cx.cell.newest_catalog().unwrap_or_else(|| catalog.clone());
        let role = cx.cell.identity()?.current;
        let is_superuser = catalog.access.is_superuser(role) && newest.access.is_superuser(role);
        let (address, server) = permitted_address(addresses, &catalog, is_superuser, &|server: &ServerDef| {
            !catalog.rights_of(role, RightsTarget::Server(server.database, server.id), Rights::USAGE).is_empty()
                && newest.server(server.id).is_none_or(|now| now.location == server.location)
        })?;
        let usage = server.map(|server| Privilege::whole(RightsTarget::Server(catalog.database, server), Rights::USAGE));
        cx.allow(usage.as_slice(), transaction).await?;
        Ok(address)
    }

    async fn copy_to_files(&mut self, copy: &CopyStatement, address: Address, transaction: &mut Transaction) -> Result<u64, SqlError> {
        let options = copy_options(&self.statement, copy)?;
        let statement = copy_to_statement(&self.statement, &copy.what, transaction)?;
        let format = options.format;
        let target = CopyTarget::check(&self.statement.engine.lake, address, options).await?;
        let progress = copy_progress(&self.statement, &copy.what, transaction)?;
        progress.file_bytes.get_or_init(|| 0);
        let response = self.run_inner_statement(&statement, transaction).await?;
        let (schema, rows) = rows_for_format(self.copied_rows(response)?, format);
        let on_progress = Box::new(move |bytes: u64, rows: u64| progress.add(ProgressCounts { bytes, rows, rows_excluded: 0 }));
        let mut writer = FileWriter::new(target, schema, rows.style, self.statement.statement_time_context(), on_progress);
        let count = Box::pin(writer.write_all(rows.stream)).await;
        if writer.has_left_files() {
            transaction.locks().note_file_write();
        }
        count
    }

    /// Returns the rows of a query that a COPY has run.
    pub(super) fn copied_rows(&self, response: Response) -> Result<Rows, SqlError> {
        match response {
            Response::Rows(rows) => Ok(rows),
            Response::Values(values) => self.statement.streamed(values),
            _ => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY query must have a RETURNING clause")),
        }
    }

    async fn copy_from_files(&mut self, copy: &CopyStatement, address: Address, transaction: &mut Transaction) -> Result<u64, SqlError> {
        CopyOptions::check_for_files(copy)?;
        let loaded_files = copy.skip_loaded()?;
        self.allow_inserts(copy, vec![], transaction).await?;
        let (table, targets) = copy_target(&self.statement, copy, transaction)?;
        if table.schema != TEMP_SCHEMA {
            transaction.check_writable("COPY FROM")?;
        }
        let lake = self.statement.engine.lake.clone();
        let files = lake.data_files(&address.location, &address.path).await?;
        let client_encoding = client_encoding(&self.statement);
        let time_context = self.statement.statement_time_context();
        let mut source = CopySource { statement: copy.clone(), client_encoding, time_context, table, targets, address, files };
        if let Some(name) = loaded_files {
            Box::pin(self.claim_new_files(name, &mut source, transaction)).await?;
            if source.files.is_empty() {
                return Ok(0);
            }
        }
        source.check_file_count()?;
        let of_folders = source.folder_columns().into_iter().map(|name| Ident::with_quote('"', name)).collect();
        self.allow_inserts(copy, of_folders, transaction).await?;
        let mut writer = copy_writer(&mut self.statement, copy, source.table.clone(), &source.targets, transaction).await?;
        writer.progress.file_bytes.get_or_init(|| source.files.iter().map(|file| file.bytes).sum());
        let mut files = Box::new(FileRows::new(&lake, source));
        loop {
            let next = Box::pin(files.next_batch()).await;
            files.take_notices().into_iter().for_each(|notice| self.statement.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, notice));
            let Some(FileBatch { targets, rows, defaults, stored_bytes }) = next.map_err(|error| files.with_file_name(error))? else {
                break;
            };
            writer.count_read(stored_bytes, rows.num_rows());
            let written = Box::pin(writer.write(&mut self.statement, targets, rows, &defaults, transaction)).await;
            written.map_err(|error| files.with_file_name(error))?;
        }
        Box::pin(writer.finish(&mut self.statement, transaction)).await
    }

    /// Checks the privileges of a COPY FROM, also for the columns that folders fill, and makes them the statement's permits.
    async fn allow_inserts(&mut self, copy: &CopyStatement, of_folders: Vec<Ident>, transaction: &mut Transaction) -> Result<(), SqlError> {
        let path = self.statement.search_path();
        let resolver = self.statement.resolver(transaction, &path);
        let mut privileges = required_rights::of_pg(&PgStatement::Copy(Box::new(copy.clone())), &resolver)?;
        let mut widened = copy.clone();
        if let CopySubject::Table { columns, .. } = &mut widened.what
            && !columns.is_empty()
        {
            columns.extend(of_folders);
            privileges.extend(required_rights::of_pg(&PgStatement::Copy(Box::new(widened)), &resolver)?);
        }
        self.statement.allow(&privileges, transaction).await
    }

    /// Reduces the files of a COPY to those that it has recorded in the table of loaded files, which it creates if needed.
    async fn claim_new_files(
        &mut self,
        name: LoadedFilesName,
        source: &mut CopySource,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let catalog = transaction.catalog().clone();
        let schema = match &name.schema {
            Some(schema) => self.statement.resolver(transaction, &[]).target_schema(Some(schema.as_str()))?,
            None => catalog.schemas.get(&source.table.schema).cloned().ok_or_else(|| SqlError::internal("a table has no schema"))?,
        };
        let name = name.table.map_or_else(|| LoadedFiles::default_name(&source.table), Ok)?;
        let mut loaded = LoadedFiles::new(if schema.id == TEMP_SCHEMA { "pg_temp" } else { schema.name.as_str() }, &name, source);
        let existing = catalog.table_by_name(schema.id, &name);
        if let Some(table) = existing {
            LoadedFiles::check_table(table, &source.table, self.statement.cell.identity()?.current, &catalog)?;
            let response = self.run_for_copy(loaded.select_statement(&source.files), transaction).await?;
            let mut batches = self.copied_rows(response)?.stream;
            while let Some(rows) = batches.try_next().await? {
                loaded.skip_loaded(&rows);
            }
            loaded.keep_new(&mut source.files).into_iter().for_each(|warning| self.statement.notice("WARNING", sqlstate::WARNING, warning));
        }
        if source.files.is_empty() {
            return Ok(());
        }
        source.check_file_count()?;
        if existing.is_none() {
            self.run_for_copy(loaded.create_statement(), transaction).await?;
        }
        let response = self.run_for_copy(loaded.claim_statement(&source.files), transaction).await?;
        let batches = self.copied_rows(response)?.stream;
        let claimed: Vec<_> = batches.try_collect().await?;
        loaded.keep_claimed(&claimed, &mut source.files);
        Ok(())
    }

    /// Runs a statement on the table of loaded files, as a part of the COPY.
    async fn run_for_copy(&mut self, own: OwnStatement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let parsed = parse::split(&Arc::<str>::from(own.sql.as_str()).into())?.remove(0);
        let (types, values): (Vec<_>, Vec<_>) = own.parameters.into_iter().map(|(ty, value)| (Type::of(ty), value)).unzip();
        let outer = std::mem::replace(&mut self.source, parsed.source.clone());
        let statement = ReusableStatement::new(Arc::new(parsed), Parameters::new(types, vec![], StatementOrigin::Client));
        let response = Box::pin(self.step(Job::new(&statement, &values), transaction)).await;
        self.source = outer;
        self.statement.cell.set(transaction.scope());
        response.map_err(|error| error.without_place().with_context(format!("SKIP_LOADED, SQL statement \"{}\"", own.sql)))
    }
}
