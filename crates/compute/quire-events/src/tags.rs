//! The command tags of PostgreSQL, and the triggers that fire for them.

use quire_error::{SqlError, sqlstate};
use quire_types::{DdlEvent, EventTrigger, TriggerEnabled};

/// The kinds of objects whose CREATE, ALTER and DROP fire event triggers. A filter may name those that Quire lacks, so that dumps load.
const KINDS: &str = "ACCESS METHOD,AGGREGATE,CAST,COLLATION,CONVERSION,DOMAIN,EXTENSION,FOREIGN DATA WRAPPER,FOREIGN TABLE,FUNCTION,INDEX,\
    LANGUAGE,MATERIALIZED VIEW,OPERATOR,OPERATOR CLASS,OPERATOR FAMILY,POLICY,PROCEDURE,PUBLICATION,ROUTINE,RULE,SCHEMA,SEQUENCE,SERVER,\
    STATISTICS,SUBSCRIPTION,TABLE,TEXT SEARCH CONFIGURATION,TEXT SEARCH DICTIONARY,TEXT SEARCH PARSER,TEXT SEARCH TEMPLATE,TRANSFORM,\
    TRIGGER,TYPE,USER MAPPING,VIEW";
/// The other tags that fire event triggers.
const FIRING: &str = "ALTER CONSTRAINT,ALTER DEFAULT PRIVILEGES,ALTER LARGE OBJECT,COMMENT,CREATE CONSTRAINT,CREATE TABLE AS,\
    DROP CONSTRAINT,DROP OWNED,GRANT,IMPORT FOREIGN SCHEMA,REFRESH MATERIALIZED VIEW,REINDEX,REVOKE,SECURITY LABEL,SELECT INTO";
/// The kinds of objects whose CREATE, ALTER and DROP fire nothing.
const SILENT_KINDS: &str = "DATABASE,EVENT TRIGGER,ROLE,TABLESPACE";
/// The other tags that fire nothing.
const SILENT: &str = "ALTER SYSTEM,ANALYZE,BEGIN,CALL,CHECKPOINT,CLOSE,CLOSE CURSOR,CLOSE CURSOR ALL,CLUSTER,COMMIT,COMMIT PREPARED,COPY,\
    COPY FROM,DEALLOCATE,DEALLOCATE ALL,DECLARE CURSOR,DELETE,DISCARD,DISCARD ALL,DISCARD PLANS,DISCARD SEQUENCES,DISCARD TEMP,DO,EXECUTE,\
    EXPLAIN,FETCH,GRANT ROLE,INSERT,LISTEN,LOAD,LOCK TABLE,MERGE,MOVE,NOTIFY,PREPARE,PREPARE TRANSACTION,REASSIGN OWNED,RELEASE,RESET,\
    REVOKE ROLE,ROLLBACK,ROLLBACK PREPARED,SAVEPOINT,SELECT,SELECT FOR KEY SHARE,SELECT FOR NO KEY UPDATE,SELECT FOR SHARE,\
    SELECT FOR UPDATE,SET,SET CONSTRAINTS,SHOW,START TRANSACTION,TRUNCATE TABLE,UNLISTEN,UPDATE,VACUUM";
/// The tags that a trigger on `table_rewrite` may filter by.
const REWRITING: &str = "ALTER MATERIALIZED VIEW,ALTER TABLE,ALTER TYPE";

/// Checks a value of WHEN TAG IN, in any case. Fails with 42601 if it is no tag, and with 0A000 if the event never has that tag.
pub fn check_tag(event: DdlEvent, tag: &str) -> Result<(), SqlError> {
    let upper = tag.to_ascii_uppercase();
    let kind = ["CREATE ", "ALTER ", "DROP "].into_iter().find_map(|verb| upper.strip_prefix(verb)).unwrap_or_default();
    let is_supported = match event {
        DdlEvent::TableRewrite => is_listed(REWRITING, &upper),
        _ => is_listed(KINDS, kind) || is_listed(FIRING, &upper),
    };
    if is_supported {
        return Ok(());
    }
    if event == DdlEvent::TableRewrite || is_listed(SILENT_KINDS, kind) || is_listed(SILENT, &upper) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("event triggers are not supported for {tag}")));
    }
    Err(SqlError::syntax(format!("filter value \"{tag}\" not recognized for filter variable \"tag\"")))
}

/// Whether a trigger fires at an event of a statement with this tag. `is_replica` says that `session_replication_role` is `replica`.
pub fn fires(trigger: &EventTrigger, event: DdlEvent, tag: &str, is_replica: bool) -> bool {
    let is_enabled = match trigger.enabled {
        TriggerEnabled::Origin => !is_replica,
        TriggerEnabled::Replica => is_replica,
        TriggerEnabled::Always => true,
        TriggerEnabled::Disabled => false,
    };
    is_enabled && trigger.event == event && (trigger.tags.is_empty() || trigger.tags.iter().any(|wanted| wanted == tag))
}

fn is_listed(list: &str, item: &str) -> bool {
    list.split(',').any(|listed| listed == item)
}
