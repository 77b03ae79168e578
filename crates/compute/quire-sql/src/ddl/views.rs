//! ALTER VIEW, and the WITH options of views.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::IntervalMonthDayNanoType;
use quire_binder::updatable::base_relation;
use quire_binder::{Type, deparse, stored};
use quire_error::{Notice, quoted, sqlstate};
use quire_syntax::identifiers::{fold, is_named, not_a, split};
use quire_syntax::statements::alter_table::ExtendedAlterAction;
use quire_syntax::statements::{AlterView, ViewAction};
use quire_syntax::storage_parameters::{REFRESH_EVERY, given_twice};
use quire_types::{
    Catalog, CatalogChange, Rights, RightsTarget, RoleId, SqlType, TableId, TriggerChange, ViewCheck, ViewDef, ViewOptions, ViewSettings,
};
use quire_values::parse_text;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    AlterColumnOperation, AlterTable, AlterTableOperation, CreateTableOptions, Expr, Ident, ObjectName, ObjectNamePart,
    RenameTableNameKind, SqlOption, Value,
};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::ddl::indexes::index_options::named_values;
use crate::ddl::relation_checks::check_relation_name_free;
use crate::ddl::tables::alter_table::alter_table_with;
use crate::ddl::tables::expressions::default_text;
use crate::dml::response::Response;
use crate::dml::view_changes::prepared::notice_way;
use crate::lower::environment::SessionEnvironment;
use crate::names::materialized_views::query_of;
use crate::names::resolver::Relation;
use crate::planner::statement_context::StatementContext;
use crate::postgres::oids::schema_name;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

const DAY_MS: i64 = 86_400_000;
/// The shortest `refresh_every`. Each refresh takes a snapshot and may commit, and the log is to remain the clients'.
const REFRESH_MS_MIN: i64 = 100;
/// The longest `refresh_every`. A view is refreshed whenever another node takes it over, so more would mean nothing.
const REFRESH_MS_MAX: i64 = 366 * DAY_MS;
/// The feature level of the log from which a materialized view keeps its settings.
const SETTINGS_LEVEL_MIN: u32 = 11;

/// Returns the session's settings for a materialized view of `owner` to keep, or `None` while the log cannot store them.
pub(super) async fn settings_to_keep(
    cx: &StatementContext,
    owner: RoleId,
    transaction: &Transaction,
) -> Result<Option<ViewSettings>, SqlError> {
    if cx.engine.client.level().await.map_err(client_error)? < SETTINGS_LEVEL_MIN {
        return Ok(None);
    }
    cx.cell.as_caller(|caller| Some(caller.view_settings(owner, transaction.catalog())))
}

/// Parses the value of the option `refresh_every` to milliseconds. A month counts as 30 days.
fn refresh_interval(cx: &StatementContext, text: &str) -> Result<u64, SqlError> {
    let invalid = |message: String| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message);
    let parsed = parse_text(SqlType::Interval, text, &cx.statement_time_context()).ok();
    let span = parsed.and_then(|values| Some(values.as_primitive_opt::<IntervalMonthDayNanoType>()?.value(0)));
    let span = span.ok_or_else(|| invalid(format!("invalid value for interval option \"{REFRESH_EVERY}\": {text}")))?;
    let ms = (i64::from(span.months) * 30 + i64::from(span.days)) * DAY_MS + span.nanoseconds / 1_000_000;
    if !(REFRESH_MS_MIN..=REFRESH_MS_MAX).contains(&ms) {
        return Err(invalid(format!("value {text} out of bounds for option \"{REFRESH_EVERY}\""))
            .with_detail(format!("Valid values are between \"{REFRESH_MS_MIN} ms\" and \"{} days\".", REFRESH_MS_MAX / DAY_MS)));
    }
    Ok(ms.unsigned_abs())
}

/// Returns `refresh_every` of CREATE MATERIALIZED VIEW … WITH (…) in milliseconds. The parser has removed the other options.
pub(super) fn created_refresh_interval(cx: &StatementContext, options: &CreateTableOptions) -> Result<Option<u64>, SqlError> {
    let CreateTableOptions::With(options) = options else { return Ok(None) };
    match options.as_slice() {
        [SqlOption::KeyValue { key, value }] if is_named(key, REFRESH_EVERY) => refresh_interval(cx, &option_text(value)).map(Some),
        _ => Err(SqlError::internal("a materialized view has an option that the parser has not checked")),
    }
}

/// Applies SET or RESET of `refresh_every` to a materialized view. Returns the action without that option.
fn alter_refresh_interval(
    cx: &StatementContext,
    table: TableId,
    action: &ViewAction,
    transaction: &mut Transaction,
) -> Result<ViewAction, SqlError> {
    let (refresh_every_ms, rest) = match action {
        ViewAction::Set(given) => {
            let (own, rest): (Vec<_>, Vec<_>) = given.iter().cloned().partition(|(name, _)| fold(name) == REFRESH_EVERY);
            match own.as_slice() {
                [] => return Ok(action.clone()),
                [(_, value)] => (Some(refresh_interval(cx, value.as_deref().unwrap_or("true"))?), ViewAction::Set(rest)),
                _ => return Err(given_twice(REFRESH_EVERY)),
            }
        }
        ViewAction::Reset(names) if names.iter().any(|name| fold(name) == REFRESH_EVERY) => (None, action.clone()),
        _ => return Ok(action.clone()),
    };
    if let Some(query) = query_of(transaction.catalog(), table).filter(|query| query.options.refresh_every_ms != refresh_every_ms) {
        let view = ViewDef { options: ViewOptions { refresh_every_ms, ..query.options }, ..query.as_ref().clone() };
        transaction.change("ALTER MATERIALIZED VIEW", CatalogChange::CreateView { view, replace: true })?;
    }
    Ok(rest)
}

/// Stores the session's settings in a materialized view that has none, if the view now refreshes itself.
async fn keep_settings_if_refreshing(cx: &StatementContext, table: TableId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let query = query_of(transaction.catalog(), table).filter(|query| query.options.refresh_every_ms.is_some());
    let Some(query) = query.cloned() else { return Ok(()) };
    let settings = settings_to_keep(cx, transaction.catalog().owner_of(RightsTarget::Relation(table)), transaction).await?;
    let view = ViewDef { settings, ..query.as_ref().clone() };
    transaction.change("ALTER MATERIALIZED VIEW", CatalogChange::CreateView { view, replace: true })
}

/// Returns the query of a materialized view without the option `refresh_every`, and warns of that. Returns `None` if it has no such option.
pub(super) fn stopped_refresh(cx: &StatementContext, query: &ViewDef, catalog: &Catalog) -> Option<ViewDef> {
    let every_ms = query.options.refresh_every_ms?;
    let table = catalog.tables.get(&query.rows_in()?)?;
    let name = format!("{}.{}", quoted(&schema_name(catalog, table.schema)), quoted(&table.name));
    let owner = catalog.access.name_of(catalog.owner_of(RightsTarget::Relation(table.id)));
    let message = format!("materialized view {name} no longer refreshes itself");
    let hint = format!("To run its query as role \"{owner}\": ALTER MATERIALIZED VIEW {name} SET (refresh_every = '{every_ms} ms').");
    cx.settings.lock().queue_notice(Notice { severity: "WARNING", code: sqlstate::WARNING, message, detail: None, hint: Some(hint) });
    Some(ViewDef { options: ViewOptions { refresh_every_ms: None, ..query.options }, ..query.clone() })
}

/// Applies ALTER TABLE … RESET (…) to `refresh_every`, if the relation is a materialized view.
pub(crate) fn reset_refresh_interval(
    cx: &mut StatementContext,
    relation: &ObjectName,
    names: &[Ident],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let path = cx.search_path();
    let found = cx.resolver(transaction, &path).find_relation(relation)?;
    let Some(Relation::MaterializedView(table)) = found else { return Ok(()) };
    cx.require(RightsTarget::Relation(table.id), Rights::OWNERSHIP, transaction)?;
    alter_refresh_interval(cx, table.id, &ViewAction::Reset(names.to_vec()), transaction).map(drop)
}

/// Parses the options of CREATE VIEW … WITH (…).
pub(crate) fn created_with(options: &CreateTableOptions) -> Result<ViewOptions, SqlError> {
    let CreateTableOptions::With(options) = options else { return Ok(ViewOptions::default()) };
    let mut out = ViewOptions::default();
    for option in options {
        match option {
            SqlOption::KeyValue { key, value } if let [ObjectNamePart::Identifier(key)] = key.0.as_slice() => {
                set(&mut out, key, Some(&option_text(value)))?
            }
            SqlOption::Ident(key) if let [ObjectNamePart::Identifier(key)] = key.0.as_slice() => set(&mut out, key, None)?,
            other => return Err(SqlError::syntax(format!("syntax error at or near \"{other}\""))),
        }
    }
    Ok(out)
}

fn option_text(value: &Expr) -> String {
    match value {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) => text.clone(),
            other => other.to_string(),
        },
        Expr::Identifier(word) => word.value.clone(),
        other => other.to_string(),
    }
}

/// Sets one option of a view. A Boolean option without a value becomes true.
fn set(options: &mut ViewOptions, name: &Ident, value: Option<&str>) -> Result<(), SqlError> {
    let folded = fold(name);
    let switch = match folded.as_str() {
        "security_barrier" => &mut options.security_barrier,
        "security_invoker" => &mut options.security_invoker,
        "check_option" => {
            options.check = match value.map(str::to_lowercase).as_deref() {
                Some("local") => Some(ViewCheck::Local),
                Some("cascaded") => Some(ViewCheck::Cascaded),
                other => {
                    let message = format!("invalid value for enum option \"check_option\": {}", other.unwrap_or("true"));
                    return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
                        .with_detail("Valid values are \"local\" and \"cascaded\"."));
                }
            };
            return Ok(());
        }
        other => return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized parameter \"{other}\""))),
    };
    *switch = match value.map(str::to_lowercase).as_deref() {
        None | Some("true" | "on" | "yes" | "1" | "t" | "y") => true,
        Some("false" | "off" | "no" | "0" | "f" | "n") => false,
        Some(other) => {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("invalid value for boolean option \"{folded}\": {other}"),
            ));
        }
    };
    Ok(())
}

fn reset(options: &mut ViewOptions, name: &Ident) -> Result<(), SqlError> {
    match fold(name).as_str() {
        "check_option" => options.check = None,
        _ => set(options, name, Some("false"))?,
    }
    Ok(())
}

/// Fails with 0A000 if a view has WITH CHECK OPTION but is not automatically updatable.
pub(crate) fn check_options(view: &ViewDef, cell: &ScopeCell) -> Result<(), SqlError> {
    // This also keeps a stored text that cannot be bound again out of the catalog.
    let (query, _) = stored::view(&SessionEnvironment::new(cell), view)?;
    if view.options.check.is_none() {
        return Ok(());
    }
    base_relation(&query).map(drop).map_err(|why| {
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "WITH CHECK OPTION is supported only on automatically updatable views")
            .with_hint(why)
    })
}

pub(crate) async fn alter_view(cx: &mut StatementContext, alter: &AlterView, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let what = if alter.is_materialized { "ALTER MATERIALIZED VIEW" } else { "ALTER VIEW" };
    let done = Response::Complete(what.into());
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    match resolver.find_relation(&alter.view)? {
        Some(Relation::View(view)) if !alter.is_materialized => alter_plain_view(cx, what, &view, &alter.action, transaction)?,
        Some(Relation::MaterializedView(table)) if alter.is_materialized => {
            cx.require(RightsTarget::Relation(table.id), Rights::OWNERSHIP, transaction)?;
            let before = query_of(transaction.catalog(), table.id).cloned();
            let action = alter_refresh_interval(cx, table.id, &alter.action, transaction)?;
            if before.is_some_and(|query| query.settings.is_none() && query.options.refresh_every_ms.is_none()) {
                keep_settings_if_refreshing(cx, table.id, transaction).await?;
            }
            if matches!(&alter.action, ViewAction::Set(given) if given.iter().any(|(name, _)| fold(name) == REFRESH_EVERY)) {
                notice_way(cx, table.id, transaction)?;
            }
            let (alter, further) = as_table(alter, &action);
            alter_table_with(cx, alter, &further, transaction).await?;
        }
        Some(_) => return Err(not_a(if alter.is_materialized { "a materialized view" } else { "a view" }, &alter.view)),
        None if alter.if_exists => {
            let name = split(&alter.view)?.1;
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("relation \"{name}\" does not exist, skipping"));
        }
        None => return Err(resolver.missing(&alter.view)),
    }
    Ok(done)
}

pub(super) fn alter_plain_view(
    cx: &mut StatementContext,
    what: &str,
    view: &Arc<ViewDef>,
    action: &ViewAction,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    cx.require(RightsTarget::Relation(view.id), Rights::OWNERSHIP, transaction)?;
    let mut now = view.as_ref().clone();
    match action {
        ViewAction::RenameTo(name) => now.name = fold(name),
        ViewAction::SetSchema(schema) => {
            let path = cx.search_path();
            now.schema = cx.resolver(transaction, &path).target_schema(Some(&fold(schema)))?.id;
            if now.schema == view.schema {
                return Ok(());
            }
            cx.require(RightsTarget::Schema(now.schema), Rights::CREATE, transaction)?;
        }
        ViewAction::Set(options) => {
            options.iter().try_for_each(|(name, value)| set(&mut now.options, name, value.as_deref()))?;
            check_options(&now, &cx.cell)?;
            return transaction.change(what, CatalogChange::CreateView { view: now, replace: true });
        }
        ViewAction::Reset(names) => {
            names.iter().try_for_each(|name| reset(&mut now.options, name))?;
            return transaction.change(what, CatalogChange::CreateView { view: now, replace: true });
        }
        ViewAction::Defaults(defaults) => {
            defaults.iter().try_for_each(|(column, value)| set_default(&cx.cell, &mut now, &fold(column), value.as_ref()))?;
            return transaction.change(what, CatalogChange::CreateView { view: now, replace: true });
        }
        ViewAction::RenameColumn { column, to } => {
            let is_read = |other: &Arc<ViewDef>| other.reads.iter().any(|read| read.id == view.id);
            if transaction.catalog().views.values().any(is_read) {
                return Err(SqlError::unsupported("ALTER VIEW … RENAME COLUMN of one that other views read"));
            }
            rename_column(&cx.cell, &mut now, &fold(column), &fold(to))?;
            return transaction.change(what, CatalogChange::CreateView { view: now, replace: true });
        }
    }
    check_relation_name_free(transaction, now.schema, &now.name)?;
    move_view(transaction, what, now)
}

/// Sets the default of a view's column, or drops it if there is no value.
fn set_default(cell: &ScopeCell, view: &mut ViewDef, column: &str, value: Option<&Expr>) -> Result<(), SqlError> {
    let Some(place) = view.columns.iter().position(|(name, _)| name == column) else {
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{column}\" of relation \"{}\" does not exist", view.name)));
    };
    let ty = Type::of(view.columns[place].1);
    let sql = value.map(|value| default_text(cell, column, ty, value)).transpose()?.flatten();
    view.defaults.remove(&place);
    view.defaults.extend(sql.map(|sql| (place, sql)));
    Ok(())
}

/// Renames a view's column, and regenerates the view's stored query, which contains the column names.
fn rename_column(cell: &ScopeCell, view: &mut ViewDef, column: &str, to: &str) -> Result<(), SqlError> {
    let place = view.columns.iter().position(|(name, _)| name == column);
    let place = place.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{column}\" does not exist")))?;
    if view.columns.iter().any(|(name, _)| name == to) {
        return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{to}\" of relation \"{}\" already exists", view.name)));
    }
    let env = SessionEnvironment::new(cell);
    let (query, _) = stored::view(&env, view)?;
    view.columns[place].0 = to.to_string();
    let names: Vec<String> = view.columns.iter().map(|(name, _)| name.clone()).collect();
    (view.sql, view.reads) = deparse::stored_view(&env, &query, &names, &view.reads)?;
    Ok(())
}

/// Records a view's current columns in the views that read it, before it gets more columns, so that those views keep seeing only these.
pub(super) fn note_columns(view: &ViewDef, transaction: &mut Transaction) -> Result<(), SqlError> {
    let is_it = |read: &quire_types::ViewRead| read.id == view.id && read.columns.is_empty();
    let readers: Vec<_> = transaction.catalog().views.values().filter(|other| other.reads.iter().any(is_it)).cloned().collect();
    for reader in readers {
        let mut reader = reader.as_ref().clone();
        for read in reader.reads.iter_mut().filter(|read| is_it(read)) {
            read.columns = (1..).map(quire_types::ColumnId).zip(view.columns.iter().map(|(name, _)| name.clone())).collect();
        }
        transaction.change("CREATE VIEW", CatalogChange::CreateView { view: reader, replace: true })?;
    }
    Ok(())
}

/// Translates ALTER MATERIALIZED VIEW into an ALTER TABLE of the table that stores its rows, plus the actions that sqlparser does not know.
fn as_table(alter: &AlterView, action: &ViewAction) -> (AlterTable, Vec<ExtendedAlterAction>) {
    let (mut operations, mut further) = (vec![], vec![]);
    match action {
        ViewAction::RenameTo(name) => {
            let to = RenameTableNameKind::To(ObjectName::from(vec![name.clone()]));
            operations.push(AlterTableOperation::RenameTable { table_name: to });
        }
        ViewAction::RenameColumn { column, to } => {
            operations.push(AlterTableOperation::RenameColumn { old_column_name: column.clone(), new_column_name: to.clone() });
        }
        ViewAction::SetSchema(schema) => further.push(ExtendedAlterAction::SetSchema(schema.clone())),
        ViewAction::Set(given) => further.push(ExtendedAlterAction::Parameters(named_values(given))),
        ViewAction::Defaults(defaults) => operations.extend(defaults.iter().cloned().map(|(column_name, value)| {
            let op = value.map_or(AlterColumnOperation::DropDefault, |value| AlterColumnOperation::SetDefault { value });
            AlterTableOperation::AlterColumn { column_name, op }
        })),
        // None of PostgreSQL's storage parameters is stored, so there is nothing to reset.
        ViewAction::Reset(_) => {}
    }
    let known = AlterTable {
        name: alter.view.clone(),
        if_exists: alter.if_exists,
        only: false,
        operations,
        location: None,
        on_cluster: None,
        table_type: None,
        end_token: AttachedToken::empty(),
    };
    (known, further)
}

/// Records a view under a new name or schema, keeping its comments, privileges and triggers.
pub(crate) fn move_view(transaction: &mut Transaction, what: &str, view: ViewDef) -> Result<(), SqlError> {
    let id = view.id;
    let comments = transaction.catalog().comments_on(id).map(|(target, text)| (target.clone(), text.clone())).collect();
    let rights = transaction.rights_on(id);
    let triggers: Vec<_> = transaction.catalog().triggers_on(id).cloned().collect();
    transaction.change(what, CatalogChange::DropView(id))?;
    transaction.change(what, CatalogChange::CreateView { view, replace: false })?;
    for trigger in triggers {
        transaction.change(what, CatalogChange::Trigger(TriggerChange { was: None, now: Some(trigger) }))?;
    }
    transaction.restore_comments(what, comments)?;
    transaction.restore_rights(what, id, rights)
}
