//! Conversions of partitioning and inheritance.

use quire_types as t;

use super::index_form::{key_from_wire, key_to_wire};
use super::{Malformed, Result, column_ids, ids, required};
use crate::v1 as p;
use crate::v1::partition_bound::{Bound, End, Hash, Range, Value, Values, end};
use crate::v1::partition_key::Strategy;

pub(super) fn to_wire(inheritance: &t::Inheritance) -> Option<p::Inheritance> {
    let tables = |ids: &[t::TableId]| ids.iter().map(|id| id.0).collect();
    let is_there = *inheritance != t::Inheritance::default();
    is_there.then(|| p::Inheritance {
        parents: tables(&inheritance.parents),
        children: tables(&inheritance.children),
        key: inheritance.key.as_ref().map(key_of),
        bound: inheritance.bound.as_ref().map(bound_of),
        own_columns: ids(&inheritance.own_columns),
        own_checks: inheritance.own_checks.clone(),
    })
}

fn key_of(key: &t::PartitionKey) -> p::PartitionKey {
    let strategy = match key.strategy {
        t::PartitionStrategy::Range => Strategy::Range,
        t::PartitionStrategy::List => Strategy::List,
        t::PartitionStrategy::Hash => Strategy::Hash,
    };
    p::PartitionKey { strategy: strategy.into(), parts: key.parts.iter().map(key_to_wire).collect() }
}

fn bound_of(bound: &t::PartitionBound) -> p::PartitionBound {
    let end = |end: &t::RangeEnd| End {
        end: Some(match end {
            t::RangeEnd::Min => end::End::Min(true),
            t::RangeEnd::Value(datum) => end::End::Value(datum.into()),
            t::RangeEnd::Max => end::End::Max(true),
        }),
    };
    let bound = match bound {
        t::PartitionBound::Default => Bound::Default(true),
        t::PartitionBound::In(values) => {
            Bound::In(Values { values: values.iter().map(|value| Value { datum: value.as_ref().map(Into::into) }).collect() })
        }
        t::PartitionBound::Range { from, to } => {
            Bound::Range(Range { from: from.iter().map(end).collect(), to: to.iter().map(end).collect() })
        }
        t::PartitionBound::Hash { modulus, remainder } => Bound::Hash(Hash { modulus: *modulus, remainder: *remainder }),
    };
    p::PartitionBound { bound: Some(bound) }
}

pub(super) fn from_wire(inheritance: Option<p::Inheritance>) -> Result<t::Inheritance> {
    let Some(inheritance) = inheritance else { return Ok(t::Inheritance::default()) };
    let tables = |ids: Vec<u32>| ids.into_iter().map(t::TableId).collect();
    Ok(t::Inheritance {
        parents: tables(inheritance.parents),
        children: tables(inheritance.children),
        key: inheritance.key.map(key_from).transpose()?,
        bound: inheritance.bound.map(bound_from).transpose()?,
        own_columns: column_ids(inheritance.own_columns),
        own_checks: inheritance.own_checks,
    })
}

fn key_from(key: p::PartitionKey) -> Result<t::PartitionKey> {
    let strategy = match Strategy::try_from(key.strategy).map_err(|_| Malformed("partition_key.strategy"))? {
        Strategy::Range => t::PartitionStrategy::Range,
        Strategy::List => t::PartitionStrategy::List,
        Strategy::Hash => t::PartitionStrategy::Hash,
    };
    let parts: Vec<t::IndexKey> = key.parts.into_iter().map(key_from_wire).collect::<Result<_>>()?;
    if parts.is_empty() { Err(Malformed("partition_key.parts")) } else { Ok(t::PartitionKey { strategy, parts }) }
}

fn bound_from(bound: p::PartitionBound) -> Result<t::PartitionBound> {
    let end = |end: End| {
        Ok(match required(end.end, "partition_bound.end")? {
            end::End::Min(_) => t::RangeEnd::Min,
            end::End::Value(datum) => t::RangeEnd::Value(datum.try_into()?),
            end::End::Max(_) => t::RangeEnd::Max,
        })
    };
    Ok(match required(bound.bound, "partition_bound.bound")? {
        Bound::Default(_) => t::PartitionBound::Default,
        Bound::In(values) => {
            let value = |value: Value| value.datum.map(TryInto::try_into).transpose();
            t::PartitionBound::In(values.values.into_iter().map(value).collect::<Result<_>>()?)
        }
        Bound::Range(Range { from, to }) => t::PartitionBound::Range {
            from: from.into_iter().map(end).collect::<Result<_>>()?,
            to: to.into_iter().map(end).collect::<Result<_>>()?,
        },
        Bound::Hash(Hash { modulus: 0, .. }) => return Err(Malformed("partition_bound.modulus")),
        Bound::Hash(Hash { modulus, remainder }) => t::PartitionBound::Hash { modulus, remainder },
    })
}
