//! Runs statements that the parser does not know.

use quire_syntax::statements::PgStatement;

use crate::SqlError;
use crate::dml::response::Response;
use crate::names::required_rights;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

impl StatementContext {
    pub(crate) async fn run_pg(&mut self, statement: &PgStatement, transaction: &mut Transaction) -> Result<Response, SqlError> {
        if let PgStatement::Access(access) = statement {
            return Box::pin(self.change_access(access, transaction)).await;
        }
        let path = self.search_path();
        let wants = required_rights::of_pg(statement, &self.resolver(transaction, &path))?;
        self.allow(&wants, transaction).await?;
        Box::pin(self.lock_for_pg(statement, transaction)).await?;
        match statement {
            PgStatement::Trigger(trigger) => self.change_trigger(trigger, transaction),
            PgStatement::Routine(routine) => Box::pin(self.change_routine(routine, transaction)).await,
            PgStatement::Comment { on, text } => self.comment_on(on, text.as_deref(), transaction),
            PgStatement::Copy(copy) if copy.is_from => Box::pin(self.copy_from(copy, transaction)).await,
            PgStatement::DropAbsent(drop) => self.drop_absent(drop, transaction),
            PgStatement::CreateDatabase(create) => Box::pin(self.create_database(create, transaction)).await,
            PgStatement::RewindDatabase { name, point } => Box::pin(self.rewind_database(name, point, transaction)).await,
            PgStatement::Clone(clone) => Box::pin(self.clone_table(clone, transaction)).await,
            PgStatement::Undrop(name) => Box::pin(self.undrop_table(name, transaction)).await,
            PgStatement::RenameSchema { name, to } => self.rename_schema(name, to, transaction),
            PgStatement::AlterDatabase { name, action } => self.alter_database(name, action, transaction),
            PgStatement::DropDatabase(drop) => Box::pin(self.drop_database(drop, transaction)).await,
            PgStatement::CreateSequence(sequence) => self.create_sequence(sequence, transaction),
            PgStatement::AlterSequence(sequence) => self.alter_sequence(sequence, transaction),
            PgStatement::Refresh(refresh) => Box::pin(self.refresh(refresh, transaction)).await,
            PgStatement::SetConstraints { names, deferred } => {
                Box::pin(self.set_constraints(names.as_deref(), *deferred, transaction)).await
            }
            PgStatement::CreateTable(create) => Box::pin(self.create_table_excluding(create, transaction)).await,
            PgStatement::AlterTable(alter) => Box::pin(self.alter_table_further(alter, transaction)).await,
            PgStatement::CreateDomain(create) => Box::pin(self.create_domain(create, transaction)).await,
            PgStatement::AlterDomain { name, action } => Box::pin(self.alter_domain(name, action, transaction)).await,
            PgStatement::AlterType { name, action } => self.alter_type_further(name, action, transaction),
            PgStatement::DropIndexes(drop) => self.drop_indexes(drop, transaction),
            PgStatement::AlterIndex { name, if_exists, action } => self.alter_index(name, *if_exists, action, transaction),
            PgStatement::AlterView(alter) => Box::pin(self.alter_view(alter, transaction)).await,
            PgStatement::Reindex(reindex) => Box::pin(self.reindex(reindex, transaction)).await,
            PgStatement::AttachIndex { index, partition } => self.attach_index(index, partition, transaction),
            PgStatement::Cluster(cluster) => Box::pin(self.cluster(cluster, transaction)).await,
            PgStatement::Vacuum(vacuum) => Box::pin(self.vacuum(vacuum, transaction)).await,
            PgStatement::TextObject(statement) => Box::pin(self.change_text_object(statement, transaction)).await,
            PgStatement::Extension(extension) => self.change_extension(extension, transaction),
            // What is acknowledged is durable: there is nothing to flush.
            PgStatement::Checkpoint => Ok(Response::Complete("CHECKPOINT".into())),
            PgStatement::Access(_)
            | PgStatement::Copy(_)
            | PgStatement::CreateSchema(_)
            | PgStatement::TwoPhase { .. }
            | PgStatement::Do(_)
            | PgStatement::Move { .. } => Err(SqlError::internal("this statement runs elsewhere")),
        }
    }
}
