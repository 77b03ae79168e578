//! CREATE and DROP EXTENSION pg_cron, whose objects are ordinary ones that a script creates in the schema `cron`.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_syntax::parse;
use quire_syntax::statements::extensions::{ExtensionAction, ExtensionStatement};
use quire_types::{ExtensionDef, FIRST_ROLE};
use sqlparser::ast::{DropExtension, ReferentialAction};

use crate::SqlError;
use crate::base::builtin::{CRON_SCHEMA, PG_CRON};
use crate::ddl::extensions::{change_extension, drop_extensions, notice_other_version};
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::prepared::{Job, ReusableStatement};
use crate::transaction::access::identity::ActingAs;
use crate::transaction::state::Transaction;

impl Session {
    /// Runs CREATE or ALTER EXTENSION pg_cron. A schema `cron` that exists already fails the script, since its owner could forge jobs.
    pub(crate) async fn change_pg_cron(
        &mut self,
        statement: &ExtensionStatement,
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        let (ExtensionAction::Create { schema, version, .. }, None) = (&statement.action, transaction.catalog().extension(PG_CRON)) else {
            let response = Box::pin(change_extension(&mut self.statement, statement, transaction)).await?;
            if matches!(statement.action, ExtensionAction::Update { .. }) {
                self.update_pg_cron(transaction).await?;
            }
            return Ok(response);
        };
        if !transaction.catalog().access.is_superuser(self.statement.cell.identity()?.current) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied to create extension \"{PG_CRON}\""))
                .with_hint("Must be superuser to create this extension."));
        }
        // Dumps of earlier versions of pg_cron name any schema, in which the extension has no objects.
        if schema.as_ref().is_some_and(|schema| fold(schema) != "pg_catalog") {
            let message = format!("extension \"{PG_CRON}\" is always installed in schema \"pg_catalog\"");
            self.statement.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, message);
        }
        notice_other_version(&mut self.statement, PG_CRON, version.as_deref());
        self.run_script(concat!(include_str!("install.sql"), include_str!("update.sql")), transaction).await?;
        let now = transaction.catalog().schema_by_name(CRON_SCHEMA).map(|schema| ExtensionDef { schema: schema.id, owner: None });
        let created = transaction.catalog().extension_change(PG_CRON, now);
        transaction.change("CREATE EXTENSION", created)?;
        Ok(Response::Complete("CREATE EXTENSION".into()))
    }

    /// Replaces the objects that an earlier release has installed differently, if a superuser asks and the schema still has its name.
    async fn update_pg_cron(&mut self, transaction: &mut Transaction) -> Result<(), SqlError> {
        let catalog = transaction.catalog();
        let has_schema = catalog.schema_by_name(CRON_SCHEMA).is_some_and(|schema| Some(schema.id) == catalog.extension(PG_CRON));
        if has_schema && catalog.access.is_superuser(self.statement.cell.identity()?.current) {
            self.run_script(concat!("DROP VIEW IF EXISTS cron.local_job;", include_str!("update.sql")), transaction).await?;
        }
        Ok(())
    }

    /// Runs DROP EXTENSION, and drops the objects of pg_cron if it is among the extensions.
    pub(crate) async fn drop_extensions(&mut self, drop: &DropExtension, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let catalog = transaction.catalog().clone();
        let Some(schema) = catalog.extension(PG_CRON).filter(|_| drop.names.iter().any(|name| fold(name) == PG_CRON)) else {
            return drop_extensions(&mut self.statement, drop, transaction).await;
        };
        if !catalog.access.is_superuser(self.statement.cell.identity()?.current) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("must be owner of extension {PG_CRON}")));
        }
        if catalog.schema_by_name(CRON_SCHEMA).is_none_or(|named| named.id != schema) {
            let message = format!("the schema of extension \"{PG_CRON}\" has been renamed");
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint("Drop that schema with CASCADE."));
        }
        let response = Box::pin(drop_extensions(&mut self.statement, drop, transaction)).await?;
        let cascades = matches!(drop.cascade_or_restrict, Some(ReferentialAction::Cascade));
        self.run_script(if cascades { "DROP SCHEMA cron CASCADE" } else { include_str!("uninstall.sql") }, transaction).await?;
        Ok(response)
    }

    /// Runs definitions as the bootstrap role, with no user's schema on the search path.
    async fn run_script(&mut self, script: &str, transaction: &mut Transaction) -> Result<(), SqlError> {
        let (settings, source) = (self.statement.settings.lock().clone(), self.source.clone());
        let _as_owner = ActingAs::role(&self.statement.cell, FIRST_ROLE.0);
        let ran = Box::pin(self.run_definitions(script, transaction)).await;
        self.source = source;
        self.statement.settings.lock().restore(settings);
        self.apply_settings();
        ran
    }

    async fn run_definitions(&mut self, script: &str, transaction: &mut Transaction) -> Result<(), SqlError> {
        self.statement.settings.lock().set("search_path", "pg_catalog, pg_temp")?;
        self.apply_settings();
        for parsed in parse::split(&Arc::<str>::from(script).into())? {
            self.statement.cell.set(transaction.scope());
            self.source = parsed.source.clone();
            let statement = ReusableStatement::of(parsed);
            Box::pin(self.step(Job::new(&statement, &[]), transaction)).await?;
        }
        Ok(())
    }
}
