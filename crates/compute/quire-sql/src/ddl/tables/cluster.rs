//! CLUSTER and ALTER TABLE … CLUSTER ON: the choice of the index by which a table's rows are ordered. Storage then keeps that order.
//!
//! Released versions accepted these statements everywhere. So where one cannot take effect, it sends a notice and does not fail.

use std::sync::Arc;

use quire_client::IfLocked;
use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_syntax::statements::maintenance::Cluster;
use quire_types::{ConstraintDef, LockMode, TableDef, TableId};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::ddl::maintenance::{maintains, require_to_maintain, with_partitions};
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::apply_alteration::finish_alteration;
use crate::dml::constraints::deferred_constraints::check_no_pending_events;
use crate::dml::response::Response;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::table_locks::Stage;
use crate::transaction::state::Transaction;

/// The feature level of the log from which a table may have a clustered index.
const LEVEL_MIN: u32 = 10;

/// Runs CLUSTER: marks an index as the table's order, and rewrites the table in that order. Without a table it rewrites each clustered table
/// that the role may maintain.
pub(crate) async fn run_cluster(cx: &mut StatementContext, cluster: &Cluster, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let (path, catalog) = (cx.search_path(), transaction.catalog().clone());
    let named = cluster.table.as_ref().map(|name| cx.resolver(transaction, &path).table(name)).transpose()?;
    let mut tables = match &named {
        Some(table) => {
            require_to_maintain(cx, table.id, transaction)?;
            with_partitions(&catalog, table)
        }
        None => catalog.tables.values().filter(|table| table.is_clustered()).cloned().collect(),
    };
    let index =
        named.as_ref().zip(cluster.index.as_ref()).map(|(table, name)| Ok::<_, SqlError>((table, index_named(table, &fold(name))?)));
    let index = index.transpose()?;
    tables.retain(|table| maintains(cx, table.id));
    let locks: Vec<_> = tables.iter().map(|table| (table.id, LockMode::AccessExclusive)).collect();
    transaction.scope().lock_tables(&locks, IfLocked::Wait, Stage::Beginning).await?;
    for table in tables {
        // MAINTAIN alone permits neither reading nor writing rows.
        cx.cell.permits.add_owned(table.id);
        let index = index.and_then(|(whole, ordinal)| same_index(whole, ordinal, &table));
        Box::pin(reorder(cx, table.id, index, transaction)).await?;
    }
    Ok(Response::Complete("CLUSTER".into()))
}

/// Rewrites one table in the order of an index, or of the index that is marked already.
async fn reorder(cx: &mut StatementContext, table: TableId, index: Option<&str>, transaction: &mut Transaction) -> Result<(), SqlError> {
    let (path, catalog) = (cx.search_path(), transaction.catalog().clone());
    let Some(table) = catalog.tables.get(&table).filter(|table| !table.is_partitioned()) else { return Ok(()) };
    let marked = table.constraints.iter().find(|index| index.is_clustered).map(|index| index.name.as_str());
    let Some(index) = index.or(marked) else {
        not_clustered(cx, table, "there is no previously clustered index");
        return Ok(());
    };
    let may_rewrite = transaction.check_writable("CLUSTER").and(check_no_pending_events(cx, table, transaction).await);
    if let Err(error) = may_rewrite {
        not_clustered(cx, table, &error.message);
        return Ok(());
    }
    cx.cell.set(transaction.scope());
    let resolver = Resolver { catalog: &catalog, search_path: &path };
    let mut alteration = Alteration::new(Arc::clone(table), &resolver, &cx.cell);
    mark_clustered(cx, &mut alteration, Some(index))?;
    alteration.is_reordered = alteration.def().is_clustered();
    alteration.rewrite = alteration.is_reordered;
    finish_alteration(cx, alteration, transaction).await
}

/// Marks one index of a table as its order, or none.
pub(crate) fn mark_clustered(cx: &mut StatementContext, alteration: &mut Alteration<'_>, index: Option<&str>) -> Result<(), SqlError> {
    let def = &mut alteration.builder.def;
    let ordinal = index.map(|name| index_named(def, name)).transpose()?;
    if ordinal.is_some() && def.is_partitioned() {
        not_clustered(cx, def, "it is partitioned: cluster its partitions");
        return Ok(());
    }
    def.constraints.iter_mut().enumerate().for_each(|(at, constraint)| constraint.is_clustered = Some(at) == ordinal);
    if ordinal.is_some() && !def.is_clustered() {
        not_clustered(cx, def, "only a B-tree index that begins with a plain column orders rows");
    }
    Ok(())
}

/// Takes a new mark of a clustered index back while storage nodes of an earlier version keep the log from recording it.
pub(crate) async fn unmark_if_too_early(cx: &mut StatementContext, alteration: &mut Alteration<'_>) -> Result<(), SqlError> {
    let has_mark = |table: &TableDef| table.constraints.iter().any(|index| index.is_clustered);
    if has_mark(alteration.def()) && !has_mark(&alteration.old) && cx.engine.client.level().await.map_err(client_error)? < LEVEL_MIN {
        not_clustered(cx, alteration.def(), "some storage nodes have an earlier version of Quire");
        alteration.rewrite &= !alteration.is_reordered;
        return mark_clustered(cx, alteration, None);
    }
    Ok(())
}

fn not_clustered(cx: &mut StatementContext, table: &TableDef, reason: &str) {
    cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("table \"{}\" is not clustered: {reason}", table.name));
}

/// Returns the ordinal of a table's index among its constraints.
fn index_named(table: &TableDef, name: &str) -> Result<usize, SqlError> {
    let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("index \"{name}\" for table \"{}\" does not exist", table.name));
    table.indexes().find(|(_, known, _)| *known == name).map(|(ordinal, ..)| ordinal as usize).ok_or_else(missing)
}

/// Returns the name that an index of `whole` has in `table`, which is `whole` itself or one of its partitions.
fn same_index<'a>(whole: &TableDef, ordinal: usize, table: &'a TableDef) -> Option<&'a str> {
    let names = |table: &TableDef, index: &ConstraintDef| {
        index.kind.index_columns()?.iter().map(|id| Some(table.column(*id)?.name.clone())).collect::<Option<Vec<_>>>()
    };
    let wanted = &whole.constraints[ordinal];
    let is_same = |index: &&ConstraintDef| match whole.id == table.id {
        true => *index == wanted,
        false => names(table, index).is_some() && names(table, index) == names(whole, wanted),
    };
    table.constraints.iter().find(is_same).map(|index| index.name.as_str())
}
