//! CREATE SCHEMA with schema elements, which are created in the new schema as its owner.

use quire_error::{quoted, sqlstate};
use quire_syntax::identifiers::split;
use quire_syntax::parse::ParsedStatement;
use quire_syntax::statements::{Command, CreateSchemaWithElements, PgStatement};
use quire_types::{RightsTarget, SchemaId};
use sqlparser::ast::{ObjectName, SchemaName, Statement};

use crate::SqlError;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::prepared::{Job, ReusableStatement};
use crate::transaction::access::identity::ActingAs;
use crate::transaction::state::Transaction;

impl Session {
    pub(super) async fn create_filled_schema(
        &mut self,
        made: &CreateSchemaWithElements,
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        let Some(create @ Statement::CreateSchema { schema_name, if_not_exists, .. }) = made.create.sql() else {
            return Err(SqlError::syntax("only a schema can be made with what it holds"));
        };
        if *if_not_exists {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "CREATE SCHEMA IF NOT EXISTS cannot include schema elements"));
        }
        let known: Vec<SchemaId> = transaction.catalog().schemas.keys().copied().collect();
        let response = Box::pin(self.run_statement(create, transaction)).await?;
        let Some(schema) = transaction.catalog().schemas.values().find(|schema| !known.contains(&schema.id)).cloned() else {
            return Err(SqlError::internal("a schema was made"));
        };
        made.elements.iter().try_for_each(|element| check_schema(element, &schema.name))?;
        let before = self.statement.settings.lock().clone();
        let owner = transaction.catalog().owner_of(RightsTarget::Schema(schema.id));
        let _as_owner = (!matches!(schema_name, SchemaName::Simple(_))).then(|| ActingAs::role(&self.statement.cell, owner));
        let filled = match self.enter(&schema.name) {
            Ok(()) => Box::pin(self.fill(&made.elements, transaction)).await,
            Err(error) => Err(error),
        };
        self.statement.settings.lock().restore(before);
        self.apply_settings();
        filled.map(|()| response)
    }

    /// Puts a schema first on the search path.
    fn enter(&mut self, name: &str) -> Result<(), SqlError> {
        let path = self.statement.search_path();
        let path: Vec<String> = std::iter::once(name).chain(path.iter().map(String::as_str)).map(quoted).collect();
        self.statement.settings.lock().set("search_path", &path.join(", "))?;
        self.apply_settings();
        Ok(())
    }

    async fn fill(&mut self, elements: &[Command], transaction: &mut Transaction) -> Result<(), SqlError> {
        for element in elements {
            self.statement.cell.set(transaction.scope());
            let statement = ReusableStatement::of(ParsedStatement { command: element.clone(), source: self.source.clone() });
            Box::pin(self.step(Job::new(&statement, &[]), transaction)).await?;
        }
        Ok(())
    }
}

/// Checks an element of CREATE SCHEMA. Fails with 42P15 if the element names another schema.
fn check_schema(element: &Command, schema: &str) -> Result<(), SqlError> {
    if let Command::Pg(statement) = element
        && let Some(what) = statement.non_transactional_name()
    {
        return Err(SqlError::syntax(format!("{what} cannot be an element of a schema")));
    }
    let name: Option<&ObjectName> = match element {
        Command::Sql(statement) => match statement.as_ref() {
            Statement::CreateTable(create) => Some(&create.name),
            Statement::CreateView(create) => Some(&create.name),
            Statement::CreateIndex(create) => Some(&create.table_name),
            Statement::CreateTrigger(create) => Some(&create.table_name),
            _ => None,
        },
        Command::Pg(statement) => match statement.as_ref() {
            PgStatement::CreateSequence(create) => Some(&create.name),
            _ => None,
        },
    };
    match name.map(split).transpose()? {
        Some((Some(other), _)) if other != schema => Err(SqlError::new(
            sqlstate::INVALID_SCHEMA_DEFINITION,
            format!("CREATE specifies a schema ({other}) different from the one being created ({schema})"),
        )),
        _ => Ok(()),
    }
}
