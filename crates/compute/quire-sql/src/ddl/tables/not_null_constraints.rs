//! NOT NULL as a constraint with a name and attributes, as in PostgreSQL 18. It is stored with its column, not among the table's
//! constraints.

use quire_error::sqlstate;
use quire_settings::postgres_version::PostgresVersion;
use quire_syntax::identifiers::fold;
use quire_syntax::marks::NotNullClause;
use quire_types::{Catalog, ColumnDef, ColumnId, Generated, NotNullOptions, TableDef, TableId};
use sqlparser::ast::{AlterColumnOperation, AlterTableOperation, Ident};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::ddl::access::policies::record_table_version;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::table_builder::{TableBuilder, constraint_exists};
use crate::pg_catalog::objects::not_nulls::{self, NotNull};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The first level of the log that stores the names of NOT NULL constraints.
const NAMES_LEVEL: u32 = 10;

impl TableBuilder<'_> {
    /// Applies a NOT NULL among a column's options. The first name counts, unless it is taken: PostgreSQL 15 accepts any name here.
    pub(super) fn column_not_null(&mut self, id: ColumnId, name: Option<String>, no_inherit: bool) -> Result<(), SqlError> {
        let name = name.filter(|name| !self.def.columns.iter().any(|column| column.not_null.name.as_ref() == Some(name)));
        let column = self.column_mut(id)?;
        column.nullable = false;
        column.not_null.name = column.not_null.name.take().or(name);
        column.not_null.no_inherit |= no_inherit;
        Ok(())
    }

    /// Applies the table constraint `NOT NULL column` of a new table.
    pub(super) fn table_not_null(&mut self, name: Option<String>, clause: NotNullClause<'_>) -> Result<(), SqlError> {
        let column = &self.def.columns[self.place_of(clause.column)?];
        if column.refuses_null() && column.not_null.no_inherit != clause.no_inherit {
            let message = format!("conflicting NO INHERIT declaration for not-null constraint on column \"{}\"", column.name);
            return Err(SqlError::syntax(message));
        }
        match (&column.not_null.name, &name) {
            (Some(first), Some(second)) if first != second => {
                return Err(SqlError::syntax(format!("conflicting not-null constraint names \"{first}\" and \"{second}\"")));
            }
            (None, Some(name)) => self.check_name_free(name)?,
            _ => {}
        }
        let id = column.id;
        self.column_not_null(id, name, clause.no_inherit)
    }

    fn place_of(&self, column: &str) -> Result<usize, SqlError> {
        let missing = || format!("column \"{column}\" of relation \"{}\" does not exist", self.def.name);
        self.def.column_index(column).ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, missing()))
    }

    /// Fails with 42710 if a constraint of the table was given this name.
    fn check_name_free(&self, name: &str) -> Result<(), SqlError> {
        let is_taken = self.def.constraints.iter().any(|other| other.name == name)
            || self.def.columns.iter().any(|other| other.not_null.name.as_deref() == Some(name));
        if is_taken { Err(constraint_exists(name, &self.def.name)) } else { Ok(()) }
    }

    /// Checks that no NOT NULL is NO INHERIT where the table's children must have it.
    pub(super) fn check_uninherited_not_nulls(&self) -> Result<(), SqlError> {
        for column in self.def.columns.iter().filter(|column| column.not_null.no_inherit) {
            let name = &column.name;
            if self.def.is_partitioned() {
                let message = "not-null constraints on partitioned tables cannot be NO INHERIT";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            let is_key = self.def.primary_key().is_some_and(|key| key.contains(&column.id));
            if is_key || matches!(column.generated, Some(Generated::Identity { .. })) {
                return Err(SqlError::syntax(format!("conflicting NO INHERIT declarations for not-null constraints on column \"{name}\"")));
            }
            let is_above = |above: &ColumnDef| above.name == *name && above.passes_on_not_null();
            if self.resolver.catalog.parents(&self.def).any(|parent| parent.columns.iter().any(is_above)) {
                let message = format!("cannot define not-null constraint with NO INHERIT on column \"{name}\"");
                return Err(
                    SqlError::new(sqlstate::DATATYPE_MISMATCH, message).with_detail("The column has an inherited not-null constraint.")
                );
            }
        }
        Ok(())
    }
}

impl Alteration<'_> {
    /// Runs ADD [CONSTRAINT name] NOT NULL. It changes nothing if the column has such a constraint already.
    pub(super) fn add_not_null(&mut self, name: Option<String>, clause: NotNullClause<'_>, not_valid: bool) -> Result<(), SqlError> {
        let (place, table) = (self.builder.place_of(clause.column)?, self.def());
        let (column, id) = (&table.columns[place], table.columns[place].id);
        let Some(had) = not_nulls::of_table(self.builder.resolver.catalog, table).into_iter().find(|had| had.place == place) else {
            name.iter().try_for_each(|name| self.builder.check_name_free(name))?;
            self.builder.column_mut(id)?.not_null = NotNullOptions { name, no_inherit: clause.no_inherit, not_valid };
            return if not_valid { Ok(()) } else { self.forbid_null(id) };
        };
        let wrong = |message: String| SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
        if column.not_null.no_inherit != clause.no_inherit {
            return Err(wrong(no_inherit_is_fixed(&had, table)));
        }
        if column.not_null.not_valid && !not_valid {
            return Err(wrong(format!("incompatible NOT VALID constraint \"{}\" on relation \"{}\"", had.name, table.name))
                .with_hint("You might need to validate it using ALTER TABLE ... VALIDATE CONSTRAINT."));
        }
        let Some(name) = name.filter(|name| *name != had.name) else { return Ok(()) };
        Err(wrong(format!("cannot create not-null constraint \"{name}\" on column \"{}\" of table \"{}\"", column.name, table.name))
            .with_detail(format!("A not-null constraint named \"{}\" already exists for this column.", had.name)))
    }

    /// Runs RENAME CONSTRAINT if `from` names a NOT NULL constraint, and returns whether it does.
    pub(super) fn rename_not_null(&mut self, from: &Ident, to: &Ident) -> Result<bool, SqlError> {
        let (catalog, to) = (self.builder.resolver.catalog, fold(to));
        let Some(found) = not_nulls::named(catalog, self.def(), &fold(from)) else { return Ok(false) };
        self.builder.check_name_free(&to)?;
        self.builder.def.columns[found.place].not_null.name = Some(to);
        Ok(true)
    }
}

fn no_inherit_is_fixed(constraint: &NotNull, table: &TableDef) -> String {
    format!("cannot change NO INHERIT status of NOT NULL constraint \"{}\" on relation \"{}\"", constraint.name, table.name)
}

/// Turns DROP CONSTRAINT and VALIDATE CONSTRAINT of a NOT NULL constraint into the actions on its column that mean the same, and fails with
/// 42P16 for a change of an inherited one. Other actions are returned as they are.
pub(super) fn as_column_action(
    cx: &StatementContext,
    operation: AlterTableOperation,
    table: &TableDef,
    catalog: &Catalog,
) -> Result<AlterTableOperation, SqlError> {
    let named = |name: &Ident| not_nulls::named(catalog, table, &fold(name));
    let on_column = |found: NotNull, op: AlterColumnOperation| AlterTableOperation::AlterColumn {
        column_name: Ident::with_quote('"', &table.columns[found.place].name),
        op,
    };
    let inherited = |message: String| Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    let translated = match &operation {
        AlterTableOperation::DropConstraint { name, if_exists, .. } => {
            // Scripts for PostgreSQL 15 give such names to passing CHECKs, and do not mean the column's NOT NULL when they clean up.
            let takes_generated = !*if_exists || cx.cell.settings().lock().postgres_version() != PostgresVersion::V15;
            // A rename or a comment stores a generated name, so only its form tells it from a given one.
            let is_given = |found: &NotNull| found.parents == 0 && !found.name.trim_end_matches(char::is_numeric).ends_with("_not_null");
            match named(name).filter(|found| takes_generated || is_given(found)) {
                Some(found) if found.parents > 0 => {
                    return inherited(format!("cannot drop inherited constraint \"{}\" of relation \"{}\"", found.name, table.name));
                }
                found => found.map(|found| on_column(found, AlterColumnOperation::DropNotNull)),
            }
        }
        AlterTableOperation::ValidateConstraint { name } => named(name).map(|found| on_column(found, AlterColumnOperation::SetNotNull)),
        AlterTableOperation::RenameConstraint { old_name, .. } if named(old_name).is_some_and(|found| found.parents > 0) => {
            return inherited(format!("cannot rename inherited constraint \"{}\"", fold(old_name)));
        }
        _ => None,
    };
    Ok(translated.unwrap_or(operation))
}

/// Checks that a future child's column has the NOT NULL constraint that it would inherit.
pub(super) fn check_inherits_not_null(own: &ColumnDef, inherited: &ColumnDef, child: &TableDef) -> Result<(), SqlError> {
    let (name, table) = (&own.name, &child.name);
    let conflict = match inherited.passes_on_not_null() {
        true if !own.refuses_null() => {
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("column \"{name}\" in child table must be marked NOT NULL")));
        }
        true if own.not_null.no_inherit => "non-inherited",
        true if own.nullable && !inherited.nullable => "NOT VALID",
        _ => return Ok(()),
    };
    let message = format!("the NOT NULL of column \"{name}\" conflicts with {conflict} constraint on child table \"{table}\"");
    Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message))
}

/// Stores the generated name of a NOT NULL constraint, so that a comment can refer to it. Does nothing for any other constraint's name.
pub(crate) fn store_name(table: TableId, name: &str, transaction: &mut Transaction) -> Result<(), SqlError> {
    let Some(table) = transaction.catalog().tables.get(&table).cloned() else { return Ok(()) };
    let Some(found) = not_nulls::named(transaction.catalog(), &table, name) else { return Ok(()) };
    let mut def = table.as_ref().clone();
    def.columns[found.place].not_null.name = Some(found.name);
    if def == *table { Ok(()) } else { record_table_version("COMMENT", def, transaction) }
}

/// Stores the generated names of a table's own NOT NULL constraints before the table or a column is renamed, so that they stay as they are.
pub(super) async fn store_names(cx: &mut StatementContext, alteration: &mut Alteration<'_>) -> Result<(), SqlError> {
    let mut generated = not_nulls::of_table(alteration.builder.resolver.catalog, alteration.def());
    generated.retain(|own| own.parents == 0 && alteration.def().columns[own.place].not_null.name.is_none());
    if !generated.is_empty() && log_keeps_names(cx).await? {
        for own in generated {
            alteration.builder.def.columns[own.place].not_null.name = Some(own.name);
        }
    }
    Ok(())
}

/// Stores the generated names of a table's NOT NULL constraints before it is attached as a partition, so that it does not show its
/// parent's.
pub(super) async fn store_names_of_partition(
    cx: &mut StatementContext,
    table: TableId,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(table) = transaction.catalog().tables.get(&table).cloned() else { return Ok(()) };
    let mut def = table.as_ref().clone();
    for own in not_nulls::of_table(transaction.catalog(), &table) {
        def.columns[own.place].not_null.name.get_or_insert(own.name);
    }
    if def != *table && log_keeps_names(cx).await? { record_table_version("ALTER TABLE", def, transaction) } else { Ok(()) }
}

/// Whether all storage nodes are new enough to store the names of NOT NULL constraints.
async fn log_keeps_names(cx: &mut StatementContext) -> Result<bool, SqlError> {
    Ok(Box::pin(cx.engine.client.leader_status()).await.map_err(client_error)?.level >= NAMES_LEVEL)
}

/// Drops the names of NOT NULL constraints, with a notice, while the log's level cannot store them.
pub(crate) async fn fit_not_null_names_to_level(cx: &mut StatementContext, columns: &mut [ColumnDef]) -> Result<(), SqlError> {
    if columns.iter().all(|column| column.not_null.name.is_none()) || log_keeps_names(cx).await? {
        return Ok(());
    }
    for name in columns.iter_mut().filter_map(|column| column.not_null.name.take()) {
        let message = format!("the name \"{name}\" of a NOT NULL constraint is not kept before level {NAMES_LEVEL} of the log");
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, message);
    }
    Ok(())
}
