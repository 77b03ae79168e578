//! Conversions of indexes that have more than plain key columns.

use quire_types as t;

use super::{Malformed, Result, column_ids, ids, required};
use crate::v1 as p;
use crate::v1::formed_index::{Key, Method, StorageOption, key::Part};

pub(super) fn key_to_wire(key: &t::IndexKey) -> Key {
    Key {
        part: Some(match &key.part {
            t::KeyPart::Column(id) => Part::Column(id.0),
            t::KeyPart::Expression { sql, .. } => Part::Expression(sql.clone()),
        }),
        r#type: match &key.part {
            t::KeyPart::Column(_) => None,
            t::KeyPart::Expression { ty, .. } => Some((*ty).into()),
        },
        descending: key.descending,
        nulls_first: key.nulls_first,
        class: key.class.clone(),
        collation: key.collation.as_ref().and_then(t::Collation::legacy_name).map(String::from),
        other_collation: key.collation.as_ref().filter(|collation| collation.legacy_name().is_none()).map(Into::into),
    }
}

pub(super) fn key_from_wire(key: Key) -> Result<t::IndexKey> {
    Ok(t::IndexKey {
        part: match required(key.part, "index.key.part")? {
            Part::Column(id) => t::KeyPart::Column(t::ColumnId(id)),
            Part::Expression(sql) => t::KeyPart::Expression { sql, ty: required(key.r#type, "index.key.type")?.try_into()? },
        },
        descending: key.descending,
        nulls_first: key.nulls_first,
        class: key.class,
        collation: key.other_collation.map(Into::into).or_else(|| t::Collation::builtin(key.collation.as_ref()?).cloned()),
    })
}

pub(super) fn to_wire(unique: bool, form: &t::IndexForm) -> p::FormedIndex {
    let method = match form.method {
        t::IndexMethod::Btree => Method::Btree,
        t::IndexMethod::Hash => Method::Hash,
        t::IndexMethod::Brin => Method::Brin,
        t::IndexMethod::Gin => Method::Gin,
        t::IndexMethod::Gist => Method::Gist,
        t::IndexMethod::Spgist => Method::Spgist,
        t::IndexMethod::Bloom => Method::Bloom,
        t::IndexMethod::Hnsw => Method::Hnsw,
        t::IndexMethod::Ivfflat => Method::Ivfflat,
        t::IndexMethod::Bm25 => Method::Bm25,
    };
    p::FormedIndex {
        keys: form.keys.iter().map(key_to_wire).collect(),
        unique,
        included: ids(&form.included),
        predicate: form.predicate.clone(),
        nulls_not_distinct: form.nulls_not_distinct,
        method: method.into(),
        constraint: form.constraint,
        excluded: form.excluded.clone(),
        options: form.options.iter().map(|(name, value)| StorageOption { name: name.clone(), value: value.clone() }).collect(),
    }
}

pub(super) fn from_wire(index: p::FormedIndex) -> Result<t::ConstraintKind> {
    let method = match Method::try_from(index.method).map_err(|_| Malformed("index.method"))? {
        Method::Btree => t::IndexMethod::Btree,
        Method::Hash => t::IndexMethod::Hash,
        Method::Brin => t::IndexMethod::Brin,
        Method::Gin => t::IndexMethod::Gin,
        Method::Gist => t::IndexMethod::Gist,
        Method::Spgist => t::IndexMethod::Spgist,
        Method::Bloom => t::IndexMethod::Bloom,
        Method::Hnsw => t::IndexMethod::Hnsw,
        Method::Ivfflat => t::IndexMethod::Ivfflat,
        Method::Bm25 => t::IndexMethod::Bm25,
    };
    let form = t::IndexForm {
        keys: index.keys.into_iter().map(key_from_wire).collect::<Result<_>>()?,
        included: column_ids(index.included),
        predicate: index.predicate,
        nulls_not_distinct: index.nulls_not_distinct,
        method,
        constraint: index.constraint,
        excluded: index.excluded,
        options: index.options.into_iter().map(|option| (option.name, option.value)).collect(),
    };
    if form.keys.is_empty() {
        return Err(Malformed("index.keys"));
    }
    if !form.excluded.is_empty() && form.excluded.len() != form.keys.len() {
        return Err(Malformed("index.excluded"));
    }
    Ok(t::ConstraintKind::index(index.unique, form))
}
