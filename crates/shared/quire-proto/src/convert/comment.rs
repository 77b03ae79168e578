//! Conversions of COMMENT ON targets.

use quire_types as t;

use super::{Malformed, Result, required};
use crate::v1 as p;
use crate::v1::comment_target::{Column, Named, Policy, Target};

impl From<&t::CommentTarget> for p::CommentTarget {
    fn from(target: &t::CommentTarget) -> Self {
        let target = match target {
            t::CommentTarget::Database(id) if *id == t::FIRST_DATABASE.0 => Target::Database(true),
            t::CommentTarget::Database(id) => Target::OtherDatabase(id.0),
            t::CommentTarget::Schema(id) => Target::Schema(id.0),
            t::CommentTarget::Relation(id) => Target::Relation(id.0),
            t::CommentTarget::Column(id, column) => Target::Column(Column { relation: id.0, column: column.0 }),
            t::CommentTarget::Constraint(id, name) => Target::Constraint(Named { table: id.0, name: name.clone() }),
            t::CommentTarget::Type(id) => Target::Type(id.0),
            t::CommentTarget::Policy(id, policy) => Target::Policy(Policy { table: id.0, id: *policy }),
            t::CommentTarget::Role(id) => Target::Role(id.0),
            t::CommentTarget::Function(id) => Target::Function(id.0),
            t::CommentTarget::Trigger(id, trigger) => Target::Trigger(Policy { table: id.0, id: *trigger }),
            t::CommentTarget::Attribute(id, number) => Target::Attribute(Column { relation: id.0, column: *number }),
            t::CommentTarget::DomainCheck(id, name) => Target::DomainCheck(Named { table: id.0, name: name.clone() }),
            t::CommentTarget::Server(database, id) => Target::Server(p::ServerKey { database: database.0, id: id.0 }),
            t::CommentTarget::Index(id, name) => Target::Index(Named { table: id.0, name: name.clone() }),
        };
        p::CommentTarget { target: Some(target) }
    }
}

impl TryFrom<p::CommentTarget> for t::CommentTarget {
    type Error = Malformed;

    fn try_from(target: p::CommentTarget) -> Result<Self> {
        Ok(match required(target.target, "comment_target.target")? {
            Target::Database(_) => t::CommentTarget::Database(t::FIRST_DATABASE.0),
            Target::OtherDatabase(id) => t::CommentTarget::Database(t::DatabaseId(id)),
            Target::Schema(id) => t::CommentTarget::Schema(t::SchemaId(id)),
            Target::Relation(id) => t::CommentTarget::Relation(t::TableId(id)),
            Target::Column(column) => t::CommentTarget::Column(t::TableId(column.relation), t::ColumnId(column.column)),
            Target::Constraint(named) => t::CommentTarget::Constraint(t::TableId(named.table), named.name),
            Target::Type(id) => t::CommentTarget::Type(t::TypeId(id)),
            Target::Policy(policy) => t::CommentTarget::Policy(t::TableId(policy.table), policy.id),
            Target::Role(id) => t::CommentTarget::Role(t::RoleId(id)),
            Target::Function(id) => t::CommentTarget::Function(t::FunctionId(id)),
            Target::Trigger(trigger) => t::CommentTarget::Trigger(t::TableId(trigger.table), trigger.id),
            Target::Attribute(part) => t::CommentTarget::Attribute(t::TypeId(part.relation), part.column),
            Target::DomainCheck(named) => t::CommentTarget::DomainCheck(t::TypeId(named.table), named.name),
            Target::Server(key) => t::CommentTarget::Server(t::DatabaseId(key.database), t::ServerId(key.id)),
            Target::Index(named) => t::CommentTarget::Index(t::TableId(named.table), named.name),
        })
    }
}
