//! The columns and constraints that a new table inherits through PARTITION OF and INHERITS.

use quire_error::sqlstate;
use quire_syntax::marks;
use quire_syntax::statements::foreign::no_inheritance;
use quire_types::{ColumnDef, ColumnId, ConstraintDef, ConstraintKind, Generated, IndexForm, TableDef};
use sqlparser::ast::{self, ColumnOption, CreateTable};

use crate::SqlError;
use crate::ddl::tables::column_types::ColumnType;
use crate::ddl::tables::expressions::check_copyable;
use crate::ddl::tables::inheritance::{check_parent, check_permanence};
use crate::ddl::tables::table_builder::TableBuilder;
use crate::names::inherited::kind_in;

impl TableBuilder<'_> {
    /// Adds the columns and constraints of the parents that PARTITION OF and INHERITS name.
    pub(crate) fn below(&mut self, create: &CreateTable) -> Result<(), SqlError> {
        if let Some(name) = &create.partition_of {
            let parent = self.resolver.table(name)?;
            if !parent.is_partitioned() {
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("\"{}\" is not partitioned", parent.name)));
            }
            check_permanence(&parent, &self.def)?;
            self.inherit(&parent)?;
        }
        for name in create.inherits.iter().flatten() {
            let parent = self.resolver.table_or(name, |_| no_inheritance())?;
            check_parent(&parent)?;
            check_permanence(&parent, &self.def)?;
            if self.def.inheritance.parents.contains(&parent.id) {
                let message = format!("relation \"{}\" would be inherited from more than once", parent.name);
                return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, message));
            }
            self.inherit(&parent)?;
        }
        self.check_inherited_expressions(create)
    }

    /// Merges a declared column with the inherited column of the same name, and returns its id. Returns `None` if no such column is
    /// inherited.
    pub(crate) fn merged(&mut self, name: &str, column: &ast::ColumnDef) -> Result<Option<ColumnId>, SqlError> {
        let inheritance = &self.def.inheritance;
        let Some(own) = self.def.columns.iter().find(|own| own.name == name && !inheritance.own_columns.contains(&own.id)) else {
            return Ok(None);
        };
        if !self.is_inherited(name) {
            return Ok(None);
        }
        let (id, inherited) = (own.id, own.clone());
        if !marks::is_untyped(column) {
            let mut said = inherited.clone();
            ColumnType::named(&column.data_type, self.resolver, &self.cell)?.give_to(&mut said);
            // A parent from below level 11 of the log has `text` where it was declared with `bpchar`.
            if said.ty.bpchar_as_text() == inherited.ty {
                said.ty = inherited.ty;
            }
            check_same_type(&said, &inherited)?;
            self.notices.push(format!("merging column \"{name}\" with inherited definition"));
        }
        // A declared DEFAULT replaces the inherited one.
        if column.options.iter().any(|option| matches!(option.option, ColumnOption::Default(_))) {
            self.column_mut(id)?.default = None;
        }
        self.def.inheritance.own_columns.push(id);
        Ok(Some(id))
    }

    fn is_inherited(&self, name: &str) -> bool {
        let parents = self.def.inheritance.parents.iter().filter_map(|id| self.resolver.catalog.tables.get(id));
        parents.into_iter().any(|parent| parent.column_index(name).is_some())
    }

    /// Adds a parent's columns and CHECKs; from a partitioned parent, also its other constraints and its indexes.
    pub(crate) fn inherit(&mut self, parent: &TableDef) -> Result<(), SqlError> {
        for column in &parent.columns {
            match self.def.columns.iter().find(|own| own.name == column.name) {
                Some(own) => {
                    check_same_type(own, column)?;
                    if own.is_virtual != column.is_virtual {
                        let message = format!("inherited column \"{}\" has a generation conflict", column.name);
                        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
                    }
                    self.notices.push(format!("merging multiple inherited definitions of column \"{}\"", column.name));
                    let (id, nullable) = (own.id, own.nullable && !column.passes_on_not_null());
                    let own = self.column_mut(id)?;
                    own.nullable = nullable;
                    own.default = own.default.take().or_else(|| column.default.clone());
                }
                None => {
                    let id = self.new_column(column.name.clone(), column.ty)?;
                    let new = self.column_mut(id)?;
                    (new.nullable, new.domain, new.digits, new.default) =
                        (!column.passes_on_not_null(), column.domain, column.digits, column.default.clone());
                    // Identity is not inherited: an insert into the child has to supply a value.
                    new.collation.clone_from(&column.collation);
                    new.generated = column.generated.clone().filter(|generated| matches!(generated, Generated::Stored(_)));
                    new.is_virtual = column.is_virtual;
                }
            }
        }
        self.def.inheritance.parents.push(parent.id);
        for constraint in &parent.constraints {
            if parent.is_partitioned() || matches!(constraint.kind, ConstraintKind::Check(_)) {
                self.inherit_constraint(parent, constraint)?;
            }
        }
        Ok(())
    }

    /// Adds a copy of a parent's constraint or index. A key or index gets a name derived from this table's.
    pub(crate) fn inherit_constraint(&mut self, parent: &TableDef, constraint: &ConstraintDef) -> Result<(), SqlError> {
        let gone = || SqlError::internal(format!("constraint \"{}\" is over columns that are not inherited", constraint.name));
        let kind = kind_in(&constraint.kind, parent, &self.def).ok_or_else(gone)?;
        match kind {
            ConstraintKind::Check(_) if constraint.no_inherit => {}
            ConstraintKind::Check(_) => {
                check_copyable(constraint, parent)?;
                check_not_uninherited(constraint, &self.def)?;
                let has_it = |own: &&ConstraintDef| own.name == constraint.name && matches!(own.kind, ConstraintKind::Check(_));
                match self.def.constraints.iter().find(has_it).map(|own| own.not_enforced) {
                    None => self.def.constraints.push(constraint.clone()),
                    Some(true) if !constraint.not_enforced => {
                        let (name, table) = (&constraint.name, &self.def.name);
                        let message = format!("constraint \"{name}\" conflicts with NOT ENFORCED constraint on relation \"{table}\"");
                        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
                    }
                    Some(_) => {}
                }
            }
            ConstraintKind::PrimaryKey(columns) => self.primary_key(None, columns, constraint.deferrable)?,
            ConstraintKind::Unique(columns) => self.unique(None, columns, constraint.deferrable),
            ConstraintKind::Index { columns, unique, form } => {
                let form = form.map_or_else(|| IndexForm::over(&columns), |form| *form);
                match form.constraint {
                    true => self.constraint_index(None, unique, constraint.deferrable, form),
                    false => self.index(None, unique, form),
                }
            }
            kind @ ConstraintKind::ForeignKey { .. } => self.def.constraints.push(ConstraintDef { kind, ..constraint.clone() }),
        }
        Ok(())
    }
}

/// Fails with 42804 if a column's type differs from that of the inherited column of the same name.
pub(crate) fn check_same_type(own: &ColumnDef, inherited: &ColumnDef) -> Result<(), SqlError> {
    if (own.ty, own.domain) == (inherited.ty, inherited.domain) {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("column \"{}\" has a type conflict", own.name)).with_detail(format!(
        "{} versus {}",
        inherited.ty.name(),
        own.ty.name()
    )))
}

/// Fails with 42P17 if a child has a CHECK … NO INHERIT with the name of a CHECK that it is to inherit.
pub(super) fn check_not_uninherited(inherited: &ConstraintDef, child: &TableDef) -> Result<(), SqlError> {
    if !child.constraints.iter().any(|own| own.no_inherit && own.name == inherited.name) {
        return Ok(());
    }
    let message = format!("constraint \"{}\" conflicts with non-inherited constraint on relation \"{}\"", inherited.name, child.name);
    Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message))
}
