//! Applies collations to a bound tree.
//!
//! One pass derives the collation of each expression, by section 24.2.1 of PostgreSQL's manual. Where a linguistic collation applies, the
//! pass replaces strings with their sort keys, so that the executor compares only bytes. A tree that is bound for printing is left
//! unchanged.

mod aggregates;
mod derivation;
mod expr;
mod functions;
mod keys;
mod nested;
mod query;

use std::collections::HashMap;

use quire_types::{Collation, TableDef, TypeId};

pub use self::aggregates::{collated_key, is_distinct_by_order};
use self::derivation::Derivation;
pub use self::keys::{KEY_FUNCTION, collated_index_form};
use crate::text_objects::TextNames;
use crate::tree::{Expr, Id, Relation, Statement};
use crate::{Binder, Result, Type};

/// The collations that the binder has derived for the columns, parameters and WITH queries of a statement.
#[derive(Default)]
pub(crate) struct State {
    /// Whether binding has seen a non-default collation. Most statements have none, and skip the pass that rewrites comparisons to use
    /// collation sort keys.
    pub(crate) has_seen_collation: bool,
    columns: HashMap<Id, Derivation>,
    parameters: HashMap<usize, Derivation>,
    /// The collation derivations of the columns of each WITH query.
    results: HashMap<Id, Vec<Derivation>>,
}

impl<'a> Binder<'a> {
    /// Rewrites an expression to compare by collation keys, and returns its collation unless that is the default.
    pub fn apply_collations(&mut self, expr: &mut Expr) -> Result<Option<Collation>> {
        if self.has_collations() { Ok(self.collate_expr(expr)?.collation()) } else { Ok(None) }
    }

    /// Rewrites a statement to compare by collation keys, and sets the collations of its result columns.
    pub fn apply_collations_to(&mut self, statement: &mut Statement) -> Result<()> {
        if self.has_collations() {
            let derivations = self.collate_statement(statement)?;
            let columns = match statement {
                Statement::Query(query) => &mut query.columns[..],
                Statement::Change(change) => change.returning.as_mut().map_or(&mut [][..], |returning| &mut returning.columns[..]),
            };
            columns.iter_mut().zip(derivations).for_each(|(column, own)| column.collation = own.collation());
        }
        Ok(())
    }

    pub(crate) fn has_collations(&self) -> bool {
        self.collations.has_seen_collation
            || self.catalog.linguistic(None).is_some()
            || self.catalog.builtin_casing(None).is_some()
            || self.findings.parameters.iter().any(|ty| self.brings_collation(*ty))
    }

    /// Returns the resolver for names of collations and text search objects. Stored text names only built-in objects, so it ignores the
    /// search path.
    pub(crate) fn text_names(&self) -> TextNames<'a> {
        TextNames { catalog: self.catalog, path: if self.options.is_stored { &[] } else { self.env.search_path() } }
    }

    /// Records the collations of a table's columns for the collation pass.
    pub(crate) fn note_collations(&mut self, relation: &Relation, table: &TableDef) {
        for (column, def) in relation.columns.iter().zip(&table.columns) {
            // A column's collation may override that of its domain.
            if def.collation.is_some() || self.brings_collation(column.ty) {
                self.collations.has_seen_collation = true;
                self.collations.columns.insert(column.id, Derivation::implicit(def.collation.as_ref()));
            }
        }
    }

    /// Records that a parameter has the collation of the variable that it stands for.
    pub fn note_parameter_collation(&mut self, place: usize, collation: &Collation) {
        self.collations.has_seen_collation = true;
        let derivation = self.derivation_of_variable(collation);
        self.collations.parameters.insert(place, derivation);
    }

    /// Records that the statement has a value of this type, so that the collation pass runs if the type has a collation.
    pub(crate) fn note_collation_of(&mut self, ty: Type) {
        self.collations.has_seen_collation |= self.brings_collation(ty);
    }

    /// Whether a type, or an element or a field of it, has a collation other than the database's.
    #[recursive::recursive]
    fn brings_collation(&self, ty: Type) -> bool {
        if ty.is_builtin() {
            return false;
        }
        let has_collated_column = |row: Type| self.table_of_rows(row).is_some_and(|table| table.collations().next().is_some());
        let inner = ty.element(self.catalog).unwrap_or(ty).base(self.catalog);
        ty.domain_collation(self.catalog).is_some()
            || has_collated_column(inner)
            || inner.attributes(self.catalog).is_some_and(|fields| fields.iter().any(|(_, field)| self.brings_collation(*field)))
    }

    fn table_of_rows(&self, ty: Type) -> Option<&'a TableDef> {
        self.catalog.tables.get(&TypeId(ty.oid).relation()?).map(AsRef::as_ref)
    }
}
