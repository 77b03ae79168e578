//! The clauses of CREATE TABLE, ALTER TABLE, CREATE INDEX and CREATE VIEW, and of columns and constraints.

use quire_error::{SqlError, sqlstate};
use sqlparser::ast::{
    AlterColumnOperation, AlterTable, AlterTableOperation, CheckConstraint, ColumnDef, ColumnOption, ColumnOptionDef,
    ConstraintCharacteristics, ConstraintUsingIndex, CreateIndex, CreateTable, CreateTableOptions, CreateView, Expr, ForValues,
    ForeignKeyConstraint, HiveDistributionStyle, Ident, IndexColumn, IndexOption, IndexType, KeyOrIndexDisplay, OrderByExpr,
    OrderByOptions, OrderBySort, PrimaryKeyConstraint, RenameTableNameKind, TableConstraint, UniqueConstraint, ViewColumnDef, WithData,
};

use crate::clauses::{expressions, refuse, syntax_error};
use crate::marks::{is_untyped, not_null};

pub(super) fn create_table(create: &CreateTable) -> Result<(), SqlError> {
    let CreateTable {
        or_replace,
        temporary,
        // All rows go through the log.
        unlogged,
        external,
        dynamic,
        // GLOBAL and LOCAL before TEMPORARY have no effect in PostgreSQL either.
        global: _,
        if_not_exists,
        transient,
        volatile,
        iceberg,
        snapshot,
        name: _,
        columns,
        constraints,
        hive_distribution,
        hive_formats,
        table_options,
        file_format,
        location,
        query,
        sqlite_table_options,
        like,
        clone,
        version,
        comment,
        on_commit: _,
        on_cluster,
        primary_key,
        order_by,
        partition_by,
        cluster_by,
        clustered_by,
        inherits,
        partition_of,
        for_values:
            None
            | Some(ForValues::In(_) | ForValues::From { from: _, to: _ } | ForValues::With { modulus: _, remainder: _ } | ForValues::Default),
        copy_grants,
        enable_schema_evolution,
        change_tracking,
        data_retention_time_in_days,
        max_data_extension_time_in_days,
        default_ddl_collation,
        with_aggregation_policy,
        with_row_access_policy,
        with_storage_lifecycle_policy,
        with_tags,
        external_volume,
        with_connection,
        base_location,
        catalog,
        catalog_sync,
        storage_serialization_policy,
        target_lag,
        warehouse,
        refresh_mode,
        initialize,
        require_user,
        diststyle,
        distkey,
        sortkey,
        backup,
        multiset,
        fallback,
        with_data,
    } = create;
    refuse(&[
        (*or_replace && *if_not_exists, "IF"),
        (*temporary && *unlogged, "UNLOGGED"),
        (*external, "EXTERNAL"),
        (*dynamic, "DYNAMIC"),
        (*transient, "TRANSIENT"),
        (*volatile, "VOLATILE"),
        (*iceberg, "ICEBERG"),
        (*snapshot, "SNAPSHOT"),
        (*hive_distribution != HiveDistributionStyle::NONE, "PARTITIONED"),
        (hive_formats.is_some() || file_format.is_some(), "STORED"),
        (location.is_some(), "LOCATION"),
        // `rewrite::like` has turned PostgreSQL's LIKE into a column.
        (like.is_some(), "LIKE"),
        (clone.is_some(), "CLONE"),
        (version.is_some(), "FOR"),
        (comment.is_some(), "COMMENT"),
        (on_cluster.is_some() || cluster_by.is_some(), "CLUSTER"),
        (primary_key.is_some(), "PRIMARY"),
        (order_by.is_some(), "ORDER"),
        (clustered_by.is_some(), "CLUSTERED"),
        (partition_of.is_some() && inherits.is_some(), "INHERITS"),
        (*copy_grants, "COPY"),
        (enable_schema_evolution.is_some(), "ENABLE_SCHEMA_EVOLUTION"),
        (change_tracking.is_some(), "CHANGE_TRACKING"),
        (data_retention_time_in_days.is_some(), "DATA_RETENTION_TIME_IN_DAYS"),
        (max_data_extension_time_in_days.is_some(), "MAX_DATA_EXTENSION_TIME_IN_DAYS"),
        (default_ddl_collation.is_some(), "DEFAULT_DDL_COLLATION"),
        (with_aggregation_policy.is_some(), "AGGREGATION"),
        (with_row_access_policy.is_some(), "ROW"),
        (with_storage_lifecycle_policy.is_some(), "STORAGE"),
        (with_tags.is_some(), "TAG"),
        (external_volume.is_some(), "EXTERNAL_VOLUME"),
        (base_location.is_some(), "BASE_LOCATION"),
        (catalog.is_some(), "CATALOG"),
        (catalog_sync.is_some(), "CATALOG_SYNC"),
        (storage_serialization_policy.is_some(), "STORAGE_SERIALIZATION_POLICY"),
        (target_lag.is_some(), "TARGET_LAG"),
        (warehouse.is_some(), "WAREHOUSE"),
        (refresh_mode.is_some(), "REFRESH_MODE"),
        (initialize.is_some(), "INITIALIZE"),
        (*require_user, "REQUIRE"),
        (diststyle.is_some(), "DISTSTYLE"),
        (distkey.is_some(), "DISTKEY"),
        (sortkey.is_some(), "SORTKEY"),
        (backup.is_some(), "BACKUP"),
        (with_connection.is_some(), "CONNECTION"),
        (multiset.is_some(), "MULTISET"),
        (fallback.is_some(), "FALLBACK"),
    ])?;
    sqlite_table_options.options.first().map_or(Ok(()), |option| Err(syntax_error(option)))?;
    // `rewrite::create_table_as` has rewritten the clause where it is implemented.
    if let Some(WithData { data: _, statistics }) = with_data {
        refuse(&[(statistics.is_some(), "AND")])?;
        return Err(SqlError::unsupported("WITH [NO] DATA in this place"));
    }
    no_options(table_options)?;
    if query.is_some() {
        // CREATE TABLE AS takes only the names of its columns.
        let has_definitions = !constraints.is_empty() || columns.iter().any(|column| !is_untyped(column) || !column.options.is_empty());
        return refuse(&[(has_definitions || partition_by.is_some() || inherits.is_some() || partition_of.is_some(), "AS")]);
    }
    if partition_of.is_none() && !columns.is_empty() && columns.iter().all(is_untyped) {
        return Err(SqlError::syntax("syntax error at end of input"));
    }
    columns.iter().try_for_each(column)?;
    constraints.iter().try_for_each(constraint)
}

/// Rejects any table options that remain after `storage_clauses` has checked and removed PostgreSQL's parameters and TABLESPACE.
fn no_options(options: &CreateTableOptions) -> Result<(), SqlError> {
    if *options == CreateTableOptions::None { Ok(()) } else { Err(syntax_error(options)) }
}

fn column(ColumnDef { name: _, data_type, options }: &ColumnDef) -> Result<(), SqlError> {
    expressions::data_type(data_type)?;
    options.iter().try_for_each(|ColumnOptionDef { name: _, option }| match option {
        ColumnOption::Null
        | ColumnOption::NotNull
        | ColumnOption::Default(_)
        | ColumnOption::Collation(_)
        | ColumnOption::Generated {
            generated_as: _,
            sequence_options: _,
            generation_expr: _,
            generation_expr_mode: _,
            generated_keyword: _,
        } => Ok(()),
        ColumnOption::PrimaryKey(key) => primary_key(key),
        ColumnOption::Unique(key) => unique(key),
        ColumnOption::ForeignKey(key) => foreign_key(key),
        ColumnOption::Check(condition) => marked_check(condition),
        other => Err(syntax_error(other)),
    })
}

/// Returns the expression of a column option that is a DEFAULT or a CHECK.
pub(super) fn expression_of(option: &ColumnOption) -> Option<&Expr> {
    if let ColumnOption::Check(condition) = option {
        return Some(&condition.expr);
    }
    if let ColumnOption::Default(value) = option { Some(value) } else { None }
}

fn constraint(constraint: &TableConstraint) -> Result<(), SqlError> {
    match constraint {
        TableConstraint::PrimaryKey(key) => primary_key(key),
        TableConstraint::Unique(key) => unique(key),
        TableConstraint::ForeignKey(key) => foreign_key(key),
        TableConstraint::Check(condition) => marked_check(condition),
        TableConstraint::PrimaryKeyUsingIndex(key) | TableConstraint::UniqueUsingIndex(key) => {
            let ConstraintUsingIndex { name: _, index_name: _, characteristics } = key;
            characteristics.iter().try_for_each(enforced)
        }
        other => Err(syntax_error(other)),
    }
}

/// Rejects a NO INHERIT that has not become a mark, since only the mark is read.
fn marked_check(CheckConstraint { name: _, expr: _, no_inherit, enforced: _ }: &CheckConstraint) -> Result<(), SqlError> {
    refuse(&[(*no_inherit, "INHERIT")])
}

fn primary_key(key: &PrimaryKeyConstraint) -> Result<(), SqlError> {
    let PrimaryKeyConstraint { name: _, index_name, index_type, columns, include, index_options, characteristics } = key;
    index_name.as_ref().map_or(Ok(()), |name| Err(syntax_error(name)))?;
    key_index(index_type.as_ref(), columns, include, index_options)?;
    characteristics.iter().try_for_each(enforced)
}

fn unique(key: &UniqueConstraint) -> Result<(), SqlError> {
    let UniqueConstraint {
        name: _,
        index_name,
        index_type_display,
        index_type,
        columns,
        include,
        index_options,
        characteristics,
        nulls_distinct: _,
    } = key;
    refuse(&[(*index_type_display != KeyOrIndexDisplay::None, "KEY")])?;
    index_name.as_ref().map_or(Ok(()), |name| Err(syntax_error(name)))?;
    key_index(index_type.as_ref(), columns, include, index_options)?;
    characteristics.iter().try_for_each(enforced)
}

/// Checks that a primary or unique key lists only columns, without an index method, ordering, operator class or index options.
/// `storage_clauses` has moved a valid INCLUDE among the columns.
fn key_index(method: Option<&IndexType>, columns: &[IndexColumn], include: &[Ident], options: &[IndexOption]) -> Result<(), SqlError> {
    refuse(&[(method.is_some(), "USING"), (!include.is_empty(), "INCLUDE")])?;
    for IndexColumn { column, operator_class } in columns {
        let OrderByExpr { expr: _, options: OrderByOptions { sort, nulls_first }, with_fill } = column;
        refuse(&[
            (!matches!(sort, None | Some(OrderBySort::Asc)), "DESC"),
            (nulls_first.is_some(), "NULLS"),
            (with_fill.is_some(), "WITH"),
        ])?;
        operator_class.as_ref().map_or(Ok(()), |class| Err(syntax_error(class)))?;
    }
    options.first().map_or(Ok(()), |option| Err(syntax_error(option)))
}

fn foreign_key(key: &ForeignKeyConstraint) -> Result<(), SqlError> {
    let ForeignKeyConstraint {
        name: _,
        index_name,
        columns: _,
        foreign_table: _,
        referred_columns: _,
        on_delete: _,
        on_update: _,
        match_kind: _,
        characteristics: _,
    } = key;
    index_name.as_ref().map_or(Ok(()), |name| Err(syntax_error(name)))
}

/// Rejects NOT ENFORCED and NO INHERIT in a constraint of a domain. Only the constraints of tables may have them.
pub(super) fn check(condition: &CheckConstraint) -> Result<(), SqlError> {
    let no_inherit = condition.no_inherit || not_null(condition).is_some() || crate::marks::condition_and_no_inherit(condition).1;
    refuse(&[(condition.enforced == Some(false), "ENFORCED"), (no_inherit, "INHERIT")])
}

/// Checks the type and the constraints of a domain, which are parsed as a column.
pub(super) fn domain(declared: &ColumnDef) -> Result<(), SqlError> {
    column(declared)?;
    declared.options.iter().try_for_each(|said| if let ColumnOption::Check(condition) = &said.option { check(condition) } else { Ok(()) })
}

fn enforced(ConstraintCharacteristics { deferrable: _, initially: _, enforced }: &ConstraintCharacteristics) -> Result<(), SqlError> {
    refuse(&[(*enforced == Some(false), "ENFORCED")])
}

pub(super) fn alter_table(alter: &AlterTable) -> Result<(), SqlError> {
    let AlterTable { name: _, if_exists: _, only: _, operations, location, on_cluster, table_type, end_token: _ } = alter;
    refuse(&[(table_type.is_some(), "TABLE"), (on_cluster.is_some(), "ON"), (location.is_some(), "LOCATION")])?;
    operations.iter().try_for_each(alter_action)
}

fn alter_action(action: &AlterTableOperation) -> Result<(), SqlError> {
    use AlterTableOperation as Action;
    match action {
        Action::AddColumn { column_keyword: _, if_not_exists: _, column_def, column_position } => {
            column_position.as_ref().map_or(Ok(()), |position| Err(syntax_error(position)))?;
            column(column_def)
        }
        Action::AddConstraint { constraint: TableConstraint::PrimaryKeyUsingIndex(_), not_valid: true } => {
            Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "PRIMARY KEY constraints cannot be marked NOT VALID"))
        }
        Action::AddConstraint { constraint: TableConstraint::UniqueUsingIndex(_), not_valid: true } => {
            Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "UNIQUE constraints cannot be marked NOT VALID"))
        }
        Action::AddConstraint { constraint: added, not_valid: _ } => constraint(added),
        Action::AlterColumn { column_name: _, op } => match op {
            AlterColumnOperation::SetDataType { data_type, using: _, had_set: _ } => expressions::data_type(data_type),
            AlterColumnOperation::SetNotNull
            | AlterColumnOperation::DropNotNull
            | AlterColumnOperation::SetDefault { value: _ }
            | AlterColumnOperation::DropDefault
            | AlterColumnOperation::AddGenerated { generated_as: _, sequence_options: _ } => Ok(()),
            AlterColumnOperation::GenericOptions { options: _ } => Err(SqlError::unsupported("ALTER COLUMN … OPTIONS")),
        },
        Action::RenameTable { table_name } => match table_name {
            RenameTableNameKind::To(name) => refuse(&[(name.0.len() > 1, ".")]),
            RenameTableNameKind::As(_) => Err(syntax_error("AS")),
        },
        Action::DropColumn { has_column_keyword: _, column_names: _, if_exists: _, drop_behavior: _ }
        | Action::DropConstraint { if_exists: _, name: _, drop_behavior: _ }
        | Action::RenameColumn { old_column_name: _, new_column_name: _ }
        | Action::RenameConstraint { old_name: _, new_name: _ }
        | Action::ValidateConstraint { name: _ }
        | Action::OwnerTo { new_owner: _ }
        | Action::EnableRowLevelSecurity
        | Action::DisableRowLevelSecurity
        | Action::ForceRowLevelSecurity
        | Action::NoForceRowLevelSecurity
        | Action::ReplicaIdentity { identity: _ }
        | Action::EnableTrigger { name: _ }
        | Action::EnableAlwaysTrigger { name: _ }
        | Action::EnableReplicaTrigger { name: _ }
        | Action::DisableTrigger { name: _ } => Ok(()),
        Action::GenericOptions { options: _ } => Err(SqlError::unsupported("ALTER TABLE … OPTIONS")),
        // quire-sql rejects these with 0A000.
        Action::EnableRule { name: _ }
        | Action::EnableAlwaysRule { name: _ }
        | Action::EnableReplicaRule { name: _ }
        | Action::DisableRule { name: _ } => Ok(()),
        other => Err(syntax_error(other)),
    }
}

pub(super) fn create_index(create: &CreateIndex) -> Result<(), SqlError> {
    let CreateIndex {
        name: _,
        table_name: _,
        using: _,
        columns,
        unique: _,
        concurrently: _,
        r#async,
        if_not_exists: _,
        include: _,
        nulls_distinct: _,
        with: _,
        predicate: _,
        index_options,
        alter_options,
    } = create;
    refuse(&[(*r#async, "ASYNC")])?;
    index_options.first().map_or(Ok(()), |option| Err(syntax_error(option)))?;
    alter_options.first().map_or(Ok(()), |option| Err(syntax_error(option)))?;
    columns.iter().try_for_each(|IndexColumn { column, operator_class: _ }| expressions::sort_key(column))
}

pub(super) fn create_view(create: &CreateView) -> Result<(), SqlError> {
    let CreateView {
        or_alter,
        or_replace,
        materialized,
        secure,
        name: _,
        name_before_not_exists: _,
        columns,
        query: _,
        options,
        cluster_by,
        comment,
        with_no_schema_binding,
        if_not_exists,
        temporary,
        copy_grants,
        to,
        params,
    } = create;
    refuse(&[
        (*or_alter, "ALTER"),
        (*materialized && (*or_replace || *temporary), "MATERIALIZED"),
        (*secure, "SECURE"),
        (*if_not_exists && !*materialized, "NOT"),
        (!cluster_by.is_empty(), "CLUSTER"),
        (comment.is_some(), "COMMENT"),
        (*with_no_schema_binding, "WITH"),
        (*copy_grants, "COPY"),
        (to.is_some(), "TO"),
        (params.is_some(), "ALGORITHM"),
    ])?;
    for ViewColumnDef { name, data_type, options } in columns {
        if data_type.is_some() || options.is_some() {
            return Err(syntax_error(name));
        }
    }
    // quire-sql reads the options of a view.
    if matches!(options, CreateTableOptions::With(_)) { Ok(()) } else { no_options(options) }
}
