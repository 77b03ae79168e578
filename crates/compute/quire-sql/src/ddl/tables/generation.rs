//! Generated columns: SET EXPRESSION, and PostgreSQL's restrictions on virtual columns.
//!
//! Quire stores the values of a virtual column as it does those of a stored one. The restrictions hold all the same, so that a schema that
//! loads here also loads into PostgreSQL.

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_types::{ColumnDef, ColumnId, ConstraintDef, ConstraintKind, Generated, ReferentialAction, TableDef};
use sqlparser::ast::{self, ColumnOption, CreateTable, Expr, GeneratedExpressionMode, Ident};

use crate::SqlError;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::expressions::columns_in_texts;
use crate::ddl::tables::table_builder::TableBuilder;
use crate::dml::generated_columns::stored_expression;

/// The clauses of a declared column that say where its values come from.
#[derive(Default)]
struct ValueClauses {
    has_default: bool,
    has_identity: bool,
    /// Whether each generation expression is virtual.
    expressions: Vec<bool>,
}

impl ValueClauses {
    fn of(column: &ast::ColumnDef) -> ValueClauses {
        let mut clauses = ValueClauses::default();
        for said in &column.options {
            match &said.option {
                ColumnOption::Default(_) => clauses.has_default = true,
                ColumnOption::Generated { generation_expr: None, .. } => clauses.has_identity = true,
                ColumnOption::Generated { generation_expr_mode: mode, .. } => {
                    clauses.expressions.push(*mode != Some(GeneratedExpressionMode::Stored));
                }
                _ => {}
            }
        }
        clauses
    }
}

impl TableBuilder<'_> {
    /// Fails with 42601 if a virtual column has a second clause that gives it values.
    pub(super) fn check_value_clauses(&self, column: &ast::ColumnDef) -> Result<(), SqlError> {
        let clauses = ValueClauses::of(column);
        let what = match clauses.expressions.contains(&true) {
            true if clauses.expressions.len() > 1 => "multiple generation clauses",
            true if clauses.has_identity => "both identity and generation expression",
            true if clauses.has_default => "both default and generation expression",
            _ => return Ok(()),
        };
        Err(SqlError::syntax(format!("{what} specified for column \"{}\" of table \"{}\"", fold(&column.name), self.def.name)))
    }

    /// Fails with 42611 if a declared column does not fit the inherited column `id`, and one of the two is virtual.
    pub(super) fn check_merged_generation(&self, id: ColumnId, column: &ast::ColumnDef) -> Result<(), SqlError> {
        let Some(inherited) = self.def.column(id) else { return Ok(()) };
        let (clauses, name) = (ValueClauses::of(column), &inherited.name);
        let wrong = |message: String| SqlError::new(sqlstate::INVALID_COLUMN_DEFINITION, message);
        if inherited.is_virtual && clauses.has_identity && self.resolver.catalog.parents(&self.def).any(|parent| parent.is_partitioned()) {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "identity columns are not supported on partitions"));
        }
        if inherited.is_virtual && (clauses.has_default || clauses.has_identity) {
            let what = if clauses.has_default { "default" } else { "identity" };
            return Err(wrong(format!("column \"{name}\" inherits from generated column but specifies {what}")));
        }
        if !clauses.expressions.contains(&!inherited.is_virtual) {
            return Ok(());
        }
        Err(match stored_expression(inherited) {
            Some(_) => different_kind(sqlstate::INVALID_COLUMN_DEFINITION, inherited),
            None => wrong(format!("child column \"{name}\" specifies generation expression"))
                .with_hint("A child table column cannot be generated unless its parent column is."),
        })
    }

    /// Fails with 42611 if the parents of a new table have different expressions for a virtual column, and the table declares none.
    pub(super) fn check_inherited_expressions(&self, create: &CreateTable) -> Result<(), SqlError> {
        for own in self.def.columns.iter().filter(|own| own.is_virtual) {
            let differs = |other: &ColumnDef| other.name == own.name && other.generated != own.generated;
            let overrides = |said: &ast::ColumnDef| fold(&said.name) == own.name && !ValueClauses::of(said).expressions.is_empty();
            let has_conflict = self.resolver.catalog.parents(&self.def).any(|parent| parent.columns.iter().any(differs));
            if has_conflict && !create.columns.iter().any(overrides) {
                let message = format!("column \"{}\" inherits conflicting generation expressions", own.name);
                return Err(SqlError::new(sqlstate::INVALID_COLUMN_DEFINITION, message)
                    .with_hint("To resolve the conflict, specify a generation expression explicitly."));
            }
        }
        Ok(())
    }

    /// Fails with 0A000 if a key, a foreign key or an index of the table uses a virtual column.
    pub(super) fn check_virtual_columns_unindexed(&self) -> Result<(), SqlError> {
        if !self.def.columns.iter().any(|column| column.is_virtual) {
            return Ok(());
        }
        for constraint in &self.def.constraints {
            let (what, mut columns) = match &constraint.kind {
                ConstraintKind::Check(_) => continue,
                ConstraintKind::PrimaryKey(columns) => ("primary keys", columns.clone()),
                ConstraintKind::Unique(columns) => ("unique constraints", columns.clone()),
                ConstraintKind::ForeignKey { columns, .. } => ("foreign key constraints", columns.clone()),
                ConstraintKind::Index { columns, .. } if constraint.is_constraint() => ("unique constraints", columns.clone()),
                ConstraintKind::Index { columns, .. } => ("indexes", columns.clone()),
            };
            columns.extend(constraint.kind.index_form().into_iter().flat_map(|form| form.columns()));
            columns.extend(columns_in_texts(&self.cell, &self.def, &constraint.kind)?);
            if self.def.columns.iter().any(|column| column.is_virtual && columns.contains(&column.id)) {
                check_actions(constraint)?;
                let message = format!("{what} on virtual generated columns are not supported");
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
        }
        Ok(())
    }
}

/// Fails with 42601 if a foreign key over a generated column has an action that would assign to that column.
fn check_actions(constraint: &ConstraintDef) -> Result<(), SqlError> {
    use ReferentialAction::{Cascade, SetDefault, SetNull};
    let event = match constraint.kind {
        ConstraintKind::ForeignKey { on_update: Cascade | SetNull | SetDefault, .. } => "UPDATE",
        ConstraintKind::ForeignKey { on_delete: SetNull | SetDefault, .. } => "DELETE",
        _ => return Ok(()),
    };
    Err(SqlError::syntax(format!("invalid ON {event} action for foreign key constraint containing generated column")))
}

impl Alteration<'_> {
    /// Runs SET EXPRESSION on the definition, and schedules the computation of the column in all rows.
    pub(super) fn set_expression(&mut self, column: &Ident, expression: &Expr) -> Result<(), SqlError> {
        let (found, table) = (self.column(column)?.clone(), self.def());
        if stored_expression(&found).is_none() {
            let message = format!("column \"{}\" of relation \"{}\" is not a generated column", found.name, table.name);
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        if found.is_virtual && table.constraints.iter().any(|constraint| matches!(constraint.kind, ConstraintKind::Check(_))) {
            return Err(not_for_virtual("SET EXPRESSION", " in tables with check constraints", &found, table));
        }
        self.compute_again(found.id, expression.clone());
        Ok(())
    }

    /// Fails with 0A000 if DROP EXPRESSION names a virtual column.
    pub(super) fn check_not_virtual(&self, column: &Ident) -> Result<(), SqlError> {
        let found = self.column(column)?;
        if found.is_virtual { Err(not_for_virtual("DROP EXPRESSION", "", found, self.def())) } else { Ok(()) }
    }
}

fn not_for_virtual(action: &str, place: &str, column: &ColumnDef, table: &TableDef) -> SqlError {
    let message = format!("ALTER TABLE / {action} is not supported for virtual generated columns{place}");
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
        .with_detail(format!("Column \"{}\" of relation \"{}\" is a virtual generated column.", column.name, table.name))
}

/// Fails with 42804 if only one of a future child's column and its parent's is virtual, or with 55000 if the child's is the identity column
/// of a partition.
pub(super) fn check_same_generation(own: &ColumnDef, inherited: &ColumnDef, child: &TableDef, as_partition: bool) -> Result<(), SqlError> {
    if as_partition && inherited.is_virtual && matches!(own.generated, Some(Generated::Identity { .. })) {
        let message = format!("table \"{}\" being attached contains an identity column \"{}\"", child.name, own.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("The new partition may not contain an identity column."));
    }
    let must = match (stored_expression(inherited), stored_expression(own)) {
        _ if own.is_virtual == inherited.is_virtual => return Ok(()),
        (Some(_), Some(_)) => return Err(different_kind(sqlstate::DATATYPE_MISMATCH, inherited)),
        (Some(_), None) => "must",
        (None, _) => "must not",
    };
    Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("column \"{}\" in child table {must} be a generated column", own.name)))
}

fn different_kind(code: &'static str, inherited: &ColumnDef) -> SqlError {
    let (parent, child) = if inherited.is_virtual { ("VIRTUAL", "STORED") } else { ("STORED", "VIRTUAL") };
    SqlError::new(code, format!("column \"{}\" inherits from generated column of different kind", inherited.name))
        .with_detail(format!("Parent column is {parent}, child column is {child}."))
}
