//! Dispatches the statements that sqlparser does not know and Quire parses itself.

use quire_syntax::statements::PgStatement;

use crate::SqlError;
use crate::ddl::access::roles::change_access;
use crate::ddl::branching::clones::clone_table;
use crate::ddl::branching::rewind::rewind_database;
use crate::ddl::branching::undrop::undrop_table;
use crate::ddl::comment::comment_on;
use crate::ddl::databases::{alter_database, create_database, drop_database};
use crate::ddl::dropping::absent_objects::drop_absent;
use crate::ddl::event_triggers::change_event_trigger;
use crate::ddl::extensions::change_extension;
use crate::ddl::foreign::statements::change_foreign;
use crate::ddl::functions::change_routine;
use crate::ddl::indexes::index_statements::{alter_index, drop_indexes};
use crate::ddl::locks::lock_waits::lock_for_pg;
use crate::ddl::maintenance::{run_reindex, run_vacuum};
use crate::ddl::materialized_views::refresh_view;
use crate::ddl::publications::statements::change_publication;
use crate::ddl::relations::rename_schema;
use crate::ddl::sequences::{alter_sequence, create_sequence};
use crate::ddl::tables::alter_table_extras::{alter_table_further, create_table_excluding};
use crate::ddl::tables::cluster::run_cluster;
use crate::ddl::tables::column_types::learn_level;
use crate::ddl::tables::partitions::attach_index;
use crate::ddl::text_objects::change_text_object;
use crate::ddl::triggers::change_trigger;
use crate::ddl::types::domains::{alter_domain, create_domain, drop_domains};
use crate::ddl::types::user_types::alter_type_further;
use crate::ddl::views::alter_view;
use crate::dml::constraints::set_constraints::set_constraints;
use crate::dml::copy_statement::copy_from;
use crate::dml::response::Response;
use crate::dml::write_context::WriteContext;
use crate::names::required_rights;
use crate::transaction::state::Transaction;

pub(crate) async fn run_pg(cx: &mut WriteContext, statement: &PgStatement, transaction: &mut Transaction) -> Result<Response, SqlError> {
    if let PgStatement::Access(access) = statement {
        return Box::pin(change_access(cx, access, transaction)).await;
    }
    let path = cx.search_path();
    let wants = required_rights::of_pg(statement, &cx.resolver(transaction, &path))?;
    cx.allow(&wants, transaction).await?;
    Box::pin(lock_for_pg(cx, statement, transaction)).await?;
    if matches!(
        statement,
        PgStatement::CreateTable(_)
            | PgStatement::AlterTable(_)
            | PgStatement::AttachIndex { .. }
            | PgStatement::CreateDomain(_)
            | PgStatement::AlterType { .. }
            | PgStatement::Foreign(_)
    ) {
        learn_level(&cx.cell).await?;
    }
    match statement {
        PgStatement::Trigger(trigger) => change_trigger(cx, trigger, transaction),
        PgStatement::EventTrigger(statement) => change_event_trigger(cx, statement, transaction),
        PgStatement::Routine(routine) => Box::pin(change_routine(cx, routine, transaction)).await,
        PgStatement::Comment { on, text } => comment_on(cx, on, text.as_deref(), transaction),
        PgStatement::Copy(copy) if copy.is_from => Box::pin(copy_from(cx, copy, transaction)).await,
        PgStatement::DropAbsent(drop) => drop_absent(cx, drop, transaction),
        PgStatement::CreateDatabase(create) => Box::pin(create_database(cx, create, transaction)).await,
        PgStatement::RewindDatabase { name, point } => Box::pin(rewind_database(cx, name, point, transaction)).await,
        PgStatement::Clone(clone) => Box::pin(clone_table(cx, clone, transaction)).await,
        PgStatement::Undrop(name) => Box::pin(undrop_table(cx, name, transaction)).await,
        PgStatement::RenameSchema { name, to } => rename_schema(cx, name, to, transaction),
        PgStatement::AlterDatabase { name, action } => Box::pin(alter_database(cx, name, action, transaction)).await,
        PgStatement::DropDatabase(drop) => Box::pin(drop_database(cx, drop, transaction)).await,
        PgStatement::CreateSequence(sequence) => create_sequence(cx, sequence, transaction),
        PgStatement::AlterSequence(sequence) => alter_sequence(cx, sequence, transaction),
        PgStatement::Refresh(refresh) => Box::pin(refresh_view(cx, refresh, transaction)).await,
        PgStatement::SetConstraints { names, deferred } => Box::pin(set_constraints(cx, names.as_deref(), *deferred, transaction)).await,
        PgStatement::CreateTable(create) => Box::pin(create_table_excluding(cx, create, transaction)).await,
        PgStatement::AlterTable(alter) => Box::pin(alter_table_further(cx, alter, transaction)).await,
        PgStatement::CreateDomain(create) => Box::pin(create_domain(cx, create, transaction)).await,
        PgStatement::AlterDomain { name, action } => Box::pin(alter_domain(cx, name, action, transaction)).await,
        PgStatement::DropDomains { names, if_exists, cascade } => {
            Box::pin(drop_domains(cx, names, *if_exists, *cascade, transaction)).await
        }
        PgStatement::AlterType { name, action } => alter_type_further(cx, name, action, transaction),
        PgStatement::DropIndexes(drop) => drop_indexes(cx, drop, transaction),
        PgStatement::AlterIndex { name, if_exists, action } => alter_index(cx, name, *if_exists, action, transaction),
        PgStatement::AlterView(alter) => Box::pin(alter_view(cx, alter, transaction)).await,
        PgStatement::Reindex(reindex) => Box::pin(run_reindex(cx, reindex, transaction)).await,
        PgStatement::AttachIndex { index, partition } => attach_index(cx, index, partition, transaction),
        PgStatement::Cluster(cluster) => Box::pin(run_cluster(cx, cluster, transaction)).await,
        PgStatement::Vacuum(vacuum) => Box::pin(run_vacuum(cx, vacuum, transaction)).await,
        PgStatement::TextObject(statement) => Box::pin(change_text_object(cx, statement, transaction)).await,
        PgStatement::Publication(statement) => change_publication(cx, statement, transaction),
        PgStatement::Foreign(statement) => Box::pin(change_foreign(cx, statement, transaction)).await,
        PgStatement::Extension(extension) => Box::pin(change_extension(cx, extension, transaction)).await,
        // Every acknowledged commit is durable, so there is nothing to flush.
        PgStatement::Checkpoint => Ok(Response::Complete("CHECKPOINT".into())),
        PgStatement::Access(_)
        | PgStatement::Copy(_)
        | PgStatement::CreateSchema(_)
        | PgStatement::TwoPhase { .. }
        | PgStatement::Do(_)
        | PgStatement::Move { .. } => Err(SqlError::internal("this statement runs elsewhere")),
    }
}
