//! Targets of COMMENT ON.

use std::sync::Arc;

use crate::{Catalog, ColumnId, DatabaseId, FunctionId, RightsTarget, RoleId, SchemaId, ServerId, TableId, TypeId, TypeKind};

/// The object that a COMMENT ON applies to. Constraints and indexes have no ids, so a rename must set the comment again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CommentTarget {
    Database(DatabaseId),
    Schema(SchemaId),
    /// A table, view or sequence.
    Relation(TableId),
    /// A column: a table's column by its id, or a view's column by its 1-based number.
    Column(TableId, ColumnId),
    /// A constraint of a table, by its name.
    Constraint(TableId, String),
    /// An index of a table, by name. Includes the indexes of constraints.
    Index(TableId, String),
    Type(TypeId),
    /// A table's policy, by its oid.
    Policy(TableId, u32),
    Role(RoleId),
    Function(FunctionId),
    /// A trigger of a table or view, by its oid.
    Trigger(TableId, u32),
    /// An attribute of a composite type, by its number from 1.
    Attribute(TypeId, u32),
    /// A domain's CHECK, by its name.
    DomainCheck(TypeId, String),
    /// A foreign server.
    Server(DatabaseId, ServerId),
}

impl CommentTarget {
    /// Returns the table, view or sequence that the comment's target is or belongs to.
    pub fn relation(&self) -> Option<TableId> {
        match self {
            CommentTarget::Database(_) | CommentTarget::Schema(_) | CommentTarget::Type(_) | CommentTarget::Role(_) => None,
            CommentTarget::Function(_) | CommentTarget::Attribute(..) | CommentTarget::DomainCheck(..) | CommentTarget::Server(..) => None,
            CommentTarget::Relation(id)
            | CommentTarget::Column(id, _)
            | CommentTarget::Constraint(id, _)
            | CommentTarget::Index(id, _)
            | CommentTarget::Policy(id, _)
            | CommentTarget::Trigger(id, _) => Some(*id),
        }
    }

    /// Returns the parent type, if the comment's target is an attribute or a domain's CHECK.
    pub fn part_of(&self) -> Option<TypeId> {
        match self {
            CommentTarget::Attribute(id, _) | CommentTarget::DomainCheck(id, _) => Some(*id),
            _ => None,
        }
    }
}

impl Catalog {
    /// Whether the target of a comment exists in the catalog.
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
            CommentTarget::Constraint(id, name) => self.tables.get(id).is_some_and(|table| {
                table.constraints.iter().any(|c| c.is_constraint() && c.name == *name)
                    || table.columns.iter().any(|column| column.not_null.name.as_ref() == Some(name))
            }),
            CommentTarget::Index(id, name) => {
                self.tables.get(id).is_some_and(|table| table.indexes().any(|(_, index, _)| index == name.as_str()))
            }
            CommentTarget::Policy(id, policy) => {
                self.tables.get(id).is_some_and(|table| table.row_security.policies.iter().any(|known| known.id == *policy))
            }
            CommentTarget::Server(database, id) => self.servers.contains_key(&(*database, *id)),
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

    /// Returns the comments on a table, view or sequence and on its columns, constraints and other parts.
    pub fn comments_on(&self, relation: TableId) -> impl Iterator<Item = (&CommentTarget, &Arc<str>)> {
        self.comments.of(Some(RightsTarget::Relation(relation)))
    }

    /// Removes the comments on a dropped object or on the object's dropped parts.
    pub(crate) fn forget_comments(&mut self, object: RightsTarget) {
        let group = Some(object).filter(|object| !matches!(object, RightsTarget::Database(_)));
        let gone: Vec<CommentTarget> =
            self.comments.of(group).map(|(target, _)| target).filter(|target| !self.has(target)).cloned().collect();
        gone.into_iter().for_each(|target| self.comments.set(target, None));
    }
}
