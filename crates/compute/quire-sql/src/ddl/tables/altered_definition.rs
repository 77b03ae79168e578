//! Applies the actions of an ALTER TABLE to a copy of the definition. The checks and conversions that the rows need are collected along the
//! way and run at the end (`apply_alteration.rs`).

use std::sync::Arc;

use quire_binder::stored::Site;
use quire_binder::tree::CastContext;
use quire_binder::{Binder, Environment, Options, Type};
use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, relation_exists};
use quire_syntax::marks::collation_and_using;
use quire_types::{
    ColumnDef, ColumnId, ConstraintDef, ConstraintKind, Deferrable, Generated, NotNullOptions, SqlType, TableDef, sequences_of,
};
use sqlparser::ast::{self, DataType, Expr, Ident};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::ddl::tables::column_types::ColumnType;
use crate::ddl::tables::expressions::{as_written, columns_in_texts, rebind_constraint, stored_texts_mut, with_column_renamed};
use crate::ddl::tables::table_builder::{TableBuilder, constraint_exists};
use crate::ddl::types::type_checks::check_column_type;
use crate::lower::definitions::columns_read;
use crate::lower::environment::SessionEnvironment;
use crate::names::resolver::Resolver;
use crate::pg_catalog::objects::not_nulls;
use crate::transaction::scope::ScopeCell;

/// A table definition that is being altered, with the checks and conversions that its rows will need.
pub(crate) struct Alteration<'a> {
    pub(crate) old: Arc<TableDef>,
    pub(crate) builder: TableBuilder<'a>,
    /// The ordinal that each constraint had before the ALTER TABLE; `None` for a new constraint.
    pub(crate) origins: Vec<Option<u32>>,
    /// The columns whose existing values ALTER TABLE must check to contain no NULL.
    pub(crate) not_null: Vec<ColumnId>,
    /// The columns whose type ALTER TABLE changes. Each is converted by a USING expression over the old columns, or else by an assignment
    /// cast.
    pub(crate) conversions: Vec<(ColumnId, Option<Expr>)>,
    /// Whether the changes of column types preserve equality across all tables, so that foreign keys need no new check.
    pub(crate) keeps_equal: bool,
    /// The columns that the ALTER TABLE has added.
    pub(crate) added: Vec<ColumnId>,
    /// Whether the table's rows have to be rewritten.
    pub(crate) rewrite: bool,
    /// Whether the rewrite is that of CLUSTER, which sorts the rows and changes none.
    pub(crate) is_reordered: bool,
}

impl<'a> Alteration<'a> {
    pub(crate) fn new(old: Arc<TableDef>, resolver: &'a Resolver<'a>, cell: &Arc<ScopeCell>) -> Alteration<'a> {
        Alteration {
            origins: (0..old.constraints.len() as u32).map(Some).collect(),
            builder: TableBuilder::of(old.as_ref().clone(), resolver, cell),
            old,
            not_null: vec![],
            conversions: vec![],
            keeps_equal: false,
            added: vec![],
            rewrite: false,
            is_reordered: false,
        }
    }

    pub(crate) fn def(&self) -> &TableDef {
        &self.builder.def
    }

    fn table(&self) -> &str {
        &self.builder.def.name
    }

    /// Looks up a column of the altered definition by name. Fails with 42703 if there is none.
    pub(crate) fn column(&self, ident: &Ident) -> Result<&ColumnDef, SqlError> {
        let name = fold(ident);
        let missing =
            || SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" of relation \"{}\" does not exist", self.table()));
        self.def().columns.iter().find(|c| c.name == name).ok_or_else(missing)
    }

    /// Records that the constraints added to the table's definition since the last call are new, and did not exist before the ALTER TABLE.
    pub(crate) fn note_constraints(&mut self) {
        self.origins.resize(self.builder.def.constraints.len(), None);
    }

    pub(crate) fn rename_column(&mut self, from: &Ident, to: &Ident) -> Result<(), SqlError> {
        let (old, new) = (fold(from), fold(to));
        let Some(position) = self.def().column_index(&old) else {
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{old}\" does not exist")));
        };
        if self.def().column_index(&new).is_some() {
            return Err(column_exists(&new, self.table()));
        }
        let before = self.def().clone();
        for (site, sql) in stored_texts_mut(&mut self.builder.def, &before, self.builder.resolver.catalog)
            .into_iter()
            .filter(|(site, _)| !matches!(site, Site::Default(..)))
        {
            *sql = with_column_renamed(&self.builder.cell, site, sql, position, &new)?;
        }
        self.builder.def.columns[position].name = new;
        Ok(())
    }

    pub(crate) fn rename_constraint(&mut self, from: &Ident, to: &Ident) -> Result<(), SqlError> {
        if self.rename_not_null(from, to)? {
            return Ok(());
        }
        let (old, new) = (fold(from), fold(to));
        let table = self.table().to_string();
        let def = &mut self.builder.def;
        let Some(position) = def.constraints.iter().position(|c| c.is_constraint() && c.name == old) else {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("constraint \"{old}\" for table \"{table}\" does not exist")));
        };
        let has_index = |constraint: &ConstraintDef| constraint.kind.index_columns().is_some();
        if let Some(other) = def.constraints.iter().find(|c| c.name == new) {
            let both = has_index(other) && has_index(&def.constraints[position]);
            return Err(if both { relation_exists(&new) } else { constraint_exists(&new, &table) });
        }
        def.constraints[position].name = new;
        Ok(())
    }

    /// Runs VALIDATE CONSTRAINT: marks a NOT VALID constraint to be checked against the rows like a new one.
    pub(crate) fn validate_constraint(&mut self, name: &Ident) -> Result<(), SqlError> {
        let (name, table) = (fold(name), self.table().to_string());
        let Some(position) = self.def().constraints.iter().position(|c| c.is_constraint() && c.name == name) else {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("constraint \"{name}\" of relation \"{table}\" does not exist")));
        };
        let constraint = &mut self.builder.def.constraints[position];
        if !matches!(constraint.kind, ConstraintKind::Check(_) | ConstraintKind::ForeignKey { .. }) {
            let message = format!("constraint \"{name}\" of relation \"{table}\" is not a foreign key or check constraint");
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        }
        if constraint.not_enforced {
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "cannot validate NOT ENFORCED constraint"));
        }
        if std::mem::take(&mut constraint.not_valid) {
            self.origins[position] = None;
        }
        Ok(())
    }

    /// Runs ALTER CONSTRAINT. A foreign key that becomes ENFORCED is checked against the rows like a new one.
    pub(super) fn alter_constraint(
        &mut self,
        name: &Ident,
        deferrable: Option<Deferrable>,
        enforced: Option<bool>,
    ) -> Result<(), SqlError> {
        let name = fold(name);
        let what = format!("constraint \"{name}\" of relation \"{}\"", self.table());
        let position = self.def().constraints.iter().position(|c| c.is_constraint() && c.name == name);
        if position.is_none() && not_nulls::named(self.builder.resolver.catalog, self.def(), &name).is_none() {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{what} does not exist")));
        }
        let Some(position) = position.filter(|at| matches!(self.def().constraints[*at].kind, ConstraintKind::ForeignKey { .. })) else {
            let message = match deferrable {
                Some(_) => format!("{what} is not a foreign key constraint"),
                None => format!("cannot alter enforceability of {what}"),
            };
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        };
        self.note_constraints();
        let key = &mut self.builder.def.constraints[position];
        key.deferrable = deferrable.unwrap_or(key.deferrable);
        if enforced == Some(key.not_enforced) {
            key.not_enforced = !key.not_enforced;
            key.not_valid = key.not_enforced;
            self.origins[position] = None;
        }
        Ok(())
    }

    /// Gives a generated column an expression, and schedules the computation of its values in all rows.
    pub(super) fn compute_again(&mut self, id: ColumnId, expression: Expr) {
        self.builder.generated.push((id, expression));
        self.conversions.retain(|(column, _)| *column != id);
        self.conversions.push((id, None));
        self.rewrite = true;
    }

    /// Runs ADD COLUMN on the definition, and returns the new column's id.
    pub(crate) fn add_column(&mut self, column: &ast::ColumnDef) -> Result<ColumnId, SqlError> {
        let name = fold(&column.name);
        if self.def().column_index(&name).is_some() {
            return Err(column_exists(&name, self.table()));
        }
        let id = self.builder.column(column)?;
        self.note_constraints();
        self.added.push(id);
        Ok(id)
    }

    /// Removes a column from the definition, with the constraints and indexes that use it.
    pub(crate) fn drop_column(&mut self, id: ColumnId) -> Result<(), SqlError> {
        let def = &self.builder.def;
        let Some(position) = def.columns.iter().position(|c| c.id == id) else { return Ok(()) };
        if def.columns.len() == 1 {
            return Err(SqlError::unsupported("a table without columns"));
        }
        let name = def.columns[position].name.clone();
        if let Some(user) = self.generated_from(id)? {
            let (table, user) = (def.name.clone(), user.name.clone());
            return Err(SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop column {name} of table {table} because other objects depend on it"),
            )
            .with_detail(format!("column {user} of table {table} depends on column {name} of table {table}"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        let concerned = |kind: &ConstraintKind| match kind {
            ConstraintKind::Index { form: Some(form), .. } => form.columns().any(|column| column == id),
            ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) | ConstraintKind::Index { columns, form: None, .. } => {
                columns.contains(&id)
            }
            ConstraintKind::ForeignKey { columns, references, referenced, .. } => {
                columns.contains(&id) || *references == def.id && referenced.contains(&id)
            }
            ConstraintKind::Check(_) => false,
        };
        let concerned =
            |one: &ConstraintDef| Ok(concerned(&one.kind) || columns_in_texts(&self.builder.cell, def, &one.kind)?.contains(&id));
        let concerned: Vec<bool> = def.constraints.iter().map(concerned).collect::<Result<_, SqlError>>()?;
        self.builder.def.columns.remove(position);
        self.conversions.retain(|(column, _)| *column != id);
        self.drop_constraints(&concerned);
        Ok(())
    }

    /// Returns a generated column that reads the column `id`, if there is one.
    pub(crate) fn generated_from(&self, id: ColumnId) -> Result<Option<&ColumnDef>, SqlError> {
        for column in &self.def().columns {
            if let Some(Generated::Stored(sql)) = &column.generated
                && columns_read(&self.builder.cell, &self.old, sql)?.contains(&id)
            {
                return Ok(Some(column));
            }
        }
        Ok(None)
    }

    /// Removes the constraints at the positions where `marked` is true.
    pub(crate) fn drop_constraints(&mut self, marked: &[bool]) {
        let mut marks = marked.iter();
        self.builder.def.constraints.retain(|_| !marks.next().copied().unwrap_or(false));
        let mut marks = marked.iter();
        self.origins.retain(|_| !marks.next().copied().unwrap_or(false));
    }

    pub(crate) fn set_default(&mut self, column: &Ident, value: Option<&Expr>) -> Result<(), SqlError> {
        let found = self.column(column)?.clone();
        if let Some(generated) = &found.generated {
            let what = match generated {
                Generated::Identity { .. } => "is an identity column",
                Generated::Stored(_) => "is a generated column",
            };
            return Err(SqlError::syntax(format!("column \"{}\" of relation \"{}\" {what}", found.name, self.table())));
        }
        self.builder.set_default(found.id, value)
    }

    pub(crate) fn set_not_null(&mut self, column: &Ident) -> Result<(), SqlError> {
        let column = self.column(column)?.clone();
        if column.nullable {
            self.forbid_null(column.id)?;
        }
        Ok(())
    }

    /// Makes a column NOT NULL, and schedules the check of the existing rows.
    pub(crate) fn forbid_null(&mut self, id: ColumnId) -> Result<(), SqlError> {
        let column = self.builder.column_mut(id)?;
        column.nullable = false;
        column.not_null.not_valid = false;
        if !self.not_null.contains(&id) {
            self.not_null.push(id);
        }
        Ok(())
    }

    pub(crate) fn drop_not_null(&mut self, column: &Ident) -> Result<(), SqlError> {
        let column = self.column(column)?.clone();
        if self.def().primary_key().is_some_and(|key| key.contains(&column.id)) {
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, format!("column \"{}\" is in a primary key", column.name)));
        }
        if matches!(column.generated, Some(Generated::Identity { .. })) {
            let message = format!("column \"{}\" of relation \"{}\" is an identity column", column.name, self.table());
            return Err(SqlError::syntax(message));
        }
        self.release_from_identity(&column)?;
        let column = self.builder.column_mut(column.id)?;
        column.nullable = true;
        column.had_nulls = false;
        column.not_null = NotNullOptions::default();
        self.not_null.retain(|id| *id != column.id);
        Ok(())
    }

    /// Takes the mark of the replica identity from an index whose column is about to allow NULL. PostgreSQL refuses instead, which Quire
    /// does only for a published table, because released versions accepted the statement.
    fn release_from_identity(&mut self, column: &ColumnDef) -> Result<(), SqlError> {
        let has_it = |index: &&mut ConstraintDef| {
            index.is_replica_identity && index.kind.index_columns().is_some_and(|columns| columns.contains(&column.id))
        };
        let Some(index) = self.builder.def.constraints.iter_mut().find(has_it) else { return Ok(()) };
        if self.old.schema != TEMP_SCHEMA && self.builder.resolver.catalog.publications_of(&self.old).next().is_some() {
            let message = format!("column \"{}\" is in index used as replica identity", column.name);
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        index.is_replica_identity = false;
        self.builder.notices.push(format!("index \"{}\" is no longer the replica identity of table \"{}\"", index.name, self.old.name));
        Ok(())
    }

    pub(crate) fn set_type(&mut self, column: &Ident, data_type: &DataType, using: Option<Expr>) -> Result<(), SqlError> {
        let declared = ColumnType::named(data_type, self.builder.resolver, &self.builder.cell)?;
        let ColumnType { ty, digits, .. } = declared;
        let column = self.column(column)?.clone();
        check_column_type(&column.name, ty)?;
        if let Some(other) = self.generated_from(column.id)? {
            let detail = format!("Column \"{}\" is used by generated column \"{}\".", column.name, other.name);
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot alter type of a column used by a generated column")
                .with_detail(detail));
        }
        let mut new = column.clone();
        declared.give_to(&mut new);
        let ((collation, using), resolver) = (collation_and_using(using), self.builder.resolver);
        if using.is_some() && self.old.is_foreign() {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", self.old.name))
                .with_hint("A foreign table converts the values of its files when it reads them. Leave out USING."));
        }
        if let Some(name) = collation {
            new.collation = resolver.collation(&name, ty)?;
        }
        // Keys and CHECKs may not hold under another collation.
        let has_other_rules = resolver.catalog.linguistic(new.collation.as_ref()) != resolver.catalog.linguistic(column.collation.as_ref())
            || resolver.catalog.builtin_casing(new.collation.as_ref()) != resolver.catalog.builtin_casing(column.collation.as_ref());
        let domain = new.domain;
        if let Some(Generated::Stored(sql)) = &column.generated {
            if using.is_some() {
                return Err(SqlError::new(
                    sqlstate::INVALID_COLUMN_DEFINITION,
                    "cannot specify USING when altering type of generated column",
                )
                .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
            }
            let site = Site::Generated(&self.old, &column.name, Type::of_column(&column, resolver.catalog));
            let expression = as_written(&self.builder.cell, site, sql)?;
            self.compute_again(column.id, expression);
        }
        // A foreign table has no values to cast.
        let needs_no_cast = using.is_some() || self.old.is_foreign();
        new.default = converted_default(&self.builder.cell, &column, Type::of_column(&new, self.builder.resolver.catalog), needs_no_cast)?;
        *self.builder.column_mut(column.id)? = new;
        let has_fewer_digits = digits.is_some_and(|digits| {
            column.digits.is_none_or(|had| digits < had || ty.element().unwrap_or(ty) == SqlType::Interval && digits != had)
        });
        if using.is_some()
            || !holds_all(column.ty, ty)
            || has_fewer_digits
            || has_other_rules
            || domain.is_some() && domain != column.domain
        {
            self.conversions.retain(|(id, _)| *id != column.id);
            self.conversions.push((column.id, using));
            self.rewrite = true;
        }
        Ok(())
    }

    /// Rebinds the CHECKs and indexes that read a column whose type has changed.
    pub(super) fn rebind_constraints(&mut self) -> Result<(), SqlError> {
        let is_retyped = |column: &&ColumnDef| {
            self.old.column(column.id).is_some_and(|old| {
                !Type::of_column(old, self.builder.resolver.catalog).is(Type::of_column(column, self.builder.resolver.catalog))
                    || old.ty != column.ty
                    || old.collation != column.collation
            })
        };
        let retyped: Vec<ColumnId> = self.def().columns.iter().filter(is_retyped).map(|column| column.id).collect();
        for at in (0..self.origins.len()).filter(|at| !retyped.is_empty() && self.origins[*at].is_some()) {
            let (cell, def) = (&self.builder.cell, &mut self.builder.def);
            if columns_in_texts(cell, &self.old, &def.constraints[at].kind)?.iter().any(|id| retyped.contains(id)) {
                def.constraints[at].kind = rebind_constraint(cell, &def.constraints[at].kind, &self.old, def)?;
            }
        }
        Ok(())
    }
}

/// Returns the stored default of a column whose type changes. Fails with 42804 if no assignment cast converts the default or, without
/// USING, the column.
fn converted_default(cell: &ScopeCell, column: &ColumnDef, to: Type, has_using: bool) -> Result<Option<String>, SqlError> {
    let env = SessionEnvironment::new(cell);
    let binder = Binder::new(&env, Options::default(), vec![]);
    let (name, from) = (&column.name, Type::of_column(column, &env.catalog));
    let refused = |what: &str| {
        SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("{what} \"{name}\" cannot be cast automatically to type {}", binder.shown(to)))
    };
    if !has_using && !binder.can_coerce(from, to, CastContext::Assignment) {
        let using = format!("{}::{}", quire_error::quoted(name), to.full_name(env.catalog(), env.search_path()));
        return Err(refused("column").with_hint(format!("You might need to specify \"USING {using}\".")));
    }
    let Some(sql) = &column.default else { return Ok(None) };
    let default = Site::Default(name, from).read(&env, sql)?;
    if !binder.can_coerce(default.expr.without_implicit_casts().ty, to, CastContext::Assignment) {
        return Err(refused("default for column"));
    }
    default.stored(&env).map(Some)
}

/// Builds the error 42701 for a column name that the table already has.
pub(crate) fn column_exists(name: &str, table: &str) -> SqlError {
    SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" of relation \"{table}\" already exists"))
}

/// Whether a column takes its values from a sequence, so that its default must be computed for each row.
pub(crate) fn takes_from_sequence(column: &ColumnDef) -> bool {
    matches!(column.generated, Some(Generated::Identity { .. })) || column.default.as_deref().is_some_and(|d| !sequences_of(d).is_empty())
}

/// Whether every stored value of type `from` is also a valid stored value of type `to`.
fn holds_all(from: SqlType, to: SqlType) -> bool {
    use SqlType::{Array, Char, Text, Varchar};
    match (from, to) {
        (Array(from), Array(to)) => holds_all(from.ty(), to.ty()),
        _ if from == to => true,
        (Varchar(_) | Char(_) | Text, Text | Varchar(None)) => true,
        (Varchar(Some(old)) | Char(old), Varchar(Some(new))) => new >= old,
        (Char(old), Char(new)) => new >= old,
        _ => false,
    }
}
