//! Conversions of user-defined types.

use std::sync::Arc;

use quire_types as t;

use super::{Malformed, Result, required};
use crate::v1 as p;
use crate::v1::type_def::composite::Attribute;
use crate::v1::type_def::domain::Check;
use crate::v1::type_def::{Composite, Domain, Kind, Labels, Range};

impl From<&t::TypeDef> for p::TypeDef {
    fn from(ty: &t::TypeDef) -> Self {
        let kind = match &ty.kind {
            t::TypeKind::Enum(labels) => Kind::Enum(Labels { labels: labels.clone() }),
            t::TypeKind::Composite(attributes) => {
                let attribute = |attribute: &t::AttributeDef| Attribute {
                    name: attribute.name.clone(),
                    r#type: Some(attribute.ty.into()),
                    dropped: attribute.is_dropped,
                    domain: attribute.domain.map_or(0, |id| id.0),
                };
                Kind::Composite(Composite { attributes: attributes.iter().map(attribute).collect() })
            }
            t::TypeKind::Domain(domain) => Kind::Domain(Domain {
                r#type: Some(domain.ty.into()),
                over: domain.over.map_or(0, |id| id.0),
                not_null: domain.not_null,
                default_sql: domain.default.clone(),
                collation: domain.collation.as_ref().map(Into::into),
                checks: domain.checks.iter().map(|(name, sql)| Check { name: name.clone(), sql: sql.clone() }).collect(),
            }),
            t::TypeKind::Range(range) => Kind::Range(Range {
                element: Some(range.element.into()),
                difference: range.difference.unwrap_or_default(),
                domain: range.domain.map_or(0, |id| id.0),
            }),
            t::TypeKind::Multirange(element) => Kind::Multirange((*element).into()),
        };
        p::TypeDef { id: ty.id.0, schema: ty.schema.0, name: ty.name.clone(), kind: Some(kind) }
    }
}

impl TryFrom<p::TypeDef> for t::TypeDef {
    type Error = Malformed;

    fn try_from(ty: p::TypeDef) -> Result<Self> {
        if ty.id % 2 == 1 {
            return Err(Malformed("type.id"));
        }
        let kind = match required(ty.kind, "type.kind")? {
            Kind::Enum(Labels { labels }) => t::TypeKind::Enum(labels),
            Kind::Composite(Composite { attributes }) => {
                let attribute = |attribute: Attribute| {
                    let ty = required(attribute.r#type, "attribute.type")?.try_into()?;
                    let domain = (attribute.domain != 0).then_some(t::TypeId(attribute.domain));
                    Ok(t::AttributeDef { name: attribute.name, ty, domain, is_dropped: attribute.dropped })
                };
                t::TypeKind::Composite(attributes.into_iter().map(attribute).collect::<Result<_>>()?)
            }
            Kind::Domain(domain) => t::TypeKind::Domain(t::DomainDef {
                ty: required(domain.r#type, "domain.type")?.try_into()?,
                over: (domain.over != 0).then_some(t::TypeId(domain.over)),
                not_null: domain.not_null,
                default: domain.default_sql,
                collation: domain.collation.map(Into::into),
                checks: domain.checks.into_iter().map(|check| (check.name, check.sql)).collect(),
            }),
            Kind::Range(range) => t::TypeKind::Range(t::RangeDef {
                element: required(range.element, "range.element")?.try_into()?,
                domain: (range.domain != 0).then_some(t::TypeId(range.domain)),
                difference: (range.difference != 0).then_some(range.difference),
            }),
            Kind::Multirange(element) => t::TypeKind::Multirange(element.try_into()?),
        };
        Ok(t::TypeDef { id: t::TypeId(ty.id), schema: t::SchemaId(ty.schema), name: ty.name, kind })
    }
}

impl From<&t::TypeChange> for p::TypeChange {
    fn from(change: &t::TypeChange) -> Self {
        p::TypeChange { was: change.was.as_deref().map(Into::into), now: change.now.as_deref().map(Into::into) }
    }
}

impl TryFrom<p::TypeChange> for t::TypeChange {
    type Error = Malformed;

    fn try_from(change: p::TypeChange) -> Result<Self> {
        let definition = |ty: Option<p::TypeDef>| ty.map(|ty| ty.try_into().map(Arc::new)).transpose();
        let change = t::TypeChange { was: definition(change.was)?, now: definition(change.now)? };
        let is_one = match (&change.was, &change.now) {
            (None, None) => false,
            (Some(was), Some(now)) => was.id == now.id,
            _ => true,
        };
        if is_one { Ok(change) } else { Err(Malformed("type_change")) }
    }
}
