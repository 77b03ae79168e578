//! COLLATE and LOCALE during a rolling upgrade. While the log's level cannot store them, they are accepted and dropped.

use quire_error::sqlstate;
use quire_settings::locale;
use quire_types::{COLLATION_SETTING, Collation, ColumnDef, DatabaseDef, ICU_LOCALE_SETTING, PartitionKey};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::planner::statement_context::StatementContext;

/// The first format level (feature version) of the replicated log that stores the collations of columns, domains and databases.
const COLLATIONS_LEVEL: u32 = 9;

/// Whether all storage nodes are new enough to store collations. Asks the leader for the log's format level, because a snapshot does not
/// include it.
pub(super) async fn log_keeps_collations(cx: &mut StatementContext) -> Result<bool, SqlError> {
    Ok(Box::pin(cx.engine.client.leader_status()).await.map_err(client_error)?.level >= COLLATIONS_LEVEL)
}

/// Drops the columns' built-in collations if the log's format is too old to store them, with a notice where that changes the sort order.
pub(super) async fn fit_collations_to_level(cx: &mut StatementContext, columns: &mut [ColumnDef]) -> Result<(), SqlError> {
    if columns.iter().all(|column| column.collation.is_none()) || log_keeps_collations(cx).await? {
        return Ok(());
    }
    for column in columns {
        let Some(name) = column.collation.as_ref().and_then(Collation::builtin_name) else { continue };
        if column.collation.take().is_some_and(|dropped| dropped.is_linguistic()) {
            let message = format!("collation \"{name}\" is not supported: column \"{}\" is ordered by its bytes", column.name);
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, message);
        }
    }
    Ok(())
}

/// Drops the collations of a partition key if the log's format is too old to store them. The bounds are then compared bytewise.
pub(super) async fn fit_partition_key_to_level(cx: &mut StatementContext, key: Option<&mut PartitionKey>) -> Result<(), SqlError> {
    let Some(key) = key.filter(|key| key.parts.iter().any(|part| part.collation.is_some())) else { return Ok(()) };
    if !log_keeps_collations(cx).await? {
        key.parts.iter_mut().for_each(|part| part.collation = None);
    }
    Ok(())
}

/// Drops a database's libc language locale, with a notice, if the log's format is too old to store it. An ICU locale stays, so that the
/// commit fails.
pub(super) async fn fit_locale_to_level(cx: &mut StatementContext, database: &mut DatabaseDef) -> Result<(), SqlError> {
    let language = database.settings.iter().find(|(name, value)| name != COLLATION_SETTING && names_language(name, value));
    let Some((_, language)) = language.cloned() else { return Ok(()) };
    if database.setting(ICU_LOCALE_SETTING).is_none() && !log_keeps_collations(cx).await? {
        database.settings.retain(|(name, value)| !names_language(name, value));
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("text is ordered by its bytes, not as in locale \"{language}\""));
    }
    Ok(())
}

/// Whether a setting of a database holds a locale other than `C`.
fn names_language(name: &str, value: &str) -> bool {
    locale::is_stored_name(name) && value != "C"
}
