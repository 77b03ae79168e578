//! A table's definition under construction: CREATE TABLE begins with an empty one, ALTER TABLE with the table's.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_binder::{Clause, Type};
use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, relation_exists, split};
use quire_syntax::marks::{self, key_and_included, referenced_and_set};
use quire_syntax::statements::sequence_options::{SequenceOptions, serial_type};
use quire_types::{
    CatalogChange, ColumnDef, ColumnId, CommentTarget, ConstraintDef, ConstraintKind, Deferrable, Generated, IndexForm, ReferentialAction,
    SchemaId, SequenceDef, SqlType, TableDef, TableId,
};
use sqlparser::ast::{
    self, ColumnOption, CreateTable, Expr, GeneratedAs, GeneratedExpressionMode, IndexColumn, NullsDistinctOption, TableConstraint,
};

use crate::SqlError;
use crate::base::oids::new_oid;
use crate::ddl::tables::column_types::ColumnType;
use crate::ddl::tables::expressions::{TableInScope, condition_text, default_text, generated_text};
use crate::ddl::tables::foreign_key_options::set_on_delete;
use crate::ddl::tables::partition_bounds::check_keys;
use crate::ddl::tables::plain_table::{COLUMNS_MAX, duplicate_column};
use crate::ddl::types::type_checks::{check_column_type, check_unique_keys};
use crate::lower::definitions::{columns_read, index_column_names};
use crate::names::resolver::Resolver;
use crate::names::sequence_defaults::sequence_default;
use crate::names::sequence_definitions;
use crate::names::user_types::domain_default;
use crate::postgres::generated_names::free_name;
use crate::transaction::scope::ScopeCell;

/// A new table's definition, and the sequences that its columns own.
pub(crate) struct NewTable {
    pub(crate) def: TableDef,
    pub(crate) sequences: Vec<SequenceDef>,
    /// The comments on columns and constraints that LIKE has copied from another table.
    pub(crate) comments: Vec<(CommentTarget, Arc<str>)>,
    /// The notices to send to the client about the new definition.
    pub(crate) notices: Vec<String>,
}

/// Builds a table's definition from a CREATE TABLE with columns and constraints. Not for CREATE TABLE AS.
pub(crate) fn create_table(
    create: &CreateTable,
    schema: SchemaId,
    name: String,
    resolver: &Resolver<'_>,
    cell: &Arc<ScopeCell>,
) -> Result<NewTable, SqlError> {
    let mut builder = TableBuilder::new(schema, name, resolver, cell);
    builder.below(create)?;
    for column in &create.columns {
        match marks::like_source(column) {
            Some((source, included)) => builder.like(source, &included)?,
            None => drop(builder.column(column)?),
        }
    }
    for constraint in &create.constraints {
        builder.constraint(constraint, false)?;
    }
    if let Some(key) = &create.partition_by {
        builder.partitioned_by(key)?;
    }
    builder.finish()
}

/// A builder of a table's definition, for CREATE TABLE and ALTER TABLE.
pub(crate) struct TableBuilder<'a> {
    pub(crate) resolver: &'a Resolver<'a>,
    pub(crate) def: TableDef,
    pub(crate) cell: Arc<ScopeCell>,
    /// The column defaults of a new table. They may name its sequences, so they are bound last.
    defaults: Vec<(ColumnId, Expr)>,
    /// New generated columns. They may read later columns, so they are bound last.
    pub(super) generated: Vec<(ColumnId, Expr)>,
    /// The new CHECK constraints of a table, each with its name and whether it is NOT VALID. They are bound after all columns are known.
    checks: Vec<(Option<String>, ast::CheckConstraint, bool)>,
    /// The new foreign keys. They may reference the table itself, so they are resolved last.
    foreign_keys: Vec<DeclaredKey>,
    /// Sequences that new columns own.
    sequences: Vec<SequenceDef>,
    /// The comments that LIKE has copied; see [`NewTable::comments`].
    pub(crate) comments: Vec<(CommentTarget, Arc<str>)>,
    /// The notices to send to the client about effects that the user may not expect.
    pub(crate) notices: Vec<String>,
}

/// A foreign key as it was declared.
struct DeclaredKey {
    name: Option<String>,
    columns: Vec<ColumnId>,
    declared: ast::ForeignKeyConstraint,
    not_valid: bool,
}

impl<'a> TableBuilder<'a> {
    fn new(schema: SchemaId, name: String, resolver: &'a Resolver<'a>, cell: &Arc<ScopeCell>) -> TableBuilder<'a> {
        let def = TableDef {
            id: TableId(new_oid()),
            schema,
            name,
            version: 1,
            columns: vec![],
            next_column_id: ColumnId(1),
            earlier: Default::default(),
            constraints: vec![],
            clustering: vec![],
            row_security: Default::default(),
            inheritance: Default::default(),
            replica_identity: Default::default(),
            foreign: None,
            arrow: Default::default(),
        };
        TableBuilder::of(def, resolver, cell)
    }

    /// Creates a builder that starts from an existing table's definition.
    pub(crate) fn of(def: TableDef, resolver: &'a Resolver<'a>, cell: &Arc<ScopeCell>) -> TableBuilder<'a> {
        TableBuilder {
            resolver,
            def,
            cell: cell.clone(),
            defaults: vec![],
            generated: vec![],
            checks: vec![],
            foreign_keys: vec![],
            sequences: vec![],
            comments: vec![],
            notices: vec![],
        }
    }

    /// Adds a column with only a name and a type, and returns its id.
    pub(crate) fn new_column(&mut self, name: String, ty: SqlType) -> Result<ColumnId, SqlError> {
        if self.def.column_index(&name).is_some() {
            return Err(duplicate_column(&name));
        }
        if self.def.columns.len() == COLUMNS_MAX {
            return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("tables can have at most {COLUMNS_MAX} columns")));
        }
        check_column_type(&name, ty)?;
        let id = self.def.next_column_id;
        self.def.next_column_id = ColumnId(id.0 + 1);
        self.def.columns.push(ColumnDef::new(id, name, ty));
        Ok(id)
    }

    pub(crate) fn column(&mut self, column: &ast::ColumnDef) -> Result<ColumnId, SqlError> {
        let name = fold(&column.name);
        if let Some(id) = self.merged(&name, column)? {
            self.check_merged_generation(id, column)?;
            return self.column_options(id, column).map(|()| id);
        }
        if self.def.column_index(&name).is_some() {
            return Err(duplicate_column(&name));
        }
        // PARTITION OF lists the parent's columns without their types.
        if column.data_type == ast::DataType::Unspecified {
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")));
        }
        let serial = serial_type(&column.data_type);
        let declared = match serial {
            Some(ty) => ColumnType::of(Type::of(ty), self.resolver.catalog, &self.cell)?,
            None => ColumnType::named(&column.data_type, self.resolver, &self.cell)?,
        };
        let ty = declared.ty;
        let id = self.new_column(name.clone(), ty)?;
        if declared.loses_domain {
            self.notices.push(format!("the items of column \"{name}\" are not checked by their domain"));
        }
        declared.give_to(self.column_mut(id)?);
        if serial.is_some() {
            let sequence = self.own_sequence(id, &name, ty, SequenceOptions::default())?;
            let column = self.column_mut(id)?;
            column.default = Some(sequence_default(sequence));
            column.nullable = false;
        }
        self.column_options(id, column)?;
        let column = self.column_mut(id)?;
        if column.default.is_none() && column.generated.is_none() {
            self.set_default(id, None)?;
        }
        Ok(id)
    }

    /// Sets a column's default. With `None`, the column gets its domain's default; an explicit NULL overrides that.
    pub(crate) fn set_default(&mut self, id: ColumnId, value: Option<&Expr>) -> Result<(), SqlError> {
        let column = self.column_mut(id)?.clone();
        let default = match value {
            Some(value) if !self.resolver.catalog.tables.contains_key(&self.def.id) => {
                self.defaults.push((id, value.clone()));
                Some(String::new())
            }
            Some(value) => default_text(&self.cell, &column.name, Type::of_column(&column, self.resolver.catalog), value)?,
            None if Type::element_domain(&column, self.resolver.catalog).is_some() => None,
            None => column.domain.and_then(|id| domain_default(&self.resolver.catalog.types, id)),
        };
        self.column_mut(id)?.default = default;
        Ok(())
    }

    fn column_options(&mut self, id: ColumnId, column: &ast::ColumnDef) -> Result<(), SqlError> {
        let name = fold(&column.name);
        self.check_value_clauses(column)?;
        for option in &column.options {
            let declared = option.name.as_ref().map(fold);
            match &option.option {
                ColumnOption::Null => {}
                ColumnOption::Collation(collation) => self.set_collation(id, collation)?,
                ColumnOption::NotNull if column.options.iter().any(|other| other.option == ColumnOption::Null) => {
                    let message = format!("conflicting NULL/NOT NULL declarations for column \"{name}\" of table \"{}\"", self.def.name);
                    return Err(SqlError::syntax(message));
                }
                ColumnOption::NotNull => self.column_not_null(id, declared, false)?,
                ColumnOption::Check(check) if marks::not_null(check).is_some() => self.column_not_null(id, declared, true)?,
                ColumnOption::Default(expr) => {
                    if self.column_mut(id)?.default.is_some() {
                        let message = format!("multiple default values specified for column \"{name}\" of table \"{}\"", self.def.name);
                        return Err(SqlError::syntax(message));
                    }
                    self.set_default(id, Some(expr))?;
                }
                ColumnOption::PrimaryKey(key) => {
                    self.primary_key(declared, vec![id], deferrable(key.characteristics.as_ref())?)?;
                }
                ColumnOption::Unique(key) => self.declared_unique(declared, (vec![id], vec![]), key)?,
                ColumnOption::Check(check) => self.checks.push((declared.or(check.name.as_ref().map(fold)), check.clone(), false)),
                ColumnOption::ForeignKey(key) => self.foreign_keys.push(DeclaredKey {
                    name: declared.or(key.name.as_ref().map(fold)),
                    columns: vec![id],
                    declared: key.clone(),
                    not_valid: false,
                }),
                ColumnOption::Generated { generation_expr: Some(expr), generation_expr_mode, .. } => {
                    self.generated.push((id, expr.clone()));
                    let column = self.column_mut(id)?;
                    if column.default.is_some() {
                        let message = format!("both default and generation expression specified for column \"{name}\" of table");
                        return Err(SqlError::syntax(format!("{message} \"{}\"", self.def.name)));
                    }
                    column.generated = Some(Generated::Stored(String::new()));
                    column.is_virtual = !matches!(generation_expr_mode, Some(GeneratedExpressionMode::Stored));
                }
                ColumnOption::Generated { generated_as, sequence_options, generation_expr: None, .. } => {
                    let options = SequenceOptions::of_ast(sequence_options.as_deref().unwrap_or_default())?;
                    self.identity(id, matches!(generated_as, GeneratedAs::Always), options)?;
                    if let Some(name) = option.name.as_ref().and_then(marks::sequence_name) {
                        if self.is_relation(name) || self.sequences.iter().rev().skip(1).any(|other| other.name == name) {
                            return Err(relation_exists(name));
                        }
                        self.name_sequence(id, name.to_string());
                    }
                }
                other => return Err(SqlError::unsupported(format!("column \"{name}\": {other}"))),
            }
        }
        Ok(())
    }

    /// Applies a column's COLLATE clause. An inherited column can only repeat its collation.
    fn set_collation(&mut self, id: ColumnId, name: &ast::ObjectName) -> Result<(), SqlError> {
        let (resolver, is_merged) = (self.resolver, self.def.inheritance.own_columns.contains(&id));
        let column = self.column_mut(id)?;
        let collation = resolver.collation(name, column.ty)?;
        if is_merged && resolver.catalog.linguistic(collation.as_ref()) != resolver.catalog.linguistic(column.collation.as_ref()) {
            return Err(SqlError::new(sqlstate::COLLATION_MISMATCH, format!("column \"{}\" has a collation conflict", column.name)));
        }
        column.collation = collation;
        Ok(())
    }

    /// Makes a column GENERATED … AS IDENTITY, with a new sequence.
    pub(crate) fn identity(&mut self, id: ColumnId, always: bool, options: SequenceOptions) -> Result<(), SqlError> {
        let column = self.column_mut(id)?;
        let (name, ty) = (column.name.clone(), column.ty);
        if !matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8) {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "identity column type must be smallint, integer, or bigint"));
        }
        if column.default.is_some() {
            let message = format!("both default and identity specified for column \"{name}\" of table \"{}\"", self.def.name);
            return Err(SqlError::syntax(message));
        }
        let sequence = self.own_sequence(id, &name, ty, options)?;
        let column = self.column_mut(id)?;
        column.generated = Some(Generated::Identity { sequence, always });
        column.nullable = false;
        Ok(())
    }

    /// Gives the sequence that was just created for a column a name chosen by the user.
    pub(crate) fn name_sequence(&mut self, column: ColumnId, name: String) {
        if let Some(sequence) = self.sequences.iter_mut().find(|sequence| sequence.owner.is_some_and(|(_, owner)| owner == column)) {
            sequence.name = name;
        }
    }

    /// Creates a sequence that a column owns, and returns its id.
    fn own_sequence(&mut self, id: ColumnId, column: &str, ty: SqlType, options: SequenceOptions) -> Result<TableId, SqlError> {
        let taken = |name: &str| self.resolver.catalog.name_taken(self.def.schema, name) || self.sequences.iter().any(|s| s.name == name);
        let name = free_name(&self.def.name, column, "seq", taken);
        let mut sequence = sequence_definitions::create(&options, self.def.schema, name, ty)?;
        sequence.owner = Some((self.def.id, id));
        let id = sequence.id;
        self.sequences.push(sequence);
        Ok(id)
    }

    /// Adds a table constraint. With `not_valid`, existing rows need not satisfy it.
    pub(crate) fn constraint(&mut self, constraint: &TableConstraint, not_valid: bool) -> Result<(), SqlError> {
        match constraint {
            TableConstraint::PrimaryKey(_) | TableConstraint::Unique(_) if not_valid => {
                let what = if matches!(constraint, TableConstraint::Unique(_)) { "UNIQUE" } else { "PRIMARY KEY" };
                Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} constraints cannot be marked NOT VALID")))
            }
            TableConstraint::PrimaryKey(key) => {
                let (columns, included) = self.index_columns(&key.columns)?;
                if !included.is_empty() {
                    self.notices.push("INCLUDE of a primary key is not kept: all columns of a row are found by its key".into());
                }
                self.primary_key(key.name.as_ref().map(fold), columns, deferrable(key.characteristics.as_ref())?)
            }
            TableConstraint::Unique(key) => {
                let columns = self.index_columns(&key.columns)?;
                self.declared_unique(key.name.as_ref().map(fold), columns, key)
            }
            TableConstraint::Check(check) => {
                let name = check.name.as_ref().map(fold);
                if let Some(clause) = marks::not_null(check) {
                    return self.table_not_null(name, clause);
                }
                self.checks.push((name, check.clone(), not_valid));
                Ok(())
            }
            TableConstraint::ForeignKey(key) => {
                let find = |name: String| {
                    let missing = || format!("column \"{name}\" referenced in foreign key constraint does not exist");
                    let found = self.def.columns.iter().find(|c| c.name == name).map(|c| c.id);
                    found.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, missing()))
                };
                let columns = key.columns.iter().map(|c| find(fold(c))).collect::<Result<_, _>>()?;
                self.foreign_keys.push(DeclaredKey { name: key.name.as_ref().map(fold), columns, declared: key.clone(), not_valid });
                Ok(())
            }
            other => Err(SqlError::unsupported(format!("constraint {other}"))),
        }
    }

    /// Resolves the columns of a key constraint. Returns the key columns and the INCLUDE columns.
    fn index_columns(&self, columns: &[IndexColumn]) -> Result<(Vec<ColumnId>, Vec<ColumnId>), SqlError> {
        let id = |column: &Expr| match column {
            Expr::Identifier(ident) => self.key_column(&fold(ident)),
            other => Err(SqlError::syntax(format!("syntax error at or near \"{other}\""))),
        };
        let (key, included) = key_and_included(columns);
        let ids = key.into_iter().map(id).collect::<Result<Vec<_>, _>>()?;
        for (i, id) in ids.iter().enumerate() {
            if ids[..i].contains(id) {
                let name = self.def.column(*id).map_or("", |c| &c.name);
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" appears twice in a key constraint")));
            }
        }
        Ok((ids, included.into_iter().map(id).collect::<Result<_, _>>()?))
    }

    fn key_column(&self, name: &str) -> Result<ColumnId, SqlError> {
        let found = self.def.columns.iter().find(|c| c.name == name).map(|c| c.id);
        found.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" named in key does not exist")))
    }

    pub(crate) fn column_mut(&mut self, id: ColumnId) -> Result<&mut ColumnDef, SqlError> {
        let found = self.def.columns.iter_mut().find(|c| c.id == id);
        found.ok_or_else(|| SqlError::internal(format!("column {id} is not in the table")))
    }

    pub(crate) fn primary_key(&mut self, name: Option<String>, columns: Vec<ColumnId>, deferrable: Deferrable) -> Result<(), SqlError> {
        if self.def.primary_key().is_some() {
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                format!("multiple primary keys for table \"{}\" are not allowed", self.def.name),
            ));
        }
        for column in self.def.columns.iter_mut().filter(|c| columns.contains(&c.id)) {
            if column.not_null.not_valid {
                let message = format!("cannot create primary key on column \"{}\"", column.name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_detail("The column's NOT NULL constraint is marked NOT VALID.")
                    .with_hint("You might need to validate it using ALTER TABLE ... VALIDATE CONSTRAINT."));
            }
            column.nullable = false;
        }
        let name = name.unwrap_or_else(|| self.index_name(&[], "pkey"));
        self.def.constraints.push(ConstraintDef { deferrable, ..ConstraintDef::new(name, ConstraintKind::PrimaryKey(columns)) });
        Ok(())
    }

    pub(crate) fn unique(&mut self, name: Option<String>, columns: Vec<ColumnId>, deferrable: Deferrable) {
        let name = name.unwrap_or_else(|| self.index_name(&columns, "key"));
        self.def.constraints.push(ConstraintDef { deferrable, ..ConstraintDef::new(name, ConstraintKind::Unique(columns)) });
    }

    fn declared_unique(
        &mut self,
        name: Option<String>,
        (columns, included): (Vec<ColumnId>, Vec<ColumnId>),
        key: &ast::UniqueConstraint,
    ) -> Result<(), SqlError> {
        let deferrable = deferrable(key.characteristics.as_ref())?;
        let nulls_not_distinct = key.nulls_distinct == NullsDistinctOption::NotDistinct;
        if !nulls_not_distinct && included.is_empty() {
            self.unique(name, columns, deferrable);
            return Ok(());
        }
        if deferrable != Deferrable::Not {
            return Err(SqlError::unsupported("a deferrable UNIQUE with NULLS NOT DISTINCT or INCLUDE"));
        }
        let form = IndexForm { nulls_not_distinct, included, constraint: true, ..IndexForm::over(&columns) };
        self.constraint_index(name, true, deferrable, form);
        Ok(())
    }

    /// Adds a constraint that needs a full index definition: EXCLUDE, or UNIQUE with INCLUDE or NULLS NOT DISTINCT.
    pub(crate) fn constraint_index(&mut self, name: Option<String>, unique: bool, deferrable: Deferrable, form: IndexForm) {
        let suffix = if unique { "key" } else { "excl" };
        let name = name.unwrap_or_else(|| self.free_index_name(&index_column_names(&self.cell, &self.def, &form).join("_"), suffix));
        self.def.constraints.push(ConstraintDef { deferrable, ..ConstraintDef::new(name, ConstraintKind::index(unique, form)) });
    }

    /// Adds an index. Without a name, the index is named after the table and its columns.
    pub(crate) fn index(&mut self, name: Option<String>, unique: bool, form: IndexForm) {
        let name = name.unwrap_or_else(|| self.free_index_name(&index_column_names(&self.cell, &self.def, &form).join("_"), "idx"));
        self.def.constraints.push(ConstraintDef::new(name, ConstraintKind::index(unique, form)));
    }

    /// Binds the defaults of a new table, in a scope that has its sequences.
    fn bind_defaults(&mut self) -> Result<(), SqlError> {
        if self.defaults.is_empty() {
            return Ok(());
        }
        let (before, mut scope) = (self.cell.get(), self.cell.get());
        self.sequences
            .iter()
            .for_each(|sequence| Arc::make_mut(&mut scope.catalog).apply(&CatalogChange::CreateSequence(sequence.clone())));
        self.cell.set(scope);
        let bound = std::mem::take(&mut self.defaults).into_iter().try_for_each(|(id, written)| {
            let column = self.column_mut(id)?.clone();
            let default = default_text(&self.cell, &column.name, Type::of_column(&column, self.resolver.catalog), &written)?;
            self.column_mut(id).map(|column| column.default = default)
        });
        self.cell.set(before);
        bound
    }

    /// Binds the expressions of generated columns, in a scope that has the table even if it is new: they may name it as a `regclass`.
    fn bind_generated(&mut self) -> Result<(), SqlError> {
        if self.generated.is_empty() {
            return Ok(());
        }
        let cell = self.cell.clone();
        let _known = TableInScope::new(&cell, &self.def);
        std::mem::take(&mut self.generated).into_iter().try_for_each(|(id, written)| {
            let column = self.column_mut(id)?.clone();
            let sql = generated_text(&self.cell, &self.def, &column, &written)?;
            self.column_mut(id).map(|column| column.generated = Some(Generated::Stored(sql)))
        })
    }

    /// Binds the new CHECKs.
    fn bind_checks(&mut self) -> Result<(), SqlError> {
        let cell = self.cell.clone();
        let _known = (!self.checks.is_empty()).then(|| TableInScope::new(&cell, &self.def));
        for (name, declared, not_valid) in std::mem::take(&mut self.checks) {
            let (condition, no_inherit) = marks::condition_and_no_inherit(&declared);
            let sql = condition_text(&self.cell, &self.def, Clause::Check, condition)?;
            let not_enforced = declared.enforced == Some(false);
            let not_valid = not_valid || not_enforced;
            let read = columns_read(&self.cell, &self.def, &sql)?;
            let kind = ConstraintKind::Check(sql);
            let is_of_column = read.len() == 1 && !kind.reads_whole_row();
            let name = name.unwrap_or_else(|| self.constraint_name(if is_of_column { &read } else { &[] }, "check"));
            let check = ConstraintDef::new(name, kind);
            self.def.constraints.push(ConstraintDef { not_valid, not_enforced, no_inherit, ..check });
        }
        if self.def.is_partitioned() && self.def.constraints.iter().any(|check| check.no_inherit) {
            let message = format!("cannot add NO INHERIT constraint to partitioned table \"{}\"", self.def.name);
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        Ok(())
    }

    /// Generates an unused name for a constraint as PostgreSQL does: `table_column_suffix`, with a number if that is taken.
    fn constraint_name(&self, columns: &[ColumnId], suffix: &str) -> String {
        free_name(&self.def.name, &self.column_names(columns), suffix, |name| self.has_constraint(name))
    }

    /// Generates an unused name for a constraint that has an index. The name must also differ from all relation names.
    fn index_name(&self, columns: &[ColumnId], suffix: &str) -> String {
        self.free_index_name(&self.column_names(columns), suffix)
    }

    fn free_index_name(&self, columns: &str, suffix: &str) -> String {
        free_name(&self.def.name, columns, suffix, |name| self.has_constraint(name) || self.is_relation(name))
    }

    fn column_names(&self, columns: &[ColumnId]) -> String {
        let names: Vec<&str> = columns.iter().filter_map(|id| self.def.column(*id)).map(|c| c.name.as_str()).collect();
        names.join("_")
    }

    fn has_constraint(&self, name: &str) -> bool {
        self.def.constraints.iter().any(|c| c.name == name)
    }

    /// Whether a relation has this name, other than an index of the table being defined.
    fn is_relation(&self, name: &str) -> bool {
        name == self.def.name || self.resolver.catalog.name_taken_beside(self.def.id, self.def.schema, name)
    }

    /// Binds the pending expressions, resolves the foreign keys, checks that names are unique, and returns the table's definition.
    pub(crate) fn finish(mut self) -> Result<NewTable, SqlError> {
        self.bind_defaults()?;
        self.bind_generated()?;
        self.bind_checks()?;
        for DeclaredKey { name, columns, declared, not_valid } in std::mem::take(&mut self.foreign_keys) {
            let name = name.unwrap_or_else(|| self.constraint_name(&columns, "fkey"));
            let set_on_delete = set_on_delete(&self.def, &columns, &declared)?;
            let kind = self.foreign_key(&name, columns, &declared)?;
            let deferrable = deferrable(declared.characteristics.as_ref())?;
            let not_enforced = declared.characteristics.as_ref().is_some_and(|said| said.enforced == Some(false));
            let not_valid = not_valid || not_enforced;
            self.def.constraints.push(ConstraintDef {
                deferrable,
                not_valid,
                not_enforced,
                set_on_delete,
                ..ConstraintDef::new(name, kind)
            });
        }
        self.check_virtual_columns_unindexed()?;
        self.check_uninherited_not_nulls()?;
        check_unique_keys(self.resolver.catalog, &self.def)?;
        check_keys(&self.def)?;
        let mut indexes = BTreeSet::new();
        for (_, name, _) in self.def.indexes() {
            if self.is_relation(name) || !indexes.insert(name) {
                return Err(relation_exists(name));
            }
        }
        let mut names = BTreeSet::new();
        for constraint in &self.def.constraints {
            if !names.insert(constraint.name.clone()) {
                return Err(constraint_exists(&constraint.name, &self.def.name));
            }
        }
        self.def.clustering = self.def.chosen_clustering();
        Ok(NewTable { def: self.def, sequences: self.sequences, comments: self.comments, notices: self.notices })
    }

    fn foreign_key(&self, name: &str, columns: Vec<ColumnId>, key: &ast::ForeignKeyConstraint) -> Result<ConstraintKind, SqlError> {
        if matches!(key.match_kind, Some(ast::ConstraintReferenceMatchKind::Partial)) {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "MATCH PARTIAL not yet implemented"));
        }
        let found = self.resolver.find_table(&key.foreign_table)?;
        let to_self = match &found {
            Some(parent) => parent.id == self.def.id,
            None => split(&key.foreign_table)?.1 == self.def.name,
        };
        let parent = match found {
            _ if to_self => self.def.clone(),
            Some(parent) if parent.is_foreign() => {
                return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("referenced relation \"{}\" is not a table", parent.name)));
            }
            _ => self.resolver.table(&key.foreign_table)?.as_ref().clone(),
        };
        let (listed, _) = referenced_and_set(key);
        let referenced = if listed.is_empty() {
            let primary = parent.primary_key().map(<[_]>::to_vec);
            primary.ok_or_else(|| {
                SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("there is no primary key for referenced table \"{}\"", parent.name))
            })?
        } else {
            let find = |name: String| {
                let found = parent.columns.iter().find(|c| c.name == name).map(|c| c.id);
                found.ok_or_else(|| {
                    SqlError::new(
                        sqlstate::UNDEFINED_COLUMN,
                        format!("column \"{name}\" referenced in foreign key constraint does not exist"),
                    )
                })
            };
            listed.iter().map(|c| find(fold(c))).collect::<Result<Vec<_>, _>>()?
        };
        if referenced.len() != columns.len() {
            return Err(SqlError::new(
                sqlstate::INVALID_FOREIGN_KEY,
                "number of referencing and referenced columns for foreign key disagree",
            ));
        }
        if parent.key_over(&referenced).is_none() {
            let same = |key: &[ColumnId]| key.len() == referenced.len() && key.iter().all(|id| referenced.contains(id));
            if parent.unique_keys().any(|(_, _, key)| same(key)) {
                let key = if listed.is_empty() { "primary key" } else { "unique constraint" };
                let message = format!("cannot use a deferrable {key} for referenced table \"{}\"", parent.name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            return Err(SqlError::new(
                sqlstate::INVALID_FOREIGN_KEY,
                format!("there is no unique constraint matching given keys for referenced table \"{}\"", parent.name),
            ));
        }
        check_comparable(name, (&self.def, &columns), (&parent, &referenced))?;
        Ok(ConstraintKind::ForeignKey {
            columns,
            references: parent.id,
            referenced,
            on_delete: referential_action(key.on_delete.as_ref()),
            on_update: referential_action(key.on_update.as_ref()),
            full: matches!(key.match_kind, Some(ast::ConstraintReferenceMatchKind::Full)),
        })
    }
}

pub(crate) fn deferrable(characteristics: Option<&ast::ConstraintCharacteristics>) -> Result<Deferrable, SqlError> {
    let Some(characteristics) = characteristics else { return Ok(Deferrable::Not) };
    let deferred = characteristics.initially == Some(ast::DeferrableInitial::Deferred);
    match (characteristics.deferrable, deferred) {
        (Some(false), true) => Err(SqlError::syntax("constraint declared INITIALLY DEFERRED must be DEFERRABLE")),
        (_, true) => Ok(Deferrable::InitiallyDeferred),
        (Some(true), false) => Ok(Deferrable::InitiallyImmediate),
        (_, false) => Ok(Deferrable::Not),
    }
}

fn referential_action(action: Option<&ast::ReferentialAction>) -> ReferentialAction {
    match action {
        None | Some(ast::ReferentialAction::NoAction) => ReferentialAction::NoAction,
        Some(ast::ReferentialAction::Restrict) => ReferentialAction::Restrict,
        Some(ast::ReferentialAction::Cascade) => ReferentialAction::Cascade,
        Some(ast::ReferentialAction::SetNull) => ReferentialAction::SetNull,
        Some(ast::ReferentialAction::SetDefault) => ReferentialAction::SetDefault,
    }
}

/// Checks that the columns of a foreign key can be compared with the referenced columns. Fails with 42804.
pub(crate) fn check_comparable(
    name: &str,
    (child, columns): (&TableDef, &[ColumnId]),
    (parent, referenced): (&TableDef, &[ColumnId]),
) -> Result<(), SqlError> {
    for (from, to) in columns.iter().zip(referenced) {
        if let (Some(from), Some(to)) = (child.column(*from), parent.column(*to))
            && comparable(from.ty) != comparable(to.ty)
        {
            let detail = format!(
                "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
                from.name,
                to.name,
                from.ty.name(),
                to.ty.name()
            );
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("foreign key constraint \"{name}\" cannot be implemented"))
                .with_detail(detail));
        }
    }
    Ok(())
}

/// Returns a number that is the same for types that a foreign key may compare. An array's number is its element's plus an offset.
fn comparable(ty: SqlType) -> u64 {
    match ty {
        SqlType::Array(item) => (1 << 32) + comparable(item.ty()),
        SqlType::Bool => 0,
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Float4 | SqlType::Float8 | SqlType::Numeric { .. } => 1,
        SqlType::Exact(_) => 1,
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar => 2,
        SqlType::Bytea => 3,
        SqlType::Date | SqlType::Timestamp | SqlType::Timestamptz => 4,
        SqlType::Time => 5,
        SqlType::Interval => 6,
        SqlType::Uuid => 7,
        SqlType::Json => 8,
        // These compare only with the same type.
        SqlType::Enum(id) | SqlType::Composite(id) => id.0.into(),
        SqlType::Jsonb => 9,
        SqlType::Jsonpath => 10,
        SqlType::Xml => 21,
        SqlType::Inet | SqlType::Cidr => 11,
        SqlType::Macaddr | SqlType::Macaddr8 => 12,
        SqlType::Citext => 13,
        SqlType::Hstore => 14,
        SqlType::Bit(_) | SqlType::Varbit(_) => 15,
        SqlType::Timetz => 16,
        SqlType::Money => 17,
        SqlType::Tid => 20,
        SqlType::Tsvector => 18,
        SqlType::Tsquery => 19,
        SqlType::Vector(..) => quire_values::oid_of(ty).into(),
        SqlType::Oid | SqlType::Reg(_) => 1,
        SqlType::Name | SqlType::QuotedChar | SqlType::Void => 2,
        SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery | SqlType::Range(_) | SqlType::Multirange(_) | SqlType::Figure(_) => {
            quire_values::oid_of(ty).into()
        }
    }
}

/// Builds the error 42710 for a constraint name that the table already has.
pub(crate) fn constraint_exists(name: &str, table: &str) -> SqlError {
    SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("constraint \"{name}\" for relation \"{table}\" already exists"))
}
