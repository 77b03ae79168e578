//! Targets of COMMENT ON.

use std::sync::Arc;

use crate::{Catalog, ColumnId, DatabaseId, FunctionId, RightsTarget, RoleId, SchemaId, TableId, TypeId, TypeKind};

/// What a comment is about. Constraints and indexes have no ids; who renames one says its comment again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CommentTarget {
    /// A database.
    Database(DatabaseId),
    /// A schema.
    Schema(SchemaId),
    /// A table, view or sequence.
    Relation(TableId),
    /// A column: of a table by its id, of a view by its number from 1.
    Column(TableId, ColumnId),
    /// A constraint of a table, by its name.
    Constraint(TableId, String),
    /// An index of a table, be it a constraint's or not, by its name.
    Index(TableId, String),
    /// A type.
    Type(TypeId),
    /// A table's policy, by its oid.
    Policy(TableId, u32),
    /// A role.
    Role(RoleId),
    /// A function.
    Function(FunctionId),
    /// A trigger of a table or view, by its oid.
    Trigger(TableId, u32),
    /// An attribute of a composite type, by its number from 1.
    Attribute(TypeId, u32),
    /// A domain's CHECK, by its name.
    DomainCheck(TypeId, String),
}

impl CommentTarget {
    /// The table, view or sequence that it is or belongs to.
    pub fn relation(&self) -> Option<TableId> {
        match self {
            CommentTarget::Database(_) | CommentTarget::Schema(_) | CommentTarget::Type(_) | CommentTarget::Role(_) => None,
            CommentTarget::Function(_) | CommentTarget::Attribute(..) | CommentTarget::DomainCheck(..) => None,
            CommentTarget::Relation(id)
            | CommentTarget::Column(id, _)
            | CommentTarget::Constraint(id, _)
            | CommentTarget::Index(id, _)
            | CommentTarget::Policy(id, _)
            | CommentTarget::Trigger(id, _) => Some(*id),
        }
    }

    /// The type that it is a part of.
    pub fn part_of(&self) -> Option<TypeId> {
        match self {
            CommentTarget::Attribute(id, _) | CommentTarget::DomainCheck(id, _) => Some(*id),
            _ => None,
        }
    }
}

impl Catalog {
    /// Whether there is something that a comment can be about.
    pub fn has(&self, target: &CommentTarget) -> bool {
        match target {
            CommentTarget::Database(id) => self.databases.contains_key(id),
            CommentTarget::Schema(id) => self.schemas.contains_key(id),
            CommentTarget::Type(id) => self.types.get(*id).is_some(),
            CommentTarget::Relation(id) => self.id_taken(*id),
            CommentTarget::Column(id, column) => match (self.tables.get(id), self.views.get(id)) {
                (Some(table), _) => table.column(*column).is_some(),
                (None, Some(view)) => (1..=view.columns.len()).contains(&(column.0 as usize)),
                (None, None) => false,
            },
            CommentTarget::Constraint(id, name) => {
                self.tables.get(id).is_some_and(|table| table.constraints.iter().any(|c| c.is_constraint() && c.name == *name))
            }
            CommentTarget::Index(id, name) => {
                self.tables.get(id).is_some_and(|table| table.indexes().any(|(_, index, _)| index == name.as_str()))
            }
            CommentTarget::Policy(id, policy) => {
                self.tables.get(id).is_some_and(|table| table.row_security.policies.iter().any(|known| known.id == *policy))
            }
            CommentTarget::Role(id) => self.access.roles.contains_key(id),
            CommentTarget::Function(id) => self.functions.get(*id).is_some(),
            CommentTarget::Trigger(id, trigger) => self.triggers_on(*id).any(|known| known.id == *trigger),
            CommentTarget::Attribute(id, number) => match self.types.get(*id).map(|ty| &ty.kind) {
                Some(TypeKind::Composite(parts)) => {
                    (*number as usize).checked_sub(1).and_then(|at| parts.get(at)).is_some_and(|part| !part.is_dropped)
                }
                _ => false,
            },
            CommentTarget::DomainCheck(id, name) => {
                let domain = self.types.get(*id).and_then(|ty| ty.domain());
                domain.is_some_and(|domain| domain.checks.iter().any(|(check, _)| check == name))
            }
        }
    }

    /// Comments on a table, view or sequence, and on what belongs to it.
    pub fn comments_on(&self, relation: TableId) -> impl Iterator<Item = (&CommentTarget, &Arc<str>)> {
        self.comments.of(Some(RightsTarget::Relation(relation)))
    }

    /// Drops the comments on what is gone of an object.
    pub(crate) fn forget_comments(&mut self, object: RightsTarget) {
        let group = Some(object).filter(|object| !matches!(object, RightsTarget::Database(_)));
        let gone: Vec<CommentTarget> =
            self.comments.of(group).map(|(target, _)| target).filter(|target| !self.has(target)).cloned().collect();
        gone.into_iter().for_each(|target| self.comments.set(target, None));
    }
}
