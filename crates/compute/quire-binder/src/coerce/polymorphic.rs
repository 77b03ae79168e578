//! Resolves polymorphic types such as `anyelement` and `anycompatible` for one call.

use quire_error::sqlstate;

use crate::types::polymorphism::{COMPATIBLE, SIMPLE, Shape};
use crate::{Binder, Result, SqlError, Type};

/// The actual types that a call's arguments give to the `anyelement` and `anycompatible` families of polymorphic types.
#[derive(Default)]
pub(crate) struct Substitution([Family; 2]);

#[derive(Default)]
struct Family {
    element: Option<Type>,
    /// The array type that was passed for `anyarray`, which may be a vector type of the system catalogs.
    array: Option<Type>,
    range: Option<[Type; 3]>,
}

impl Binder<'_> {
    /// Resolves the polymorphic types among `declared` from the given argument types. Returns `None` if the arguments are inconsistent.
    pub(crate) fn substitution(&self, given: &[Type], declared: &[Type]) -> Option<Substitution> {
        if !declared.iter().any(|ty| ty.is_polymorphic()) {
            return Some(Substitution::default());
        }
        Some(Substitution([self.family(SIMPLE, given, declared)?, self.family(COMPATIBLE, given, declared)?]))
    }

    fn family(&self, which: usize, given: &[Type], declared: &[Type]) -> Option<Family> {
        let members = given.iter().zip(declared).filter_map(|(given, declared)| {
            declared.family_and_shape().filter(|(family, _)| *family == which).map(|(_, shape)| (*given, shape))
        });
        let (mut family, mut elements) = (Family::default(), vec![]);
        for (given, shape) in members.clone().filter(|(given, _)| *given != Type::UNKNOWN) {
            let base = given.base(self.catalog);
            elements.push(match shape {
                Shape::Element | Shape::NonArray | Shape::Enum => given,
                Shape::Array if which == SIMPLE && !family.array.get_or_insert(base).is(base) => return None,
                Shape::Array => base.element(self.catalog)?,
                Shape::Range | Shape::Multirange => {
                    let [bounds, range, multirange] = *family.range.get_or_insert(base.range(self.catalog)?);
                    base.is(if shape == Shape::Range { range } else { multirange }).then_some(bounds)?
                }
            });
        }
        family.element = match elements.first() {
            Some(first) if elements.iter().all(|other| other.is(*first)) => Some(*first),
            Some(_) if which == SIMPLE => return None,
            None if which == SIMPLE => None,
            _ => Some(self.find_common_type(&elements).filter(|common| family.range.is_none_or(|[bounds, ..]| bounds == *common))?),
        };
        let fits = |(_, shape): (Type, Shape)| match shape {
            Shape::NonArray => family.element.is_none_or(|ty| ty.element(self.catalog).is_none()),
            Shape::Enum => family.element.is_some_and(|ty| ty.is_enum(self.catalog)),
            _ => true,
        };
        members.into_iter().all(fits).then_some(family)
    }

    /// Returns the actual type of a possibly polymorphic declared type under a call's substitution.
    pub(crate) fn substitute(&self, substitution: &Substitution, declared: Type) -> Result<Type> {
        let Some((which, shape)) = declared.family_and_shape() else { return Ok(declared) };
        let family = &substitution.0[which];
        let undetermined = |name: &str| {
            SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("could not determine polymorphic type {name}because input has type unknown"))
        };
        let element = family.element.ok_or_else(|| undetermined(""))?;
        let range = || family.range.ok_or_else(|| undetermined(&format!("{} ", self.shown(declared))));
        let ty = match shape {
            Shape::Element | Shape::NonArray | Shape::Enum => element,
            Shape::Array => family.array.map_or_else(|| self.array_type(element), Ok)?,
            Shape::Range => range()?[1],
            Shape::Multirange => range()?[2],
        };
        // Anonymous rows keep their fields through a call.
        Ok(if matches!(ty.plain(), Type::RECORD | Type::RECORD_ARRAY) { ty } else { ty.plain() })
    }

    /// Resolves the possibly polymorphic type `declared` for a call that passes the `given` types for these parameters.
    pub fn actual_type(&self, declared: Type, given: &[Type], parameters: &[Type]) -> Result<Type> {
        self.substitute(&self.substitution(given, parameters).unwrap_or_default(), declared)
    }

    pub(crate) fn array_type(&self, element: Type) -> Result<Type> {
        let missing =
            || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("could not find array type for data type {}", self.shown(element)));
        element.array(self.catalog).ok_or_else(missing)
    }
}
